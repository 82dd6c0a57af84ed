//! Limits the bytes that are in flight on a connection.
//!
//! TCP fills the buffer of the narrowest link on its way, and the heartbeats of other connections then wait behind that data. So the
//! writer puts *marks* between its frames, and the receiver echoes them. The window grows while the echoes are quick, and
//! shrinks when they take longer than [`ROUND_TRIP_MAX`], or than the way itself and [`OWN_DELAY_MAX`].

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// A round trip of this length delays no heartbeat too much. Jitter looks like a queue, so a lower value would throttle fast links.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(120);

/// The delay that one connection may add to a round trip that is long without it.
const OWN_DELAY_MAX: Duration = Duration::from_millis(30);

/// The size of a window that is new or unused. Four of them delay a link of 5 Mbit/s by a tenth of a second.
const FIRST_WINDOW_BYTES: usize = 16 << 10;

const WINDOW_BYTES_MIN: usize = 8 << 10;

/// This is enough for 1 Gbit/s at a round trip of 130 ms.
const WINDOW_BYTES_MAX: usize = 16 << 20;

/// The smallest and the largest number of bytes that one queue sends in its turn.
const TURN_BYTES_MIN: usize = 4 << 10;
const TURN_BYTES_MAX: usize = 256 << 10;

/// An unused window falls to a quarter in this time, because its link may have changed.
const UNUSED_PERIOD: Duration = Duration::from_secs(1);

/// How often a busy connection lets its link run empty, to measure the round trip without its own bytes.
const DRAIN_PERIOD: Duration = Duration::from_secs(5);

/// The sending side of a connection.
pub(super) struct SendWindow {
    size: usize,
    /// The number of bytes that were sent. A mark has this number.
    sent: u64,
    marked: u64,
    confirmed: u64,
    /// The marks without an echo, and when they were sent.
    marks: VecDeque<(u64, Instant)>,
    /// The shortest round trip in this period, and in the one before.
    shortest: [Duration; 2],
    latest: Duration,
    period_began: Instant,
    /// Whether nothing is sent until all marks have their echoes.
    is_draining: bool,
    /// Whether the window still doubles in each round trip, because it has not delayed an echo yet.
    is_starting: bool,
    /// When frames last had to wait for the window.
    used_at: Instant,
}

impl SendWindow {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            size: FIRST_WINDOW_BYTES,
            sent: 0,
            marked: 0,
            confirmed: 0,
            marks: VecDeque::new(),
            shortest: [Duration::MAX; 2],
            latest: Duration::ZERO,
            period_began: now,
            is_draining: false,
            is_starting: true,
            used_at: now,
        }
    }

    /// Returns whether more bytes may be sent. Without an open mark, no echo would make room.
    pub(super) fn has_room(&self) -> bool {
        self.marks.is_empty() || !self.is_draining && self.in_flight() < self.size
    }

    /// Returns how many bytes one queue may send before it is the turn of the next.
    pub(super) fn turn_bytes(&self) -> usize {
        (self.size / 4).clamp(TURN_BYTES_MIN, TURN_BYTES_MAX)
    }

    /// Returns whether the window has grown, so that [`shrink_if_unused`](Self::shrink_if_unused) has an effect.
    pub(super) fn has_grown(&self) -> bool {
        self.size > FIRST_WINDOW_BYTES
    }

    pub(super) fn shrink_if_unused(&mut self, now: Instant) {
        while self.has_grown() && self.marks.is_empty() && now >= self.used_at + UNUSED_PERIOD {
            self.size = (self.size / 4).max(FIRST_WINDOW_BYTES);
            self.used_at += UNUSED_PERIOD;
        }
    }

    /// Counts bytes that are sent. Returns whether a mark has to follow them.
    pub(super) fn count(&mut self, bytes: usize) -> bool {
        self.sent += bytes as u64;
        self.sent - self.marked >= self.turn_bytes() as u64
    }

    /// Returns the number of a mark that is sent now.
    pub(super) fn mark(&mut self, now: Instant) -> u64 {
        if self.marks.is_empty() && now >= self.used_at + UNUSED_PERIOD && !self.has_grown() {
            // A new transfer begins. It keeps the old round trip, because other transfers may begin at the same moment.
            self.size = FIRST_WINDOW_BYTES;
            self.period_began = now;
            self.is_starting = true;
        }
        if self.in_flight() >= self.size / 2 {
            self.used_at = now;
        }

        // The mark counts too, so that two marks never have the same number.
        self.sent += 1;
        self.marked = self.sent;
        self.marks.push_back((self.sent, now));
        self.sent
    }

    /// Handles the echo of a mark, which also confirms the earlier ones. `has_backlog` tells whether frames wait.
    pub(super) fn echo(&mut self, number: u64, now: Instant, has_backlog: bool) {
        let Some(position) = self.marks.iter().position(|(mark, _)| *mark == number) else { return };
        let Some((_, sent_at)) = self.marks.drain(..=position).next_back() else { return };
        let bytes = ((number - self.confirmed) as usize).min(self.size);
        self.confirmed = number;
        self.latest = now.saturating_duration_since(sent_at);
        if has_backlog {
            self.used_at = now;
        }

        if now >= self.period_began + DRAIN_PERIOD {
            self.shortest = [Duration::MAX, self.shortest[0]];
            self.period_began = now;
            self.is_draining = has_backlog;
        }
        self.is_draining &= !self.marks.is_empty();
        self.shortest[0] = self.shortest[0].min(self.latest);

        let without_own_bytes = self.shortest[0].min(self.shortest[1]);
        let wanted = ROUND_TRIP_MAX.max(without_own_bytes + OWN_DELAY_MAX);
        self.is_starting &= self.latest < without_own_bytes + OWN_DELAY_MAX / 2;
        // The window changes by this factor in one round trip. It grows with care, because an echo tells of the queue late.
        let ratio = wanted.div_duration_f64(self.latest);
        let factor = if self.is_starting { 2.0 } else { ratio.min(ratio.sqrt()).clamp(0.5, 2.0) };
        if factor < 1.0 || has_backlog {
            let size = self.size as f64 + bytes as f64 * (factor - 1.0);
            self.size = (size as usize).clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX);
        }
    }

    /// Returns whether frames have waited for an echo this much longer than usual.
    pub(super) fn is_stuck(&self, now: Instant, patience: Duration) -> bool {
        let overdue = |(_, sent_at): &(u64, Instant)| now >= *sent_at + 2 * self.latest + patience;
        !self.has_room() && self.marks.front().is_some_and(overdue)
    }

    fn in_flight(&self) -> usize {
        (self.sent - self.confirmed) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::stable_hash_parts;

    const MEGABIT: f64 = 125_000.0;

    /// Connections that always have data, and share one link.
    struct SharedLink {
        windows: Vec<SendWindow>,
        bytes_a_second: f64,
        round_trip: Duration,
        /// An echo takes up to this much longer, and holds the later ones back.
        jitter: Duration,
        now: Instant,
        /// When the buffer of the link is empty.
        free_at: Instant,
        /// The time of each echo, its connection, and its number.
        echoes: VecDeque<(Instant, usize, u64)>,
    }

    impl SharedLink {
        fn new(megabits: f64, round_trip_ms: u64) -> Self {
            let now = Instant::now();
            Self {
                windows: Vec::new(),
                bytes_a_second: megabits * MEGABIT,
                round_trip: Duration::from_millis(round_trip_ms),
                jitter: Duration::ZERO,
                now,
                free_at: now,
                echoes: VecDeque::new(),
            }
        }

        fn add_connection(&mut self) {
            // The first mark is sent when the connection opens.
            let mut window = SendWindow::new(self.now);
            let echoed_at = self.free_at.max(self.now) + self.round_trip;
            self.echoes.push_back((echoed_at, self.windows.len(), window.mark(self.now)));
            self.windows.push(window);
        }

        /// Returns the share of the bandwidth that is used in these seconds, and the longest wait in the buffer.
        fn run(&mut self, seconds: u64) -> (f64, Duration) {
            let end = self.now + Duration::from_secs(seconds);
            let mut sent = 0;
            let mut longest = Duration::ZERO;
            while self.now < end {
                for (connection, window) in self.windows.iter_mut().enumerate() {
                    while window.has_room() {
                        let bytes = window.turn_bytes();
                        assert!(window.count(bytes));
                        sent += bytes;
                        self.free_at = self.free_at.max(self.now);
                        self.free_at += Duration::from_secs_f64(bytes as f64 / self.bytes_a_second);
                        let number = window.mark(self.now);
                        let luck = (stable_hash_parts(&[&number.to_le_bytes()]) % 100) as u32;
                        let echoed_at = self.free_at + self.round_trip + self.jitter * luck / 100;
                        self.echoes.push_back((echoed_at, connection, number));
                    }
                }
                longest = longest.max(self.free_at.saturating_duration_since(self.now));

                let (at, connection, number) = self.echoes.pop_front().unwrap();
                self.now = self.now.max(at);
                self.windows[connection].echo(number, self.now, true);
            }
            (sent as f64 / seconds as f64 / self.bytes_a_second, longest)
        }
    }

    #[test]
    fn connections_that_start_one_after_the_other_fill_their_link_and_not_its_buffer() {
        for (megabits, round_trip_ms) in [(5.0, 1), (20.0, 1), (20.0, 80), (1_000.0, 1), (1_000.0, 80)] {
            let mut link = SharedLink::new(megabits, round_trip_ms);
            for _ in 0..4 {
                link.add_connection();
                link.run(2);
            }

            let (used, longest) = link.run(120);
            assert!(used > 0.9, "{megabits} Mbit/s, {round_trip_ms} ms: {used}");
            assert!(longest < Duration::from_millis(200), "{megabits} Mbit/s, {round_trip_ms} ms: {longest:?}");
        }
    }

    #[test]
    fn connections_that_start_together_do_not_fill_the_buffer_of_a_narrow_link() {
        let mut link = SharedLink::new(5.0, 1);
        for _ in 0..4 {
            link.add_connection();
        }

        let (used, longest) = link.run(30);
        assert!(used > 0.9 && longest < Duration::from_millis(200), "{used}, {longest:?}");
    }

    #[test]
    fn jitter_does_not_throttle_a_fast_link() {
        for (round_trip_ms, jitter_ms) in [(10, 80), (60, 50), (150, 25)] {
            let mut link = SharedLink::new(100.0, round_trip_ms);
            link.jitter = Duration::from_millis(jitter_ms);
            link.add_connection();
            link.run(10);

            let (used, _) = link.run(30);
            assert!(used > 0.5, "{round_trip_ms} ms: {used}");
        }
    }

    #[test]
    fn a_window_recovers_when_the_way_to_its_peer_becomes_longer() {
        let mut link = SharedLink::new(100.0, 1);
        link.add_connection();
        link.run(2);

        link.round_trip = Duration::from_millis(60);
        link.run(12);
        assert!(link.run(10).0 > 0.9);
    }

    #[test]
    fn an_unused_window_returns_to_its_first_size() {
        let mut link = SharedLink::new(1_000.0, 1);
        link.add_connection();
        link.run(1);
        let window = &mut link.windows[0];
        window.echo(window.marked, link.now, false);
        assert!(window.size > 1 << 20);

        window.shrink_if_unused(link.now + 5 * UNUSED_PERIOD);
        assert_eq!(window.size, FIRST_WINDOW_BYTES);
    }
}
