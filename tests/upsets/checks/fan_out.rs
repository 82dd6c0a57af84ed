//! The recipe "Fan-out".

use crate::trial::check;

include!(concat!(env!("OUT_DIR"), "/fan_out.rs"));

#[tokio::test]
async fn a_page_of_members_gets_the_text_once_or_not_at_all() {
    check("channel", "announce", async |trial| {
        let cluster = trial.cluster().await;
        let channel = cluster.entities::<Channel>("channel").await.entity("news");
        let inboxes = cluster.entities::<Inbox>("inbox").await;
        for member in ["ann", "bob"] {
            channel.join(member.to_owned()).await?;
        }

        trial.upset_during(&cluster, channel.announce("hello".to_owned(), 0)).await?;
        let texts = inboxes.entity("ann").read().await?;
        assert!(texts == ["hello"] || trial.is_upset() && texts.is_empty(), "{texts:?}");
        assert_eq!(inboxes.entity("bob").read().await?, texts);
        Ok(())
    })
    .await;
}
