use casty::persistent;

#[persistent(balance)]
struct Account {
    balance: u64,
    #[self_describing]
    recent: Vec<u64>,
}

fn main() {
    let _ = Account { balance: 0, recent: Vec::new() }.recent;
}
