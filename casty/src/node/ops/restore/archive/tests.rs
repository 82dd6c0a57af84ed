use super::cut::Moment;
use super::upload::Writer;
use super::*;
use crate::base::GroupId;
use crate::net::wire::Kind;
use crate::node::cluster::meta::archive::Progress;
use crate::node::ops::restore::backup::protocol::{Answer, BackupMessage, hash_of};
use crate::node::ops::restore::backup::round::Round;
use crate::node::rig::Rig;
use crate::node::services::polls::Polls;
use crate::storage::archive::content::Positions;
use crate::storage::archive::memory::MemoryStore;
use crate::storage::{LogEntry, LogPosition, Payload};

/// Gives the answer of `b` to the next question.
async fn answer(rig: &mut Rig, backups: &Arc<Backups>, answer: Answer) {
    let BackupMessage::Ask { attempt, id, .. } = rig.sent(Kind::BACKUP).await else { panic!("no question") };
    backups.handle(rig.b(), BackupMessage::Answer { attempt, id, answer });
}

fn at(term: u64, index: u64) -> Positions {
    [(GroupId(1), LogPosition { term, index })].into()
}

#[tokio::test(start_paused = true)]
async fn a_point_continues_only_a_base_whose_positions_it_has() {
    let mut rig = Rig::new(&["a", "b"]).await;
    let polls = Polls::new(rig.core.clone(), rig.entity_types.clone(), rig.replicas.clone());
    let backups = Backups::new(rig.core.clone(), rig.replicas.clone(), rig.admission.clone(), polls);
    let config = NodeConfig::new("127.0.0.1:0");
    let node = Archiving::new(rig.core.clone(), backups.clone(), rig.admission.clone(), rig.proposals.clone(), &config);
    let settings = Arc::<MemoryStore>::default().archive(0);
    let writer = Arc::new(Writer { place: node.place(), node, objects: settings.open().unwrap(), settings });
    let leads = Answer::Leads(rig.groups());
    let left_out = [].into();
    let (round, ()) = tokio::join!(Round::begin(&backups, &left_out), answer(&mut rig, &backups, leads));

    let last = Progress { positions: at(2, 10), ..Progress::sample() };
    let moment = Moment { round: round.unwrap(), positions: at(3, 11), time_ms: 0 };
    let entries = vec![LogEntry { at: LogPosition { term: 3, index: 11 }, payload: Payload::Blank }];
    for (base, continues) in [
        (at(2, 10), true),
        (at(3, 11), true),
        // A deposed leader was frozen.
        (at(2, 9), false),
        // The group has lost entries since it was frozen.
        (at(2, 11), false),
        (at(2, 12), false),
        (Positions::new(), false),
    ] {
        let sent = Answer::Entries(entries.clone(), hash_of(&entries));
        let (written, ()) = tokio::join!(moment.write(&writer, &last, &base), answer(&mut rig, &backups, sent));
        assert_eq!(written.unwrap().continues_base, continues, "{base:?}");
    }
}
