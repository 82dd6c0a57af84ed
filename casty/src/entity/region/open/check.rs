//! The invariants of the core, which tests and simulations check after each turn.

use super::cells::{Cells, Phase};
use super::scans::Scans;
use super::sessions::Sessions;
use super::{Completion, Place};

/// Panics unless each open request is in exactly one place, and each entity fits its phase. Returns how many requests are given up.
pub(super) fn check(sessions: &Sessions, cells: &Cells, scans: &Scans, completions: Vec<&Completion>) -> usize {
    let queued = cells.iter().flat_map(|(_, entity)| entity.waiting()).map(|accepted| (accepted.id(), Place::Queue));
    let completing = completions.iter().filter_map(|it| Some((it.request()?, Place::Completion)));
    let mut found: Vec<_> =
        sessions.waiting().map(|id| (id, Place::Admission)).chain(queued).chain(completing).collect();
    found.extend(scans.requests().map(|id| (id, Place::Scans)));
    // The requests of an expired session stay where they are.
    found.retain(|(id, _)| sessions.floor(id.session).is_some());
    let (in_cells, mut open): (Vec<_>, Vec<_>) =
        sessions.requests().map(|(id, place, _)| (id, place)).partition(|(_, place)| matches!(place, Place::Cell(..)));
    found.sort_unstable();
    open.sort_unstable();
    assert_eq!(found, open, "the parts of the region have other requests than its sessions");

    // The deliveries and completions of each cell.
    let mut work = crate::base::StableMap::<_, (usize, usize)>::default();
    for (_, place) in in_cells {
        let Place::Cell(key, _) = place else { continue };
        work.entry(key).or_default().0 += 1;
    }
    completions.iter().for_each(|completion| work.entry(completion.cell).or_default().1 += 1);
    for (key, entity) in cells.iter() {
        let (id, phase, (delivered, waiting)) = (entity.id(), entity.phase(), work.remove(&key).unwrap_or_default());
        let (unhandled, incomplete) = entity.cell().map_or((0, 0), |cell| cell.work());
        assert!(delivered <= unhandled && waiting == incomplete, "{id} has lost count of its work");
        assert_eq!(
            entity.cell().is_none(),
            matches!(phase, Phase::Loading | Phase::HeldForNextLeader),
            "{id} is {phase:?}"
        );
        assert!(phase != Phase::Running || entity.waiting().is_empty(), "requests wait for {id}, which runs");
        assert!(!entity.is_over(), "{id} has ended and stays");
    }
    cells.check_memory();
    assert!(work.values().all(|(delivered, _)| *delivered == 0), "a request is in a cell that is gone");
    sessions.requests().filter(|(.., is_given_up)| *is_given_up).count()
}
