//! The state of a connection between commands: who its client is, its options, transaction and subscriptions.

pub(super) mod transaction;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use self::transaction::{Transaction, Watched};
use crate::resp::clients::mailbox::Mailbox;
use crate::resp::clients::{Client, Facts};
use crate::resp::names::Builtin;
use crate::resp::pubsub::subscriptions::Subscriptions;
use crate::resp::tracking::Tracking;
use crate::resp::wire::encode::Version;
use crate::tcp_client::TcpClient;
use crate::{AnonymousAccess, Authenticator, Caller};

/// Wrong passwords after which a connection is closed.
pub(crate) const TRIES_MAX: u32 = 10;

/// Which commands are answered: CLIENT REPLY.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Replies {
    #[default]
    On,
    Off,
    /// The next command is not answered.
    SkipNext,
    /// This command is not answered.
    Skip,
}

/// A connection's state between commands.
#[derive(Debug)]
pub(crate) struct Session {
    /// Its number, for CLIENT ID and INFO.
    pub(crate) id: u64,
    /// What other connections see of it.
    pub(crate) client: Arc<Client>,
    pub(crate) peer: TcpClient,
    pub(crate) version: Version,
    /// The client; `None` until it has logged in.
    pub(crate) caller: Option<Arc<Caller>>,
    /// It has written since its last read was answered.
    pub(crate) written: Arc<AtomicBool>,
    /// CLIENT SETNAME.
    pub(crate) name: Vec<u8>,
    /// CLIENT SETINFO: the library's name and version.
    pub(crate) library: [Vec<u8>; 2],
    pub(crate) replies: Replies,
    /// The audit log says already that it sent a command before it logged in.
    pub(crate) is_noted: bool,
    /// Wrong passwords so far.
    pub(crate) tries: u32,
    /// It is closed after its answers are written.
    pub(crate) ends: bool,
    /// The commands since MULTI.
    pub(crate) transaction: Option<Transaction>,
    /// SELECT.
    pub(crate) database: u32,
    /// SELECT was refused, so the client's commands are meant for a database that does not exist.
    pub(crate) select_refused: bool,
    /// The keys of WATCH with their versions, for the next transaction.
    pub(crate) watched: Watched,
    /// The messages of MONITOR, if it is one.
    pub(crate) mailbox: Option<Mailbox>,
    /// Its subscriptions, if it ever had any.
    pub(crate) subscriptions: Option<Subscriptions>,
    /// CLIENT TRACKING.
    pub(crate) tracking: Option<Tracking>,
}

impl Session {
    pub(crate) fn new(client: Arc<Client>, peer: TcpClient, anonymous: AnonymousAccess) -> Self {
        let identity = anonymous.of(peer.is_owner).identity;
        let anonymous =
            identity.map(|identity| Caller::anonymous(identity, peer.from, peer.takes_secrets));
        let caller = peer.certificate.clone().or(anonymous);
        Self {
            id: client.id,
            client,
            peer,
            version: Version::default(),
            caller: caller.map(Arc::new),
            written: Arc::default(),
            name: Vec::new(),
            library: Default::default(),
            replies: Replies::default(),
            is_noted: false,
            tries: 0,
            ends: false,
            transaction: None,
            database: 0,
            select_refused: false,
            watched: Watched::default(),
            mailbox: None,
            subscriptions: None,
            tracking: None,
        }
    }

    /// Shows other connections the present state.
    pub(crate) fn publish(&self) {
        let subscriptions = self.subscriptions.as_ref();
        let patterns = subscriptions.map_or(0, |held| held.of_kind(true).len());
        let transaction = self.transaction.as_ref();
        let facts = Facts {
            user: self.user(),
            name: self.name.clone(),
            library: self.library.clone(),
            version: self.version,
            database: self.database,
            channels: subscriptions.map_or(0, Subscriptions::count) - patterns,
            patterns,
            is_monitor: self.mailbox.is_some(),
            transaction: transaction.map(|queued| (queued.count(), queued.bytes())),
            redirect: self.tracking.as_ref().map(Tracking::redirect),
            ends: self.ends,
        };
        *self.client.facts.lock() = facts;
    }

    /// The client's identity; `None` until it has logged in.
    pub(crate) fn user(&self) -> Option<Arc<str>> {
        let caller = self.caller.as_ref();
        caller.map(|caller| Arc::clone(&caller.identity))
    }

    /// Whether the cluster and its other clients are hidden from this client.
    pub(crate) fn is_visitor(&self, node: &impl Authenticator) -> bool {
        let caller = self.caller.as_ref();
        caller.is_none_or(|caller| !node.may_list(caller))
    }

    /// Whether only a node with a password or access rules may serve the client.
    pub(crate) fn is_outside(&self) -> bool {
        let is_default = self
            .caller
            .as_ref()
            .is_some_and(|it| it.credential.is_none());
        self.peer.is_forwarded || (is_default && !self.peer.is_owner)
    }

    /// Whether it has any subscription.
    pub(crate) fn is_subscribed(&self) -> bool {
        let subscriptions = self.subscriptions.as_ref();
        subscriptions.is_some_and(|subscriptions| subscriptions.count() > 0)
    }

    /// Whether it may only subscribe and unsubscribe. In RESP2 a client cannot distinguish a reply from a message.
    pub(crate) fn is_confined(&self) -> bool {
        self.version == Version::Two && self.is_subscribed()
    }

    /// Notes that the next command begins.
    pub(crate) fn next_command(&mut self) {
        self.replies = match self.replies {
            Replies::SkipNext => Replies::Skip,
            Replies::Skip => Replies::On,
            stays => stays,
        };
    }

    /// Whether only the present command is not answered. Then it runs alone, because the next one is.
    pub(crate) fn skips(&self) -> bool {
        self.replies == Replies::Skip
    }

    /// Whether the present command is not answered. Push messages are sent in any case.
    pub(crate) fn is_silent(&self) -> bool {
        matches!(self.replies, Replies::Off | Replies::Skip)
    }

    /// MULTI. The transaction depends on the keys that are watched now.
    pub(crate) fn begin_transaction(&mut self) {
        let watched = std::mem::take(&mut self.watched);
        self.transaction = Some(Transaction::new(watched, self.database));
    }

    /// Notes that a command was refused on which later ones may rely: a part of a transaction, WATCH or SELECT. `words`
    /// may lack arguments that were dropped.
    pub(crate) fn refuse(&mut self, words: &[Vec<u8>]) {
        if let Some(transaction) = &mut self.transaction {
            transaction.fail();
        }
        match words.first().and_then(|name| Builtin::named(name)) {
            Some(Builtin::Watch) if self.transaction.is_none() => self.watched.refuse(),
            Some(Builtin::Select) => {
                let selected = self.database.to_string().into_bytes();
                self.select_refused |= words.get(1) != Some(&selected);
            }
            _ => {}
        }
    }

    /// Whether a command may run although SELECT was refused. Many client libraries ignore that refusal. Their next
    /// command, such as FLUSHDB, would change a database that belongs to others.
    pub(crate) fn may_run(&self, command: Option<Builtin>) -> bool {
        match command {
            _ if !self.select_refused => true,
            Some(
                Builtin::Select
                | Builtin::Reset
                | Builtin::Quit
                | Builtin::Ping
                | Builtin::Auth
                | Builtin::Hello,
            ) => true,
            // The transaction has failed and will not run.
            Some(Builtin::Exec | Builtin::Discard) => self.transaction.is_some(),
            _ => false,
        }
    }

    /// Bytes in memory for a transaction.
    pub(crate) fn kept_bytes(&self) -> usize {
        let transaction = self.transaction.as_ref();
        transaction.map_or(0, Transaction::bytes) + self.watched.bytes()
    }

    /// RESET: everything as in a new connection, except the count of wrong passwords.
    pub(crate) fn reset(&mut self, anonymous: AnonymousAccess) {
        *self = Self {
            is_noted: self.is_noted,
            tries: self.tries,
            ..Self::new(Arc::clone(&self.client), self.peer.clone(), anonymous)
        };
    }
}
