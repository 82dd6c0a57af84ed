//! Writes the frames of an outbox to a lane of a link.

use std::io;

use tokio::io::{AsyncWrite, AsyncWriteExt};

use super::coalescer::WriteCoalescer;
use super::outbox::{Lane, Outbox};
use crate::base::{Elapsed, ReusableTimeout};
use crate::net::Timings;
use crate::net::wire::{Kind, append};

/// Writes until the connection fails, or until the outbox is sealed and all frames are written. In the second case, the
/// connection stays open.
///
/// The first frame is always a ping, because a node serves a client only after it has received a frame from it. Each
/// lane sends its own pings while it is idle, so that a dead connection is detected on either lane.
pub(in crate::net) async fn write_frames<W>(io: &mut W, outbox: &Outbox, timings: &Timings) -> io::Result<()>
where
    W: AsyncWrite + Unpin,
{
    let (mut batch, mut patience, mut coalescer) = (Vec::new(), ReusableTimeout::default(), WriteCoalescer::default());
    ping(&mut batch)?;
    write(io, &batch, &mut patience, timings).await?;
    loop {
        match patience.within(timings.ping_every, outbox.wait_for_frames()).await {
            Ok(()) => {
                if outbox.lane() == Lane::Bulk {
                    coalescer.maybe_yield(|| outbox.bytes()).await;
                }
                if !outbox.take(&mut batch) {
                    return Ok(());
                }
            }
            Err(Elapsed) if outbox.is_stuck(timings.write_max) => return Err(stuck(timings)),
            Err(Elapsed) => ping(&mut batch)?,
        }
        write(io, &batch, &mut patience, timings).await?;
    }
}

fn stuck(timings: &Timings) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, format!("the peer accepted no byte within {:?}", timings.write_max))
}

/// Replaces the content of `batch` with a ping.
fn ping(batch: &mut Vec<u8>) -> io::Result<()> {
    batch.clear();
    append(batch, Kind::PING, 0, |_| {}).map(drop).map_err(io::Error::other)
}

/// Writes a batch. The time limit applies to each step and not to the whole batch, which may take long on a slow
/// network.
async fn write<W: AsyncWrite + Unpin>(
    io: &mut W,
    mut batch: &[u8],
    patience: &mut ReusableTimeout,
    timings: &Timings,
) -> io::Result<()> {
    let stuck = |Elapsed| stuck(timings);
    while !batch.is_empty() {
        let written = patience.within(timings.write_max, io.write(batch)).await.map_err(stuck)??;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        batch = batch.get(written..).unwrap_or_default();
    }
    patience.within(timings.write_max, io.flush()).await.map_err(stuck)?
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::duplex;

    use super::*;
    use crate::net::wire::FrameReader;

    #[tokio::test(start_paused = true)]
    async fn an_idle_link_carries_pings() {
        let (mut near, far) = duplex(1024);
        let (outbox, timings) = (Outbox::new(Lane::Bulk, Lane::Bulk.bounds()), Timings::default());
        let mut reader = FrameReader::new(far, 100);
        let reading = async {
            for _ in 0..20 {
                let frame = reader.next(timings.silence_max).await.unwrap().unwrap();
                assert_eq!(frame.0, Kind::PING);
            }
            outbox.seal();
        };
        let (written, ()) = tokio::join!(write_frames(&mut near, &outbox, &timings), reading);
        written.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_frame_is_written_only_once_before_an_idle_time() {
        let (mut near, far) = duplex(1024);
        let (outbox, timings) = (Outbox::new(Lane::Bulk, Lane::Bulk.bounds()), Timings::default());
        outbox.push(Kind::RAFT, |_| {}).unwrap();
        let mut reader = FrameReader::new(far, 100);
        let reading = async {
            let mut kinds = Vec::new();
            for _ in 0..5 {
                kinds.push(reader.next(timings.silence_max).await.unwrap().unwrap().0);
            }
            outbox.seal();
            kinds
        };
        let (written, kinds) = tokio::join!(write_frames(&mut near, &outbox, &timings), reading);
        written.unwrap();
        assert_eq!(kinds, [Kind::PING, Kind::RAFT, Kind::PING, Kind::PING, Kind::PING]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_accepts_no_bytes_loses_its_link() {
        let (mut near, _far) = duplex(16);
        let (outbox, timings) = (Outbox::new(Lane::Bulk, Lane::Bulk.bounds()), Timings::default());
        outbox.push(Kind::RAFT, |out| out.extend_from_slice(&[0; 100])).unwrap();
        let stuck = tokio::time::timeout(Duration::from_secs(3), write_frames(&mut near, &outbox, &timings)).await;
        assert_eq!(stuck.unwrap().unwrap_err().kind(), io::ErrorKind::TimedOut);
    }
}
