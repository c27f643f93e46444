//! The traits through which frontends use a node.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryStreamExt};
use hostd_gateway::{
    AnonymousAccess, Authenticator, Caller, Catalogue, Check, ClusterInfo, CommandStats, Live,
    Redirection, Submission, Submitted, Trace,
};
use hostd_machine::policy::{Action, allows};
use hostd_protocol::cluster_version::VERSION_WATCH_IDS;
use hostd_protocol::database::EVERY_DATABASE;
use hostd_protocol::operation::Right;
use hostd_protocol::site::{Digest, Site};
use hostd_protocol::{
    Access, CallError, EnrollRequest, Enrolled, Failure, FailureCode, NodeId, Rejection, Request,
    Response, Revision, SeenKey, Start, Subject, Watch, WatchItem,
};
use hostd_schema::{ResolvedCall, ResolvedCommand, Schema};
use tokio::time::Instant;

use super::{Service, TIMEOUT, timeout_of};
use crate::access::{admit, permit};
use crate::config::DEFAULT_IDENTITY;
use crate::config::Redirect;
use crate::watch::Watching;
use crate::{audit, health};

impl hostd_gateway::Service for Service {
    type Watching = Watching;

    fn submit(
        &self,
        calls: &mut [ResolvedCall],
        submission: Submission<'_>,
    ) -> impl Future<Output = Submitted> + Send {
        Self::submit(self, calls, submission)
    }

    fn handle(
        &self,
        caller: &Caller,
        request: Request,
    ) -> impl Future<Output = Result<Response, CallError>> + Send {
        // Boxed because it shares its future with calls, of which thousands are under way at once.
        Box::pin(Self::handle(self, caller, request))
    }

    async fn key_versions(
        &self,
        caller: &Caller,
        database: u32,
        keys: Vec<Vec<u8>>,
    ) -> Result<Vec<SeenKey>, CallError> {
        let versions = Self::key_versions(self, caller, database, keys).await;
        self.or_slow_command(Some(caller), versions)
    }

    async fn catch_up(&self, timeout_ms: u32) -> Result<(), CallError> {
        self.until_open().await?;
        let barrier = self
            .replica
            .read_barrier(Instant::now() + timeout_of(timeout_ms));
        self.or_slow_command(None, barrier.await)
    }

    async fn apply_answered(&self) -> Result<(), CallError> {
        if self.replica.is_leader() {
            return Ok(());
        }
        let barrier = self.replica.read_barrier(Instant::now() + TIMEOUT);
        self.or_slow_command(None, barrier.await)
    }

    fn redirection(&self, access: Access) -> Option<Redirection> {
        let redirect = self.redirect?;
        if access == Access::Read && self.open_reads {
            return None;
        }
        if self.replica.leadership().borrow().here {
            return None;
        }
        Some(match (self.replica.heard_leader(), redirect) {
            (None, _) => Redirection::Nowhere,
            (Some((_, address)), Redirect::Moved) => Redirection::Moved(address),
            (Some((_, address)), Redirect::Try) => Redirection::Try(address),
        })
    }

    async fn watch(&self, caller: &Caller, watch: Watch) -> Result<Watching, CallError> {
        self.until_open().await?;
        if let Some(plugin) = watch.scope().0 {
            self.refuse_while_installing(plugin)?;
        }
        let watching = Watching::begin(&self.replica, caller, watch).await;
        if let Err(error) = &watching
            && audit::is_refusal(error)
        {
            self.audit.note(caller, "watch", Err(error));
        }
        self.or_slow_command(Some(caller), watching)
    }

    fn live(&self, caller: &Caller) -> Result<Live, CallError> {
        Ok(Self::live(self, caller))
    }

    fn trace_failure(&self, trace: &Trace, caller: &Caller, command: &str, outcome: &str) {
        Self::trace_failure(self, trace, caller, command, outcome);
    }

    fn node(&self) -> NodeId {
        self.replica.id()
    }

    fn cluster_id(&self) -> Option<String> {
        self.replica.cluster()
    }

    fn cluster_in_watch_ids(&self) -> Option<String> {
        let version = self.replica.views().latest().cluster_version();
        self.replica
            .cluster()
            .filter(|_| version >= VERSION_WATCH_IDS)
    }

    fn next_revision(&self) -> Revision {
        Revision::start_of(self.replica.applied_index() + 1)
    }

    fn changes(
        &self,
        subject: Subject,
        from: Revision,
    ) -> Result<BoxStream<'static, Result<WatchItem, CallError>>, CallError> {
        let watch = Watch {
            plugin: Some(EVERY_DATABASE.into()),
            subject,
            start: Start::From(from),
            progress_ms: 0,
            cluster: None,
        };
        Ok(self.replica.watch(watch)?.map_err(CallError::from).boxed())
    }

    fn command_stats(&self) -> BTreeMap<String, CommandStats> {
        self.calls.by_name()
    }

    fn outage(&self) -> Option<Failure> {
        let without_leader = self.replica.indecision();
        without_leader.or_else(|| self.replica.check_following().err())
    }

    fn checks(&self) -> Vec<Check> {
        let mut checks = health::checks(&self.replica, &self.credentials);
        checks.extend(health::jwt_keys(&self.end_users.key_status()));
        if let problem @ Some(_) = self.readiness.problem() {
            let name = "started";
            checks.push(Check { name, problem });
        }
        if let Some(names) = self.plugin_files.get()
            && let problem @ Some(_) = crate::plugins::not_running(&self.views.latest(), names)
        {
            let name = "plugins";
            checks.push(Check { name, problem });
        }
        if let Err(closed) = self.refuse_while_unguarded() {
            checks.push(Check {
                name: "policy",
                problem: Some(closed.message().to_owned()),
            });
        }
        checks
    }
}

impl Catalogue for Service {
    fn resolve(&self, plugin: Option<&str>, command: &str) -> Result<ResolvedCommand, Rejection> {
        self.views.latest().catalogue().command(plugin, command)
    }

    fn schema(&self, plugin: &str) -> Option<Arc<Schema>> {
        self.views.latest().catalogue().schema(plugin).cloned()
    }

    fn site(&self, plugin: Option<&str>) -> Result<Option<(String, Arc<Site>)>, CallError> {
        Self::site(self, plugin)
    }

    fn site_deploy(&self, plugin: &str) -> Option<String> {
        Self::site_deploy(self, plugin)
    }

    fn site_piece(&self, digest: &Digest) -> Option<Arc<[u8]>> {
        Self::site_piece(self, digest)
    }

    fn cluster_info(&self) -> ClusterInfo {
        let view = self.views.latest();
        ClusterInfo {
            database_count: view.catalogue().database_count(),
            dates: view.schema_dates(),
        }
    }
}

impl Authenticator for Service {
    fn anonymous(&self) -> AnonymousAccess {
        let view = self.views.latest();
        AnonymousAccess {
            closed: self.logins.closed(view.policy()),
            identity: self
                .logins
                .anonymous_identity(view.policy(), view.logins().has_issuer()),
            has_users: !view.policy().users.is_empty(),
            has_rules: !view.policy().is_open(),
            is_local_only: !self.logins.is_guarded(view.policy()),
        }
    }

    fn is_closed_to(&self, is_forwarded: bool) -> bool {
        let view = self.views.latest();
        self.logins.closed(view.policy()).is_some()
            || (is_forwarded && !self.logins.is_guarded(view.policy()))
    }

    fn has_user(&self, name: &str) -> bool {
        name == DEFAULT_IDENTITY || self.views.latest().policy().users.contains_key(name)
    }

    fn authenticate(&self, from: SocketAddr, name: Option<&str>, secret: &str) -> Option<Caller> {
        let view = self.views.latest();
        self.logins.authenticate(view.policy(), from, name, secret)
    }

    fn authenticate_token(
        &self,
        from: SocketAddr,
        secret: &str,
    ) -> Option<Result<Caller, Failure>> {
        if hostd_protocol::logins::is_token(secret) {
            return Some(self.plugin_logins.authenticate(from, secret.trim_end()));
        }
        let caller = self.end_users.authenticate(from, secret)?;
        // The access rules of a new node or of an old cluster version do not know end users. Clients try again after `overloaded`.
        let not_yet = |it: Failure| Failure::new(FailureCode::Overloaded, it.message);
        Some(self.replica.check_served().map_err(not_yet).and(caller))
    }

    async fn webhook_secrets(&self, name: &str) -> Result<String, String> {
        self.webhook_secrets.read(name).await
    }

    fn verify(&self, caller: &Caller) -> Result<(), Failure> {
        // A certificate needs no rule if another credential gives the identity.
        if caller.credential.is_none() {
            return Ok(());
        }
        crate::access::verify(&self.views.latest(), caller)
    }

    fn logged_out(&self, caller: &Caller) -> Option<BoxFuture<'static, Failure>> {
        self.plugin_logins.logged_out(caller)
    }

    fn may_list(&self, caller: &Caller) -> bool {
        self.visibility.may_list(&self.views.latest(), caller)
    }

    fn is_admin(&self, caller: &Caller) -> bool {
        let view = self.views.latest();
        allows(view.policy(), &caller.identity, Action::Administer)
            && admit(view.policy(), caller).is_ok()
    }

    fn may_monitor(&self, caller: &Caller) -> Result<(), CallError> {
        self.refuse_while_closed()?;
        let view = self.views.latest();
        admit(view.policy(), caller)?;
        Ok(permit(view.policy(), &caller.identity, Right::Administer)?)
    }

    fn audit(&self, caller: &Caller, what: &str, result: Result<(), &CallError>) {
        self.audit.note(caller, what, result);
    }

    fn note_untrusted_proxy(&self, address: IpAddr) {
        self.untrusted_proxy.note(self.replica.id(), address);
    }

    async fn enroll(&self, from: SocketAddr, request: EnrollRequest) -> Result<Enrolled, Failure> {
        let what = format!("certificate for node {}", request.node);
        let caller = Caller::new("join token".into(), from);
        let answer = self.issuer.answer(request).await;
        let refused = answer.as_ref().err().cloned().map(CallError::from);
        self.audit
            .note(&caller, &what, refused.as_ref().map_or(Ok(()), Err));
        answer
    }
}
