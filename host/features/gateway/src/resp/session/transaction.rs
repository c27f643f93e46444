//! The commands between MULTI and EXEC, and the keys of WATCH.

use std::sync::Arc;

use hostd_protocol::SeenKey;
use hostd_schema::ResolvedCall;
use parking_lot::Mutex;

use crate::limits::ENVELOPE_BYTES;
use crate::resp::names::Builtin;
use crate::resp::wire::encode::Value;

/// Bytes of a call, and of a watched key, besides their contents, on their way through the log.
const CALL_BYTES: usize = 256;
const KEY_BYTES: usize = 64;

/// Commands in one transaction. On every node all their replies are in memory at the same time.
const COMMANDS_MAX: usize = 16_384;

/// Built-in commands of one transaction that run after its calls. Some have large answers.
const LATER_MAX: usize = 64;

/// Bytes of the arguments of all these commands, and of everything that is sent with them.
const ARGUMENTS_BYTES_MAX: usize = 16 << 20;
const BYTES_MAX: usize = ARGUMENTS_BYTES_MAX + ENVELOPE_BYTES;

/// Bytes of watched keys of one transaction.
const WATCHED_BYTES_MAX: usize = 1 << 20;

/// A built-in command in a transaction.
#[derive(Debug)]
pub(crate) enum Own {
    /// It has no effect, and its answer does not change.
    Answered(Value),
    /// It runs after the calls, if these have run.
    Later(Builtin, Vec<Vec<u8>>),
}

/// A transaction that waits for EXEC.
#[derive(Debug, Default)]
pub(crate) struct Transaction {
    watched: Watched,
    /// The database of the next call. The connection changes to it only if the transaction runs.
    pub(crate) database: u32,
    calls: Vec<ResolvedCall>,
    /// Built-in commands, each with the number of calls before it.
    own: Vec<(usize, Own)>,
    /// How many of them run later.
    later: usize,
    bytes: usize,
    /// A command was refused, so none will run.
    has_failed: bool,
}

/// The contents of a transaction for EXEC.
pub(crate) struct Contents {
    pub(crate) seen: Vec<(u32, SeenKey)>,
    pub(crate) calls: Vec<ResolvedCall>,
    /// Built-in commands, each with the number of calls before it.
    pub(crate) own: Vec<(usize, Own)>,
}

impl Transaction {
    pub(crate) fn new(watched: Watched, database: u32) -> Self {
        Self {
            watched,
            database,
            ..Self::default()
        }
    }

    /// Bytes of its calls and of its watched keys.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes + self.watched.bytes()
    }

    /// The number of its commands.
    pub(crate) fn count(&self) -> usize {
        self.calls.len() + self.own.len()
    }

    /// Adds a call. Returns the answer: `QUEUED`, or an error.
    pub(crate) fn add(&mut self, call: ResolvedCall, bytes: usize) -> Value {
        let refusal = self.take_room(bytes + CALL_BYTES);
        if refusal.is_none() && !self.has_failed {
            self.calls.push(call);
        }
        refusal.unwrap_or(QUEUED)
    }

    /// Adds a built-in command. Returns `QUEUED`, or an error.
    pub(crate) fn add_own(&mut self, own: Own, bytes: usize) -> Value {
        self.later += usize::from(matches!(own, Own::Later(..)));
        if self.later > LATER_MAX {
            self.fail();
            return Value::error(format!(
                "too_large the limit of a transaction is {LATER_MAX} commands such as TIME and INFO; send them after EXEC"
            ));
        }
        let refusal = self.take_room(bytes + CALL_BYTES);
        if refusal.is_none() && !self.has_failed {
            self.own.push((self.calls.len(), own));
        }
        refusal.unwrap_or(QUEUED)
    }

    /// Counts another command. Returns an error if it is one too many; the transaction has then failed.
    fn take_room(&mut self, bytes: usize) -> Option<Value> {
        let together = self.bytes + bytes;
        let refusal = if together > BYTES_MAX {
            format!(
                "too_large the limit of a transaction is {BYTES_MAX} bytes, and this one has {together}"
            )
        } else if self.count() >= COMMANDS_MAX {
            format!("too_large the limit of a transaction is {COMMANDS_MAX} commands")
        } else {
            self.bytes += if self.has_failed { 0 } else { bytes };
            return None;
        };
        self.fail();
        Some(Value::error(
            refusal + "; use several transactions, or no MULTI",
        ))
    }

    /// Notes that a command was refused: none of the transaction will run.
    pub(crate) fn fail(&mut self) {
        *self = Self {
            has_failed: true,
            ..Self::default()
        };
    }

    /// The contents, or the error if a command or an earlier WATCH was refused.
    pub(crate) fn end(self) -> Result<Contents, &'static str> {
        if self.has_failed {
            return Err("EXECABORT Transaction discarded because of previous errors.");
        }
        let seen = self.watched.take().ok_or(
            "EXECABORT Transaction discarded because of previous errors: a WATCH was refused. Begin again with WATCH.",
        )?;
        Ok(Contents {
            seen,
            calls: self.calls,
            own: self.own,
        })
    }
}

const QUEUED: Value = Value::Simple("QUEUED");

/// The keys of WATCH. Clones share them, because WATCH looks them up in the background.
#[derive(Clone, Debug, Default)]
pub(crate) struct Watched(Arc<Mutex<Keys>>);

#[derive(Debug, Default)]
struct Keys {
    /// Each after its database.
    seen: Vec<(u32, SeenKey)>,
    bytes: usize,
    /// A WATCH was refused, so keys are missing.
    is_refused: bool,
}

impl Watched {
    /// Bytes of the keys.
    pub(crate) fn bytes(&self) -> usize {
        self.0.lock().bytes
    }

    /// Refuses further keys that are over the limit.
    pub(crate) fn check_room(&self, keys: &[Vec<u8>]) -> Result<(), String> {
        let more: usize = keys.iter().map(|key| key.len() + KEY_BYTES).sum();
        let together = self.bytes() + more;
        if together <= WATCHED_BYTES_MAX {
            return Ok(());
        }
        Err(format!(
            "too_large the limit of watched keys is {WATCHED_BYTES_MAX} bytes, where each key counts {KEY_BYTES} bytes more \
             than its length, and these have {together}"
        ))
    }

    pub(crate) fn add(&self, database: u32, seen: Vec<SeenKey>) {
        let mut keys = self.0.lock();
        keys.bytes += seen
            .iter()
            .map(|seen| seen.key.len() + KEY_BYTES)
            .sum::<usize>();
        keys.seen
            .extend(seen.into_iter().map(|key| (database, key)));
    }

    /// Notes that a WATCH was refused.
    pub(crate) fn refuse(&self) {
        self.0.lock().is_refused = true;
    }

    /// Returns the keys and forgets them; `None` if a WATCH was refused.
    pub(crate) fn take(&self) -> Option<Vec<(u32, SeenKey)>> {
        let keys = std::mem::take(&mut *self.0.lock());
        (!keys.is_refused).then_some(keys.seen)
    }
}
