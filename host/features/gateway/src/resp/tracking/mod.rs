//! CLIENT TRACKING: tells a client which keys to drop from its own cache
//! (<https://redis.io/docs/latest/develop/reference/client-side-caching/>).
//!
//! A connection tracks either the keys that it reads (`table`) or all keys with some prefixes (`prefixes`). It is always
//! safe to tell a client too much, so at every limit, and after missed changes, it is told to drop everything.
//!
//! A key is tracked before it is read, and invalidations are taken only between commands. So a client never gets the
//! invalidation of a value before the value itself, which it would then keep forever.

mod prefixes;
mod table;

use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use hostd_protocol::{CallError, ChangeEvent, Revision, WatchItem};
use hostd_schema::ResolvedCall;

pub(crate) use self::prefixes::Prefixes;
pub(crate) use self::table::{Reads, Table};
use crate::Service;
use crate::resp::clients::Client;
use crate::resp::clients::invalidations::{Invalid, Key};

/// What a connection tracks.
#[derive(Debug)]
pub(crate) struct Tracking {
    pub(crate) options: Options,
    pub(crate) subject: Subject,
    /// CLIENT CACHING was sent for the next command or transaction.
    pub(crate) is_exception: bool,
    /// The keys of the reads that are under way.
    unanswered: Vec<Key>,
}

#[derive(Debug)]
pub(crate) enum Subject {
    Reads(Reads),
    Prefixes(Prefixes),
}

/// The options of CLIENT TRACKING ON, without prefixes.
#[derive(Debug, Default)]
pub(crate) struct Options {
    pub(crate) mode: Mode,
    /// Only shown: a change does not say who has made it.
    pub(crate) no_loop: bool,
    /// The connection that gets the invalidations instead, with its number.
    pub(crate) redirect: Option<(u64, Weak<Client>)>,
}

/// Which keys are tracked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Those of all reads.
    #[default]
    All,
    /// Those of reads after CLIENT CACHING YES.
    OptIn,
    /// Those of all reads but after CLIENT CACHING NO.
    OptOut,
    /// All with the prefixes.
    Broadcast,
}

impl Tracking {
    pub(crate) fn new(options: Options, subject: Subject) -> Self {
        Self {
            options,
            subject,
            is_exception: false,
            unanswered: Vec::new(),
        }
    }

    /// Tracks the keys of the reads among calls that begin now. CLIENT CACHING holds for the first `chosen` of them.
    pub(crate) fn begin<S: Service>(&mut self, service: &S, calls: &[ResolvedCall], chosen: usize) {
        let Subject::Reads(reads) = &self.subject else {
            return;
        };
        let is_exception = std::mem::take(&mut self.is_exception);
        self.unanswered.clear();
        for (position, call) in calls.iter().enumerate() {
            let is_exception = is_exception && position < chosen;
            if is_exception == (self.options.mode == Mode::OptIn)
                && let Some(spec) = call.spec().filter(|_| call.is_read())
            {
                let keys = spec.keys(&call.call.arguments).named;
                self.unanswered.extend(keys.into_iter().map(Arc::from));
            }
        }
        reads.add(&self.unanswered, service.next_revision());
    }

    /// One of these calls has failed. The client may lack the right to its keys, and must not learn when they change.
    pub(crate) fn fail(&mut self) {
        self.is_exception = false;
        if let Subject::Reads(reads) = &self.subject
            && !self.unanswered.is_empty()
        {
            reads.invalidate(std::mem::take(&mut self.unanswered));
        }
    }

    /// What the client must drop next. Call it only while no read is under way. After an error, changes are missed.
    pub(crate) fn poll_next(
        &mut self,
        context: &mut Context<'_>,
        client: &Client,
    ) -> Poll<Result<Invalid, CallError>> {
        self.unanswered = Vec::new();
        match &mut self.subject {
            Subject::Reads(_) => client.own.take().map(Ok).map_or(Poll::Pending, Poll::Ready),
            Subject::Prefixes(prefixes) => prefixes.poll_next(context),
        }
    }

    /// The number of the connection that gets the invalidations; 0 for this one.
    pub(crate) fn redirect(&self) -> u64 {
        self.options.redirect.as_ref().map_or(0, |(id, _)| *id)
    }

    pub(crate) fn prefixes(&self) -> &[Vec<u8>] {
        match &self.subject {
            Subject::Reads(_) => &[],
            Subject::Prefixes(prefixes) => prefixes.names(),
        }
    }
}

/// Whether a command has replaced all keys of a database.
fn renews(item: &WatchItem) -> bool {
    matches!(item, WatchItem::Changed(changed)
        if changed.changes.iter().any(|change| change.event == ChangeEvent::Renewed))
}

/// The keys that a command has written or removed, each with its revision. As in Redis, their databases do not matter.
fn changed_keys(item: &WatchItem) -> impl Iterator<Item = (Revision, &Key)> {
    let (revision, changes) = match item {
        WatchItem::Changed(changed) => (changed.revision, changed.changes.as_slice()),
        _ => (Revision::default(), &[][..]),
    };
    changes
        .iter()
        .filter_map(move |change| match &change.event {
            ChangeEvent::Put { key, .. } | ChangeEvent::Delete { key, .. } => Some((revision, key)),
            _ => None,
        })
}
