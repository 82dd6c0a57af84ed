use casty::persistent;

#[persistent(back_to = 1, default(note))]
struct Account {
    note: String,
}

fn main() {}
