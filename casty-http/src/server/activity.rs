//! The phases of a connection, and their time limits.
//!
//! hyper has one timer, for the pause before a request and its headers together, and none for a client that does not read. Its graceful
//! shutdown drops a request whose headers are on their way. So the server observes the bytes of each connection itself.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

use super::streams::set_unread;

/// The most bytes of a request line and its headers.
pub(super) const HEAD_BYTES_MAX: usize = 32 << 10;

/// How long a client may take for the TLS handshake, to begin its first request, and to send the headers of a request.
pub(super) const HEAD_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a connection stays open between requests. Load balancers usually reuse a connection for 60 seconds.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(75);

/// How long an idle connection stays open when the server stops. A request may be on its way.
const LAST_REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a client may read nothing of a response.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a client may send nothing of a body that the service waits for.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// The size of the parts of a response with HTTP/2. Each part that the client takes counts as progress.
const PART_BYTES: usize = 16 << 10;

/// The state of a connection.
pub(super) struct Activity {
    /// The requests whose responses are not complete.
    open: usize,
    /// The bytes that have arrived of the next request.
    head_bytes: usize,
    /// Whether nothing was read since a response. hyper then reads once to discard a body that the service has ignored.
    may_discard: bool,
    /// When the connection became idle, or when the next request began to arrive.
    since: Instant,
    idle_timeout: Duration,
    /// Since when the socket accepts no more bytes.
    stalled_since: Option<Instant>,
    /// Whether the headers of a request have exceeded their limit.
    pub(super) is_head_too_large: bool,
    /// `None` with HTTP/1.1.
    http2: Option<Http2>,
}

/// With HTTP/2, each request has a task of its own.
#[derive(Default)]
struct Http2 {
    /// Wakes the connection, because the tasks change its deadline.
    waker: Option<Waker>,
}

pub(super) type Shared = Arc<Mutex<Activity>>;

impl Activity {
    pub(super) fn new() -> Shared {
        Arc::new(Mutex::new(Self {
            open: 0,
            head_bytes: 0,
            may_discard: false,
            since: Instant::now(),
            idle_timeout: HEAD_TIMEOUT,
            stalled_since: None,
            is_head_too_large: false,
            http2: None,
        }))
    }

    /// Returns when the connection is to be closed. A service limits the time of its requests itself.
    pub(super) fn deadline(&mut self, stopped_at: Option<Instant>, waker: &Waker) -> Option<Instant> {
        if let Some(http2) = &mut self.http2 {
            http2.waker.get_or_insert_with(|| waker.clone());
        }
        match (self.stalled_since, stopped_at) {
            (Some(stalled_since), _) => Some(stalled_since + WRITE_TIMEOUT),
            _ if self.open > 0 => None,
            _ if self.head_bytes > 0 => Some(self.since + HEAD_TIMEOUT),
            (None, Some(stopped_at)) => Some(self.since.max(stopped_at) + LAST_REQUEST_TIMEOUT),
            (None, None) => Some(self.since + self.idle_timeout),
        }
    }

    /// Returns since when the client has had no request under way, or has read nothing of a response.
    pub(super) fn idle_since(&self) -> Option<Instant> {
        self.stalled_since.or((self.open == 0).then_some(self.since))
    }

    fn wake(&self) {
        if let Some(Http2 { waker: Some(waker), .. }) = &self.http2 {
            waker.wake_by_ref();
        }
    }

    /// Returns whether the server waits for the rest of a request's headers.
    pub(super) fn is_in_head(&self) -> bool {
        self.head_bytes > 0 && self.stalled_since.is_none()
    }

    fn note_write<T>(&mut self, written: Poll<T>) -> Poll<T> {
        if written.is_pending() {
            self.stalled_since.get_or_insert_with(Instant::now);
        } else if self.stalled_since.take().is_some() {
            self.since = Instant::now();
        }
        written
    }
}

/// Counts a request as open until it is dropped.
pub(super) struct OpenRequest(Shared);

impl OpenRequest {
    pub(super) fn new(shared: Shared) -> Self {
        let mut activity = shared.lock();
        (activity.open, activity.head_bytes) = (activity.open + 1, 0);
        drop(activity);
        Self(shared)
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        let mut activity = self.0.lock();
        (activity.open, activity.may_discard) = (activity.open - 1, true);
        (activity.since, activity.idle_timeout) = (Instant::now(), KEEP_ALIVE_TIMEOUT);
        activity.wake();
    }
}

/// The body of a request, which fails if its client stops sending.
pub(super) struct TimedBody {
    body: hyper::body::Incoming,
    /// Runs while the service waits for the next frame.
    timer: Option<Pin<Box<Sleep>>>,
}

impl TimedBody {
    pub(super) fn new(body: hyper::body::Incoming) -> Self {
        Self { body, timer: None }
    }
}

impl HttpBody for TimedBody {
    type Data = Bytes;
    type Error = casty::BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) {
            self.timer = None;
            return Poll::Ready(frame.map(|frame| Ok(frame?)));
        }
        ready!(self.timer.get_or_insert_with(|| Box::pin(sleep(READ_TIMEOUT))).as_mut().poll(cx));
        let why = format!("the client has sent nothing for {READ_TIMEOUT:?}");
        Poll::Ready(Some(Err(io::Error::new(io::ErrorKind::TimedOut, why).into())))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The body of a response, which keeps its request open.
pub(super) struct ObservedBody {
    body: axum::body::Body,
    /// The rest of a frame that is sent in parts.
    rest: Bytes,
    is_http2: bool,
    _request: OpenRequest,
}

impl ObservedBody {
    pub(super) fn new(body: axum::body::Body, request: OpenRequest, is_http2: bool) -> Self {
        set_unread(true);
        Self { body, rest: Bytes::new(), is_http2, _request: request }
    }

    fn poll_part(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.rest.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(cx)?).map(Frame::into_data) {
                Some(Ok(data)) => self.rest = data,
                Some(Err(trailers)) => return Poll::Ready(Some(Ok(trailers))),
                None => return Poll::Ready(None),
            }
        }
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(self.rest.len().min(PART_BYTES))))))
    }
}

impl HttpBody for ObservedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if !self.is_http2 {
            return Pin::new(&mut self.body).poll_frame(cx);
        }
        // hyper asks for the next frame only when the client has room for the last one.
        let frame = self.poll_part(cx);
        set_unread(frame.is_ready());
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        // hyper needs the size only for the headers.
        if self.rest.is_empty() { self.body.size_hint() } else { SizeHint::new() }
    }
}

/// A connection, with or without TLS.
pub(super) trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// A connection that notes its activity, and ends headers at their limit.
pub(super) struct ObservedIo<'a> {
    io: &'a mut dyn Io,
    activity: &'a Mutex<Activity>,
    /// The first bytes, from when they were looked at until hyper has read them.
    start: Option<[u8; 3]>,
}

impl<'a> ObservedIo<'a> {
    pub(super) fn new(io: &'a mut dyn Io, activity: &'a Mutex<Activity>) -> Self {
        Self { io, activity, start: None }
    }

    /// Waits for the first bytes, and returns whether they begin the preface of HTTP/2.
    pub(super) async fn begins_http2(&mut self) -> io::Result<bool> {
        let mut start = [0; 3];
        self.read_exact(&mut start).await?;
        self.start = Some(start);
        let is_http2 = start == *b"PRI";
        if is_http2 {
            let mut activity = self.activity.lock();
            activity.http2 = Some(Http2::default());
            activity.head_bytes = 0;
            // A browser may connect long before its first request.
            activity.idle_timeout = KEEP_ALIVE_TIMEOUT;
        }
        Ok(is_http2)
    }
}

impl AsyncRead for ObservedIo<'_> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if let Some(start) = self.start.take() {
            // hyper's first buffer has room for the 24 bytes of the preface at least.
            buf.put_slice(&start);
            return Poll::Ready(Ok(()));
        }
        let mut activity = self.activity.lock();
        let io = Pin::new(&mut *self.io);
        if activity.http2.is_some() || activity.open > 0 || std::mem::take(&mut activity.may_discard) {
            return io.poll_read(cx, buf);
        }
        let (room, filled) = (HEAD_BYTES_MAX - activity.head_bytes, buf.filled().len());
        if room == 0 {
            activity.is_head_too_large = true;
            return Poll::Ready(Err(io::ErrorKind::InvalidData.into()));
        } else if room >= buf.remaining() {
            ready!(io.poll_read(cx, buf))?;
        } else {
            let mut part = ReadBuf::new(buf.initialize_unfilled_to(room));
            ready!(io.poll_read(cx, &mut part))?;
            let read = part.filled().len();
            buf.advance(read);
        }
        if activity.head_bytes == 0 {
            activity.since = Instant::now();
        }
        activity.head_bytes += buf.filled().len() - filled;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ObservedIo<'_> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut *self.io).poll_write(cx, buf);
        let mut activity = self.activity.lock();
        // HTTP/2 sends a large response after its request has ended. The answer to a ping is shorter.
        if activity.http2.is_some() && buf.len() >= 1_024 {
            activity.since = Instant::now();
        }
        activity.note_write(written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut *self.io).poll_flush(cx);
        self.activity.lock().note_write(flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let closed = Pin::new(&mut *self.io).poll_shutdown(cx);
        self.activity.lock().note_write(closed)
    }
}
