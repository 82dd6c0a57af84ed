//! Routes to transient handlers.

use casty::prelude::*;
use casty_http::{Api, Auth, Routes};
use schemars::JsonSchema;

use crate::bank;
use crate::client::{Connection, request};

#[persistent(title)]
struct Slides {
    title: String,
    pointer: u32,
}

#[actor(name = "transient.Slides")]
impl Slides {
    fn new(_: EntityId) -> Self {
        Self { title: String::new(), pointer: 0 }
    }

    #[message(transient, derive(JsonSchema))]
    fn point(&mut self, at: u32) -> u32 {
        std::mem::replace(&mut self.pointer, at)
    }

    #[message(derive(JsonSchema), transient)]
    fn rename(&mut self, title: String) {
        self.title = title;
    }

    #[message(derive(JsonSchema))]
    fn pointer(&self) -> u32 {
        self.pointer
    }
}

#[tokio::test]
async fn a_post_to_a_transient_handler_reaches_streams_and_stores_nothing() {
    let (node, _) = bank::start(bank::config()).await;
    let slides = node.entities::<Slides>("slides").start().await.unwrap();
    let routes = Routes::new(&slides).post::<Point>("point").post::<Rename>("rename").subscribe::<Pointer>("pointer");
    let served = bank::serve(Api::new(Auth::none()).add(routes)).await;
    let mut stream = Connection::open(served.address).await;
    stream.call(&request("GET /slides/a/pointer", &[], "")).await;
    assert_eq!(stream.event().await.unwrap(), "data: 0\n\n");

    assert_eq!(served.post("/slides/a/point", &[], r#"{"at":5}"#).await.ok(), "0");
    assert_eq!(stream.event().await.unwrap(), "data: 5\n\n");
    assert_eq!(served.post("/slides/a/rename", &[], r#"{"title":"b"}"#).await.problem(), "422 invalid-call no");
    assert_eq!(slides.exists("a").await, Ok(false));
}
