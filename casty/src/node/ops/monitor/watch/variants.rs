//! Counts the entities that use a variant which the program of some node lacks.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::versions::Counted;
use crate::base::{SmallMap, line};
use crate::entity::table::{SharedState, VariantUsers};
use crate::node::cluster::replicas::Replicas;
use crate::node::core::Core;
use crate::node::ops::monitor::protocol::vitals::NodeVariants;
use crate::state::Variants;

/// The shortest pause between two counts of a leader that has the variants itself, and so may store them.
const RECOUNT_AFTER: Duration = Duration::from_secs(5);

/// Such a pause is also this many times as long as the count before it.
const PAUSE_FACTOR: u32 = 20;

/// The last result of a count. A running count ends when this is dropped.
struct Count {
    users: Option<VariantUsers>,
    /// When the next report begins another count.
    due: Option<Instant>,
}

/// A leadership, the version of this program, and the newest version that has added variants.
type Key = (Counted, u32, u32);

/// Keeps the counts of the present leaderships.
pub(crate) struct VariantWatch {
    core: Arc<Core>,
    replicas: Arc<Replicas>,
    counts: Mutex<SmallMap<Key, Arc<Mutex<Count>>>>,
}

impl VariantWatch {
    pub(super) fn new(core: Arc<Core>, replicas: Arc<Replicas>) -> Self {
        Self { core, replicas, counts: Mutex::default() }
    }

    /// Returns the finished counts, and begins those that are missing.
    pub(crate) fn users(&self) -> NodeVariants {
        let types = self.replicas.entity_types();
        let mut all = NodeVariants::new();
        let mut known = self.counts.lock();
        let mut earlier = std::mem::take(&mut *known);

        for of in types.with_versions() {
            let Some((lowest, _)) = types.programs().versions(of.tag) else { continue };
            let Some(variants) = types.variants_after(of.tag, lowest) else { continue };
            let own = types.outline().actor(of.tag).map_or(0, |actor| actor.version);
            let newest = variants.versions().max().unwrap_or(0);
            for group in self.core.host().groups() {
                let Some(leader) = group.leadership().borrow().ours else { continue };
                let Some(table) = self.replicas.table(group.id()) else { continue };
                if of.is_in_database {
                    all.insert((group.id(), of.tag), types.newer_rows().variant_users(group.id(), of.tag));
                    continue;
                }

                let counted = Counted { group: group.id(), term: leader.term, end: table.end(), entity_type: of.tag };
                let key = (counted, own, newest);
                let now = Instant::now();
                let count =
                    earlier.remove(&key).unwrap_or_else(|| Arc::new(Mutex::new(Count { users: None, due: Some(now) })));
                if count.lock().due.take_if(|due| *due <= now).is_some() {
                    self.count_users(Counter { table, entity_type: of.tag, variants: variants.clone() }, own, &count);
                }
                all.extend(count.lock().users.clone().map(|users| ((group.id(), of.tag), users)));
                known.insert(key, count);
            }
        }
        all
    }

    fn count_users(&self, counter: Counter, own: u32, count: &Arc<Mutex<Count>>) {
        let wanted = Arc::downgrade(count);
        let may_change = counter.variants.versions().any(|version| version <= own);
        let core = self.core.clone();
        self.core.tasks().spawn(async move {
            let began = Instant::now();
            let users = counter.count(&core, || wanted.strong_count() > 0).await;
            let Some(count) = wanted.upgrade() else { return };
            let mut count = count.lock();
            if may_change || users.is_err() {
                count.due = Some(Instant::now() + RECOUNT_AFTER.max(PAUSE_FACTOR * began.elapsed()));
            }
            match users {
                Ok(users) => count.users = Some(users),
                Err(error) => tracing::warn!(
                    target: "casty::node::ops::monitor::watch::variants",
                    error = %line(&error),
                    "cannot count the entities with new variants"
                ),
            }
        });
    }
}

#[derive(Clone)]
struct Counter {
    table: SharedState,
    entity_type: u32,
    variants: Arc<Variants>,
}

impl Counter {
    /// Reads the entities page by page, as long as the result `is_wanted`.
    async fn count(&self, core: &Core, is_wanted: impl Fn() -> bool) -> io::Result<VariantUsers> {
        let mut users = VariantUsers::default();
        let mut next = Some(Vec::new());
        while let Some(from) = next
            && is_wanted()
        {
            let Self { table, entity_type, variants } = self.clone();
            let page =
                move || table.add_variant_users(entity_type, &variants, from, &mut users).map(|next| (users, next));
            (users, next) = core.on_disk(move || page().map_err(io::Error::other)).await?;
        }
        Ok(users)
    }
}
