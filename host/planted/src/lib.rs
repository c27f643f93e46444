//! Planted bugs: the simulator switches one on, to show that its checks find it. There is also a simulated fault of a
//! node: a checkpoint gets a row with a wrong value.
//!
//! Without the feature `planted`, which only builds for tests have, [`active`] is `false` at compile
//! time and nothing of a bug is in the program.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

/// A bug: one promise is broken on purpose, by a single `if` in the code that keeps the promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Bug {
    /// The log reports a write as durable before it is committed.
    AckBeforeFsync,
    /// The log's commits are not synced.
    SkipSync,
    /// The journal's space is used again before `log.redb` has the entries that are still needed.
    ReuseJournal,
    /// A frame of the journal shares a block of the disk with the one before it.
    ShareBlocks,
    /// The mark of a commit is written before the commit.
    MarkFirst,
    /// A vote is not written to disk.
    ForgetVote,
    /// The leader answers reads without asking a majority.
    SkipReadIndex,
    /// A follower answers reads without asking the leader.
    FollowerReads,
    /// A read does not wait until the node has applied what it must see.
    ReadBeforeApply,
    /// The replies of commands that shared an entry are mixed up.
    SwapReplies,
    /// The log is purged up to the last applied entry instead of the last durable checkpoint.
    PurgeTooFar,
    /// After a restart the last entry of the checkpoint is applied again.
    ApplyTwice,
    /// Guest memory outlives a checkpoint.
    KeepGuestMemory,
    /// The leader uses its clock as it is, even if it shows an earlier time than before.
    TimeFalls,
    /// A command that traps keeps its writes.
    KeepTrappedWrites,
    /// A checkpoint's position is committed before its data.
    SplitCheckpoint,
    /// A checkpoint leaves removed keys on disk.
    FlushSkipsDeletes,
    /// A snapshot lacks sessions and idempotency keys.
    ForgetSessions,
    /// A snapshot lacks timers.
    ForgetTimers,
    /// A random number that is each node's own reaches the state.
    OwnRandom,
    /// Queries see a time that has not come.
    QueriesAhead,
    /// The client gives two writes the same number.
    ReuseSequence,
    /// The client sends a write again without its number or key.
    RetryWithoutNumber,
    /// A write whose outcome is unknown is acknowledged.
    AckUnknown,
    /// An attempt of unknown outcome is forgotten when the next attempt certainly did nothing.
    ForgetOpen,
    /// Writes during a migration are missing in the new state.
    ForgetMirror,
    /// A version that would misread stored rows is accepted.
    AcceptMisread,
    /// A migration takes over although it loses values.
    AcceptLoss,
    /// A migration goes on after it was cancelled.
    IgnoreCancel,
    /// Writes while an index is filled get no entries in it.
    ForgetEntries,
    /// A plugin's quota is not looked at.
    IgnoreQuota,
    /// After an activation, the instance of the old version continues to run.
    KeepInstance,
    /// A migration that is resumed begins its last step again.
    MigrateTwice,
    /// A rollback changes which state is used, but not which code runs.
    HalfRollback,
    /// A member that lost its data keeps its vote when it returns.
    KeepOldVote,
    /// A node stands for election although the membership names another directory for its number.
    StandForAnother,
    /// The digest of the state leaves out sessions.
    DigestSkipsSessions,
    /// A node whose state is wrong is not informed of that.
    IgnoreDivergence,
    /// In a dry run, the new version takes over one entry too late.
    TryLate,
    /// One node runs an activated version only from the next checkpoint on.
    ActivateLate,
    /// A node follows the newest rules that it knows instead of the cluster's.
    OwnClusterVersion,
    /// The cluster changes to newer rules although not every member can follow them.
    ClusterVersionUnasked,
    /// `hostctl verify` reports the nodes that are right as wrong.
    BlameTheRight,
    /// Access rules are checked when a call arrives, and not again when it is applied.
    PolicyOnlyInFrontend,
    /// A rule for a path covers every key that begins with it.
    PrefixRules,
    /// A restored cluster starts with another time.
    RestoreForgetsTime,
    /// All clusters that are restored from one state begin at the same log index.
    RestoresBeginAlike,
    /// A restored cluster accepts the sessions of the old one.
    RestoreKeepsSessions,
    /// A watch waits for a revision of another cluster.
    WatchAwaitsForeignRevision,
    /// `hostd recover-cluster` leaves out the log after the last checkpoint of the node that is left.
    SurvivorWithoutLog,
    /// After a restart, watchers are not sent the changes before the last checkpoint.
    WatchSkipsAfterRestart,
    /// A watcher that reconnects is sent the last command's changes again.
    WatchRepeats,
    /// A node that installed a snapshot continues its watches as if it had applied all entries.
    WatchSkipsSnapshot,
    /// A node that loses the leader ends its watches once, and then accepts new ones.
    CutWatchesOnce,
    /// Writes of one pipeline are logged in another order.
    ShuffleRun,
    /// Writes of one pipeline are proposed again when their outcome is unknown.
    RepeatRun,
    /// The reads of a pipeline see the state after all of its writes.
    ReadPipelineEnd,
    /// A transaction is logged in two pieces.
    SplitTransaction,
    /// A transaction begins although its session has room for only some of its calls.
    CutTransaction,
    /// A node that has repeated a call reports its expired session as if the call had been sent once.
    HideRepeat,
    /// A transaction runs although a key that it depends on was changed.
    OverlookChanges,
    /// A client that follows a stream is sent the records again that it had read before the watch began.
    FollowRepeats,
    /// A watch that has not sent all present keys is resumed as if it had.
    ResumeTooEarly,
    /// A timer that was moved to a later time still fires at the earlier one.
    TimersStay,
    /// A timer whose handler fails is not kept.
    LoseFailedTimers,
    /// A plugin that gives out fencing tokens, such as `lock`, forgets the last one.
    ForgetTokens,
    /// A plugin that merges writes, such as `orset`, forgets which ones it knows.
    ForgetMerged,
    /// A plugin that keeps the positions of consumers, such as `log`, forgets them.
    ForgetCommits,
    /// The leader stamps entries with its wall clock.
    WallClockRules,
    /// A single wall clock counts as a majority.
    OneClockDecides,
    /// Reads see the time of the last entry, even if that was long ago.
    ReadsStandStill,
    /// A read does not log the time at which it saw something expired.
    UnloggedTime,
    /// A node that is started with `--policy` serves clients although the cluster did not get the rules.
    OpenUnguarded,
    /// One client may take all the memory for clients.
    TakeAll,
    /// The leader checks its lease when it is renewed, and not when it answers a read.
    LeaseCheckedEarly,
    /// A heartbeat is given up when the next one is due.
    OneHeartbeat,
    /// An answer to a message from before a read confirms the leadership for it.
    OldAnswerConfirms,
    /// A leader whose disk is almost full also refuses writes that free space.
    RefuseFreeing,
    /// Two databases are exchanged in memory, but not on disk.
    ForgetSwap,
    /// A session does not keep what an attempt of a blocking command has found.
    ForgetAttempt,
    /// The WebSocket frontend leaves the session of a write out.
    SocketDropsSession,
    /// A watch of the WebSocket tells its client to resume at the last change, and not after it.
    SocketResumesEarly,
    /// The writes of a nested call stay although it was rejected.
    KeepRejectedCall,
    /// A request stays in the outbox until its second response, so its handler runs twice.
    RespondTwice,
    /// Each leader sends a request with an idempotency key of its own.
    KeyOfTheTerm,
    /// The leader sends a request before the one with the same ordering key has ended.
    IgnoreOrderingKey,
    /// A 409 ends a request although the leader's own earlier attempt may still be running.
    ForgetOpenAttempts,
    /// A 409 ends a request although an earlier leader's attempt may still be running.
    ForgetEarlierLeaders,
    /// Live queries do not run again when a row is removed.
    LiveMissesRemovals,
    /// Live queries do not run again when databases are swapped or flushed, or when a plugin is upgraded.
    LiveMissesSwaps,
    /// The first reply of a live query is from the node's own state, however old.
    LiveWithoutBarrier,
    /// A write is answered before the blocked clients that it has woken are served.
    AnswerBeforeServing,
    /// A node that restarts or installs a snapshot forgets the limits that plugins declare.
    ForgetDeclaredLimits,
}

impl Bug {
    /// Every bug with its name on the command line.
    pub const ALL: [(Bug, &'static str); 93] = [
        (Bug::AckBeforeFsync, "ack-before-fsync"),
        (Bug::SkipSync, "skip-sync"),
        (Bug::ReuseJournal, "reuse-journal"),
        (Bug::ShareBlocks, "share-blocks"),
        (Bug::MarkFirst, "mark-first"),
        (Bug::ForgetVote, "forget-vote"),
        (Bug::SkipReadIndex, "skip-read-index"),
        (Bug::FollowerReads, "follower-reads"),
        (Bug::ReadBeforeApply, "read-before-apply"),
        (Bug::SwapReplies, "swap-replies"),
        (Bug::PurgeTooFar, "purge-too-far"),
        (Bug::ApplyTwice, "apply-twice"),
        (Bug::KeepGuestMemory, "keep-guest-memory"),
        (Bug::TimeFalls, "time-falls"),
        (Bug::KeepTrappedWrites, "keep-trapped-writes"),
        (Bug::SplitCheckpoint, "split-checkpoint"),
        (Bug::FlushSkipsDeletes, "flush-skips-deletes"),
        (Bug::ForgetSessions, "forget-sessions"),
        (Bug::ForgetTimers, "forget-timers"),
        (Bug::OwnRandom, "own-random"),
        (Bug::QueriesAhead, "queries-ahead"),
        (Bug::ReuseSequence, "reuse-sequence"),
        (Bug::RetryWithoutNumber, "retry-without-number"),
        (Bug::AckUnknown, "ack-unknown"),
        (Bug::ForgetOpen, "forget-open"),
        (Bug::ForgetMirror, "forget-mirror"),
        (Bug::AcceptMisread, "accept-misread"),
        (Bug::AcceptLoss, "accept-loss"),
        (Bug::IgnoreCancel, "ignore-cancel"),
        (Bug::ForgetEntries, "forget-entries"),
        (Bug::IgnoreQuota, "ignore-quota"),
        (Bug::KeepInstance, "keep-instance"),
        (Bug::MigrateTwice, "migrate-twice"),
        (Bug::HalfRollback, "half-rollback"),
        (Bug::KeepOldVote, "keep-old-vote"),
        (Bug::StandForAnother, "stand-for-another"),
        (Bug::DigestSkipsSessions, "digest-skips-sessions"),
        (Bug::IgnoreDivergence, "ignore-divergence"),
        (Bug::TryLate, "try-late"),
        (Bug::ActivateLate, "activate-late"),
        (Bug::OwnClusterVersion, "own-rules"),
        (Bug::ClusterVersionUnasked, "rules-unasked"),
        (Bug::BlameTheRight, "blame-the-right"),
        (Bug::RestoreForgetsTime, "restore-forgets-time"),
        (Bug::RestoresBeginAlike, "restores-begin-alike"),
        (Bug::RestoreKeepsSessions, "restore-keeps-sessions"),
        (
            Bug::WatchAwaitsForeignRevision,
            "watch-awaits-foreign-revision",
        ),
        (Bug::SurvivorWithoutLog, "survivor-without-log"),
        (Bug::PolicyOnlyInFrontend, "policy-only-in-frontend"),
        (Bug::PrefixRules, "prefix-rules"),
        (Bug::WatchSkipsAfterRestart, "watch-skips-after-restart"),
        (Bug::WatchRepeats, "watch-repeats"),
        (Bug::WatchSkipsSnapshot, "watch-skips-snapshot"),
        (Bug::CutWatchesOnce, "cut-watches-once"),
        (Bug::ShuffleRun, "shuffle-run"),
        (Bug::RepeatRun, "repeat-run"),
        (Bug::ReadPipelineEnd, "read-pipeline-end"),
        (Bug::SplitTransaction, "split-transaction"),
        (Bug::CutTransaction, "cut-transaction"),
        (Bug::HideRepeat, "hide-repeat"),
        (Bug::OverlookChanges, "overlook-changes"),
        (Bug::FollowRepeats, "follow-repeats"),
        (Bug::ResumeTooEarly, "resume-too-early"),
        (Bug::TimersStay, "timers-stay"),
        (Bug::LoseFailedTimers, "lose-failed-timers"),
        (Bug::ForgetTokens, "forget-tokens"),
        (Bug::ForgetMerged, "forget-merged"),
        (Bug::ForgetCommits, "forget-commits"),
        (Bug::WallClockRules, "wall-clock-rules"),
        (Bug::OneClockDecides, "one-clock-decides"),
        (Bug::ReadsStandStill, "reads-stand-still"),
        (Bug::UnloggedTime, "unlogged-time"),
        (Bug::OpenUnguarded, "open-unguarded"),
        (Bug::TakeAll, "take-all"),
        (Bug::LeaseCheckedEarly, "lease-checked-early"),
        (Bug::OneHeartbeat, "one-heartbeat"),
        (Bug::OldAnswerConfirms, "old-answer-confirms"),
        (Bug::RefuseFreeing, "refuse-freeing"),
        (Bug::ForgetSwap, "forget-swap"),
        (Bug::ForgetAttempt, "forget-attempt"),
        (Bug::SocketDropsSession, "socket-drops-session"),
        (Bug::SocketResumesEarly, "socket-resumes-early"),
        (Bug::KeepRejectedCall, "keep-rejected-call"),
        (Bug::RespondTwice, "respond-twice"),
        (Bug::KeyOfTheTerm, "key-of-the-term"),
        (Bug::IgnoreOrderingKey, "ignore-ordering-key"),
        (Bug::ForgetOpenAttempts, "forget-open-attempts"),
        (Bug::ForgetEarlierLeaders, "forget-earlier-leaders"),
        (Bug::LiveMissesRemovals, "live-misses-removals"),
        (Bug::LiveMissesSwaps, "live-misses-swaps"),
        (Bug::LiveWithoutBarrier, "live-without-barrier"),
        (Bug::AnswerBeforeServing, "answer-before-serving"),
        (Bug::ForgetDeclaredLimits, "forget-declared-limits"),
    ];

    /// The bug with this name.
    pub fn named(name: &str) -> Option<Bug> {
        let found = Self::ALL.iter().find(|(_, known)| *known == name);
        found.map(|(bug, _)| *bug)
    }

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        let found = Self::ALL.iter().find(|(bug, _)| *bug == self);
        found.map_or("", |(_, name)| name)
    }
}

#[cfg(feature = "planted")]
mod switched {
    use std::cell::Cell;
    use std::sync::atomic::{AtomicU8, Ordering};

    use super::Bug;

    const NONE: u8 = u8::MAX;

    static ACTIVE: AtomicU8 = AtomicU8::new(NONE);

    /// Switches one bug on, for the whole process.
    pub fn plant(bug: Bug) {
        ACTIVE.store(bug as u8, Ordering::Relaxed);
    }

    /// Whether a bug is on.
    pub fn active(bug: Bug) -> bool {
        ACTIVE.load(Ordering::Relaxed) == bug as u8
    }

    thread_local! {
        static FAULT: Cell<Option<u64>> = const { Cell::new(None) };
    }

    /// Makes the next checkpoint that this thread writes wrong in one row; `choice` decides in which. `None` turns this
    /// off. Returns the value from before.
    pub fn arm(choice: Option<u64>) -> Option<u64> {
        FAULT.replace(choice)
    }

    /// The row, out of so many, that is to be written wrongly. Once for each call of [`arm`].
    pub fn wrong_row(rows: impl FnOnce() -> usize) -> Option<usize> {
        let choice = FAULT.get()?;
        let row = choice.checked_rem(rows() as u64)?;
        FAULT.set(None);
        Some(row as usize)
    }
}

#[cfg(feature = "planted")]
pub use switched::{active, arm, plant, wrong_row};

/// Does nothing in this build.
#[cfg(not(feature = "planted"))]
pub const fn arm(_choice: Option<u64>) -> Option<u64> {
    None
}

/// Always `None` in this build.
#[cfg(not(feature = "planted"))]
#[inline]
pub fn wrong_row(_rows: impl FnOnce() -> usize) -> Option<usize> {
    None
}

/// Always `false` in this build.
#[cfg(not(feature = "planted"))]
#[inline]
pub const fn active(_bug: Bug) -> bool {
    false
}
