//! Sends and receives the messages of the handshake on a connection.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use crate::codec::decode;
use crate::codec::own::encode;
use crate::net::Stream;
use crate::net::trust::{HandshakeStream, Trust};
use crate::net::wire::{
    Access, Exchange, Features, FrameReader, HANDSHAKE_BYTES_MAX, HandshakeError, Hello, Kind, Member,
    PREFACE_FRAME_BYTES, Preface, Reason, Side, Terms, append,
};

/// The reading half of a connection.
pub(crate) type Reader = FrameReader<Box<dyn AsyncRead + Send + Unpin>>;
/// The writing half of a connection.
pub(crate) type Writer = Box<dyn AsyncWrite + Send + Unpin>;

/// The dialler's side of a connection after a successful handshake.
pub(crate) struct DialledConnection {
    /// The node that answered.
    pub(crate) member: Member,
    /// The cluster of this node, if it has one and its release names it.
    pub(crate) cluster_id: Option<u64>,
    pub(crate) terms: Terms,
    pub(crate) reader: Reader,
    pub(crate) writer: Writer,
}

/// The acceptor's side of a connection whose dialler has proved that it knows the secret.
pub(crate) struct AcceptedConnection {
    pub(crate) hello: Hello,
    /// The cluster of the dialler, if it has one. `None` if its release does not name the cluster.
    pub(crate) cluster_id: Option<Option<u64>>,
    /// The rights of the dialler, according to its secret and its certificate.
    pub(crate) access: Access,
    /// Accepts only frames of the size of the handshake until [`FrameReader::set_bytes_max`] is called.
    pub(crate) reader: Reader,
    pub(crate) writer: Writer,
    exchange: Exchange,
}

/// Runs a step of the handshake with the time limit `max`.
pub(crate) async fn within<T, E>(max: Duration, step: impl Future<Output = Result<T, E>>) -> Result<T, HandshakeError>
where
    HandshakeError: From<E>,
{
    Ok(timeout(max, step).await.map_err(|_| HandshakeError::TimedOut { after: max })??)
}

/// Runs the dialler's side of the handshake: sends the preface and the hello, and receives the answer.
pub(crate) async fn dialler_handshake(
    handshake_stream: HandshakeStream,
    trust: &Trust,
    hello: &Hello,
    cluster_id: Option<u64>,
) -> Result<DialledConnection, HandshakeError> {
    let HandshakeStream { mut stream, channel, .. } = handshake_stream;
    let ours = trust.preface()?;
    send(&mut stream, &ours.encode()).await?;
    let theirs = read_preface(&mut stream).await?;
    let mut exchange = Exchange::begin(Side::Dialler, trust.secret(), channel, &ours, &theirs)?;
    let (mut reader, mut writer) = halves(stream);
    match exchange.terms().features.contains(Features::CLUSTER_ID) {
        true => send_with_proof(&mut writer, &mut exchange, Kind::HELLO, &(hello, cluster_id)).await?,
        false => send_with_proof(&mut writer, &mut exchange, Kind::HELLO, hello).await?,
    }
    match reader.next(Duration::MAX).await?.ok_or(HandshakeError::Closed)? {
        (Kind::WELCOME, body) => {
            let message = exchange.check(Kind::WELCOME, &body)?;
            let (member, cluster_id) = match exchange.terms().features.contains(Features::CLUSTER_ID) {
                true => decode(message)?,
                false => (decode(message)?, None),
            };
            Ok(DialledConnection { member, cluster_id, terms: exchange.terms(), reader, writer })
        }
        (Kind::REFUSAL, body) => Err(decode::<Reason>(exchange.check(Kind::REFUSAL, &body)?)?.at_dialler()),
        (Kind::UNPROVEN, _) => Err(HandshakeError::Unproven),
        _ => Err(HandshakeError::NotCasty),
    }
}

/// Runs the first part of the acceptor's side: receives the preface and the hello. Verifies the proof before it decodes
/// anything.
pub(crate) async fn acceptor_handshake(
    handshake_stream: HandshakeStream,
    trust: &Trust,
) -> Result<AcceptedConnection, HandshakeError> {
    let HandshakeStream { mut stream, channel, access } = handshake_stream;
    let ours = trust.preface()?;
    let theirs = read_preface(&mut stream).await;
    if matches!(theirs, Ok(_) | Err(HandshakeError::SpeaksTls)) {
        // A dialler that speaks TLS can tell from this answer that this node does not.
        send(&mut stream, &ours.encode()).await?;
    }
    let mut exchange = Exchange::begin(Side::Acceptor, trust.secret(), channel, &ours, &theirs?)?;
    exchange.accept(trust.other_secrets());
    let (mut reader, mut writer) = halves(stream);
    let (Kind::HELLO, body) = reader.next(Duration::MAX).await?.ok_or(HandshakeError::Closed)? else {
        return Err(HandshakeError::NotCasty);
    };
    match exchange.check(Kind::HELLO, &body) {
        Ok(message) => {
            let (hello, cluster_id) = match exchange.terms().features.contains(Features::CLUSTER_ID) {
                true => decode::<(_, Option<u64>)>(message).map(|(hello, id)| (hello, Some(id)))?,
                false => (decode(message)?, None),
            };
            let access = access.min(exchange.access());
            Ok(AcceptedConnection { hello, cluster_id, access, reader, writer, exchange })
        }
        Err(error) => {
            send(&mut writer, &encode_frame(Kind::UNPROVEN, &[])?).await?;
            writer.shutdown().await?;
            Err(error)
        }
    }
}

impl AcceptedConnection {
    /// Runs the second part of the acceptor's side: accepts the connection as `me`, a node of this cluster.
    pub(crate) async fn welcome(&mut self, me: &Member, cluster_id: Option<u64>) -> io::Result<()> {
        match self.terms().features.contains(Features::CLUSTER_ID) {
            true => send_with_proof(&mut self.writer, &mut self.exchange, Kind::WELCOME, &(me, cluster_id)).await,
            false => send_with_proof(&mut self.writer, &mut self.exchange, Kind::WELCOME, me).await,
        }
    }

    /// Runs the second part of the acceptor's side: refuses the connection and closes it.
    pub(crate) async fn refuse(&mut self, reason: &Reason) -> io::Result<()> {
        // Release 0.1.0 cannot decode this reason. Its log then says that this node closed the connection, and may know why.
        if *reason != Reason::OnlyClient || self.terms().features.contains(Features::CLUSTER_ID) {
            send_with_proof(&mut self.writer, &mut self.exchange, Kind::REFUSAL, reason).await?;
        }
        self.writer.shutdown().await
    }

    /// Returns the terms that the two sides agreed on.
    pub(crate) fn terms(&self) -> Terms {
        self.exchange.terms()
    }
}

/// Sends the question or the answer on a connection with [`Purpose::Question`](crate::net::wire::Purpose::Question).
pub(crate) async fn send_body(writer: &mut Writer, body: &[u8]) -> io::Result<()> {
    send(writer, &encode_frame(Kind::NODE, body)?).await
}

/// Receives such a question or answer.
pub(crate) async fn receive_body(reader: &mut Reader) -> Result<Bytes, HandshakeError> {
    match reader.next(Duration::MAX).await?.ok_or(HandshakeError::Closed)? {
        (Kind::NODE, body) => Ok(body),
        _ => Err(HandshakeError::NotCasty),
    }
}

/// Splits a connection into a reader and a writer.
fn halves(stream: Box<dyn Stream>) -> (Reader, Writer) {
    let (reading, writing) = stream.into_halves();
    (FrameReader::new(reading, HANDSHAKE_BYTES_MAX), writing)
}

async fn read_preface(stream: &mut Box<dyn Stream>) -> Result<Preface, HandshakeError> {
    let closed = |error: io::Error| match error.kind() {
        io::ErrorKind::UnexpectedEof if error.get_ref().is_none() => HandshakeError::Closed,
        _ => error.into(),
    };
    let mut frame = [0; PREFACE_FRAME_BYTES];
    let (first, rest) = frame.split_at_mut(2);
    stream.read_exact(first).await.map_err(closed)?;
    Preface::check_start([first[0], first[1]])?;
    stream.read_exact(rest).await.map_err(closed)?;
    Preface::decode(&frame)
}

async fn send_with_proof<W: AsyncWrite + Unpin>(
    writer: &mut W,
    exchange: &mut Exchange,
    kind: Kind,
    message: &impl Serialize,
) -> io::Result<()> {
    let message = encode(message).map_err(io::Error::other)?;
    send(writer, &encode_frame(kind, &exchange.prove(kind, &message))?).await
}

fn encode_frame(kind: Kind, body: &[u8]) -> io::Result<Vec<u8>> {
    let mut frame = Vec::new();
    append(&mut frame, kind, HANDSHAKE_BYTES_MAX, |out| out.extend_from_slice(body)).map_err(io::Error::other)?;
    Ok(frame)
}

async fn send<W: AsyncWrite + Unpin>(writer: &mut W, bytes: &[u8]) -> io::Result<()> {
    writer.write_all(bytes).await?;
    writer.flush().await
}
