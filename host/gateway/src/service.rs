//! What the gateway asks of the node. It must not know how a protocol encodes anything.

use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt};
use hostd_protocol::{
    Access, Call, CallError, CommandDescription, EnrollRequest, Enrolled, Failure, FailureCode,
    NodeId, Reply, Request, Response, Revision, SeenKey, Subject, Watch, WatchItem,
};
use hostd_schema::{Dates, Schema};

use crate::answer;
use crate::share::network;

/// The client that sent a request, and its address.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Caller {
    /// The common name of its certificate, or the user that it logged in as.
    pub identity: Arc<str>,
    /// The other end of the connection.
    pub from: SocketAddr,
    /// How it proved who it is, if that can be revoked while the connection is open.
    pub proof: Option<Proof>,
}

/// What a client proved its identity with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Proof {
    /// A secret with this digest.
    Secret([u8; 32]),
    /// A certificate that was issued in this second since the Unix epoch.
    Certificate(u64),
}

impl Caller {
    /// A client whose proof cannot be revoked.
    pub fn new(identity: Arc<str>, from: SocketAddr) -> Self {
        Self {
            identity,
            from,
            proof: None,
        }
    }

    /// A client with a certificate, in which this name is, and the second in which it was issued.
    pub(crate) fn certified(name: &str, issued: u64, from: SocketAddr) -> Self {
        Self {
            identity: name.into(),
            from,
            proof: Some(Proof::Certificate(issued)),
        }
    }

    /// The address for which limits are counted. An IPv6 network (/64) counts as one address, because one client has
    /// all of it.
    pub fn network(&self) -> IpAddr {
        network(self.from.ip())
    }
}

/// One check of `/readyz`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    /// One word, as `/readyz?verbose` shows it.
    pub name: &'static str,
    /// What is wrong and what to do, for people; `None` if nothing is.
    pub problem: Option<String>,
}

/// The results of several calls, in the order of the calls.
pub type Answers = Vec<Result<Reply, CallError>>;

/// Where a client must send a call that this node does not forward.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Elsewhere {
    /// To the leader at this address. The client may remember it.
    Moved(String),
    /// To the leader at this address, this time only.
    Try(String),
    /// No leader is known.
    Nowhere,
}

/// Answers clients' requests, for all protocols.
///
/// The returned futures are polled on the connection's own task, together with all others of that
/// connection: they must not block, and long computations belong on another thread. They are dropped
/// when the client is gone.
pub trait Service: Clone + Send + Sync + 'static {
    /// A running watch: its events, until the first error.
    type Watching: Stream<Item = Result<WatchItem, CallError>> + Send + Unpin + 'static;

    /// Answers one request.
    fn handle(
        &self,
        caller: &Caller,
        request: Request,
    ) -> impl Future<Output = Result<Response, CallError>> + Send;

    /// Why RESP and HTTP clients without a certificate are not served; `None` if they are. `/livez` and `/readyz`
    /// answer them in any case.
    fn closed(&self) -> Option<String> {
        None
    }

    /// The host name, without a port, that others use for this node, if it has one.
    fn host_name(&self) -> Option<&str> {
        None
    }

    /// The checks of `/readyz`. Anybody who can connect may ask for them.
    fn checks(&self) -> Vec<Check> {
        Vec::new()
    }

    /// Answers calls of one connection, in their order. Writes are logged in that order, and none is logged twice. A
    /// read sees the writes before it and none after it. Where reads may be stale, a connection that `has_written`
    /// since its last read still sees its own writes.
    fn call_in_order(
        &self,
        caller: &Caller,
        calls: Vec<Call>,
        _has_written: bool,
    ) -> impl Future<Output = Vec<Result<Reply, CallError>>> + Send {
        async move {
            let mut answers = Vec::with_capacity(calls.len());
            for call in calls {
                let answered = self.handle(caller, Request::Call(call)).await;
                answers.push(answered.and_then(answer::reply));
            }
            answers
        }
    }

    /// Answers reads of one connection. Each sees the writes that were acknowledged before it arrived. Stops after
    /// `bytes_max` of answers, so there may be fewer answers than calls, but at least one. Where reads may be stale, a
    /// connection that `has_written` since its last read still sees its own writes.
    fn read_together(
        &self,
        caller: &Caller,
        calls: &[Call],
        bytes_max: usize,
        _has_written: bool,
    ) -> impl Future<Output = Vec<Result<Reply, CallError>>> + Send {
        async move {
            let mut answers = Vec::with_capacity(calls.len());
            let mut bytes = 0;
            for call in calls {
                let answered = self.handle(caller, Request::Call(call.clone())).await;
                let answer = answered.and_then(answer::reply);
                bytes += answer.as_ref().map_or(0, Reply::size_bytes);
                answers.push(answer);
                if bytes >= bytes_max {
                    break;
                }
            }
            answers
        }
    }

    /// Runs reads one after another on the same state, which has all writes that were acknowledged before. `next` gets
    /// the result of each, and returns the next read, or `None` at the end.
    ///
    /// # Errors
    /// Those of `next`, and `timeout` if the reads take too long together.
    fn read_in_steps(
        &self,
        _caller: &Caller,
        _first: Call,
        _next: impl FnMut(Result<Reply, CallError>) -> Result<Option<Call>, CallError> + Send,
    ) -> impl Future<Output = Result<(), CallError>> + Send {
        async {
            Err(Failure::new(FailureCode::Unsupported, "this node runs no reads in steps").into())
        }
    }

    /// Runs calls of one connection as a transaction, with no other call between them. Returns `None`, and runs none of
    /// them, if a key has changed since it was `seen`; each follows its database.
    ///
    /// # Errors
    /// No call ran, unless the error says that the outcome is unknown.
    fn transact(
        &self,
        _caller: &Caller,
        _seen: Vec<(u32, SeenKey)>,
        _calls: Vec<Call>,
    ) -> impl Future<Output = Result<Option<Answers>, CallError>> + Send {
        async { Err(no_transactions()) }
    }

    /// The present versions of keys, for [`Service::transact`]. They include all writes that were acknowledged before.
    fn see(
        &self,
        _caller: &Caller,
        _database: u32,
        _keys: Vec<Vec<u8>>,
    ) -> impl Future<Output = Result<Vec<SeenKey>, CallError>> + Send {
        async { Err(no_transactions()) }
    }

    /// The plugin that RESP clients mean by a command's name alone, if it has that command and others have it too.
    fn redis_plugin(&self) -> Option<&str> {
        None
    }

    /// Finds the description of a RESP client's command by its name, or as `plugin.command`, and hands it to `look` with the
    /// plugin's name. `None` if this node knows no plugin with that command, or several and none of them is
    /// [`Service::redis_plugin`].
    fn describe<T>(
        &self,
        _command: &str,
        look: impl FnOnce(Option<(&str, &CommandDescription)>) -> T,
    ) -> T {
        look(None)
    }

    /// The schema of a plugin, by its name in lowercase, as far as this node has applied the log. It checks no rights: the
    /// gateway shows it only to a client whose [`Request::Commands`] is answered.
    fn schema(&self, _plugin: &str) -> Option<Arc<Schema>> {
        None
    }

    /// Waits until this node has applied all writes that were acknowledged before, such as the upgrade of a plugin. Unlike
    /// [`Request::Barrier`], it writes nothing to the log.
    fn catch_up(&self, _timeout_ms: u32) -> impl Future<Output = Result<(), CallError>> + Send {
        async { Ok(()) }
    }

    /// Converts the cluster's time to dates, for typed replies.
    fn schema_dates(&self) -> Dates {
        Dates::default()
    }

    /// Whether a plugin declares that a command can wait.
    fn can_wait(&self, _plugin: &str, _command: &str) -> bool {
        false
    }

    /// How many databases RESP clients can select.
    fn database_count(&self) -> u32 {
        1
    }

    /// Whether a client may start to see the calls of all other clients.
    fn may_monitor(&self, _caller: &Caller) -> Result<(), CallError> {
        Ok(())
    }

    /// Whether a client may still see them. Asked for each call that is shown.
    fn may_still_monitor(&self, _caller: &Caller) -> bool {
        true
    }

    /// Where a client must send a call of this kind instead; `None` if this node answers or forwards it.
    fn elsewhere(&self, _access: Access) -> Option<Elsewhere> {
        None
    }

    /// Issues a certificate to a new node that has a valid join token. Anybody who can connect may ask.
    fn enroll(
        &self,
        _from: SocketAddr,
        _request: EnrollRequest,
    ) -> impl Future<Output = Result<Enrolled, Failure>> + Send {
        async {
            Err(Failure::new(
                FailureCode::Unsupported,
                "this node issues no certificates",
            ))
        }
    }

    /// Begins a watch. Dropping the returned stream ends it.
    fn watch(
        &self,
        caller: &Caller,
        watch: Watch,
    ) -> impl Future<Output = Result<Self::Watching, CallError>> + Send;

    /// The first revision that this node has not applied yet.
    fn next_revision(&self) -> Revision {
        Revision::default()
    }

    /// The changes in all plugins and databases, from a revision on. They tell when a call is worth another attempt. No
    /// client sees them, so they need no access rule, unlike those of [`Service::watch`].
    ///
    /// # Errors
    /// `compacted` if this node does not have such old changes any more.
    fn changes(
        &self,
        _subject: Subject,
        _from: Revision,
    ) -> Result<BoxStream<'static, Result<WatchItem, CallError>>, CallError> {
        Ok(stream::pending().boxed())
    }

    /// The identity of a client that has not logged in; `None` if it must log in first. For TCP only, because every
    /// QUIC client has a certificate.
    fn unproved(&self) -> Option<Arc<str>>;

    /// Whether there are users with passwords or tokens.
    fn has_users(&self) -> bool {
        false
    }

    /// Logs a client in with a password and perhaps a user name, or with a token. `None` if no user has this secret;
    /// the attempt is then written to the audit log.
    fn prove(&self, from: SocketAddr, name: Option<&str>, secret: &str) -> Option<Caller>;

    /// Writes to the audit log that a client was refused because it had not logged in.
    fn note_stranger(&self, _from: SocketAddr, _what: &str) {}

    /// Writes to the audit log that the gateway itself has refused a login or a connection. `name` is who the client
    /// claims to be, and may be empty.
    fn note_refused(&self, _from: SocketAddr, _name: &str, _what: &str, _reason: &str) {}

    /// Why a client's certificate is not accepted; `None` if it is. Asked when a RESP client connects. A refusal is written
    /// to the audit log. Requests over QUIC and HTTP are refused one by one.
    fn revoked(&self, _caller: &Caller) -> Option<String> {
        None
    }

    /// Whether the certificate or the secret of a client is still valid. Asked while its connection is open.
    fn is_still_proved(&self, _caller: &Caller) -> bool {
        true
    }
}

/// [`Service::prove`] for a name and a secret as a client has sent them. Every failure is written to the audit log.
pub(crate) fn log_in(
    service: &impl Service,
    from: SocketAddr,
    name: Option<&[u8]>,
    secret: &[u8],
) -> Option<Caller> {
    if let (Ok(name), Ok(secret)) = (name.map(str::from_utf8).transpose(), str::from_utf8(secret)) {
        return service.prove(from, name, secret);
    }
    let name = String::from_utf8_lossy(name.unwrap_or_default());
    let reason = "the name, password or token is not UTF-8";
    service.note_refused(from, &name, "authenticate", reason);
    None
}

fn no_transactions() -> CallError {
    Failure::new(FailureCode::Unsupported, "this node runs no transactions").into()
}

/// Takes over the connection of another node, whose number is in its certificate. It must not block.
pub type PeerHandler = Arc<dyn Fn(NodeId, quinn::Connection) + Send + Sync>;
