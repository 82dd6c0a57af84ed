//! Sends a backup to the operator who has asked for it.
//!
//! One response has everything, so that it also works behind a load balancer. It has a line `{"backup":…}` each second until the backup
//! has ended. For each file, a line `{"file":…,"bytes":…}` follows, then its bytes, and then a line `{"sha256":…}`.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::time::Duration;

use casty::admin::ClusterBackup;
use casty::monitor::Monitor;
use ring::digest::{Context, SHA256};
use serde_json::json;
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::backups::{Backup, Begun};

const PROGRESS_PERIOD: Duration = Duration::from_secs(1);

/// Writes the progress of a backup, and then its files. This blocks.
pub(super) fn send(monitor: &Monitor, mut begun: Begun, out: &mut dyn Write) -> io::Result<()> {
    loop {
        let backup = begun.progress.borrow().clone();
        writeln!(out, "{}", json!({ "backup": backup }))?;
        out.flush()?;
        if backup.is_done() {
            break;
        }
        if backup.has_ended() {
            return Ok(());
        }
        let ended =
            async { timeout(PROGRESS_PERIOD, begun.progress.wait_for(Backup::has_ended)).await.map(|it| it.is_ok()) };
        if Handle::current().block_on(ended) == Ok(false) {
            return Err(io::Error::other("the node has stopped"));
        }
    }
    // A later backup may remove this one meanwhile.
    let files = ClusterBackup::FILES.map(|name| File::open(begun.path.join(name)));
    for (name, file) in ClusterBackup::FILES.into_iter().zip(files) {
        send_file(name, file?, out)?;
    }
    out.flush()?;
    begun.note_copy(monitor);
    Ok(())
}

fn send_file(name: &str, file: File, out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "{}", json!({ "file": name, "bytes": file.metadata()?.len() }))?;
    let mut file = BufReader::with_capacity(256 << 10, file);
    let mut hash = Context::new(&SHA256);
    loop {
        let bytes = file.fill_buf()?;
        if bytes.is_empty() {
            break;
        }
        hash.update(bytes);
        out.write_all(bytes)?;
        let length = bytes.len();
        file.consume(length);
    }
    let hex: String = hash.finish().as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    writeln!(out, "{}", json!({ "sha256": hex }))
}
