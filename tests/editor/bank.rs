// The program that the checks of this folder edit. They find their places by its text.
use casty::{data::Map, durable::{Flow, Run, When}, prelude::*};

#[persistent(maps(history), index(cents))]
struct Account { cents: i64, history: Map<u64, i64> }

#[actor(name = "bank.Account", messages = "bank")]
impl Account {
    fn new(_id: EntityId) -> Self { Self { cents: 0, history: Map::new() } }
    /// Books an amount.
    #[message]
    fn book(&mut self, cents: i64) -> Result<(), String> {
        self.cents = self.cents.checked_add(cents).filter(|left| *left >= 0).ok_or("refused")?;
        self.history.push(cents);
        // in book
        Ok(())
    }
    #[message]
    fn balance(&self) -> i64 { self.cents }
    #[message]
    fn note(&mut self, text: String) -> usize { text.len() }
    // in Account
}

#[persistent]
struct Transfer { result: Option<Result<(), String>> }

#[actor(name = "bank.Transfer", messages = "bank")]
impl Transfer {
    fn new(_id: EntityId) -> Self { Self { result: None } }
    #[message(flow, then = Self::ended)]
    async fn execute(flow: &mut Flow<'_, Self>, from: EntityRef<Account>, to: EntityRef<Account>, cents: i64) -> Result<(), String> {
        let week = std::time::Duration::from_secs(7 * 86_400);
        flow.sleep("due", When::after(week)).await;
        // in execute
        flow.call(&from, Book { cents: -cents }).undo(Book { cents }).await?;
        flow.call(&to, Book { cents }).await
    }
    #[flow(deadline = "12h")]
    async fn refund(run: &mut Run<'_, Self>, payer: EntityRef<Account>, sum: i64) -> Result<(), String> {
        let before = run.call(&payer, Balance).await;
        // in refund
        run.call(&payer, Book { cents: sum.min(before) }).await
    }
    fn ended(&mut self, result: Result<(), String>) { self.result = Some(result) }
}

#[message(name = "bank.Add")]
struct Add { amount: u64 }

struct Counter { total: u64 }

#[actor(local)]
impl Counter {
    #[handler]
    fn add(&mut self, msg: Add) -> u64 { self.total += msg.amount; self.total }
    #[message]
    async fn slow(&mut self, millis: u64, ctx: &mut Ctx<Self>) -> u64 {
        let pause = std::time::Duration::from_millis(millis);
        tokio::time::sleep(pause).await;
        let _ = &ctx;
        // in slow
        self.total
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let node = Node::start(NodeConfig::new("127.0.0.1:0").node_id("node-1").data_dir("data").tls(Tls::insecure())).await?;
    node.ready().await?;
    let accounts = node.entities::<Account>("account").start().await?;
    let transfers = node.entities::<Transfer>("transfer").start().await?;
    accounts.entity("ann").book(100).await?;
    transfers.entity("invoice-7").execute(accounts.entity("ann"), accounts.entity("bob"), 30).await?;
    transfers.entity("invoice-7").refund(accounts.entity("ann"), 30).await?;
    let _index = Account::BY_CENTS;
    let counter = ActorSystem::new("counters").spawn(Counter { total: 0 }).await?;
    client(accounts.entity("ann"), counter).await
}

async fn client(account: EntityRef<Account>, counter: ActorRef<Counter>) -> Result<(), BoxError> {
    account.book(5).await?;
    let left = account.balance().await?;
    let length = account.ask(Note { text: left.to_string() }).await?;
    let total = counter.slow(length as u64).await?;
    counter.add(Add { amount: total }).await?;
    // in client
    Ok(())
}
// at the end
