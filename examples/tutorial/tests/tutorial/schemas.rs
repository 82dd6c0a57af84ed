//! Types with added fields derive `JsonSchema` in a package that, like the reader's, does not depend on serde.

use casty::prelude::*;
use schemars::{JsonSchema, schema_for};
use serde_json::json;

#[message]
#[derive(JsonSchema)]
struct Entry {
    cents: i64,
    #[added]
    fee: u32,
}

struct Kiosk;

#[actor("kiosk", derive(JsonSchema))]
impl Kiosk {
    #[message]
    fn charge(&self, cents: i64, #[added] fee: u32) -> Entry {
        Entry { cents, fee }
    }
}

#[test]
fn an_added_field_is_optional_and_has_a_default() {
    for schema in [schema_for!(Entry), schema_for!(Charge)] {
        assert_eq!(schema.as_value()["required"], json!(["cents"]));
        assert_eq!(schema.as_value()["properties"]["fee"]["default"], 0);
    }
}
