//! What frontends ask of the node. It must not know how a protocol encodes anything.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt};
use hostd_protocol::site::{Digest, Site};
use hostd_protocol::{
    Access, CallError, Failure, FailureCode, NodeId, Rejection, RejectionCode, Reply, Request,
    Response, Revision, SeenKey, Subject, Watch, WatchItem,
};
use hostd_schema::{Dates, ResolvedCall, ResolvedCommand, Schema};

use crate::admission::ConnectionPermit;
use crate::answer;
use crate::auth::{Authenticator, Caller};
use crate::device::Device;
use crate::live::Live;
use crate::trace::Trace;

/// Answers clients' requests, for all frontends.
///
/// The returned futures are polled on the connection's own task, together with all others of that connection: they must not
/// block, and long computations belong on another thread. They are dropped when the client is gone.
pub trait Service: Catalogue + Authenticator + Clone + Send + Sync + 'static {
    /// A running watch: its events, until the first error.
    type Watching: Stream<Item = Result<WatchItem, CallError>> + Send + Unpin + 'static;

    /// Runs calls of one connection, in their order. No write takes effect twice, and a read sees the writes before it and
    /// none after it. A call whose plugin has changed meanwhile is resolved again. Writes that all have request ids are
    /// independent: one that must wait, as for a migration, may run after later ones, or end early with `timeout`.
    ///
    /// A node does this in `service/calls` of the crate `hostd`. The default is for services without a log, as in tests: it
    /// [handles](Service::handle) each call as a request.
    fn submit(
        &self,
        calls: &mut [ResolvedCall],
        submission: Submission<'_>,
    ) -> impl Future<Output = Submitted> + Send {
        async move {
            let mut done = Submitted::with_capacity(calls.len());
            if let Mode::Transaction(_) = submission.mode {
                done.results.push(Err(no_transactions()));
                return done;
            }
            for call in calls {
                let result =
                    if let (Mode::ReadOnly, Err(unknown)) = (&submission.mode, &call.command) {
                        Err(unknown.clone().into())
                    } else {
                        let request = Request::Call(call.call.clone());
                        self.handle(submission.caller, request)
                            .await
                            .and_then(answer::reply)
                    };
                done.results.push(result);
            }
            done
        }
    }

    /// Answers a request that is neither a call nor a watch.
    fn handle(
        &self,
        caller: &Caller,
        request: Request,
    ) -> impl Future<Output = Result<Response, CallError>> + Send;

    /// The present versions of keys, for [`Mode::Transaction`]. They include all writes that were acknowledged before.
    fn key_versions(
        &self,
        _caller: &Caller,
        _database: u32,
        _keys: Vec<Vec<u8>>,
    ) -> impl Future<Output = Result<Vec<SeenKey>, CallError>> + Send {
        async { Err(no_transactions()) }
    }

    /// Waits until this node has applied all writes that were acknowledged before, such as the upgrade of a plugin. Unlike
    /// [`Request::Barrier`], it writes nothing to the log.
    fn catch_up(&self, _timeout_ms: u32) -> impl Future<Output = Result<(), CallError>> + Send {
        async { Ok(()) }
    }

    /// Waits until this node has applied the writes that it has answered. The leader always has.
    fn apply_answered(&self) -> impl Future<Output = Result<(), CallError>> + Send {
        async { Ok(()) }
    }

    /// Where a client must send a call of this kind instead; `None` if this node answers or forwards it.
    fn redirection(&self, _access: Access) -> Option<Redirection> {
        None
    }

    /// Begins a watch. Dropping the returned stream ends it.
    fn watch(
        &self,
        caller: &Caller,
        watch: Watch,
    ) -> impl Future<Output = Result<Self::Watching, CallError>> + Send;

    /// Begins the live queries of one connection, which has none yet.
    fn live(&self, _caller: &Caller) -> Result<Live, CallError> {
        Err(Failure::new(FailureCode::Unsupported, "this node has no live queries").into())
    }

    /// Leaves the line of a request that has failed in a frontend. [`Service::submit`] does that for the calls that reach it.
    fn trace_failure(&self, _trace: &Trace, _caller: &Caller, _command: &str, _outcome: &str) {}

    /// The number of this node.
    fn node(&self) -> NodeId {
        1
    }

    /// The cluster's identity, which a restore changes; `None` while this node does not know it yet.
    fn cluster_id(&self) -> Option<String> {
        Some(String::new())
    }

    /// The cluster's identity for the ids with which watches resume; `None` while a member may be too old to read it there.
    fn cluster_in_watch_ids(&self) -> Option<String> {
        None
    }

    /// The first revision that this node has not applied yet.
    fn next_revision(&self) -> Revision {
        Revision::default()
    }

    /// The changes in all plugins and databases, from a revision on. They tell when a call is worth another attempt. No
    /// client sees them, so they need no access rule, unlike those of [`Service::watch`]. The stream's waker is called
    /// before a change counts as applied.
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

    /// The calls of this node's clients since its start, by the lowercase name of their command. It checks no access rules.
    fn command_stats(&self) -> BTreeMap<String, CommandStats> {
        BTreeMap::new()
    }

    /// Why this node cannot serve writes, watches and live queries at present; `None` if it can.
    fn outage(&self) -> Option<Failure> {
        None
    }

    /// The checks of `/readyz`. Anybody who can connect may ask for them.
    fn checks(&self) -> Vec<Check> {
        Vec::new()
    }
}

fn no_transactions() -> CallError {
    Failure::new(FailureCode::Unsupported, "this node runs no transactions").into()
}

/// The installed plugins, as far as this node has applied the log. Nothing here waits, or checks access rules.
pub trait Catalogue {
    /// The command that a name means: `command` of `plugin`, `plugin.command`, or the only one with this name.
    fn resolve(&self, _plugin: Option<&str>, command: &str) -> Result<ResolvedCommand, Rejection> {
        let message = format!("unknown command '{command}'");
        Err(Rejection::new(RejectionCode::UnknownCommand, message))
    }

    /// The schema of a plugin, by its name in lowercase. Frontends show it only to a client whose [`Request::Commands`] is
    /// answered.
    fn schema(&self, _plugin: &str) -> Option<Arc<Schema>> {
        None
    }

    /// The site of a plugin, or without a name the only site, after its plugin's name. It has the files of replaced sites too.
    fn site(&self, _plugin: Option<&str>) -> Result<Option<(String, Arc<Site>)>, CallError> {
        Ok(None)
    }

    /// Identifies the pages and the version of a site's plugin that run now. A rollback brings back the earlier text.
    fn site_deploy(&self, _plugin: &str) -> Option<String> {
        None
    }

    /// A piece of a site's file; `None` if it is gone, or cannot be read.
    fn site_piece(&self, _digest: &Digest) -> Option<Arc<[u8]>> {
        None
    }

    /// What holds for all plugins.
    fn cluster_info(&self) -> ClusterInfo {
        ClusterInfo {
            database_count: 1,
            dates: Dates::default(),
        }
    }
}

/// What holds for all plugins of a cluster.
#[derive(Clone, Copy, Debug)]
pub struct ClusterInfo {
    /// How many databases RESP clients can select.
    pub database_count: u32,
    /// Converts the cluster's time to dates, for typed replies.
    pub dates: Dates,
}

/// Who submits calls, and how they run.
#[derive(Debug)]
pub struct Submission<'a> {
    /// The client.
    pub caller: &'a Caller,
    /// How the calls belong together.
    pub mode: Mode,
    /// The connection has written since its last read. It must see that also where reads may be stale.
    pub has_written: bool,
    /// No further read begins once the replies of reads have this size. So there may be fewer results than calls, but there is
    /// at least one.
    pub reply_bytes_max: usize,
    /// The connection whose memory a reply uses that is read in steps; `None` for no limit.
    pub permit: Option<&'a Arc<ConnectionPermit>>,
    /// There is one call, and its client only wants the reply's JSON. For a read, the node may make that at once.
    pub json_form: Option<hostd_schema::JsonForm>,
    /// The device cookie of an HTTP request to a site.
    pub device: Option<&'a Device>,
    /// Cancelled when the client closes its side of the connection. Its reads then do not wait long for their turn.
    pub closed: Option<&'a tokio_util::sync::CancellationToken>,
    /// The request of the only call, if its client sees the trace id.
    pub trace: Option<&'a Trace>,
}

/// How submitted calls belong together.
#[derive(Clone, Debug)]
pub enum Mode {
    /// Each succeeds or fails by itself.
    Pipeline,
    /// The same, but a call that writes is rejected as `read_only`.
    ReadOnly,
    /// All run with nothing between them, or none does. These keys, each after its database, must not have changed. The
    /// first result is that of the transaction: `OK`, followed by the results of the calls, or else nil if a key has
    /// changed, or an error.
    Transaction(Vec<(u32, SeenKey)>),
    /// An attempt of a blocking write, which is followed by another one if it finds nothing. That is nil, or
    /// [`Rejection::would_block`] if the call has a request id.
    Attempt,
}

/// The result of a call.
pub type CallResult = Result<Reply, CallError>;

/// What became of submitted calls.
#[derive(Debug)]
pub struct Submitted {
    /// In the order of the calls.
    pub results: Vec<CallResult>,
    /// The size of the replies to reads that ran on this node.
    pub reply_bytes: usize,
    /// Log index of the last entry that the last of these reads saw.
    pub revision: u64,
    /// Whether the only reply is the bytes of its JSON: see [`Submission::json_form`].
    pub is_json: bool,
}

impl<'a> Submission<'a> {
    /// A pipeline of a new connection, without limits.
    pub fn new(caller: &'a Caller) -> Self {
        Self {
            caller,
            mode: Mode::Pipeline,
            has_written: false,
            reply_bytes_max: usize::MAX,
            permit: None,
            json_form: None,
            device: None,
            closed: None,
            trace: None,
        }
    }
}

impl Submitted {
    /// No results yet.
    pub fn with_capacity(calls: usize) -> Self {
        Self {
            results: Vec::with_capacity(calls),
            reply_bytes: 0,
            revision: 0,
            is_json: false,
        }
    }

    /// The result of the only call.
    pub fn into_single(mut self) -> CallResult {
        self.results
            .pop()
            .unwrap_or_else(|| Err(answer::unexpected()))
    }
}

/// The calls of one command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CommandStats {
    /// Calls that were answered.
    pub calls: u64,
    /// Their time until the answer, which includes replication.
    pub duration_us: u64,
    /// Those that did not run, because of an access rule or their number of arguments.
    pub rejected: u64,
    /// Those that ended with another error.
    pub failed: u64,
}

/// One check of `/readyz`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    /// One word, as `/readyz?verbose` shows it.
    pub name: &'static str,
    /// What is wrong and what to do, for people; `None` if nothing is.
    pub problem: Option<String>,
}

/// Where a client must send a call that this node does not forward.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Redirection {
    /// To the leader at this address. The client may remember it.
    Moved(String),
    /// To the leader at this address, this time only.
    Try(String),
    /// No leader is known.
    Nowhere,
}

/// Takes over the connection of another node, whose number is in its certificate. It must not block.
pub type PeerHandler = Arc<dyn Fn(NodeId, quinn::Connection) + Send + Sync>;
