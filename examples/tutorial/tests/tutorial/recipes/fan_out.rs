use casty::data::Map;
use casty::durable::Run;
use casty::prelude::*;
use casty::testkit::TestCluster;

#[persistent]
struct Inbox {
    texts: Vec<String>,
}

#[actor("inbox")]
impl Inbox {
    fn new(_id: EntityId) -> Self {
        Self { texts: Vec::new() }
    }

    #[message]
    fn deliver(&mut self, text: String) {
        self.texts.push(text);
    }

    #[message]
    fn read(&self) -> Vec<String> {
        self.texts.clone()
    }
}

#[persistent(maps(members))]
struct Channel {
    members: Map<u64, String>,
}

#[actor("channel")]
impl Channel {
    fn new(_id: EntityId) -> Self {
        Self { members: Map::new() }
    }

    #[message]
    fn join(&mut self, member: String) {
        self.members.push(member);
    }

    #[flow]
    async fn announce(flow: &mut Run<'_, Self>, text: String, from: u64) {
        let members: Vec<(u64, String)> =
            flow.with("members", |channel, _ctx| channel.members.range(from..).take(100).collect()).await;
        let Some(&(last, _)) = members.last() else { return };
        let mut deliveries = Vec::new();
        for (_, member) in members {
            deliveries.push((flow.entity::<Inbox>(Inbox::NAME, member), Deliver { text: text.clone() }));
        }
        flow.calls("deliver", 20, deliveries).await;
        flow.again(Announce { text, from: last + 1 }).await
    }
}

#[tokio::test]
async fn each_member_gets_the_text_once() -> Result<(), BoxError> {
    let cluster = TestCluster::start().await;
    let channels = cluster.entities::<Channel>(Channel::NAME).await;
    let inboxes = cluster.entities::<Inbox>(Inbox::NAME).await;
    for member in 0..150 {
        channels.entity("news").join(member.to_string()).await?;
    }

    let run = channels.entity("news").announce("hello".to_owned(), 0).await?;
    cluster.restart().await;
    assert_eq!(channels.outcome("news", run).await?, Ok(()));
    for member in 0..150 {
        assert_eq!(inboxes.entity(member.to_string()).read().await?, ["hello"]);
    }
    Ok(())
}
