//! The chat's assistant.

use casty::prelude::*;

use self::room::{ROOM, Room};
use crate::trial::check;

mod model {
    include!(concat!(env!("OUT_DIR"), "/chat/model.rs"));
}

mod room {
    include!(concat!(env!("OUT_DIR"), "/chat/room.rs"));
}

#[tokio::test]
async fn a_question_gets_one_answer_and_frees_the_assistant() {
    check(ROOM, "answer", async |trial| {
        let cluster = trial.cluster().await;
        let room = cluster.entities::<Room>(ROOM).await.entity("lobby");

        let work = async {
            let question = room.ask_assistant("Ann".into(), "Why?".into()).await.unwrap();
            trial.wait_for_step(&cluster, "model").await;
            room.stop_answer(question).await
        };
        trial.upset_during(&cluster, work).await?;
        assert_eq!(room.get_activity().await?.question, None);
        assert_eq!(room.since(0).await?.into_entries().len(), if trial.has_deleted() { 0 } else { 2 });
        Ok(())
    })
    .await;
}
