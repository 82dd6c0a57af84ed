//! A cluster in this process, and callers of its entities.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use casty::durable::When;
use casty::mirror::{Batch, Mirror, Sink, SinkFuture};
use casty::monitor::JsonLines;
use casty::prelude::*;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::data::{self, FOUND, History, Order};
use crate::flows::{self, Walker};
use crate::{context, store};

/// How long the cluster gets to rise to its level, and to end the work of its start.
const SETTLING: Duration = Duration::from_millis(1_500);

/// A prime by which callers step through the entities.
const STRIDE: usize = 7_919;

static KEYS: AtomicUsize = AtomicUsize::new(0);

/// Gets a permit for each post or reminder that is handled. A caller takes one before its next call.
static POSTED: Semaphore = Semaphore::const_new(0);

/// The number of rows that [`Discard`] has got.
static DELIVERED: AtomicUsize = AtomicUsize::new(0);

/// A sink that only counts its rows.
struct Discard;

impl Sink for Discard {
    fn write<'a>(&'a self, batch: &'a Batch) -> SinkFuture<'a, ()> {
        DELIVERED.fetch_add(batch.rows().len(), Ordering::Relaxed);
        Box::pin(async { Ok(()) })
    }
}

#[persistent]
struct Counter {
    total: u64,
}

#[actor(name = "counts.Counter")]
impl Counter {
    fn new(_: EntityId) -> Self {
        Self { total: 0 }
    }

    #[message]
    fn add(&mut self, number: u64) -> u64 {
        self.total += number;
        self.total
    }

    #[message]
    fn give(&mut self, to: EntityId, ctx: &mut Ctx<Self>) -> u64 {
        ctx.post(&ctx.entity::<Self>("counter", to), Receive);
        self.add(1)
    }

    #[message]
    fn give_later(&mut self, ctx: &mut Ctx<Self>) -> u64 {
        ctx.remind("gift", When::now(), Receive);
        self.add(1)
    }

    #[message]
    fn receive(&mut self) {
        self.add(1);
        POSTED.add_permits(1);
    }

    #[message]
    fn total(&self) -> u64 {
        self.total
    }
}

#[persistent]
struct List {
    changes: u64,
    numbers: Vec<u64>,
}

#[actor(name = "counts.List")]
impl List {
    fn new(_: EntityId) -> Self {
        Self { changes: 0, numbers: Vec::new() }
    }

    /// Changes one of `count` numbers. The first call creates them.
    #[message]
    fn change(&mut self, count: usize) -> u64 {
        let missing = self.numbers.len()..count;
        self.numbers.extend(missing.map(|index| (1 << 60) + (index * STRIDE) as u64));
        self.changes += 1;
        self.numbers[self.changes as usize * 31 % count] += 1;
        self.changes
    }
}

#[persistent]
struct Note {
    text: String,
}

#[actor(name = "counts.Note")]
impl Note {
    fn new(_: EntityId) -> Self {
        Self { text: String::new() }
    }

    #[message]
    fn replace(&mut self, text: String) -> u64 {
        self.text = text;
        0
    }
}

/// The kind of the calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    /// Adds to a number.
    Write,
    /// The same with a new key.
    Keyed,
    /// The same with a post that adds to another number.
    Post,
    /// The same with a reminder that fires at once.
    Remind,
    /// The same with a mirror, which sends one row for several writes of an entity.
    Mirrored,
    /// The same with a mirror that sends a row for each write. Without JSON, it decodes the entity and shows no field.
    Delivered { has_json: bool },
    /// The call of a flow that has made this many before. There is one run for each entity.
    Flow(usize),
    /// Replaces a text of this many bytes, in an entity that is neither in memory nor in the small cache of its disk.
    Cold(usize),
    /// Reads a number.
    Read,
    /// Changes one element of a list that takes this many bytes in memory.
    Element(usize),
    /// Adds an entry to a map that has this many.
    Push(u64),
    /// Reads the last 50 entries of a map that has this many.
    Page(u64),
    /// Takes the first of 100 entries and adds another one, after this many have been taken.
    Rotate(u64),
    /// Changes an indexed value.
    Indexed,
    /// Finds 20 entities in an index.
    LookUp,
    /// Prepares a map: adds the first number of entries, and removes the second.
    Fill(u64, u64),
    /// Prepares an index for look-ups.
    Assign,
}

impl Call {
    pub fn has_mirror(self) -> bool {
        matches!(self, Self::Mirrored | Self::Delivered { .. })
    }

    pub fn is_cold(self) -> bool {
        matches!(self, Self::Cold(_))
    }

    /// Returns whether it uses a map or an index.
    pub fn has_data(self) -> bool {
        matches!(self, Self::Push(_) | Self::Page(_) | Self::Rotate(_) | Self::Indexed | Self::LookUp)
    }
}

/// The shape of a load.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    pub call: Call,
    pub callers: usize,
    pub entities: usize,
    pub nodes: usize,
}

/// The entities of a load, as the first node of their cluster sees them.
#[derive(Clone)]
pub struct Cluster {
    load: Load,
    ids: Arc<[EntityId]>,
    counters: Entities<Counter>,
    lists: Entities<List>,
    notes: Entities<Note>,
    histories: Entities<History>,
    orders: Entities<Order>,
    walkers: Entities<Walker>,
    nodes: Arc<[Node]>,
    mirror: Option<Mirror>,
}

impl Cluster {
    /// Starts nodes in memory, or on disks for cold calls. Their timeouts are long enough for a run under valgrind.
    pub async fn start(load: Load) -> Result<Self, BoxError> {
        Self::start_with(load, None).await
    }

    /// Does the same. With a number of groups, the cluster has that many from its start.
    pub async fn start_with(load: Load, groups: Option<usize>) -> Result<Self, BoxError> {
        let mut nodes: Vec<Node> = Vec::new();
        for number in 1..=load.nodes {
            let mut config = NodeConfig::new("127.0.0.1:0")
                .node_id(format!("node-{number:02}"))
                .expected_size(load.nodes)
                .seeds(nodes.first().map(Node::address))
                .tls(Tls::insecure())
                .rng_seed(number as u64)
                .live_entities_max(if load.call == Call::LookUp { 1_000 } else { load.entities.max(2_000) })
                .ask_timeout(Duration::from_secs(120))
                .election_timeout(Duration::from_millis(1_500))
                .link_timeout(Duration::from_secs(15));
            if let Some(groups) = groups {
                config = config.groups(groups);
            }
            if load.call.is_cold() {
                let folder = store::folder().join(number.to_string());
                config = config.data_dir(folder).memory_budget(8 << 20).live_entities_max(1_000);
                // The clock is not slowed down.
                config = config.election_timeout(Duration::from_secs(10)).link_timeout(Duration::from_secs(60));
            }
            nodes.push(Node::start(context::configure(config)).await?);
        }
        for node in &nodes {
            node.ready().await?;
        }
        let counters = nodes[0].entities::<Counter>("counter").start().await?;
        let lists = nodes[0].entities::<List>("list").start().await?;
        let notes = nodes[0].entities::<Note>("note").start().await?;
        let histories = nodes[0].entities::<History>("history").start().await?;
        let orders = nodes[0].entities::<Order>("order").start().await?;
        let walkers = nodes[0].entities::<Walker>("walker").start().await?;
        let mut mirror = None;
        if load.call.has_mirror() {
            for node in &nodes {
                node.entities::<Counter>("counter").start().await?;
                let has_json = load.call != Call::Delivered { has_json: false };
                let lines = JsonLines::of::<Counter>("counter").only(|_| has_json);
                mirror = Some(node.mirror("counts", Discard).add(lines).start().await?);
            }
        }
        tokio::time::sleep(SETTLING).await;
        let ids = (0..load.entities).map(|number| format!("user-{number}").into()).collect();
        Ok(Self { load, ids, counters, lists, notes, histories, orders, walkers, nodes: nodes.into(), mirror })
    }

    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Writes each entity once.
    pub async fn create(&self) -> Result<(), BoxError> {
        let call = match self.load.call {
            Call::Flow(earlier) => return flows::begin(&self.walkers, &self.ids, earlier).await,
            call @ (Call::Element(_) | Call::Cold(_)) => call,
            Call::Push(entries) | Call::Page(entries) => Call::Fill(entries, 0),
            Call::Rotate(taken) => Call::Fill(taken + 100, taken),
            Call::Indexed | Call::LookUp => Call::Assign,
            _ => Call::Write,
        };
        self.call(call, self.load.entities, |_, _, number| number).await
    }

    /// Lists the counters, checks their order, and returns their number.
    pub async fn list(&self) -> Result<usize, BoxError> {
        let (mut ids, mut last, mut count) = (self.counters.ids(""), EntityId::from(""), 0);
        while let Some(id) = ids.next().await.transpose()? {
            if id.as_str() <= last.as_str() {
                return Err(format!("{id} is listed after {last}").into());
            }
            (last, count) = (id, count + 1);
        }
        Ok(count)
    }

    /// Makes this number of calls. The runs of flows can make theirs only once, so any other number begins other runs.
    pub async fn run(&self, calls: usize) -> Result<(), BoxError> {
        if let Call::Flow(_) = self.load.call {
            if calls == self.ids.len() * flows::CALLS {
                return flows::stretch(&self.walkers, &self.ids).await;
            }
            let others: Vec<_> = self.ids.iter().map(|id| format!("{id}-{calls}").into()).collect();
            return flows::begin(&self.walkers, &others, 1).await;
        }
        if let Call::Delivered { .. } = self.load.call {
            return self.deliver(calls).await;
        }
        if self.load.call.is_cold() {
            // Each run continues where the last one has ended, so that no entity is still in memory.
            return self.call(self.load.call, calls, |_, _, _| KEYS.fetch_add(1, Ordering::Relaxed) * STRIDE).await;
        }
        self.call(self.load.call, calls, |caller, turn, _| caller * 131 + turn * STRIDE).await
    }

    /// Makes this number of writes. The sink catches up before an entity is written again.
    async fn deliver(&self, calls: usize) -> Result<(), BoxError> {
        DELIVERED.store(0, Ordering::Relaxed);
        for done in (0..calls).step_by(self.ids.len()) {
            self.call(self.load.call, self.ids.len().min(calls - done), |_, _, number| number * STRIDE).await?;
        }
        let rows = DELIVERED.load(Ordering::Relaxed);
        if rows >= calls { Ok(()) } else { Err(format!("the sink has got {rows} rows for {calls} writes").into()) }
    }

    /// `choose` returns an entity for a caller, the number of its own call, and the number of the call among all.
    async fn call(&self, call: Call, calls: usize, choose: fn(usize, usize, usize) -> usize) -> Result<(), BoxError> {
        let (begun, mut callers) = (Arc::new(AtomicUsize::new(0)), JoinSet::new());
        for caller in 0..self.load.callers {
            let (Self { ids, counters, lists, notes, histories, orders, .. }, begun) = (self.clone(), begun.clone());
            callers.spawn(context::around(async move {
                let numbers = std::iter::repeat_with(|| begun.fetch_add(1, Ordering::Relaxed));
                for (turn, number) in (1..).zip(numbers.take_while(|number| *number < calls)) {
                    // A reminder would replace that of another caller.
                    let entity = if call == Call::Remind { number } else { choose(caller, turn, number) };
                    let id = ids[entity % ids.len()].clone();
                    match call {
                        Call::Write | Call::Mirrored | Call::Delivered { .. } => counters.entity(id).add(1).await?,
                        Call::Keyed => {
                            counters.keyed(id, KEYS.fetch_add(1, Ordering::Relaxed).to_string()).add(1).await?
                        }
                        Call::Post => counters.entity(id).give(ids[number * STRIDE % ids.len()].clone()).await?,
                        Call::Remind => counters.entity(id).give_later().await?,
                        Call::Flow(_) => return Err("flows make their own calls".into()),
                        Call::Cold(bytes) => {
                            let text = format!("{:0bytes$}", KEYS.load(Ordering::Relaxed));
                            notes.entity(id).replace(text).await?
                        }
                        Call::Read => counters.entity(id).total().await?,
                        Call::Element(bytes) => lists.entity(id).change(bytes / size_of::<u64>()).await?,
                        Call::Push(_) => histories.entity(id).push(data::line()).await?,
                        Call::Page(_) => histories.entity(id).page().await?,
                        Call::Rotate(_) => histories.entity(id).rotate().await?,
                        Call::Indexed => orders.entity(id).assign(KEYS.fetch_add(1, Ordering::Relaxed)).await?,
                        Call::LookUp => data::look_up(&orders, entity % (ids.len() / FOUND)).await?,
                        Call::Fill(added, removed) => data::fill(histories.entity(id), added, removed).await?,
                        Call::Assign => orders.entity(id).assign(number % (ids.len() / FOUND)).await?,
                    };
                    if matches!(call, Call::Post | Call::Remind) {
                        POSTED.acquire().await?.forget();
                    }
                }
                Ok(())
            }));
        }
        callers.join_all().await.into_iter().collect::<Result<(), BoxError>>()?;
        if let Some(mirror) = &self.mirror {
            // The delivery belongs to the cost of the calls.
            mirror.caught_up().await?;
        }
        Ok(())
    }
}

/// Runs a measurement on one thread. It is a task, because a runtime polls for events each time that its main future waits.
pub fn on_one_thread(work: impl Future<Output = Result<(), BoxError>> + Send + 'static) -> Result<(), BoxError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async { tokio::spawn(work).await? })
}
