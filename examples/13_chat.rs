//! A chat room on one node with members on others: `cargo run --example 13_chat`. A member joins by sending its reference.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use casty::prelude::*;

#[message]
#[derive(Clone)]
struct Line {
    from: String,
    text: String,
}

/// Sends each line to all members.
#[derive(Default)]
struct Room {
    members: Vec<(String, ActorRef<Member>)>,
}

#[actor]
impl Room {
    /// The room is notified when the member stops or its node is lost.
    #[message]
    async fn join(&mut self, name: String, member: ActorRef<Member>, ctx: &mut Ctx<Self>) -> Result<usize, String> {
        ctx.watch(&member).map_err(|error| error.to_string())?;
        self.members.push((name.clone(), member));
        self.tell(Line { from: "room".to_owned(), text: format!("{name} has joined") }).await;
        Ok(self.members.len())
    }

    #[handler]
    async fn say(&mut self, line: Line) {
        self.tell(line).await;
    }

    async fn on_terminated(&mut self, terminated: Terminated) {
        let Some(at) = self.members.iter().position(|(_, member)| member.id() == terminated.who) else { return };
        let (name, _) = self.members.remove(at);
        self.tell(Line { from: "room".to_owned(), text: format!("{name} has left: {}", terminated.reason) }).await;
    }
}

impl Room {
    async fn tell(&self, line: Line) {
        for (_, member) in &self.members {
            // A member that is about to stop receives no more lines.
            let _ = member.send(line.clone()).await;
        }
    }
}

/// A member, which keeps the lines that it receives.
struct Member {
    name: String,
    heard: Vec<String>,
}

#[actor]
impl Member {
    #[handler]
    fn hear(&mut self, line: Line) {
        self.heard.push(format!("{}: {}", line.from, line.text));
    }

    /// Returns the lines that the member has received.
    #[message]
    fn transcript(&self) -> Vec<String> {
        self.heard.iter().map(|line| format!("  {} hears {line}", self.name)).collect()
    }
}

/// Joins the room from a node that knows only its name.
async fn join(node: &Node, name: &str) -> Result<(ActorRef<Room>, ActorRef<Member>), BoxError> {
    let room: ActorRef<Room> = node.lookup("general").await?;
    let member = node.spawn(Member { name: name.to_owned(), heard: Vec::new() }).await?;
    room.join(name.to_owned(), member.clone()).await?;
    Ok((room, member))
}

/// Waits until the member has received `lines` lines.
async fn heard(member: &ActorRef<Member>, lines: usize) -> Result<Vec<String>, BoxError> {
    loop {
        let transcript = member.transcript().await?;
        if transcript.len() >= lines {
            return Ok(transcript);
        }
        tokio::task::yield_now().await;
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_env_filter("warn").init();

    let mut nodes: Vec<Node> = Vec::new();
    for number in 1..=3 {
        let seed = nodes.first().map_or("127.0.0.1:1".to_owned(), Node::address);
        let config = NodeConfig::new("127.0.0.1:0").node_id(format!("node-{number}"));
        let config = config.expected_size(3).seeds([seed]).tls(Tls::insecure());
        nodes.push(Node::start(config).await?);
    }
    for node in &nodes {
        node.ready().await?;
    }

    // The room runs on the first node. The other nodes find it by its name.
    let _room = nodes[0].spawn(Room::default()).named("general").await?;

    let (from_ann, ann) = join(&nodes[1], "Ann").await?;
    let (from_bob, bob) = join(&nodes[2], "Bob").await?;
    from_ann.send(Line { from: "Ann".to_owned(), text: "hello from node 2".to_owned() }).await?;
    // Bob receives Ann's line before he answers.
    heard(&bob, 2).await?;
    from_bob.send(Line { from: "Bob".to_owned(), text: "hello from node 3".to_owned() }).await?;
    println!("{}", heard(&bob, 3).await?.join("\n"));

    bob.stop();
    println!("{}", heard(&ann, 5).await?.join("\n"));
    for node in &nodes {
        node.shutdown().await;
    }
    Ok(())
}
