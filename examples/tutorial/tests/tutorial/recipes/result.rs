use casty::durable::{Outcome, Retry, Run};
use casty::prelude::*;
use casty_http::{Api, Auth, Routes};
use schemars::JsonSchema;

use crate::client::{JSON, call};

/// Stands for the call to a carrier.
async fn buy_label(_key: String, grams: u32) -> std::io::Result<Option<String>> {
    Ok((grams <= 30_000).then(|| "TRACK-1".to_owned()))
}

#[persistent]
struct Parcel {
    label: Option<String>,
}

#[actor("parcel", derive(JsonSchema))]
impl Parcel {
    fn new(_id: EntityId) -> Self {
        Self { label: None }
    }

    #[flow(then = Self::shipped, keep = "7d")]
    async fn ship(flow: &mut Run<'_, Self>, grams: u32) -> Result<String, String> {
        let answer = flow.attempt("label", Retry::forever(), |attempt| buy_label(attempt.key.to_string(), grams)).await;
        let label = answer.map_err(|gave_up| gave_up.to_string())?.ok_or("too heavy")?;
        Ok(label)
    }

    fn shipped(&mut self, outcome: Outcome<Result<String, String>>) {
        if let Ok(Ok(label)) = outcome {
            self.label = Some(label);
        }
    }
}

fn api(parcels: &Entities<Parcel>, auth: Auth) -> Api {
    Api::new(auth).add(Routes::new(parcels).flow::<Ship>("ship").require_key())
}

#[tokio::test]
async fn a_caller_gets_the_result_at_once_or_later() -> Result<(), BoxError> {
    let node = super::node().await?;
    let parcels = node.entities::<Parcel>(Parcel::NAME).start().await?;
    let server = super::serve(api(&parcels, Auth::none())).await?;

    let headers = [JSON, "Idempotency-Key: form-17", "Prefer: wait=20"];
    let first = call(server, "POST /parcel/p1/ship", &headers, r#"{"grams": 800}"#).await.json();
    assert_eq!(first["state"], "succeeded");
    assert_eq!(first["value"], "TRACK-1");

    let run = first["run"].as_str().unwrap();
    assert_eq!(call(server, &format!("GET /parcel/p1/ship/{run}"), &[], "").await.json(), first);

    let heavy = call(server, "POST /parcel/p2/ship", &headers, r#"{"grams": 90000}"#).await.json();
    assert_eq!(heavy["error"], "too heavy");
    Ok(())
}
