use casty::data::Map;
use casty::durable::When;
use casty::prelude::*;
use casty::testkit::TestCluster;

#[persistent(maps(waiting))]
#[derive(Default)]
struct Waitlist {
    is_open: bool,
    waiting: Map<u64, u32>,
}

#[actor("waitlist")]
impl Waitlist {
    fn new(_id: EntityId) -> Self {
        Self::default()
    }

    /// Returns the fan's place in the queue.
    #[message]
    fn line_up(&mut self, fan: u32, ctx: &mut Ctx<Self>) -> u64 {
        // An open queue that isn't empty already has its reminder.
        if self.is_open && self.waiting.is_empty() {
            ctx.remind("invite", When::now(), InviteBatch);
        }
        self.waiting.push(fan)
    }

    /// Returns `false` if the fan has already been invited.
    #[message]
    fn leave(&mut self, place: u64) -> bool {
        self.waiting.remove(place).is_some()
    }

    #[message]
    fn open(&mut self, ctx: &mut Ctx<Self>) {
        self.is_open = true;
        ctx.remind("invite", When::now(), InviteBatch);
    }

    #[message]
    fn invite_batch(&mut self, ctx: &mut Ctx<Self>) {
        for _ in 0..500 {
            let Some((place, fan)) = self.waiting.pop_first() else { return };
            ctx.post(&ctx.entity::<Fan>(Fan::NAME, fan.to_string()), Invite { place });
        }
        ctx.remind("invite", When::now(), InviteBatch);
    }
}

#[persistent]
struct Fan {
    invitations: Vec<u64>,
}

#[actor("fan")]
impl Fan {
    fn new(_id: EntityId) -> Self {
        Self { invitations: Vec::new() }
    }

    #[message]
    fn invite(&mut self, place: u64) {
        self.invitations.push(place);
    }

    #[message]
    fn invitations(&self) -> Vec<u64> {
        self.invitations.clone()
    }
}

#[tokio::test]
async fn each_place_is_invited_once_unless_its_fan_has_left() -> Result<(), BoxError> {
    // More than one handler may post.
    const PLACES: u32 = 6_500;
    const FANS: u32 = 100;
    let cluster = TestCluster::start().await;
    let waitlist = cluster.entities::<Waitlist>(Waitlist::NAME).await.entity("concert");
    let fans = cluster.entities::<Fan>(Fan::NAME).await;
    for place in 0..PLACES {
        waitlist.line_up(place % FANS).await?;
    }

    // Fans leave and join between the batches, and the node restarts.
    waitlist.open().await?;
    let last = u64::from(PLACES - 1);
    assert!(waitlist.leave(last).await?);
    let meanwhile = waitlist.line_up(0).await?;
    cluster.restart().await;
    cluster.settle().await;
    assert!(!waitlist.leave(0).await?);

    // The empty queue has no reminder any more.
    let afterwards = waitlist.line_up(0).await?;
    cluster.settle().await;

    let mut invited = Vec::new();
    for fan in 0..FANS {
        invited.extend(fans.entity(fan.to_string()).invitations().await?);
    }
    invited.sort_unstable();
    assert_eq!(invited, (0..last).chain([meanwhile, afterwards]).collect::<Vec<_>>());
    Ok(())
}
