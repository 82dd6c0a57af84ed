//! Framing. A frame consists of a length (u32, little-endian), a kind (u8), and a body. The length counts the kind and
//! the body.

use std::io;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio_util::codec::{Decoder, LengthDelimitedCodec};

use super::{FrameError, Kind, TooLarge};
use crate::base::{Elapsed, ReusableTimeout};
use crate::codec::VALUE_BYTES_MAX;

/// The largest body of a frame: the largest value, plus the size of its envelope.
pub(crate) const FRAME_BYTES_MAX: usize = VALUE_BYTES_MAX + (1 << 20);

/// The length of a frame's header: the length field and the kind.
pub(crate) const HEAD_BYTES: usize = LENGTH_BYTES + 1;
const LENGTH_BYTES: usize = 4;

/// The initial size of a read buffer. The buffer grows to the size of the largest frame that arrives.
const READ_BUFFER_BYTES: usize = 64 << 10;

/// Returns the size of the frame at the start of `bytes`, including its header.
pub(crate) fn frame_bytes(bytes: &[u8]) -> Option<usize> {
    Some((u32::from_le_bytes(*bytes.first_chunk()?) as usize).saturating_add(LENGTH_BYTES))
}

/// Appends one frame to `out` and returns the number of added bytes. `encode` appends the body. If the body is larger
/// than `bytes_max`, or if `encode` panics, `out` keeps its former content.
pub(crate) fn append(
    out: &mut Vec<u8>,
    kind: Kind,
    bytes_max: usize,
    encode: impl FnOnce(&mut Vec<u8>),
) -> Result<usize, TooLarge> {
    let unfinished = Unfinished { begin: out.len(), out, whole: false };
    let (begin, body) = (unfinished.begin, unfinished.begin + HEAD_BYTES);
    unfinished.out.extend_from_slice(&[0, 0, 0, 0, kind.0]);
    encode(unfinished.out);
    assert!(unfinished.out.len() >= body, "an encoder must only append to the buffer");
    let bytes = unfinished.out.len() - body;
    let length = u32::try_from(bytes + 1).ok().filter(|_| bytes <= bytes_max);
    let length = length.ok_or(TooLarge { bytes, max: bytes_max })?;
    unfinished.out[begin..begin + LENGTH_BYTES].copy_from_slice(&length.to_le_bytes());
    Ok(unfinished.finish())
}

/// A frame that is being written. If it is dropped before it is complete, it removes its bytes from the buffer: after
/// half a frame, the receiver could not parse anything that follows on the link.
struct Unfinished<'a> {
    begin: usize,
    out: &'a mut Vec<u8>,
    whole: bool,
}

impl Unfinished<'_> {
    fn finish(mut self) -> usize {
        self.whole = true;
        self.out.len() - self.begin
    }
}

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        if !self.whole {
            self.out.truncate(self.begin);
        }
    }
}

/// Reads frames from a connection, whatever pieces they arrive in.
pub(crate) struct FrameReader<R> {
    io: R,
    codec: LengthDelimitedCodec,
    /// Bytes that were read but not returned yet.
    buffer: BytesMut,
    patience: ReusableTimeout,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// Creates a reader for frames whose bodies have at most `bytes_max` bytes.
    pub(crate) fn new(io: R, bytes_max: usize) -> Self {
        let codec = LengthDelimitedCodec::builder()
            .length_field_type::<u32>()
            .little_endian()
            .max_frame_length(bytes_max + 1)
            .new_codec();
        Self { io, codec, buffer: BytesMut::with_capacity(READ_BUFFER_BYTES), patience: ReusableTimeout::default() }
    }

    /// Sets the greatest length of a body, in bytes, from the next frame on.
    pub(crate) fn set_bytes_max(&mut self, bytes_max: usize) {
        self.codec.set_max_frame_length(bytes_max + 1);
    }

    /// Returns the next frame, or `None` if the other side closed the connection between two frames.
    ///
    /// The body shares memory with the read buffer and is not copied.
    ///
    /// # Errors
    ///
    /// Fails if no byte arrives for `silence_max`. A large frame may take longer in total.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, no data is lost.
    pub(crate) async fn next(&mut self, silence_max: Duration) -> Result<Option<(Kind, Bytes)>, FrameError> {
        loop {
            if let Some(frame) = self.buffered()? {
                return Ok(Some(frame));
            }
            self.buffer.reserve(1);
            match self.patience.within(silence_max, self.io.read_buf(&mut self.buffer)).await {
                Ok(Ok(0)) if self.buffer.is_empty() => return Ok(None),
                Ok(Ok(0)) => return Err(FrameError::Io(io::ErrorKind::UnexpectedEof.into())),
                Ok(Ok(_)) => {}
                Ok(Err(error)) => return Err(FrameError::Io(error)),
                Err(Elapsed) => return Err(FrameError::Silent { after: silence_max }),
            }
        }
    }

    /// Returns the next frame if all of it has already been read.
    pub(crate) fn buffered(&mut self) -> Result<Option<(Kind, Bytes)>, FrameError> {
        let decoded = self.codec.decode(&mut self.buffer);
        let Some(mut frame) = decoded.map_err(|error| self.frame_error(error))? else { return Ok(None) };
        if frame.is_empty() {
            return Err(FrameError::NoKind);
        }
        let kind = Kind(frame.get_u8());
        Ok(Some((kind, frame.freeze())))
    }

    fn frame_error(&self, error: io::Error) -> FrameError {
        match error.kind() {
            io::ErrorKind::InvalidData => FrameError::TooLong { max: self.codec.max_frame_length() - 1 },
            _ => FrameError::Io(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use tokio::io::{AsyncWriteExt, duplex};
    use tokio::time::{Instant, advance};

    use super::*;

    const SILENCE: Duration = Duration::from_millis(1500);

    #[tokio::test(start_paused = true)]
    async fn a_frame_in_two_pieces_is_read_as_one() {
        let (mut near, far) = duplex(1024);
        let mut reader = FrameReader::new(far, 100);
        let mut bytes = Vec::new();
        append(&mut bytes, Kind::RAFT, 100, |out| out.extend_from_slice(b"hello")).unwrap();
        for cut in 1..bytes.len() {
            let (first, rest) = bytes.split_at(cut);
            near.write_all(first).await.unwrap();
            let reading = async { reader.next(SILENCE).await.unwrap().unwrap() };
            let writing = async {
                advance(Duration::from_millis(800)).await;
                near.write_all(rest).await.unwrap();
            };
            let (frame, ()) = tokio::join!(reading, writing);
            assert_eq!(frame, (Kind::RAFT, Bytes::from_static(b"hello")), "cut after {cut} bytes");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_frame_is_accepted_and_silence_is_an_error() {
        let (mut near, far) = duplex(1024);
        let mut reader = FrameReader::new(far, 100);
        let mut bytes = Vec::new();
        append(&mut bytes, Kind::RAFT, 100, |out| out.extend_from_slice(b"hello")).unwrap();
        let writing = async {
            for byte in &bytes {
                advance(Duration::from_millis(1000)).await;
                near.write_all(&[*byte]).await.unwrap();
            }
        };
        let (frame, ()) = tokio::join!(reader.next(SILENCE), writing);
        assert_eq!(frame.unwrap().unwrap().0, Kind::RAFT);
        let started = Instant::now();
        assert!(matches!(reader.next(SILENCE).await, Err(FrameError::Silent { .. })));
        assert!(started.elapsed() >= SILENCE);
    }

    #[tokio::test]
    async fn a_length_over_the_limit_is_refused_before_memory_is_allocated() {
        let (mut near, far) = duplex(1024);
        let mut reader = FrameReader::new(far, 1 << 20);
        near.write_all(&u32::MAX.to_le_bytes()).await.unwrap();
        near.write_all(&[7; 64]).await.unwrap();
        assert!(matches!(reader.next(SILENCE).await, Err(FrameError::TooLong { max }) if max == 1 << 20));
        assert!(reader.buffer.capacity() <= 2 * READ_BUFFER_BYTES);
    }

    #[tokio::test]
    async fn a_frame_without_a_kind_is_an_error() {
        let (mut near, far) = duplex(64);
        near.write_all(&[0, 0, 0, 0]).await.unwrap();
        assert!(matches!(FrameReader::new(far, 9).next(SILENCE).await, Err(FrameError::NoKind)));
    }

    #[test]
    fn a_body_that_is_too_large_or_panics_leaves_no_bytes() {
        let mut out = b"before".to_vec();
        let too_large = append(&mut out, Kind::RAFT, 3, |out| out.extend_from_slice(b"four"));
        assert_eq!(too_large, Err(TooLarge { bytes: 4, max: 3 }));
        let panicked = catch_unwind(AssertUnwindSafe(|| {
            append(&mut out, Kind::RAFT, 3, |out| {
                out.push(1);
                panic!("the encoder fails");
            })
        }));
        assert!(panicked.is_err());
        assert_eq!(out, b"before");
    }
}
