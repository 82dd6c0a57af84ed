//! The phases of a connection, and their time limits.
//!
//! hyper has one timer, for the pause before a request and its headers together, and none for a client that does not read. Its graceful
//! shutdown drops a request whose headers are on their way. So the server observes the bytes of each connection itself.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http_body::{Body as HttpBody, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, Sleep, sleep};

use super::Stopping;
use super::streams::set_unread;

/// The most bytes of a request line and its headers.
pub(super) const HEAD_BYTES_MAX: usize = 32 << 10;

/// How long a client may take for the TLS handshake, to begin its first request, and to send the headers of a request.
pub(super) const HEAD_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a connection stays open between requests. Load balancers usually reuse a connection for 60 seconds.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(75);

/// How long an idle connection stays open when the server stops. A request may be on its way.
const LAST_REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a stream or a socket stays open when the server stops, for its last words.
const LAST_WORDS_TIMEOUT: Duration = Duration::from_secs(1);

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
    is_http2: bool,
    /// Wakes the connection, because other tasks change its deadline: the requests with HTTP/2, and the owner of an upgraded socket.
    waker: Option<Waker>,
    /// The place among the connections with streams, which all its streams share.
    stream_place: Weak<OwnedSemaphorePermit>,
    /// The open requests that a stop ends at once.
    streams: usize,
    /// Whether the output may hold events, even if their stream has ended.
    has_streamed: bool,
    upgraded: Option<Upgraded>,
}

/// A connection that a route has taken over, as for a WebSocket.
struct Upgraded {
    _place: Option<Arc<OwnedSemaphorePermit>>,
    /// Whether the server has given the connection up. The route then gets errors, and drops it.
    is_cut_off: bool,
    /// The tasks that wait to read and to write.
    wakers: [Option<Waker>; 2],
}

#[derive(Clone, Copy)]
enum Direction {
    Read,
    Write,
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
            is_http2: false,
            waker: None,
            stream_place: Weak::new(),
            streams: 0,
            has_streamed: false,
            upgraded: None,
        }))
    }

    /// Returns when the connection is to be closed. A service limits the time of its requests itself.
    pub(super) fn deadline(&mut self, stopped_at: Option<Instant>, waker: &Waker) -> Option<Instant> {
        let is_upgraded = self.upgraded.is_some();
        if self.is_http2 || is_upgraded {
            self.waker.get_or_insert_with(|| waker.clone());
        }
        let has_only_streams = self.has_streamed && self.open == self.streams;
        match (self.stalled_since, stopped_at) {
            (_, Some(stopped_at)) if is_upgraded => Some(stopped_at + LAST_WORDS_TIMEOUT),
            // The end of the stream cannot be sent.
            (Some(_), Some(stopped_at)) if has_only_streams && !self.is_http2 => Some(stopped_at + LAST_WORDS_TIMEOUT),
            // The socket does not show that a client leaves one stream unread. The rest of another response may still
            // be on its way, so the time counts from the last progress.
            (_, Some(stopped_at)) if has_only_streams && self.is_http2 => {
                Some(self.since.max(stopped_at + LAST_WORDS_TIMEOUT) + LAST_REQUEST_TIMEOUT)
            }
            (Some(stalled_since), _) => Some(stalled_since + WRITE_TIMEOUT),
            _ if self.open > 0 || is_upgraded => None,
            _ if self.head_bytes > 0 => Some(self.since + HEAD_TIMEOUT),
            (None, Some(stopped_at)) => Some(self.since.max(stopped_at) + LAST_REQUEST_TIMEOUT),
            (None, None) => Some(self.since + self.idle_timeout),
        }
    }

    /// Returns since when the client has had no request under way, or has read nothing of a response.
    pub(super) fn idle_since(&self) -> Option<Instant> {
        self.stalled_since.or((self.open == 0 && self.upgraded.is_none()).then_some(self.since))
    }

    fn wake(&self) {
        if let Some(waker) = &self.waker {
            waker.wake_by_ref();
        }
    }

    /// Returns whether the server waits for the rest of a request's headers.
    pub(super) fn is_in_head(&self) -> bool {
        self.head_bytes > 0 && self.stalled_since.is_none()
    }

    fn note_write<T>(&mut self, written: Poll<T>) -> Poll<T> {
        if written.is_pending() {
            if self.stalled_since.is_none() && self.upgraded.is_some() {
                self.wake();
            }
            self.stalled_since.get_or_insert_with(Instant::now);
        } else if self.stalled_since.take().is_some() {
            self.since = Instant::now();
        }
        written
    }

    /// Fails if the server has given up an upgraded connection, and otherwise wakes this task when it does.
    fn check_open(&mut self, direction: Direction, cx: &Context<'_>) -> io::Result<()> {
        match &mut self.upgraded {
            Some(Upgraded { is_cut_off: true, .. }) => Err(io::ErrorKind::ConnectionAborted.into()),
            Some(Upgraded { wakers, .. }) => {
                wakers[direction as usize] = Some(cx.waker().clone());
                Ok(())
            }
            None => Ok(()),
        }
    }
}

/// Takes an upgraded connection away from its route when it is dropped.
pub(super) struct CutOff(pub(super) Shared);

impl Drop for CutOff {
    fn drop(&mut self) {
        if let Some(upgraded) = &mut self.0.lock().upgraded {
            upgraded.is_cut_off = true;
            upgraded.wakers.iter().flatten().for_each(Waker::wake_by_ref);
        }
    }
}

/// Counts a request as open until it is dropped.
pub(super) struct OpenRequest {
    shared: Shared,
    stream_place: Option<Arc<OwnedSemaphorePermit>>,
    is_stream: bool,
}

impl OpenRequest {
    pub(super) fn new(shared: Shared) -> Self {
        let mut activity = shared.lock();
        (activity.open, activity.head_bytes) = (activity.open + 1, 0);
        // With HTTP/1.1, a client sends its next request after it has read the stream.
        activity.has_streamed &= activity.is_http2;
        drop(activity);
        Self { shared, stream_place: None, is_stream: false }
    }

    /// Counts the connection as one with a stream. Returns `false` if there is no place for that.
    pub(super) fn take_stream_place(&mut self, places: &Arc<Semaphore>) -> bool {
        let mut activity = self.shared.lock();
        let new_place = || places.clone().try_acquire_owned().ok().map(Arc::new);
        let Some(place) = activity.stream_place.upgrade().or_else(new_place) else { return false };
        activity.stream_place = Arc::downgrade(&place);
        self.stream_place = Some(place);
        true
    }

    /// Notes that the response is a stream which ends when the server stops.
    pub(super) fn stream(&mut self) {
        let mut activity = self.shared.lock();
        activity.streams += 1;
        activity.has_streamed = true;
        self.is_stream = true;
    }

    /// Notes that the route takes the connection over after this response.
    pub(super) fn upgrade(&mut self) {
        let upgraded = Upgraded { _place: self.stream_place.take(), is_cut_off: false, wakers: [None, None] };
        self.shared.lock().upgraded = Some(upgraded);
    }
}

impl Drop for OpenRequest {
    fn drop(&mut self) {
        let mut activity = self.shared.lock();
        (activity.open, activity.may_discard) = (activity.open - 1, true);
        activity.streams -= usize::from(self.is_stream);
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
    /// Completes when a stream has to end.
    end: Option<BoxFuture<'static, ()>>,
    _request: OpenRequest,
}

impl ObservedBody {
    pub(super) fn new(body: axum::body::Body, request: OpenRequest, is_http2: bool) -> Self {
        set_unread(true);
        Self { body, rest: Bytes::new(), is_http2, end: None, _request: request }
    }

    /// Ends the body soon after the server has begun to stop.
    pub(super) fn until(self, stopping: Stopping) -> Self {
        let end = async move {
            stopping.begun().await;
            sleep(LAST_WORDS_TIMEOUT).await;
        };
        Self { end: Some(end.boxed()), ..self }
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
        if self.end.as_mut().is_some_and(|end| end.as_mut().poll(cx).is_ready()) {
            (self.end, self.body) = (None, axum::body::Body::empty());
        }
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
pub(super) struct ObservedIo {
    /// It is `None` only while this is dropped.
    lent: Option<Lent>,
    activity: Shared,
    /// The first bytes, from when they were looked at until hyper has read them.
    start: Option<[u8; 3]>,
}

struct Lent {
    io: Box<dyn Io>,
    owner: oneshot::Sender<Box<dyn Io>>,
}

/// Returns the connection inside an [`ObservedIo`].
fn io_of(lent: &mut Option<Lent>) -> io::Result<Pin<&mut dyn Io>> {
    Ok(Pin::new(&mut *lent.as_mut().ok_or(io::ErrorKind::NotConnected)?.io))
}

impl ObservedIo {
    /// The receiver gets the connection back when hyper has dropped it, or a route that has taken it over.
    pub(super) fn lend(io: Box<dyn Io>, activity: Shared) -> (Self, oneshot::Receiver<Box<dyn Io>>) {
        let (owner, returned) = oneshot::channel();
        (Self { lent: Some(Lent { io, owner }), activity, start: None }, returned)
    }

    /// Waits for the first bytes, and returns whether they begin the preface of HTTP/2.
    pub(super) async fn begins_http2(&mut self) -> io::Result<bool> {
        let mut start = [0; 3];
        self.read_exact(&mut start).await?;
        self.start = Some(start);
        let is_http2 = start == *b"PRI";
        if is_http2 {
            let mut activity = self.activity.lock();
            activity.is_http2 = true;
            activity.head_bytes = 0;
            // A browser may connect long before its first request.
            activity.idle_timeout = KEEP_ALIVE_TIMEOUT;
        }
        Ok(is_http2)
    }

    fn poll_output<T>(
        &mut self,
        cx: &mut Context<'_>,
        poll: impl FnOnce(Pin<&mut dyn Io>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let mut activity = self.activity.lock();
        activity.check_open(Direction::Write, cx)?;
        activity.note_write(poll(io_of(&mut self.lent)?, cx))
    }
}

impl Drop for ObservedIo {
    fn drop(&mut self) {
        if let Some(Lent { io, owner }) = self.lent.take() {
            // Without an owner, the connection is closed here.
            let _ = owner.send(io);
        }
    }
}

impl AsyncRead for ObservedIo {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if let Some(start) = self.start.take() {
            // hyper's first buffer has room for the 24 bytes of the preface at least.
            buf.put_slice(&start);
            return Poll::Ready(Ok(()));
        }
        let Self { lent, activity, .. } = &mut *self;
        let mut activity = activity.lock();
        activity.check_open(Direction::Read, cx)?;
        let io = io_of(lent)?;
        if activity.is_http2
            || activity.upgraded.is_some()
            || activity.open > 0
            || std::mem::take(&mut activity.may_discard)
        {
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

impl AsyncWrite for ObservedIo {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        // HTTP/2 sends a large response after its request has ended. The answer to a ping is shorter.
        if buf.len() >= 1_024
            && let mut activity = self.activity.lock()
            && activity.is_http2
        {
            activity.since = Instant::now();
        }
        self.poll_output(cx, |io, cx| io.poll_write(cx, buf))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_output(cx, |io, cx| io.poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_output(cx, |io, cx| io.poll_shutdown(cx))
    }
}
