use casty::message;

#[message("bank.Deposit")]
struct Deposit(u64);

fn main() {}
