//! Changes baskets and badges beside the [shelves](super::Shelves).

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::TryStreamExt;

use super::Witness;
use super::objects::basket::{BADGES, BASKETS, Basket, Rank, Refill, SetRank, indexed};
use crate::actor::AskError;
use crate::base::BoxError;
use crate::entity::{Entities, EntityTypeError, Entry};
use crate::node::Node;

/// The number of baskets. They are few, so that each is deleted and created again often.
const BASKET_IDS: u64 = 3;

/// The number of badges. They are many, so that some are not written again after a rollback.
const BADGE_IDS: u64 = 12;

const WRITE_TIMEOUT: Duration = Duration::from_secs(3);

/// The two entity types on a node.
pub(super) struct Baskets {
    baskets: Entities<Basket>,
    badges: Entities<indexed::Badge>,
}

impl Baskets {
    pub(super) async fn start(node: &Node) -> Result<Self, EntityTypeError> {
        let baskets = node.entities(BASKETS).shards(8).start().await?;
        Ok(Self { baskets, badges: node.entities(BADGES).shards(8).start().await? })
    }

    /// Changes a basket several times, and a badge once.
    pub(super) async fn change(&self, client: &mut impl Witness) {
        let basket = self.baskets.entity(format!("basket-{}", client.random(0..BASKET_IDS)));
        for _ in 0..4 {
            match basket.ask(Refill(client.random(0..u64::MAX))).timeout(WRITE_TIMEOUT).await {
                Ok(()) => {}
                Err(AskError::Handler(how)) => {
                    client.violates("a map has what was committed", format!("{}: {how}", basket.id()))
                }
                // The group is not available, and further asks would only hold up the client.
                Err(_) => return,
            }
        }
        let badge = self.badges.entity(format!("badge-{}", client.random(0..BADGE_IDS)));
        // The check takes the ranks from the badges, so the outcome does not matter.
        let _ = badge.ask(SetRank(client.random(0..4) as i64)).timeout(WRITE_TIMEOUT).await;
    }

    /// Checks that the index of the badges has what they report.
    pub(super) async fn compare_index(&self) -> Result<(), BoxError> {
        let mut expected = BTreeSet::new();
        for id in self.badges.ids("").try_collect::<Vec<_>>().await? {
            expected.insert(Entry { value: self.badges.ask(id.clone(), Rank).await?, id });
        }
        let found = self.badges.index(indexed::Badge::BY_RANK).all().await?;
        if !found.iter().eq(&expected) {
            return Err(format!("the index of the badges has {found:?} instead of {expected:?}").into());
        }
        Ok(())
    }
}
