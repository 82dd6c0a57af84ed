//! `/openapi.json`. `.ci/http` also checks a running server against its document.

use casty_http::{Api, Auth, Routes};
use serde_json::{Value, json};

use crate::bank::{self, Balance, Clear, Deposit, routes};

#[tokio::test]
async fn the_document_describes_the_routes() {
    let (_node, accounts) = bank::start(bank::config()).await;
    let more = Routes::new(&accounts).post::<Deposit>("a b").post::<Clear>("a b").get::<Balance>("a b");
    let bank = bank::serve(Api::new(Auth::none()).add(routes(&accounts)).add(more).info("Bank", "2")).await;
    let response = bank.get("/openapi.json").await;
    let document = response.json();
    let operation = |name: &str, method: &str| &document["paths"][format!("/account/{{id}}/{name}")][method];
    assert_eq!(document["info"], json!({"title": "Bank", "version": "2"}));
    assert_eq!(document["paths"].as_object().unwrap().len(), 16);
    for reference in response.text.split("\"$ref\":\"#").skip(1) {
        assert!(document.pointer(reference.split('"').next().unwrap()).is_some(), "{reference}");
    }

    let deposit = operation("deposit", "post");
    assert_eq!(deposit["description"], "Adds money, and returns the new balance.");
    assert_eq!(operation("clear", "post")["description"], Value::Null);
    let cents = json!({"type": "integer", "format": "uint64", "minimum": 0, "maximum": u64::MAX});
    let message = json!({"type": "object", "properties": {"cents": cents}, "required": ["cents"]});
    assert_eq!(deposit["requestBody"]["content"]["application/json"]["schema"], message);
    assert_eq!(deposit["responses"]["200"]["content"]["application/json"]["schema"], cents);
    assert_eq!(deposit["parameters"][1]["required"], false);
    assert_eq!(operation("pay-in", "post")["parameters"][1]["required"], true);
    assert!(operation("withdraw", "post")["responses"]["422"].to_string().contains("schemas/Overdrawn"));
    assert!(operation("try-withdraw", "post")["responses"]["default"].to_string().contains("schemas/Overdrawn"));
    assert!(operation("balances", "get")["responses"]["200"]["content"]["text/event-stream"].is_object());

    let parameters = operation("describe", "get")["parameters"].as_array().unwrap().iter();
    let parameters: Vec<_> = parameters.map(|it| json!([it["name"], it["required"], it["schema"]["type"]])).collect();
    let expected = json!([
        ["id", true, "string"],
        ["prefix", true, "string"],
        ["repeat", false, ["integer"]],
        ["tags", true, "array"]
    ]);
    assert_eq!(Value::from(parameters), expected);

    assert_eq!(operation("weigh", "get")["parameters"][2]["name"], "weight");
    assert_eq!(bank.get("/account/ann/weigh?text=&weight=-3").await.ok(), "-3");

    // A field with a default may be missing in a request, but not in a reply.
    let schemas = &document["components"]["schemas"];
    assert_eq!(schemas["Label"]["required"], json!(["text"]));
    assert_eq!(schemas["Label.Reply"]["required"], json!(["text", "weight"]));
    assert_eq!(schemas["Labels.Reply"]["items"]["$ref"], "#/components/schemas/Label.Reply");

    assert_ne!(operation("a%20b", "post")["operationId"], operation("a%20b", "get")["operationId"]);
    assert_eq!(bank.post("/account/ann/a%20b", &[], "").await.ok(), "null");
}
