use casty::persistent;

#[persistent(version = 3, back_to = 1, migrate(1 = cents))]
struct Account {
    cents: u64,
}

fn cents(_: &mut casty::state::OldState) -> Result<(), casty::BoxError> {
    Ok(())
}

fn main() {}
