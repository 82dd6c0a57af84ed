use std::path::Path;

use tokio::task::JoinHandle;

use super::protocol::Step;
use super::*;
use crate::node::rig::Rig;

struct Test {
    rig: Rig,
    backups: Arc<Backups>,
}

impl Test {
    async fn new() -> Self {
        let rig = Rig::new(&["a", "b"]).await;
        let polls = Polls::new(rig.core.clone(), rig.entity_types.clone(), rig.replicas.clone());
        let backups = Backups::new(rig.core.clone(), rig.replicas.clone(), rig.admission.clone(), polls);
        Self { rig, backups }
    }

    fn back_up(&self, folder: &Path) -> JoinHandle<Result<ClusterBackup, ClusterBackupError>> {
        tokio::spawn(BackupCluster::new(self.backups.clone(), folder.to_owned()).into_future())
    }

    /// Gives the answer of `b` to the next question, and returns the question.
    async fn answer(&mut self, answer: Answer) -> Step {
        let BackupMessage::Ask { attempt, id, step } = self.rig.sent(Kind::BACKUP).await else { panic!("no question") };
        self.backups.handle(self.rig.b(), BackupMessage::Answer { attempt, id, answer });
        step
    }

    /// Asks as the coordinator `b`, and returns the answer.
    async fn ask(&mut self, step: Step) -> Answer {
        self.backups.handle(self.rig.b(), BackupMessage::Ask { attempt: 1, id: 1, step });
        self.next_answer().await
    }

    async fn next_answer(&mut self) -> Answer {
        let BackupMessage::Answer { answer, .. } = self.rig.sent(Kind::BACKUP).await else { panic!("no answer") };
        answer
    }
}

#[tokio::test(start_paused = true)]
async fn a_damaged_state_is_read_five_times_and_leaves_no_file() {
    let mut test = Test::new().await;
    let folder = tempfile::tempdir().unwrap();
    let backup = test.back_up(folder.path());
    for _ in 0..5 {
        assert!(matches!(test.answer(Answer::Leads(test.rig.groups())).await, Step::Survey));
        assert!(matches!(test.answer(Answer::Held).await, Step::Hold { .. }));
        assert!(matches!(test.answer(Answer::Continued { held_micros: 1 }).await, Step::Continue));
        test.answer(Answer::Part(Part::Head(Bytes::from_static(b"state")))).await;
        test.answer(Answer::Part(Part::End { term: 1, index: 1, meta: Bytes::new(), hash: 0 })).await;
        assert!(matches!(test.rig.sent(Kind::BACKUP).await, BackupMessage::End { .. }));
    }
    let error = backup.await.unwrap().unwrap_err().to_string();
    assert!(error.contains("on b: its state has arrived damaged"), "{error}");
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_node_writes_one_backup_at_a_time_and_ends_it_when_it_stops() {
    let mut test = Test::new().await;
    let folder = tempfile::tempdir().unwrap();
    let first = test.back_up(&folder.path().join("first"));
    test.answer(Answer::Leads(test.rig.groups())).await;
    let second = test.back_up(&folder.path().join("second"));
    assert!(matches!(second.await.unwrap(), Err(ClusterBackupError::Running)));
    test.rig.core.readiness().begin_to_stop();
    assert!(matches!(first.await.unwrap(), Err(ClusterBackupError::Stopped)));
}

#[tokio::test(start_paused = true)]
async fn a_leader_continues_by_itself_if_the_coordinator_is_silent() {
    let mut test = Test::new().await;
    for hold in [
        Step::Hold { groups: Vec::new(), timeouts: u32::MAX },
        Step::Close { groups: Vec::new(), limit_micros: u64::MAX },
    ] {
        assert!(matches!(test.ask(hold).await, Answer::Held));
        assert!(matches!(test.next_answer().await, Answer::Failed(why) if why.contains("have not stopped together")));
        assert!(matches!(test.ask(Step::Continue).await, Answer::Failed(why) if why.contains("continued by itself")));
    }
}
