//! Handlers learn who has called, and their log lines say where they come from.

use casty::durable::{Retry, Run};
use casty::prelude::*;
use casty_http::{Api, Auth, Call, Routes};
use schemars::JsonSchema;

use crate::bank;
use crate::log::Log;

#[persistent]
struct Desk {
    visits: u32,
}

#[actor(name = "contexts.Desk")]
impl Desk {
    fn new(_: EntityId) -> Self {
        Self { visits: 0 }
    }

    #[message(derive(JsonSchema))]
    fn who(&mut self, ctx: &Ctx<Self>) -> Option<String> {
        ctx.caller()
    }

    #[message]
    fn say(&mut self, text: String) {
        tracing::info!("{text}");
    }

    #[flow]
    async fn talk(flow: &mut Run<'_, Self>) {
        flow.with("first", |_, _| tracing::info!("said in the first step")).await;
        flow.call(&flow.entity::<Self>("desk", "private-target"), Say { text: "said in a call".to_owned() }).await;
        _ = flow.attempt("two\nlines", Retry::forever(), |_| say_in_attempt()).await;
        flow.with("last", |_, _| tracing::info!("said in the last step")).await;
    }
}

async fn say_in_attempt() -> Result<(), String> {
    tracing::info!("said in an attempt");
    Ok(())
}

#[tokio::test]
async fn only_auth_names_the_caller() {
    let (node, _) = bank::start(bank::config()).await;
    let desks = node.entities::<Desk>("desk").start().await.unwrap();
    let claims = ["baggage: caller=bob", "tracestate: caller=bob", "caller: bob", "x-forwarded-user: bob"];
    for (auth, name) in [(Auth::custom(async |_: Call| Ok("ann".to_owned())), r#""ann""#), (Auth::none(), "null")] {
        let served = bank::serve(Api::new(auth).add(Routes::new(&desks).post::<Who>("who"))).await;
        assert_eq!(served.post("/desk/a/who", &claims, "").await.ok(), name);
    }
}

#[tokio::test]
async fn a_log_line_names_its_type_its_message_and_its_run_but_no_entity() {
    let log = Log::get();
    let (node, _) = bank::start(bank::config()).await;
    let desks = node.entities::<Desk>("desk").start().await.unwrap();
    desks.entity("private-id").say("said in a handler".to_owned()).await.unwrap();
    let run = desks.entity("private-id").talk().await.unwrap();
    desks.outcome("private-id", run).await.unwrap().unwrap();

    let text = log.text();
    for (said, place) in [
        ("a handler", "Say".to_owned()),
        ("the first step", format!("Talk run={run}")),
        ("a call", format!("Say run={run}")),
        ("an attempt", format!(r"Talk run={run} step=two\nlines")),
        ("the last step", format!("Talk run={run}")),
    ] {
        let line = text.lines().find(|line| line.ends_with(&format!("said in {said}"))).unwrap();
        assert!(line.contains(&format!("handler{{entity_type=desk message_type=api::contexts::{place}}}")), "{line}");
    }
}
