//! The client as programs use it. It must not know what is built on it: `watch`, `live`, `follow`, `tree`, `snapshots`, `schema`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use hostd_protocol::codec::FRAME_BYTES_MAX;
use hostd_protocol::migration::MigrationRequest;
use hostd_protocol::{
    ARGUMENTS_MAX, Access, Call, CallError, ClockComparison, ClusterStatus, Consistency, Limits,
    LogPage, Member, MemberChange, NodeStatus, Once, PluginChange, PluginDescription, PluginInfo,
    Policy, PolicyChange, Reply, Request, Response, TokenChange, TokenInfo, TokenRequest,
    UPLOAD_CHUNK_BYTES, Verified,
};
use parking_lot::Mutex;
use serde_bytes::ByteBuf;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::catalogue::{Catalogue, Table};
use crate::cluster::{Cluster, NoRoute};
use crate::failure;
use crate::leader_discovery::LeaderDiscovery;
use crate::request::{FirstAttempt, Outcome, Plan, resume, send};
use crate::session::{Sessions, SpareSessions, Ticket};
use crate::subscriptions::Subscriptions;
use crate::watch_connections::WatchConnections;

/// The most bytes that the arguments of a call may have together. A cluster's own limit, `arguments_bytes_max`, is 16 MiB
/// unless it was changed, and never higher than this.
pub const ARGUMENTS_BYTES_MAX: usize = 32 << 20;

/// Room in a frame for everything besides the component.
const ENVELOPE_BYTES: usize = 64 << 10;

/// How long a call blocks that has no timeout.
pub(crate) const FOREVER: Duration = Duration::from_hours(10 * 365 * 24);

/// How long closing a session may take.
const GOODBYE: Duration = Duration::from_secs(1);

/// How long to send the last datagrams. The client does not wait for their arrival: a node closes a silent connection by
/// itself.
const FLUSH: Duration = Duration::from_millis(5);

/// A client of a cluster. Clones share its connections and its session.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) inner: Arc<Inner>,
}

#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) sessions: Sessions,
    /// Sessions for blocking calls, one for each call. In the shared one, such a call would hold up all later writes.
    spare_sessions: Mutex<Vec<Sessions>>,
    catalogue: Catalogue,
    /// How long a call may take unless its options say otherwise.
    pub(crate) timeout: Duration,
    one_shot: bool,
    /// For watches.
    pub(crate) watch_connections: WatchConnections,
    /// Of live queries.
    pub(crate) subscriptions: Subscriptions,
    _leader_discovery: LeaderDiscovery,
}

/// A call that was sent once: a write with its number, or a linearizable read.
pub(crate) struct SentCall {
    pub(crate) ticket: Option<Ticket>,
    pub(crate) attempt: FirstAttempt,
}

/// Options of a call.
#[derive(Clone, Debug, Default)]
pub struct CallOptions {
    /// The plugin; needed where several have a command of this name.
    pub plugin: Option<String>,
    /// How fresh a read must be.
    pub consistency: Consistency,
    /// An idempotency key. Of all writes of one identity with the same key, one takes effect, and all get its reply. It is used
    /// instead of the session.
    pub key: Option<String>,
    /// How long the call may take; the client's own timeout when `None`. A blocking command gets the time for which it
    /// blocks in addition. To cancel it, drop the future.
    pub timeout: Option<Duration>,
}

impl Client {
    /// `timeout` is that of a call. With `one_shot`, the first call connects, within its own deadline.
    pub(crate) async fn start(
        cluster: Arc<Cluster>,
        timeout: Duration,
        one_shot: bool,
    ) -> Result<Self, CallError> {
        let client = Self {
            inner: Arc::new(Inner {
                sessions: Sessions::default(),
                spare_sessions: Mutex::default(),
                catalogue: Catalogue::default(),
                timeout,
                one_shot,
                watch_connections: WatchConnections::default(),
                subscriptions: Subscriptions::new(),
                _leader_discovery: LeaderDiscovery::start(cluster.clone()),
                cluster: cluster.clone(),
            }),
        };
        if one_shot {
            return Ok(client);
        }
        let reach = async {
            loop {
                match cluster.route(&[], None).await {
                    Ok(_) => return Ok(()),
                    Err(NoRoute::Unreachable(failed)) => {
                        for (address, why) in failed {
                            if let Some(refusal) = failure::refusal(&address, &why) {
                                return Err(refusal);
                            }
                        }
                    }
                    Err(NoRoute::AllAsked) => {}
                }
                sleep(Duration::from_millis(100)).await;
            }
        };
        tokio::time::timeout(timeout, reach)
            .await
            .unwrap_or_else(|_| Err(failure::unreachable(&cluster.addresses(), timeout)))
            .map(|()| client)
    }

    /// Calls a plugin's command.
    pub async fn call<A: AsRef<[u8]>>(
        &self,
        command: &str,
        arguments: impl IntoIterator<Item = A>,
    ) -> Result<Reply, CallError> {
        self.call_with(command, arguments, &CallOptions::default())
            .await
    }

    /// Calls a plugin's command with options.
    pub async fn call_with<A: AsRef<[u8]>>(
        &self,
        command: &str,
        arguments: impl IntoIterator<Item = A>,
        options: &CallOptions,
    ) -> Result<Reply, CallError> {
        let (call, bytes) = new_call(command, arguments, options)?;
        let usual = self.inner.timeout + hostd_quic::transfer_time(bytes);
        self.send_call(call, options.timeout.unwrap_or(usual).min(FOREVER))
            .await
    }

    /// Loads the commands and opens the session, so that the first call is faster.
    pub async fn prepare(&self) -> Result<(), CallError> {
        let deadline = Instant::now() + self.inner.timeout;
        self.table(deadline).await?;
        if !self.inner.one_shot {
            self.ticket(&self.inner.sessions, deadline).await?;
        }
        Ok(())
    }

    /// Every plugin's description, sorted by name.
    pub async fn commands(&self) -> Result<Vec<PluginDescription>, CallError> {
        match self.ask(Request::Commands).await? {
            Response::Commands(plugins) => {
                self.inner.catalogue.learn(&plugins);
                Ok(plugins)
            }
            _ => Err(failure::unexpected()),
        }
    }

    /// The status of each member, as the node that answers sees it.
    pub async fn status(&self) -> Result<Vec<NodeStatus>, CallError> {
        match self.ask(Request::Status { all: true }).await? {
            Response::Status(rows) => Ok(rows),
            _ => Err(failure::unexpected()),
        }
    }

    /// As [`Client::status`], with the clocks that are wrong and all that needs an operator.
    pub async fn cluster_status(&self) -> Result<ClusterStatus, CallError> {
        match self.ask(Request::ClusterStatus).await? {
            Response::ClusterStatus(status) => Ok(*status.0),
            _ => Err(failure::unexpected()),
        }
    }

    /// The status of the node that answers, which may have been removed from the cluster.
    pub async fn node_status(&self) -> Result<NodeStatus, CallError> {
        match self.ask(Request::Status { all: false }).await? {
            Response::Status(mut rows) => rows.pop().ok_or_else(failure::unexpected),
            _ => Err(failure::unexpected()),
        }
    }

    /// How far the members' clocks differ.
    pub async fn clocks(&self) -> Result<ClockComparison, CallError> {
        match self.ask(Request::Clocks).await? {
            Response::Clocks(compared) => Ok(compared),
            _ => Err(failure::unexpected()),
        }
    }

    /// The members, as the node that answers knows them.
    pub async fn members(&self) -> Result<Vec<Member>, CallError> {
        match self.ask(Request::Members).await? {
            Response::Members(members) => {
                self.inner.cluster.learn_members(&members);
                Ok(members)
            }
            _ => Err(failure::unexpected()),
        }
    }

    /// The cluster's identity. A cluster that was restored from a snapshot has a new one, and revisions of the old cluster have
    /// no meaning there.
    pub async fn identity(&self) -> Result<String, CallError> {
        match self.ask(Request::Cluster).await? {
            Response::Reply(Reply::Text(identity)) => Ok(identity),
            _ => Err(failure::unexpected()),
        }
    }

    /// Changes the membership.
    pub async fn change_member(&self, change: MemberChange) -> Result<(), CallError> {
        match self.ask(Request::Member(change)).await? {
            Response::Done => Ok(()),
            _ => Err(failure::unexpected()),
        }
    }

    /// Every plugin with its versions, sorted by name, and the cluster's limits.
    pub async fn plugins(&self) -> Result<(Vec<PluginInfo>, Limits), CallError> {
        match self.ask(Request::Plugins).await? {
            Response::Plugins(plugins, limits) => Ok((plugins, *limits)),
            _ => Err(failure::unexpected()),
        }
    }

    /// Changes the plugins or their limits. Repeating a change is not an error.
    pub async fn change_plugins(&self, change: PluginChange) -> Result<Reply, CallError> {
        let bytes = match &change {
            PluginChange::Upload { bytes, .. } => bytes.len(),
            _ => 0,
        };
        let timeout = self.inner.timeout + hostd_quic::transfer_time(bytes);
        let request = Request::Plugin {
            change,
            timeout_ms: 0,
        };
        reply(self.ask_within(request, timeout).await?)
    }

    /// A part of the log of the node that answers: at most `count` lines, from the entry `from` on.
    pub async fn log(
        &self,
        from: u64,
        plugin: Option<String>,
        count: u32,
    ) -> Result<LogPage, CallError> {
        let request = Request::Log {
            from,
            plugin,
            count,
        };
        match self.ask(request).await? {
            Response::Log(page) => Ok(page),
            _ => Err(failure::unexpected()),
        }
    }

    /// Compares the states of all members at a new checkpoint. Every member reads all of its data for that, so the request has
    /// its own deadline, `timeout`. [`Client::verify_with_progress`] needs none.
    pub async fn verify(&self, timeout: Duration) -> Result<Verified, CallError> {
        let request = Request::Verify { timeout_ms: 0 };
        match self.ask_within(request, timeout).await? {
            Response::Verified(verified) => Ok(*verified),
            _ => Err(failure::unexpected()),
        }
    }

    /// The access rules and the users.
    pub async fn policy(&self) -> Result<Policy, CallError> {
        match self.ask(Request::Policy).await? {
            Response::Policy(policy) => Ok(*policy),
            _ => Err(failure::unexpected()),
        }
    }

    /// The clients whose certificates were revoked, by name, each with the last second (since the Unix epoch) whose certificates
    /// are refused.
    pub async fn revoked(&self) -> Result<BTreeMap<String, u64>, CallError> {
        match self.ask(Request::Revoked).await? {
            Response::Revoked(revoked) => Ok(revoked),
            _ => Err(failure::unexpected()),
        }
    }

    /// Changes the access rules or the users. Returns the rules that were added or removed.
    pub async fn change_policy(&self, change: PolicyChange) -> Result<Vec<String>, CallError> {
        let request = Request::ChangePolicy {
            change,
            timeout_ms: 0,
        };
        match self.ask(request).await? {
            Response::Reply(Reply::Array(lines)) => Ok(lines
                .into_iter()
                .filter_map(|line| match line {
                    Reply::Text(line) => Some(line),
                    _ => None,
                })
                .collect()),
            _ => Err(failure::unexpected()),
        }
    }

    /// Changes the join tokens.
    pub async fn change_tokens(&self, change: TokenChange) -> Result<(), CallError> {
        let request = Request::Token(TokenRequest::Change(change));
        match self.ask(request).await? {
            Response::Done => Ok(()),
            _ => Err(failure::unexpected()),
        }
    }

    /// The valid join tokens, by id.
    pub async fn tokens(&self) -> Result<Vec<TokenInfo>, CallError> {
        match self.ask(Request::Token(TokenRequest::List)).await? {
            Response::Tokens(tokens) => Ok(tokens),
            _ => Err(failure::unexpected()),
        }
    }

    /// Uploads a component in pieces and returns its digest, which activates it. Continues an upload that was interrupted.
    /// `progress` gets the number of bytes that the cluster has.
    pub async fn upload(
        &self,
        component: &[u8],
        mut progress: impl FnMut(u64),
    ) -> Result<[u8; 32], CallError> {
        let digest = *blake3::hash(component).as_bytes();
        let total = component.len() as u64;
        let mut offset = 0;
        loop {
            let rest = component.get(offset..).unwrap_or_default();
            let piece = &rest[..rest.len().min(UPLOAD_CHUNK_BYTES)];
            let change = PluginChange::Upload {
                digest,
                total,
                offset: offset as u64,
                bytes: piece.to_vec(),
            };
            let Reply::Integer(received) = self.change_plugins(change).await? else {
                return Err(failure::unexpected());
            };
            progress(received as u64);
            if received as u64 >= total {
                return Ok(digest);
            }
            offset = received as usize;
        }
    }

    /// Closes the session and the connections, for all clones of this client. If the last clone is dropped instead, the cluster
    /// keeps the session until it expires.
    pub async fn close(self) {
        let spare = std::mem::take(&mut *self.inner.spare_sessions.lock());
        let all = spare.iter().chain([&self.inner.sessions]);
        let close = |session| self.ask(Request::CloseSession { session });
        let closed = join_all(all.filter_map(Sessions::take).map(close));
        // If a request is lost, its session expires by itself.
        let _ = timeout(GOODBYE, closed).await;
        let _ = timeout(FLUSH, self.inner.cluster.close()).await;
    }

    /// Sends a request as its operation is declared.
    pub(crate) async fn ask(&self, request: Request) -> Result<Response, CallError> {
        self.ask_within(request, self.inner.timeout).await
    }

    pub(crate) async fn ask_within(
        &self,
        request: Request,
        timeout: Duration,
    ) -> Result<Response, CallError> {
        self.ask_until(request, Instant::now() + timeout.min(FOREVER))
            .await
    }

    /// Repeats a request as long as the answer is that a plugin is still being compiled.
    pub(crate) async fn ask_compiling(
        &self,
        mut request: Request,
        mut progress: impl FnMut(&str),
    ) -> Result<Response, CallError> {
        let plan = Plan {
            compiles: true,
            ..Plan::of(request.operation().retry)
        };
        loop {
            let deadline = Instant::now() + self.inner.timeout;
            match self.send(&mut request, plan, deadline).await.answer {
                Err(error) if error.is_still_compiling() => progress(error.message()),
                answer => return answer,
            }
        }
    }

    async fn ask_until(
        &self,
        mut request: Request,
        deadline: Instant,
    ) -> Result<Response, CallError> {
        let plan = Plan::of(request.operation().retry);
        self.send(&mut request, plan, deadline).await.answer
    }

    async fn send(&self, request: &mut Request, plan: Plan, deadline: Instant) -> Outcome {
        send(&self.inner.cluster, request, plan, deadline).await
    }

    /// Sends a call. Every call allocates this future, so it has only what the first attempt needs.
    // Boxed and not inlined, so that it is compiled here and not again in every program.
    #[inline(never)]
    fn send_call(&self, call: Call, timeout: Duration) -> BoxFuture<'_, Result<Reply, CallError>> {
        Box::pin(async move {
            let begun = Instant::now();
            let deadline = begun + timeout;
            let mut request = Request::Call(call);
            let mut sent = self.try_send(&mut request, begun, deadline);
            if let Some(SentCall { ticket, attempt }) = &mut sent
                && let Some(result) = attempt.settle().await
            {
                if ticket.take().is_some() {
                    self.inner.subscriptions.sync().await;
                }
                return result;
            }
            let Request::Call(call) = request else {
                unreachable!("the request is a call");
            };
            self.finish_call(call, sent, timeout, deadline).await
        })
    }

    /// The commands, if calls of this consistency can go to the primary node without any preparation.
    pub(crate) fn ready_table(&self, consistency: Consistency, now: Instant) -> Option<Arc<Table>> {
        if self.inner.one_shot || consistency == Consistency::Stale {
            return None;
        }
        self.inner
            .catalogue
            .table()
            .filter(|table| table.is_fresh(now))
    }

    /// Sends a call that has no idempotency key, unless it must wait for the commands, the session or a connection.
    fn try_send(&self, request: &mut Request, now: Instant, deadline: Instant) -> Option<SentCall> {
        let Request::Call(call @ Call { once: None, .. }) = request else {
            return None;
        };
        let cluster = &self.inner.cluster;
        let (table, route) = (self.ready_table(call.consistency, now)?, cluster.primary()?);
        let ticket = if table.access(call.plugin.as_deref(), &call.command)? == Access::Read {
            None
        } else {
            Some(self.inner.sessions.try_ticket()?)
        };
        call.once = ticket.as_ref().map(Ticket::once);
        let attempt =
            FirstAttempt::send(route, request, cluster.attempt_timeout(), (now, deadline))?;
        Some(SentCall { ticket, attempt })
    }

    /// Sends a call until it has a result. If the node answers that it blocks, sends it again as such.
    #[inline(never)]
    pub(crate) fn finish_call(
        &self,
        mut call: Call,
        sent: Option<SentCall>,
        timeout: Duration,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Reply, CallError>> {
        Box::pin(async move {
            let has_callers_key = matches!(call.once, Some(Once::Key(_)));
            if call.once.is_none() && self.inner.one_shot {
                // Reads ignore the key, so it is not necessary to know whether this command writes.
                call.once = Some(Once::Key(random_key()?));
            }
            let has_key = matches!(call.once, Some(Once::Key(_)));
            let plan = if let Some(SentCall { ticket, .. }) = &sent {
                ticket.as_ref().map_or(Plan::READ, |_| Plan::WRITE)
            } else if call.once.is_none()
                && self.access(&call, deadline).await? == Some(Access::Read)
            {
                Plan {
                    rotate: call.consistency == Consistency::Stale,
                    ..Plan::READ
                }
            } else {
                Plan {
                    has_callers_key,
                    ..Plan::WRITE
                }
            };
            let send = async |request: &mut Request,
                              sessions: &Sessions,
                              sent: Option<SentCall>,
                              deadline| {
                let answer = if plan.writes && !has_key {
                    self.send_in_session(request, sessions, sent, deadline)
                        .await
                } else {
                    let made = sent.map(|sent| sent.attempt);
                    resume(&self.inner.cluster, request, plan, deadline, made)
                        .await
                        .answer
                };
                // A rejection tells the program about the state too.
                if plan.writes
                    && matches!(answer, Ok(Response::Reply(_)) | Err(CallError::Rejected(_)))
                {
                    self.inner.subscriptions.sync().await;
                }
                answer
            };
            let mut request = Request::Call(call);
            let answer = send(&mut request, &self.inner.sessions, sent, deadline).await?;
            let (&Response::Blocks { wait_ms }, Request::Call(mut call)) = (&answer, request)
            else {
                return reply(answer);
            };
            if self.inner.one_shot {
                // It may know only this node, which may be lost during the wait. Without the list it just has fewer to ask.
                let _ = Box::pin(self.members()).await;
            }
            call.timeout_ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
            let wait = wait_ms.map_or(FOREVER, Duration::from_millis).min(FOREVER);
            let deadline = Instant::now() + wait + Duration::from_millis(call.timeout_ms.into());
            let mut request = Request::Block { call, wait_ms: 0 };
            let sessions = SpareSessions::take(&self.inner.spare_sessions);
            reply(Box::pin(send(&mut request, &sessions, None, deadline)).await?)
        })
    }

    /// Gives a write a number that makes it safe to repeat, and sends it. One that was `sent` keeps its number.
    async fn send_in_session(
        &self,
        request: &mut Request,
        sessions: &Sessions,
        sent: Option<SentCall>,
        deadline: Instant,
    ) -> Result<Response, CallError> {
        let (mut ticket, mut made) = match sent {
            Some(SentCall {
                ticket: Some(ticket),
                attempt,
            }) => (ticket, Some(attempt)),
            _ => (self.ticket(sessions, deadline).await?, None),
        };
        let cluster = &self.inner.cluster;
        loop {
            if let Request::Call(call) | Request::Block { call, .. } = request {
                call.once = Some(ticket.once());
            }
            let outcome = resume(cluster, request, Plan::WRITE, deadline, made.take()).await;
            if let (Ok(Response::Blocks { .. }), 2.., Request::Call(call)) =
                (&outcome.answer, outcome.sends, &*request)
            {
                // During an upgrade another node may have run its copy. One attempt with the same number decides that.
                let call = Call {
                    timeout_ms: u32::MAX,
                    ..call.clone()
                };
                let last = Box::pin(self.ask_until(Request::Block { call, wait_ms: 0 }, deadline));
                return match last.await? {
                    Response::Reply(Reply::Nil) => outcome.answer,
                    found => Ok(found),
                };
            }
            match outcome.answer.as_ref().map_err(CallError::code) {
                Err("session_expired") => {
                    sessions.expire(ticket.session());
                    // Only if it was sent once and refused, it certainly did not run.
                    if outcome.sends > 1 {
                        return outcome.answer;
                    }
                }
                // The cluster's window is narrower than this client's. No attempt has run.
                Err("session_full") => match Box::pin(timeout_at(deadline, ticket.move_up())).await
                {
                    Ok(true) => continue,
                    Ok(false) => {}
                    Err(_) => return outcome.answer,
                },
                _ => return outcome.answer,
            }
            drop(ticket);
            ticket = self.ticket(sessions, deadline).await?;
        }
    }

    async fn ticket(&self, sessions: &Sessions, deadline: Instant) -> Result<Ticket, CallError> {
        if let Some(ticket) = sessions.try_ticket() {
            return Ok(ticket);
        }
        let open = || async {
            let opened = self.ask_until(Request::OpenSession, deadline);
            match opened.await? {
                Response::Session(number) => Ok(number),
                _ => Err(failure::unexpected()),
            }
        };
        let begun = Instant::now();
        Box::pin(timeout_at(deadline, sessions.ticket(open)))
            .await
            .unwrap_or_else(|_| Err(failure::timeout(begun.elapsed(), false)))
    }

    async fn access(&self, call: &Call, deadline: Instant) -> Result<Option<Access>, CallError> {
        let look = |table: &Table| table.access(call.plugin.as_deref(), &call.command);
        let known = self.inner.catalogue.table();
        if let Some(table) = known.filter(|table| table.is_fresh(Instant::now()))
            && let Some(access) = look(&table)
        {
            return Ok(Some(access));
        }
        // Descriptions of unknown commands are loaded each time, because a plugin may just have been installed. If it
        // was not, the cluster refuses the call anyway.
        Ok(look(&*Box::pin(self.table(deadline)).await?))
    }

    async fn table(&self, deadline: Instant) -> Result<Arc<Table>, CallError> {
        let catalogue = &self.inner.catalogue;
        let before = catalogue.table();
        let _one = catalogue.asking.lock().await;
        if let Some(table) = catalogue.table()
            && !before.is_some_and(|before| Arc::ptr_eq(&before, &table))
        {
            // Another task has loaded it while this call waited.
            return Ok(table);
        }
        let asked = self.ask_until(Request::Commands, deadline);
        match asked.await? {
            Response::Commands(plugins) => Ok(catalogue.learn(&plugins)),
            _ => Err(failure::unexpected()),
        }
    }
}

/// A call, and the bytes of its arguments. Fails if no node would accept them.
pub(crate) fn new_call<A: AsRef<[u8]>>(
    command: &str,
    arguments: impl IntoIterator<Item = A>,
    options: &CallOptions,
) -> Result<(Call, usize), CallError> {
    let arguments: Vec<ByteBuf> = arguments
        .into_iter()
        .map(|argument| ByteBuf::from(argument.as_ref()))
        .collect();
    // A node cannot decode more, and would end the connection.
    if arguments.len() > ARGUMENTS_MAX {
        return Err(failure::too_many(arguments.len()));
    }
    let bytes: usize = arguments.iter().map(|argument| argument.len()).sum();
    if bytes > ARGUMENTS_BYTES_MAX {
        return Err(failure::too_large(bytes, ARGUMENTS_BYTES_MAX));
    }
    let call = Call {
        plugin: options.plugin.clone(),
        command: command.to_owned(),
        arguments,
        consistency: options.consistency,
        once: options.key.clone().map(Once::Key),
        timeout_ms: 0,
    };
    Ok((call, bytes))
}

pub(crate) fn migration_request(request: MigrationRequest) -> Request {
    Request::Migration {
        request: Box::new(request),
        timeout_ms: 0,
    }
}

/// Refuses a component that does not fit into one request.
pub(crate) fn check_component_size(component: &[u8]) -> Result<(), CallError> {
    let bytes_max = FRAME_BYTES_MAX - ENVELOPE_BYTES;
    if component.len() > bytes_max {
        return Err(failure::component_too_large(component.len(), bytes_max));
    }
    Ok(())
}

/// What has happened to a plugin that was as `before`, and runs the version with this digest now.
pub(crate) fn activation(before: Option<&PluginInfo>, digest: &str) -> &'static str {
    let Some(before) = before.filter(|before| before.digest.is_some()) else {
        return "installed";
    };
    match before.versions.iter().find(|kept| kept.digest == digest) {
        Some(kept) if kept.active => "unchanged",
        _ => "upgraded",
    }
}

fn reply(response: Response) -> Result<Reply, CallError> {
    match response {
        Response::Reply(reply) => Ok(reply),
        _ => Err(failure::unexpected()),
    }
}

/// A unique key: 128 random bits.
pub(crate) fn random_key() -> Result<String, CallError> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| {
        failure::setup(format!(
            "the operating system gives no random bytes: {error}"
        ))
    })?;
    Ok(format!("once-{:032x}", u128::from_be_bytes(bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_sends_as_many_bytes_as_a_cluster_can_accept() {
        let limit = Limits::info("arguments_bytes_max").unwrap();
        assert_eq!(ARGUMENTS_BYTES_MAX as u64, limit.max);
    }
}
