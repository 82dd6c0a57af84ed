//! The decoder of the schemas in declarations and contracts.

use crate::codec::{Fit, NewVariants, Schema};

/// Decodes the texts of two schemas with a space between them, and compares them as a node does with a stored one and its own.
pub fn schema(bytes: &[u8]) -> bool {
    let Some((earlier, later)) = str::from_utf8(bytes).ok().and_then(|text| text.split_once(' ')) else { return false };
    let [same, reads, exchanges] = [Fit::Same, Fit::Reads, Fit::Exchanges].map(|fit| fit.holds(earlier, later));
    assert!(!same || (reads && exchanges), "{earlier} and {later} are the same, but do not fit");
    assert!(
        exchanges == Fit::Exchanges.holds(later, earlier),
        "{earlier} and {later} exchange values in one direction"
    );
    assert!(reads || !Fit::Grows.holds(earlier, later), "{earlier} grows into {later}, which does not read it");
    if let Some(variants) = NewVariants::between(earlier, later) {
        variants.occur_in(&[0, 1]);
    }
    [earlier, later].into_iter().all(|text| Schema::parse(text).map(|schema| schema.unknown_parts()).is_some())
}

pub(super) fn pairs() -> Vec<Vec<u8>> {
    let pairs = [
        "Account{owner:text,opened:text~date} Account{owner|holder:text,opened:text~date}",
        "State[Open,Closed(u8,?),Moved{to:map<u64,seq<bytes>>}] Tree{next:option<Tree>,%61:Tree#2(unit,char)}",
        "described<Order{id:u64,..}> described<Order{id:u64,note?:any,kind?:Kind[A,B],..}>",
    ];
    pairs.map(Vec::from).into()
}
