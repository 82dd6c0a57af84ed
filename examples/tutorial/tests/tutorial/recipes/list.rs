use casty::prelude::*;
use casty::testkit::TestCluster;

#[persistent(index(open: (String, u64) = Self::open))]
#[derive(Default)]
struct Ticket {
    team: String,
    number: u64,
    title: String,
    is_closed: bool,
}

impl Ticket {
    fn open(&self) -> Option<(String, u64)> {
        (!self.is_closed).then(|| (self.team.clone(), self.number))
    }
}

/// Returns the number of a team's open tickets, and the two latest ones whose number is below `before`.
async fn list(tickets: &Entities<Ticket>, team: &str, before: u64) -> Result<(usize, Vec<String>), BoxError> {
    let count = tickets.index(Ticket::BY_OPEN).prefix(team).count().await?;
    let earlier = (team.to_owned(), 0)..(team.to_owned(), before);
    let mut page = tickets.index(Ticket::BY_OPEN).range(earlier).rev().limit(2).ask(Summary);
    let mut summaries = Vec::new();
    while let Some((_entry, summary)) = page.next().await.transpose()? {
        summaries.push(summary?);
    }
    Ok((count, summaries))
}

#[actor("ticket")]
impl Ticket {
    fn new(_id: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn file(&mut self, team: String, number: u64, title: String) {
        *self = Self { team, number, title, is_closed: false };
    }

    #[message]
    fn close(&mut self) {
        self.is_closed = true;
    }

    #[message]
    fn summary(&self) -> String {
        format!("{} {}", self.number, self.title)
    }
}

#[tokio::test]
async fn the_pages_and_the_count_have_the_open_tickets_of_one_team() -> Result<(), BoxError> {
    let cluster = TestCluster::start().await;
    let tickets = cluster.entities::<Ticket>(Ticket::NAME).await;
    let filed = [("web", "login"), ("web", "logo"), ("webshop", "cart"), ("web", "font"), ("web", "menu")];
    for ((team, title), number) in filed.into_iter().zip(1_u64..) {
        tickets.entity(number.to_string()).file(team.to_owned(), number, title.to_owned()).await?;
    }
    tickets.entity("2").close().await?;

    assert_eq!(list(&tickets, "web", u64::MAX).await?, (3, vec!["5 menu".into(), "4 font".into()]));
    assert_eq!(list(&tickets, "web", 4).await?, (3, vec!["1 login".into()]));
    Ok(())
}
