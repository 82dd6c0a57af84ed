//! Takes back the [marks](Turn::mark) of posts whose tries have crashed no process.

use super::{Phase, Posts, Queue};
use crate::entity::orders::SurvivedTry;
use crate::entity::runner::leftovers::Leftovers;
use crate::entity::runner::turn::Turn;

impl Posts {
    /// Removes the marks of the attempts that are under way, because the region ends in order.
    pub(in crate::entity::runner) fn take_marks_back(&mut self, turn: &mut Turn<'_>) {
        for (number, post) in &mut self.posts {
            if let Some(before) = post.unmarked.take() {
                post.timing = before;
                turn.unmark(post.row.clone(), *number, before);
            }
        }
    }

    /// Lists the marks that this runner could not take back.
    pub(in crate::entity::runner) fn leave(&self, leftovers: &mut Leftovers) {
        for (number, post) in &self.posts {
            if let Some(unmarked) = post.unmarked {
                leftovers.add_try(post.row.clone(), *number, post.timing, unmarked);
            }
        }
    }

    /// Takes back the mark of an earlier runner.
    pub(in crate::entity::runner) fn survived(&mut self, survived: &SurvivedTry, turn: &mut Turn<'_>) {
        let Some(post) = self.posts.get_mut(&survived.number) else { return };
        if post.unmarked == Some(survived.marked) {
            // The post is tried again already, and only that try still counts.
            post.unmarked = Some(survived.unmarked);
            return;
        }
        if post.unmarked.is_some() || post.timing != survived.marked {
            return;
        }

        post.timing = survived.unmarked;
        post.ready_at = turn.uptime_of(post.timing);
        // Without a cause, the commit would count as an operator's retry, and overwrite the next mark.
        turn.shift(post.row.clone(), survived.number, post.timing, "a change of leader has cut an attempt off");

        let id = post.queue;
        if let Some(&Queue { phase: Phase::Delayed(due), .. }) = self.queues.get(&id) {
            self.delayed.remove(&(due, id));
            self.schedule(id);
        }
    }
}
