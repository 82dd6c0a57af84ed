//! The same routes on PostgreSQL.
//!
//! One connection listens for the ids of changed rooms. A notification causes one query for all followers of its room,
//! and they share the encoded events. Statements are prepared and pipelined. Unlike casty, this does not check callers,
//! detect gaps and resets, forget rooms, or survive a lost connection.

use std::collections::{HashMap, VecDeque};
use std::fmt::Write;
use std::future::{pending, poll_fn};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use axum::routing::{get, post};
use bytes::Bytes;
use casty::BoxError;
use futures_util::stream;
use http::StatusCode;
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::{Instant, Interval, interval_at};
use tokio_postgres::{AsyncMessage, Client, NoTls, Statement};

use crate::{PAGE_LINES, database, listen};

pub const TABLES: &str = "
    CREATE TABLE rooms (id text PRIMARY KEY, last bigint NOT NULL) WITH (fillfactor = 50);
    CREATE TABLE lines (room text, key bigint, text text NOT NULL, PRIMARY KEY (room, key))";

/// The room's row orders the commits. With a sequence, a cursor could pass a line that commits later.
const SAY: &str = "
    WITH room AS (INSERT INTO rooms VALUES ($1, 0) ON CONFLICT (id) DO UPDATE SET last = rooms.last + 1 RETURNING last),
         line AS (INSERT INTO lines SELECT $1, last, $2 FROM room)
    SELECT pg_notify('rooms', $1)";

const WRITING_CONNECTIONS: usize = 4;

/// A follower makes its own query only if it falls further behind.
const KEPT_PAGES: usize = 32;

/// As in casty's streams.
const COMMENT_PERIOD: Duration = Duration::from_secs(15);

struct Service {
    /// Reads have their own connection, so that they never wait behind a commit.
    reader: (Client, Statement),
    writers: Vec<(Client, Statement)>,
    writes: AtomicUsize,
    rooms: Mutex<HashMap<String, Arc<Room>>>,
}

struct Room {
    id: String,
    changed: Notify,
    pages: watch::Sender<VecDeque<Page>>,
}

#[derive(Clone)]
struct Page {
    from: i64,
    next: i64,
    events: Bytes,
}

pub async fn serve(port: u16) -> Result<(), BoxError> {
    let prepare = async |sql: &str| {
        let client = database::connect(port).await?;
        let statement = client.prepare(sql).await?;
        Ok::<_, BoxError>((client, statement))
    };
    let since = format!("SELECT key, text FROM lines WHERE room = $1 AND key >= $2 ORDER BY key LIMIT {PAGE_LINES}");
    let reader = prepare(&since).await?;
    let mut writers = Vec::new();
    for _ in 0..WRITING_CONNECTIONS {
        writers.push(prepare(SAY).await?);
    }
    let service = Arc::new(Service { reader, writers, writes: AtomicUsize::new(0), rooms: Mutex::default() });

    let (listener, mut connection) = tokio_postgres::connect(&database::address(port), NoTls).await?;
    let notified = service.clone();
    tokio::spawn(async move {
        while let Some(Ok(message)) = poll_fn(|cx| connection.poll_message(cx)).await {
            if let AsyncMessage::Notification(notification) = message
                && let Some(room) = notified.rooms.lock().await.get(notification.payload())
            {
                room.changed.notify_one();
            }
        }
    });
    listener.batch_execute("LISTEN rooms").await?;

    let router = Router::new().route("/room/{id}/say", post(say)).route("/room/{id}/feed", get(feed));
    listen().await?.serve(router.with_state::<()>(service), pending()).await;
    Ok(())
}

async fn say(State(service): State<Arc<Service>>, Path(id): Path<String>, body: Bytes) -> Result<String, StatusCode> {
    let message: serde_json::Value = serde_json::from_slice(&body).map_err(|_| StatusCode::BAD_REQUEST)?;
    let (client, say) = &service.writers[service.writes.fetch_add(1, Ordering::Relaxed) % WRITING_CONNECTIONS];
    client.execute(say, &[&id, &message["text"].as_str()]).await.map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)?;
    Ok("null".to_owned())
}

async fn feed(State(service): State<Arc<Service>>, Path(id): Path<String>) -> impl IntoResponse {
    let open = |id: &String| {
        let room = Arc::new(Room { id: id.clone(), changed: Notify::new(), pages: watch::Sender::default() });
        tokio::spawn(service.clone().publish(room.clone()));
        room
    };
    let room = service.rooms.lock().await.entry(id).or_insert_with_key(open).clone();

    let comments = interval_at(Instant::now() + COMMENT_PERIOD, COMMENT_PERIOD);
    let follower = Follower { pages: room.pages.subscribe(), service, room, cursor: 0, comments };
    let events = stream::unfold(follower, async |mut follower| Some((follower.next().await, follower)));
    ([("content-type", "text/event-stream"), ("cache-control", "no-store")], Body::from_stream(events))
}

impl Service {
    /// Reads the new lines of a room after each notification.
    async fn publish(self: Arc<Self>, room: Arc<Room>) -> Result<(), BoxError> {
        let mut cursor = 0;
        loop {
            let page = self.page(&room.id, cursor).await?;
            let lines = (page.next - cursor) as usize;
            cursor = page.next;
            if lines > 0 {
                room.pages.send_modify(|pages| {
                    pages.push_front(page);
                    pages.truncate(KEPT_PAGES);
                });
            }
            if lines < PAGE_LINES {
                room.changed.notified().await;
            }
        }
    }

    async fn page(&self, id: &str, from: i64) -> Result<Page, BoxError> {
        let (client, since) = &self.reader;
        let mut events = String::new();
        let mut next = from;
        for row in client.query(since, &[&id, &from]).await? {
            let line: (i64, &str) = (row.get(0), row.get(1));
            next = line.0 + 1;
            write!(events, "id: {next}\ndata: {}\n\n", serde_json::to_string(&line)?)?;
        }
        Ok(Page { from, next, events: events.into() })
    }
}

struct Follower {
    service: Arc<Service>,
    room: Arc<Room>,
    pages: watch::Receiver<VecDeque<Page>>,
    cursor: i64,
    comments: Interval,
}

impl Follower {
    async fn next(&mut self) -> Result<Bytes, BoxError> {
        let has_news = |pages: &VecDeque<Page>| pages.front().is_some_and(|page| page.next > self.cursor);
        let kept = tokio::select! {
            pages = self.pages.wait_for(has_news) => pages?.iter().find(|page| page.from == self.cursor).cloned(),
            _ = self.comments.tick() => return Ok(Bytes::from_static(b":\n\n")),
        };
        let page = match kept {
            Some(page) => page,
            None => self.service.page(&self.room.id, self.cursor).await?,
        };
        self.cursor = page.next;
        Ok(page.events)
    }
}
