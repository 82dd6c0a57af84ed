//! Adapts a state machine of the program to a consensus group. Each command is applied once, however often it is in the log.

use std::any::{Any, TypeId};
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::{Applied, StateMachine};
use crate::actor::Failure;
use crate::base::{BoxError, NodeKey, RequestId, line};
use crate::codec::own::encode;
use crate::codec::{DecodeError, EncodeError, decode, decode_stored, encode_value, stack};
use crate::entity::table::{Kept, SessionTable};
use crate::raft::{COMMAND_BYTES_MAX, Machine, MachineSnapshot};
use crate::storage::StagedRows;

/// The largest encoded output, in bytes. It equals the limit for a command.
pub(super) const OUTPUT_BYTES_MAX: usize = COMMAND_BYTES_MAX;

/// The largest total size of the outputs that the callers have not confirmed, in bytes.
pub(super) const OUTPUTS_BYTES_MAX: usize = 64 << 20;

/// A log entry of a state machine.
#[derive(Serialize, Deserialize)]
pub(super) enum Entry {
    /// A command with the id of its request. Its sender has received all answers below `floor`.
    Command { id: RequestId, floor: u64, command: Bytes },
    /// Expires the requests of a sender that the cluster has removed.
    Expire { origin: NodeKey },
}

/// A state machine of any type, with encoded commands and outputs.
pub(super) trait EncodedMachine: Send + Sync {
    /// Applies a command and returns its output, or the panic that it ended with.
    fn apply(&mut self, command: &[u8]) -> Result<thread::Result<Result<Vec<u8>, EncodeError>>, DecodeError>;

    /// Returns the whole state.
    fn snapshot(&self) -> Result<Vec<u8>, BoxError>;

    /// Replaces the whole state.
    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError>;
}

impl<M: StateMachine> EncodedMachine for M {
    fn apply(&mut self, command: &[u8]) -> Result<thread::Result<Result<Vec<u8>, EncodeError>>, DecodeError> {
        let command = decode_stored::<M::Command>(command)?;
        let apply = || catch_unwind(AssertUnwindSafe(|| encode_value(&StateMachine::apply(self, command))));
        Ok(stack::handle(apply))
    }

    fn snapshot(&self) -> Result<Vec<u8>, BoxError> {
        StateMachine::snapshot(self)
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        StateMachine::restore(self, snapshot)
    }
}

/// A node's copy of a state machine, shared by its group and its readers.
pub(super) struct MachineCopy<M: ?Sized = dyn EncodedMachine> {
    /// The log index of the last applied command.
    applied: watch::Sender<u64>,
    /// Returns whether this program can decode a command. It does not wait for the command that is being applied.
    reads: fn(&[u8]) -> bool,
    state: Mutex<State<M>>,
}

struct State<M: ?Sized> {
    sessions: SessionTable<Applied>,
    machine: M,
}

impl<M> MachineCopy<M> {
    /// Reads the state of this copy.
    pub(super) fn look<T>(&self, at: impl FnOnce(&M) -> T) -> T {
        // A command may have panicked and left this state. It is the same on every copy, so it may be read.
        at(&self.state.lock().machine)
    }
}

/// A copy of any type. Both fields refer to the same copy.
#[derive(Clone)]
pub(super) struct AnyCopy {
    /// For the consensus group, with encoded commands.
    pub(super) encoded: Arc<MachineCopy>,
    /// For the program, which knows the type.
    any: Arc<dyn Any + Send + Sync>,
}

impl AnyCopy {
    pub(super) fn new<M: StateMachine>(machine: M) -> Self {
        let state = State { sessions: SessionTable::default(), machine };
        let reads = |command: &[u8]| decode::<M::Command>(command).is_ok();
        let copy = Arc::new(MachineCopy { applied: watch::Sender::new(0), reads, state: Mutex::new(state) });
        Self { encoded: copy.clone(), any: copy }
    }

    /// Returns the copy if its machine is an `M`.
    pub(super) fn typed<M: StateMachine>(&self) -> Option<Arc<MachineCopy<M>>> {
        self.any.clone().downcast().ok()
    }

    /// Returns whether the machines of both copies have the same type.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        let type_of = |copy: &Self| -> TypeId { (*copy.any).type_id() };
        type_of(self) == type_of(other)
    }
}

impl MachineCopy {
    /// Returns the log index of the last applied command.
    pub(super) fn applied(&self) -> u64 {
        *self.applied.borrow()
    }

    /// Waits until this copy has applied the command at this log index.
    pub(super) async fn reaches(&self, index: u64) {
        // `self` keeps the sender, so the wait cannot fail.
        let _ = self.applied.subscribe().wait_for(|applied| *applied >= index).await;
    }

    /// Returns whether this program can decode a log entry.
    pub(super) fn reads(&self, entry: &Bytes) -> bool {
        match decode(entry) {
            Ok(Entry::Command { command, .. }) => (self.reads)(&command),
            Ok(Entry::Expire { .. }) => true,
            Err(_) => false,
        }
    }

    /// Returns the senders whose answers are kept.
    pub(super) fn origins(&self) -> BTreeSet<NodeKey> {
        self.state.lock().sessions.origins()
    }
}

/// Applies the log entries of a consensus group to a [`MachineCopy`].
pub(super) struct Adapter(pub(super) Arc<MachineCopy>);

impl State<dyn EncodedMachine> {
    fn apply(&mut self, entry: &Bytes) -> Result<Applied, DecodeError> {
        match decode::<Entry>(entry)? {
            Entry::Expire { origin } => {
                self.sessions.expire(origin);
                Ok(Applied::Over)
            }
            Entry::Command { id, floor, command } => self.command(id, floor, &command),
        }
    }

    fn command(&mut self, id: RequestId, floor: u64, command: &Bytes) -> Result<Applied, DecodeError> {
        let origin = id.session.origin;
        match self.sessions.recorded(id) {
            Some(applied) => return Ok(applied.clone()),
            None if self.sessions.is_expired(origin) => return Ok(Applied::Expired(origin)),
            None if !self.sessions.admits(id) => return Ok(Applied::Over),
            None => {}
        }
        let applied = match self.machine.apply(command)? {
            Ok(Ok(output)) if output.len() > OUTPUT_BYTES_MAX => Applied::Dropped { bytes: output.len() as u64 },
            Ok(Ok(output)) => Applied::Value(output.into()),
            Ok(Err(error)) => {
                tracing::error!(
                    target: "casty::node::services::machines::adapter",
                    error = %line(&error),
                    "cannot encode the output of a state machine"
                );
                Applied::Failed
            }
            Err(panic) => {
                tracing::error!(
                    target: "casty::node::services::machines::adapter",
                    panic = %line(&Failure::from_panic(panic).reason),
                    "a state machine panicked"
                );
                Applied::Failed
            }
        };
        self.sessions.record(id, floor, applied.clone());
        self.sessions.shrink(OUTPUTS_BYTES_MAX, Applied::without_output);
        Ok(applied)
    }
}

impl Kept for Applied {
    fn bytes(&self) -> usize {
        if let Self::Value(output) = self { output.len() } else { 0 }
    }
}

impl Applied {
    /// Returns the result without its output, for when the output is not kept.
    fn without_output(&self) -> Option<Self> {
        match self {
            Self::Value(output) => Some(Self::Dropped { bytes: output.len() as u64 }),
            _ => None,
        }
    }
}

impl Machine for Adapter {
    /// If this copy cannot decode a committed command, the other copies may still apply it. This copy then stops, so that its
    /// state never differs from theirs.
    fn apply(&mut self, index: u64, entry: &Bytes) -> Result<Bytes, BoxError> {
        let unreadable = |error| format!("this version of the program cannot decode a command: {error}");
        let applied = self.0.state.lock().apply(entry).map_err(unreadable)?;
        self.0.applied.send_replace(index);
        Ok(encode(&applied)?.into())
    }

    fn snapshot(&self) -> Result<MachineSnapshot, BoxError> {
        let state = self.0.state.lock();
        let machine = catch_unwind(AssertUnwindSafe(|| state.machine.snapshot()));
        let machine =
            machine.map_err(|panic| format!("`snapshot` panicked: {}", Failure::from_panic(panic).reason))??;
        Ok(encode(&(self.0.applied(), &state.sessions, Bytes::from(machine)))?.into())
    }

    fn restore(&mut self, head: &[u8], _: Option<Box<dyn StagedRows>>) -> Result<(), BoxError> {
        let (index, sessions, bytes): (u64, SessionTable<Applied>, Bytes) = decode(head)?;
        let mut state = self.0.state.lock();
        let State { machine, .. } = &mut *state;
        let restored = catch_unwind(AssertUnwindSafe(|| machine.restore(&bytes)));
        restored.map_err(|panic| format!("`restore` panicked: {}", Failure::from_panic(panic).reason))??;
        state.sessions = sessions;
        drop(state);
        self.0.applied.send_replace(index);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::SessionId;

    /// Returns as many bytes as the command asks for.
    #[derive(Default)]
    struct Generous {
        applied: u64,
    }

    impl StateMachine for Generous {
        type Command = usize;
        type Output = Bytes;

        fn apply(&mut self, bytes: usize) -> Bytes {
            self.applied += 1;
            vec![7; bytes].into()
        }

        fn snapshot(&self) -> Result<Vec<u8>, BoxError> {
            Ok(encode(&self.applied)?)
        }

        fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
            self.applied = decode(snapshot)?;
            Ok(())
        }
    }

    /// Several copies of one machine that apply the same commands.
    struct Copies {
        all: Vec<AnyCopy>,
        index: u64,
    }

    impl Copies {
        fn new() -> Self {
            let copy = || AnyCopy::new(Generous::default());
            Self { all: vec![copy(), copy()], index: 0 }
        }

        /// Applies a command on every copy, and checks that the results are equal.
        fn apply(&mut self, origin: u64, sequence: u64, floor: u64, bytes: usize) -> Applied {
            let session = SessionId { origin: NodeKey(origin), entity_type: 1, shard: 0 };
            let (id, command) = (RequestId { session, sequence }, encode(&bytes).unwrap().into());
            let entry = Bytes::from(encode(&Entry::Command { id, floor, command }).unwrap());
            self.index += 1;
            let mut results: Vec<_> =
                self.all.iter().map(|copy| adapter(copy).apply(self.index, &entry).unwrap()).collect();
            results.dedup();
            assert_eq!(results.len(), 1, "the copies differ");
            decode(&results[0]).unwrap()
        }

        /// Adds a copy that starts from a snapshot.
        fn join(&mut self) {
            let late = AnyCopy::new(Generous::default());
            adapter(&late).restore(&adapter(&self.all[0]).snapshot().unwrap().head, None).unwrap();
            self.all.push(late);
        }

        fn applied(&self) -> u64 {
            self.all[0].typed::<Generous>().unwrap().look(|machine| machine.applied)
        }

        fn kept(&self) -> usize {
            self.all[0].encoded.state.lock().sessions.bytes()
        }
    }

    fn adapter(copy: &AnyCopy) -> Adapter {
        Adapter(copy.encoded.clone())
    }

    fn value(applied: &Applied) -> bool {
        matches!(applied, Applied::Value(_))
    }

    #[test]
    fn unconfirmed_outputs_are_bounded_and_commands_are_still_applied_once() {
        let mut copies = Copies::new();
        let bytes = OUTPUT_BYTES_MAX / 2;
        let many = (2 * OUTPUTS_BYTES_MAX / bytes) as u64;
        assert!(value(&copies.apply(1, 0, 0, 10)));
        for sequence in 0..many {
            if sequence == many / 2 {
                copies.join();
            }
            assert!(value(&copies.apply(2, sequence, 0, bytes)), "the first answer has its output");
            assert!(copies.kept() <= OUTPUTS_BYTES_MAX, "{} bytes are kept", copies.kept());
        }
        assert_eq!(copies.applied(), many + 1);
        // Repeated commands: the oldest outputs are lost, the newest are not, and nothing is applied twice.
        assert!(matches!(copies.apply(2, 0, 0, bytes), Applied::Dropped { bytes: lost } if lost > bytes as u64));
        assert!(value(&copies.apply(2, many - 1, 0, bytes)));
        assert!(value(&copies.apply(1, 0, 0, 10)), "a sender with small outputs loses none");
        assert_eq!(copies.applied(), many + 1);
        // When a sender confirms its outputs, there is room again.
        assert!(value(&copies.apply(2, many, many, 10)));
        assert!(copies.kept() < 1_000, "{} bytes are kept", copies.kept());
    }

    #[test]
    fn an_output_over_the_limit_is_lost_and_its_command_applied_once() {
        let mut copies = Copies::new();
        for _ in 0..2 {
            let applied = copies.apply(1, 0, 0, OUTPUT_BYTES_MAX);
            assert!(matches!(applied, Applied::Dropped { bytes } if bytes > OUTPUT_BYTES_MAX as u64), "{applied:?}");
        }
        assert_eq!(copies.applied(), 1);
        assert!(value(&copies.apply(1, 1, 1, OUTPUT_BYTES_MAX - 100)));
    }
}
