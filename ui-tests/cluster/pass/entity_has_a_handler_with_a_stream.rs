use casty::ReplyStream;
use casty::prelude::*;

struct Journal;

#[actor]
impl Journal {
    #[message]
    fn entries(&self) -> ReplyStream<u64> {
        ReplyStream::from_iter([1])
    }

    #[message]
    fn count(&self) -> u64 {
        1
    }
}

fn read(journal: &EntityRef<Journal>) {
    let _request = journal.count();
}

fn main() {
    let _: fn(&EntityRef<Journal>) = read;
}
