use casty::prelude::*;
use casty_http::{Api, Auth, Callers, Routes};
use schemars::JsonSchema;

use crate::client::{JSON, call};

#[persistent(index(tenant))]
struct Invoice {
    tenant: String,
    cents: u32,
}

fn tenant_of(id: &str) -> &str {
    id.split_once(':').map_or("", |(tenant, _)| tenant)
}

#[actor("invoice", derive(JsonSchema))]
impl Invoice {
    fn new(id: EntityId) -> Self {
        Self { tenant: tenant_of(id.as_str()).to_owned(), cents: 0 }
    }

    #[message]
    fn issue(&mut self, cents: u32) {
        self.cents = cents;
    }

    #[message]
    fn total(&self) -> u32 {
        self.cents
    }
}

fn api(invoices: &Entities<Invoice>, auth: Auth) -> Api {
    let of_tenant = Callers::when(|caller, call| tenant_of(call.id()) == caller);
    let one = Routes::new(invoices).allow_on_all(of_tenant).post::<Issue>("issue").get::<Total>("total");
    let all = Routes::new(invoices).find::<Total>("all", Invoice::BY_TENANT).allow(Callers::owner());
    Api::new(auth).add(one).add(all)
}

const ACME: &str = "authorization: Bearer 0123456789abcdef";
const GLOBEX: &str = "authorization: Bearer fedcba9876543210";

#[tokio::test]
async fn a_tenant_reaches_only_its_own_invoices() -> Result<(), BoxError> {
    let tokens = tempfile::NamedTempFile::new()?;
    std::fs::write(&tokens, "acme 0123456789abcdef\nglobex fedcba9876543210\n")?;
    let node = super::node().await?;
    let invoices = node.entities::<Invoice>(Invoice::NAME).start().await?;
    let server = super::serve(api(&invoices, Auth::token_file(tokens.path())?)).await?;
    call(server, "POST /invoice/acme:17/issue", &[ACME, JSON], r#"{"cents": 900}"#).await.ok();
    call(server, "POST /invoice/globex:17/issue", &[GLOBEX, JSON], r#"{"cents": 50}"#).await.ok();

    let all = call(server, "GET /invoice/acme/all", &[ACME], "").await;
    assert_eq!(all.text, r#"{"items":[{"id":"acme:17","reply":900}],"next":null}"#);
    assert_eq!(call(server, "GET /invoice/acme/all", &[GLOBEX], "").await.status, 403);
    assert_eq!(call(server, "GET /invoice/acme:17/total", &[GLOBEX], "").await.status, 403);
    Ok(())
}
