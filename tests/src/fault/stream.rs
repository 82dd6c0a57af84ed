//! A connection on which frames can be held back.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Buf;
use casty::cluster::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::frames::Frames;
use super::gate::Gate;
use super::pace::Pace;

/// The number of bytes that may wait for the real connection before the writer has to wait. Bytes that a gate holds back do
/// not count.
const PASSED_BYTES_MAX: usize = 1 << 20;

/// The maximum number of bytes that are read at once.
const READ_BYTES: usize = 64 << 10;

/// The dialing end of a connection whose frames pass a gate in each direction.
pub(super) struct FaultStream {
    inner: Box<dyn Stream>,
    outgoing: Direction,
    incoming: Direction,
}

/// One direction of a connection.
pub(super) struct Direction {
    gate: Arc<Gate>,
    /// The number of times that the gate had broken connections when this connection began.
    breaks: u64,
    pace: Pace,
    frames: Frames,
}

impl Direction {
    pub(super) fn new(gate: Arc<Gate>, pace: Pace) -> Self {
        Self { breaks: gate.breaks(), gate, pace, frames: Frames::default() }
    }

    /// Returns an error if the connection was broken.
    fn check(&self) -> io::Result<()> {
        self.gate.check(self.breaks)
    }
}

impl FaultStream {
    pub(super) fn new(inner: Box<dyn Stream>, outgoing: Direction, incoming: Direction) -> Self {
        Self { inner, outgoing, incoming }
    }

    fn check(&self) -> io::Result<()> {
        self.outgoing.check().and_then(|()| self.incoming.check())
    }

    /// Is ready when all frames that may pass are written to the real connection.
    fn poll_passed(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Direction { frames: Frames { passed, .. }, pace, .. } = &mut self.outgoing;
        while !passed.is_empty() {
            let allowed = ready!(pace.poll(passed.len(), cx));
            let written = ready!(Pin::new(&mut self.inner).poll_write(cx, &passed[..allowed]))?;
            pace.sent(written);
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            passed.advance(written);
        }
        Poll::Ready(Ok(()))
    }
}

impl Stream for FaultStream {}

impl AsyncWrite for FaultStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let me = self.get_mut();
        me.check()?;
        if me.outgoing.frames.passed.len() > PASSED_BYTES_MAX {
            ready!(me.poll_passed(cx))?;
        }
        me.outgoing.frames.take(bytes, &me.outgoing.gate);
        me.outgoing.frames.sort(&me.outgoing.gate);
        if let Poll::Ready(Err(error)) = me.poll_passed(cx) {
            return Poll::Ready(Err(error));
        }
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let me = self.get_mut();
        me.outgoing.frames.sort(&me.outgoing.gate);
        ready!(me.poll_passed(cx))?;
        Pin::new(&mut me.inner).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let me = self.get_mut();
        ready!(me.poll_passed(cx))?;
        Pin::new(&mut me.inner).poll_shutdown(cx)
    }
}

impl AsyncRead for FaultStream {
    /// Reads nothing while the direction is cut, not even the end of the connection.
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let me = self.get_mut();
        let open = me.incoming.gate.poll_open(cx);
        // Register the task with the other gate too: either gate may break the connection.
        let _ = me.outgoing.gate.poll_open(cx);
        me.check()?;
        ready!(open);
        let Direction { gate, pace, frames, .. } = &mut me.incoming;
        loop {
            frames.sort(gate);
            let passed = &mut frames.passed;
            if !passed.is_empty() {
                let count = ready!(pace.poll(passed.len().min(into.remaining()), cx));
                into.put_slice(&passed[..count]);
                passed.advance(count);
                pace.sent(count);
                return Poll::Ready(Ok(()));
            }
            let mut room = [0; READ_BYTES];
            let mut read = ReadBuf::new(&mut room);
            ready!(Pin::new(&mut me.inner).poll_read(cx, &mut read))?;
            if read.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
            frames.take(read.filled(), gate);
        }
    }
}
