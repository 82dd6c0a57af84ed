use casty::{message, persistent};

#[message]
struct NotLast {
    #[added]
    note: String,
    cents: i64,
}

#[message]
struct InTuple(i64, #[added] String);

#[message]
struct WithOwnDefault {
    #[added]
    #[serde(default = "one")]
    count: u32,
}

#[message]
struct WithUnknownArgument {
    #[added(optional)]
    note: String,
}

#[persistent]
struct Account {
    #[added]
    note: String,
}

fn main() {}
