//! Checks that no money is created or lost.

use crate::testkit::history::{End, Operation};
use crate::testkit::workload::{AccountInput, AccountOutput, Recording};

/// Checks that the sum of the final balances equals all deposits minus all withdrawals. Operations of unknown outcome widen the
/// range of correct sums.
pub(super) fn check(recording: &Recording) -> Vec<String> {
    let Some(total) = recording.accounts.values().map(|operations| last_balance(operations)).sum::<Option<u64>>()
    else {
        return Vec::new();
    };
    let (mut least, mut most) = (0, 0);
    for operation in recording.accounts.values().flatten() {
        let (certain, possible) = moved(operation);
        least += certain + possible.min(0);
        most += certain + possible.max(0);
    }
    let fits = (least..=most).contains(&i128::from(total));
    if fits { Vec::new() } else { vec![format!("the accounts hold {total}, expected {least} to {most}")] }
}

/// Returns the amount that an operation has certainly moved into an account, and the amount that it has possibly moved.
fn moved(operation: &Operation<AccountInput, AccountOutput>) -> (i128, i128) {
    let amount = match operation.input {
        AccountInput::Deposit(amount) => i128::from(amount),
        AccountInput::Withdraw(amount) => -i128::from(amount),
        AccountInput::Balance => 0,
    };
    match &operation.end {
        End::Returned { output: AccountOutput::Balance(_), .. } => (amount, 0),
        End::Returned { output: AccountOutput::Overdrawn(_), .. } => (0, 0),
        End::Unknown => (0, amount),
    }
}

/// Returns the balance of an account in the last read that got a reply.
fn last_balance(operations: &[Operation<AccountInput, AccountOutput>]) -> Option<u64> {
    operations.iter().rev().find_map(|operation| match (&operation.input, &operation.end) {
        (AccountInput::Balance, End::Returned { output: AccountOutput::Balance(balance), .. }) => Some(*balance),
        _ => None,
    })
}
