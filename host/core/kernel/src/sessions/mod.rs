//! Exactly-once commands: remembers which commands ran, and their outcomes (Ongaro, "Consensus: Bridging Theory and
//! Practice", 2014, section 6.3).
//!
//! All sessions are in memory. At each checkpoint, changed ones are written as rows: one for each session, each of
//! its commands and each idempotency key. When they expire depends only on the replicated steady clock and on
//! replicated limits. So every node forgets the same ones, and setting a clock changes nothing.
//!
//! If a session is forgotten early, its client has to open a new one. If an idempotency key were forgotten early, its
//! command could run twice. So keys are removed only by age, and new ones are refused if there are too many.
//!
//! It must not know: plugins, and what a command does.

mod admit;
mod fingerprint;
mod keep;
mod rows;
mod shares;
#[cfg(test)]
mod tests;
mod window;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use hostd_protocol::principal::JWT_PREFIX;
use hostd_protocol::{Limits, Outcome, TimeNs};
use serde::{Deserialize, Serialize};

pub use self::fingerprint::CallIdentity;
use self::fingerprint::Fingerprint;
use self::shares::Shares;
use self::window::Window;

/// A client's session.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Session {
    principal: String,
    last_used: TimeNs,
    /// The client has received all replies up to this sequence.
    acknowledged: u64,
    /// Commands after `acknowledged` that ran. Each has a row of its own.
    #[serde(skip)]
    ran: Window<Ran>,
    /// Whether it is in [`Sessions::dirty`].
    #[serde(skip)]
    is_dirty: bool,
}

/// A command that ran.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Ran {
    /// When it ran. Unique, because no two commands have the same time.
    time: TimeNs,
    /// Its outcome; `None` if that was dropped for lack of room.
    pub outcome: Option<Outcome>,
    /// Which command it was. Only for idempotency keys, and not for all in rows of old versions.
    #[serde(skip)]
    of: Option<Fingerprint>,
    /// Whether the last checkpoint has a row for it, which must then be removed with it.
    #[serde(skip)]
    saved: bool,
    /// The size of its outcome, while that is counted in [`Sessions::kept_bytes`] but is not in [`Sessions::kept`].
    #[serde(skip)]
    unindexed_bytes: Option<usize>,
}

/// A command of a session: the session's number and the command's sequence.
type RequestId = (u64, u64);

/// An idempotency key with its principal.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct OnceKey {
    principal: String,
    key: String,
}

/// What an outcome is kept for.
#[derive(Clone, Debug)]
enum Holder {
    Session(RequestId),
    Key(Arc<OnceKey>),
}

/// An outcome that is kept for a retry.
struct Kept {
    holder: Holder,
    bytes: usize,
    /// In whose share it is, if it is an end user's.
    owner: Option<Arc<str>>,
}

/// What to do with a command.
pub enum Admission {
    /// The command is new: run it, then record the outcome.
    Run,
    /// The command ran before: answer with this outcome.
    Replay(Outcome),
}

/// All sessions and idempotency keys.
#[derive(Default)]
pub struct Sessions {
    open: BTreeMap<u64, Session>,
    keys: BTreeMap<Arc<OnceKey>, Ran>,
    /// The keys in the order of their times.
    keys_by_age: VecDeque<(TimeNs, Arc<OnceKey>)>,
    /// How many keys each principal has.
    keys_of: BTreeMap<String, u64>,
    /// Kept outcomes, oldest first. Most outcomes in sessions are acknowledged before their age matters, so they are added only
    /// at a checkpoint, or when one must be dropped. Those of end users are added at once.
    kept: BTreeMap<TimeNs, Kept>,
    kept_bytes: usize,
    /// The size limit was reached since the last checkpoint, so `kept` has all outcomes.
    indexes_all: bool,
    /// Whether the cluster version has end users, who are held to their `shares`.
    pub(crate) has_end_users: bool,
    shares: Shares,
    /// What has changed since the last checkpoint. New commands are not in `dirty_ran`: most are acknowledged before the
    /// next checkpoint, which finds the others in their sessions.
    dirty: BTreeSet<u64>,
    dirty_ran: BTreeSet<RequestId>,
    dirty_keys: BTreeSet<Arc<OnceKey>>,
}

impl Sessions {
    /// Opens a session. Its number was never used before.
    pub(crate) fn open(&mut self, number: u64, principal: &str, now: TimeNs, limits: &Limits) {
        self.evict_own(principal);
        self.evict_if_full(limits);
        let session = Session {
            principal: principal.to_owned(),
            last_used: now,
            acknowledged: 0,
            ran: Window::default(),
            is_dirty: true,
        };
        self.open.insert(number, session);
        self.shares.add_session(principal, number);
        self.dirty.insert(number);
    }

    fn is_end_user(&self, principal: &str) -> bool {
        self.has_end_users && principal.starts_with(JWT_PREFIX)
    }

    /// Ends all sessions.
    pub(crate) fn close_all(&mut self) {
        while let Some((&number, _)) = self.open.first_key_value() {
            self.remove_session(number);
        }
    }

    /// Ends a session. This is no error if it does not exist any more.
    pub fn close(&mut self, number: u64, principal: &str) {
        if self
            .open
            .get(&number)
            .is_some_and(|session| session.principal == principal)
        {
            self.remove_session(number);
        }
    }
}
