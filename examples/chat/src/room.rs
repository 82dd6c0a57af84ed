//! A chat room. Its lines are stored, while its visitors and the draft of an answer live only in memory.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use casty::actor::Timer;
use casty::data::{Map, Page};
use casty::durable::{GaveUp, Interruption, Outcome, Retry, Run, RunId};
use casty::prelude::*;
use futures_util::TryStreamExt;
use schemars::JsonSchema;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::model;

/// The name of the entity type.
pub const ROOM: &str = "room";

/// How long one call to the model may take.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);

const RETRY: Retry = Retry::times(3).timeout(ANSWER_TIMEOUT);
const DRAFT_PERIOD: Duration = Duration::from_millis(100);

/// A page sends a heartbeat every two seconds, so its visitor is gone after about three missed ones.
const PRESENCE_TIMEOUT: Duration = Duration::from_secs(7);

const LINES_MAX: usize = 1_000;
const VISITORS_MAX: usize = 100;
const NAME_CHARS_MAX: usize = 40;
const TEXT_CHARS_MAX: usize = 2_000;

/// A line of the conversation.
#[message]
#[derive(Debug, JsonSchema)]
pub struct Line {
    /// The name of a visitor, or `None` for the assistant.
    pub author: Option<String>,
    /// Plain text.
    pub text: String,
}

/// The part of a room that changes from moment to moment.
#[message]
#[derive(Debug, JsonSchema)]
pub struct Activity {
    /// The name of each visitor, and whether they are typing.
    pub visitors: Vec<(String, bool)>,
    /// The key of the line that the assistant is answering.
    pub question: Option<u64>,
    /// Its answer so far.
    pub draft: String,
}

/// Why a room has rejected a call.
#[message]
#[derive(Debug, PartialEq, JsonSchema)]
pub enum RoomError {
    /// The name is blank or too long.
    BadName,
    /// The text is blank or too long.
    BadText,
    /// The assistant is answering another question.
    Busy,
    /// The room lists no more visitors.
    Full,
}

#[derive(Debug)]
struct Visitor {
    is_typing: bool,
    expiry: Timer,
}

/// A chat room.
#[persistent(lines, answering, maps(lines))]
#[derive(Debug, Default)]
pub struct Room {
    lines: Map<u64, Line>,
    /// The key of the open question, and the run that answers it.
    answering: Option<(u64, RunId<Answer>)>,
    visitors: BTreeMap<String, Visitor>,
    draft: String,
}

#[actor(name = "chat.Room", messages = "chat.room")]
impl Room {
    fn new(_id: EntityId) -> Self {
        Self::default()
    }

    /// Adds a line, and returns its key.
    #[message(derive(JsonSchema))]
    fn say(&mut self, name: String, text: String) -> Result<u64, RoomError> {
        if !fits(&name, NAME_CHARS_MAX) {
            return Err(RoomError::BadName);
        }
        if !fits(&text, TEXT_CHARS_MAX) {
            return Err(RoomError::BadText);
        }
        Ok(self.append(Line { author: Some(name), text }))
    }

    /// Returns the lines from this key on.
    #[message]
    fn since(&self, from: u64) -> Page<Line> {
        self.lines.page(from, 100)
    }

    /// Shows a visitor as present for the next few seconds.
    #[message(transient, derive(JsonSchema))]
    fn heartbeat(&mut self, name: String, is_typing: bool, ctx: &mut Ctx<Self>) -> Result<(), RoomError> {
        if !fits(&name, NAME_CHARS_MAX) {
            return Err(RoomError::BadName);
        }
        if let Some(earlier) = self.visitors.remove(&name) {
            ctx.cancel(earlier.expiry);
        }
        if self.visitors.len() >= VISITORS_MAX {
            return Err(RoomError::Full);
        }

        let expiry = ctx.after(PRESENCE_TIMEOUT, Expire { name: name.clone() });
        self.visitors.insert(name, Visitor { is_typing, expiry });
        Ok(())
    }

    /// Removes a visitor whose heartbeats have stopped.
    #[message(transient)]
    fn expire(&mut self, name: String) {
        self.visitors.remove(&name);
    }

    /// Returns the visitors and the draft.
    #[message(derive(JsonSchema))]
    fn get_activity(&self) -> Activity {
        let visitors = self.visitors.iter().map(|(name, visitor)| (name.clone(), visitor.is_typing)).collect();
        Activity { visitors, question: self.question(), draft: self.draft.clone() }
    }

    /// Adds a line that the assistant answers, and returns its key.
    #[message(derive(JsonSchema))]
    fn ask_assistant(&mut self, name: String, text: String, ctx: &mut Ctx<Self>) -> Result<u64, RoomError> {
        if self.answering.is_some() {
            return Err(RoomError::Busy);
        }
        let question = self.say(name, text.clone())?;
        self.answering = Some((question, ctx.begin(Answer { question, text })));
        Ok(question)
    }

    /// Calls the model. If the node crashes meanwhile, another node calls it again.
    #[flow(then = Self::answered)]
    async fn answer(flow: &mut Run<'_, Self>, question: u64, text: String) -> Result<String, GaveUp> {
        let room = flow.entity::<Self>(ROOM, flow.id());
        let stop = flow.interruption();
        flow.attempt("model", RETRY, |_| generate(room.clone(), question, text.clone(), stop.clone()))
            .undo_nothing()
            .await
    }

    fn answered(&mut self, outcome: Outcome<Result<String, GaveUp>>) {
        let text = match outcome {
            Ok(Ok(text)) => text,
            Ok(Err(_)) | Err(_) => "Sorry, I cannot answer right now.".to_owned(),
        };
        self.append(Line { author: None, text });
        self.answering = None;
        self.draft.clear();
    }

    /// Shows the answer so far.
    #[message(transient)]
    fn set_draft(&mut self, question: u64, text: String) {
        // A draft can arrive after its answer is complete.
        if self.question() == Some(question) {
            self.draft = text;
        }
    }

    /// Stops the answer to this question, and keeps what the model has said so far.
    #[message(derive(JsonSchema))]
    fn stop_answer(&mut self, question: u64, ctx: &mut Ctx<Self>) {
        // A late click must not stop the next answer.
        if let Some((open, run)) = self.answering
            && open == question
        {
            ctx.interrupt_run(run);
        }
    }

    fn question(&self) -> Option<u64> {
        self.answering.map(|(question, _)| question)
    }

    fn append(&mut self, line: Line) -> u64 {
        if self.lines.len() >= LINES_MAX {
            self.lines.pop_first();
        }
        self.lines.push(line)
    }
}

/// Reads the model's answer until it is complete or a visitor stops it, and shows it in the room as it grows.
async fn generate(room: EntityRef<Room>, question: u64, text: String, stop: Interruption) -> io::Result<String> {
    let answer = watch::Sender::new(String::new());
    let read = async {
        let mut tokens = model::complete(&text);
        while let Some(token) = tokens.try_next().await? {
            answer.send_modify(|answer| answer.push_str(&token));
        }
        io::Result::Ok(())
    };
    let show = async {
        loop {
            sleep(DRAFT_PERIOD).await;
            let draft = answer.borrow().clone();
            // Each draft has the whole text, so the next one makes up for a failed call, or for a move of the room.
            let _ = room.set_draft(question, draft).await;
        }
    };

    tokio::select! {
        // The stop comes first, so that a retry of a stopped answer does not call the model.
        biased;
        () = stop.requested() => answer.send_modify(|answer| answer.push_str("[stopped]")),
        result = read => result?,
        () = show => {}
    }
    Ok(answer.borrow().clone())
}

fn fits(text: &str, chars_max: usize) -> bool {
    !text.trim().is_empty() && text.chars().count() <= chars_max
}
