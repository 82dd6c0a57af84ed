//! The end of a round: a group splits by itself, the cluster is lost, and a restore repeats some of its payments.

use std::time::{Duration, SystemTime};

use casty::archive::Point;

use super::report::RoundReport;
use crate::payments::{Audit, Provider};
use crate::processes::node::{Answer, Order, PaymentOrder};
use crate::processes::{HarnessError, Processes};

/// How long each step may take.
const STEP_LIMIT: Duration = Duration::from_secs(60);

/// How many purchases are open at the point. As many begin in the lost time, and as many after the restore.
const PURCHASES: u32 = 3;

/// Restores a healthy cluster, and checks the readers of the point, the mirror, and all payments of the round.
///
/// The purchases `0..sent` were sent during the faults.
pub(super) async fn restore_and_check(
    processes: &mut Processes,
    sent: u32,
    report: &mut RoundReport,
) -> Result<(), HarnessError> {
    let open = sent..sent + PURCHASES;
    let lost = open.end..open.end + PURCHASES;
    let purchases = lost.end + PURCHASES;

    // The earlier point needs a base, so the readers of the later one have to replay the split.
    tell(processes, PaymentOrder::Complete(0..sent)).await?;
    let earlier = make_point(processes).await?;
    tell(processes, PaymentOrder::Hold(open)).await?;
    tell(processes, PaymentOrder::Overfill).await?;
    let point = make_point(processes).await?;

    tell(processes, PaymentOrder::Release).await?;
    tell(processes, PaymentOrder::Complete(sent..lost.end)).await?;
    tell(processes, PaymentOrder::Gamble(1)).await?;
    check(processes, PaymentOrder::CheckMirror, "the mirror equals the cluster", report).await?;
    processes.kill_all().await?;

    let provider = Provider::in_folder(processes.folder());
    let folder = processes.folder().to_owned();
    let unreadable = |source| HarnessError::File { action: "read the payments in", path: folder.clone(), source };
    let requests_before = provider.requests().map_err(unreadable)?.len();
    let paused = processes.restore(point).await?;
    processes.all_ready(STEP_LIMIT).await?;

    // From here on, only the pauses of the restore hold the open purchases.
    tell(processes, PaymentOrder::Release).await?;
    let readers = PaymentOrder::CheckReaders(earlier, point);
    check(processes, readers, "each reader of a point agrees with its restore", report).await?;
    let early = provider.requests().map_err(unreadable)?.len() - requests_before;
    if early > 0 {
        report.violations.push(format!("a paused restore pays nothing: the provider got {early} requests"));
    }

    tell(processes, PaymentOrder::Resume(paused)).await?;
    tell(processes, PaymentOrder::Complete(0..purchases)).await?;
    tell(processes, PaymentOrder::Gamble(2)).await?;
    check(processes, PaymentOrder::CheckMirror, "the mirror equals the restored cluster", report).await?;

    // The period of a request key ends at midnight UTC.
    let in_new_period = if day_of(point.time()) == day_of(SystemTime::now()) { 0..0 } else { lost };
    report.payments = Audit::of(&provider.requests().map_err(unreadable)?, purchases, in_new_period);
    report.violations.extend(report.payments.violations());
    Ok(())
}

async fn tell(processes: &Processes, order: PaymentOrder) -> Result<Answer, HarnessError> {
    processes.tell_within(processes.running()[0], Order::Payments(order), STEP_LIMIT).await
}

async fn make_point(processes: &Processes) -> Result<Point, HarnessError> {
    match tell(processes, PaymentOrder::Point).await? {
        Answer::Point(point) => Ok(point),
        other => unreachable!("expected a point, but got {other:?}"),
    }
}

async fn check(
    processes: &Processes,
    order: PaymentOrder,
    promise: &str,
    report: &mut RoundReport,
) -> Result<(), HarnessError> {
    match tell(processes, order).await? {
        Answer::Differences(found) if found.is_empty() => {}
        broken => report.violations.push(format!("{promise}: {broken:?}")),
    }
    Ok(())
}

fn day_of(time: SystemTime) -> u64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs() / 86_400
}
