//! Each request that is not a call: the checks that its [`Operation`] declares, its answer, and its line in the audit log.

use std::time::Duration;

use hostd_gateway::Caller;
use hostd_protocol::cause::FailureCause;
use hostd_protocol::operation::{Operation, Right};
use hostd_protocol::text::check_address;
use hostd_protocol::{
    CallError, Claims, Command, Failure, FailureCode, FullScan, MemberChange, Policy, Reply,
    Request, Response, SnapshotRequest,
};
use tokio::time::Instant;

use super::{Service, Serving, TIMEOUT, TIMEOUT_MAX, failure, timeout_of};
use crate::access::{admit, permit};
use crate::{audit, metrics};

/// The longest time for a verification with a deadline.
const VERIFY_MAX: Duration = Duration::from_mins(10);

impl Service {
    pub(super) async fn handle(
        &self,
        caller: &Caller,
        request: Request,
    ) -> Result<Response, CallError> {
        let mut operation = request.operation();
        // Such a node may have writes that no other has, and a client that is refused would ask another.
        if matches!(request, Request::Past(_)) && self.replica.is_held() {
            operation.is_served_without_quorum = true;
        }
        self.until_served(&operation).await?;
        let download = match &request {
            Request::Snapshot(SnapshotRequest::Read { id, .. }) => Some(id.clone()),
            Request::WriteRows(request) => super::write_rows::import_of(request),
            Request::Bulk(change) => Some(format!(
                "{} {}",
                operation.audit,
                hostd_protocol::text::shortened(&change.once, 64)
            )),
            Request::Feed(query) => Some(query.audit()),
            Request::PluginLogs(_) | Request::Traces(_) | Request::Profile => {
                Some(operation.audit.to_string())
            }
            Request::Timers(query) if !query.failed => Some(operation.audit.to_string()),
            _ => None,
        };
        let answer = async {
            self.check_access(caller, &operation).await?;
            self.check_cluster_version(&operation).await?;
            // Boxed because it is large: a request that waits for its refusal must take little memory.
            Box::pin(self.answer(caller, request)).await
        }
        .await;
        let answer = self.or_slow_command(Some(caller), answer);
        let is_noted = match &answer {
            // The request comes again, and its outcome is noted then.
            Err(error) if error.is_still_compiling() => false,
            Err(error) if audit::is_refusal(error) => true,
            // This tells a reader of the feed to load a table again. Nothing has gone wrong.
            Err(error)
                if matches!(
                    FailureCause::of_call(error),
                    Some(FailureCause::TableReplaced(_))
                ) =>
            {
                false
            }
            Err(_) => operation.is_audited,
            Ok(Response::Reply(reply))
                if download.is_some() && super::write_rows::is_last_step(reply) =>
            {
                true
            }
            Ok(_) => {
                operation.is_audited
                    && download.is_none_or(|id| self.audit.is_download_due(caller, id))
            }
        };
        if is_noted {
            self.audit
                .note(caller, &operation.audit, answer.as_ref().map(drop));
        }
        answer
    }

    /// Waits a moment until this node can answer.
    async fn until_served(&self, operation: &Operation) -> Result<(), CallError> {
        if operation.is_served_before_rules && self.serving() == Serving::WhoMakesRules {
            return Ok(());
        }
        // An admin can save the data of a node that has no majority to leave its old cluster version.
        let is_rescue = operation.is_served_without_quorum
            && self.replica.has_joined()
            && self.replica.check_served().is_err()
            && self.replica.indecision().is_some();
        if operation.is_local || is_rescue {
            return self.refuse_while_unguarded();
        }
        self.until_open().await
    }

    /// Checks the client's credential and the access rules. Administration needs the newest rules. A node without a majority
    /// cannot know them, and still answers requests that only observe.
    async fn check_access(&self, caller: &Caller, operation: &Operation) -> Result<(), Failure> {
        hostd_gateway::Authenticator::verify(self, caller)?;
        let (identity, right) = (&*caller.identity, operation.right);
        let permit = || {
            let view = self.views.latest();
            admit(view.policy(), caller)?;
            permit(view.policy(), identity, right)
        };
        let known_rules_suffice = right != Right::Administer
            || (operation.is_served_without_quorum && self.replica.indecision().is_some());
        // Another node may have answered the logout.
        let may_have_ended =
            !operation.is_local && Claims::login_of(caller.claims.as_deref()).is_some();
        if known_rules_suffice && !may_have_ended && permit().is_ok() {
            return Ok(());
        }
        // The rule that allows it, or that was revoked, may be newer than what this node has applied. A new node knows no rules
        // at all.
        self.replica.read_barrier(Instant::now() + TIMEOUT).await?;
        self.check_credential(caller)?;
        permit()
    }

    /// Keeps commands out of the log that an older node could not read.
    async fn check_cluster_version(&self, operation: &Operation) -> Result<(), Failure> {
        let known = self.views.latest().cluster_version();
        if let Some(feature) = operation.needs
            && known < feature.version
            && self.current_view().await?.cluster_version() < feature.version
        {
            return Err(feature.unsupported());
        }
        Ok(())
    }

    async fn answer(&self, caller: &Caller, request: Request) -> Result<Response, CallError> {
        let principal = &caller.identity;
        let may_list = || self.visibility.may_list(&self.views.latest(), caller);
        match request {
            // Not refused: each WebSocket asks for the members, and a refusal costs a read barrier and a line of the audit log.
            Request::Members if !may_list() => Ok(Response::Members(Vec::new())),
            Request::Commands if !may_list() => Ok(Response::Commands(Vec::new())),
            Request::Call(_) | Request::Read(_) | Request::Block { .. } => Err(failure(
                FailureCode::Fault,
                "a frontend has not resolved a call; this is a fault in hostd, please report it",
            )),
            Request::Metrics => {
                let sources = metrics::Sources {
                    status: self.replica.own_status(),
                    replica: self.replica.clone(),
                    view: self.views.latest(),
                    calls: self.calls.clone(),
                    outbox: self.outbox.clone(),
                    live: self.live.counts(),
                    shed: self.shed.total(),
                    passwords: self.passwords.counts(),
                    audits: self.regular_audits.clone(),
                    memory_bytes: self.memory_bytes,
                    jwt: self.end_users.key_status(),
                    credentials: self.credentials.clone(),
                    room: (self.room)(),
                };
                Ok(Response::Metrics(metrics::render(sources)))
            }
            Request::OpenSession => self.open_session(principal).await.map(Response::Session),
            Request::CloseSession { session } => {
                let command = Command::CloseSession {
                    principal: principal.to_string(),
                    session,
                };
                self.run_command(command).await?;
                Ok(Response::Done)
            }
            Request::Commands => Ok(Response::Commands(self.views.latest().descriptions())),
            Request::Status { all } => Ok(Response::Status(self.replica.status(all).await)),
            Request::ClusterStatus => Ok(Response::ClusterStatus(
                self.replica.cluster_status().await.into(),
            )),
            Request::Members => Ok(Response::Members(self.replica.members())),
            Request::Plugin { change, timeout_ms } => {
                let deadline = Instant::now() + timeout_of(timeout_ms);
                self.change_plugins(principal, change, deadline)
                    .await
                    .map(Response::Reply)
            }
            Request::Plugins => {
                let view = self.current_view().await?;
                Ok(Response::Plugins(
                    view.plugins().list(),
                    Box::new(view.limits().clone()),
                ))
            }
            Request::Log {
                from,
                plugin,
                count,
            } => {
                let page = self.past.page(&self.replays, from, plugin, count).await?;
                Ok(Response::Log(page))
            }
            Request::Past(question) => {
                let answer = self.past.answer(&self.replays, principal, *question);
                Ok(Response::Past(Box::new(answer.await?)))
            }
            Request::Backups => Ok(Response::Backups(self.replica.backups().await)),
            Request::Erasure => Ok(Response::Erasure(self.replica.erasure().await)),
            Request::Migration {
                request,
                timeout_ms,
            } => {
                self.migration(principal, *request, Instant::now() + timeout_of(timeout_ms))
                    .await
            }
            Request::Verify { timeout_ms } => {
                let timeout = Duration::from_millis(u64::from(timeout_ms)).min(VERIFY_MAX);
                let verified = self.verification.verify(Instant::now() + timeout).await?;
                Ok(Response::Verified(Box::new(verified)))
            }
            Request::VerifyUnlessStalled { stall_ms } => {
                let stall = Duration::from_millis(stall_ms.into());
                let verified = self.verification.verify_unless_stalled(stall).await?;
                Ok(Response::Verified(Box::new(verified)))
            }
            Request::Progress(scan) => Ok(Response::Progress(match scan {
                FullScan::Snapshot => self.snapshots.snapshot_progress(),
                FullScan::Verify => self.verification.verify_progress(),
            })),
            Request::Policy => {
                let policy = Policy::clone(self.current_view().await?.policy());
                Ok(Response::Policy(Box::new(policy)))
            }
            Request::Revoked => {
                let revoked = self.current_view().await?.policy().revoked.clone();
                Ok(Response::Revoked(revoked))
            }
            Request::ChangePolicy { change, timeout_ms } => {
                let deadline = Instant::now() + timeout_of(timeout_ms);
                self.change_policy(principal, change, deadline)
                    .await
                    .map(Response::Reply)
            }
            Request::FailedTimerCounts => Ok(Response::FailedTimerCounts(
                self.views.latest().timers().failed_timer_counts(),
            )),
            Request::Timers(query) => self.timers(*query).await,
            Request::Backoffs => Ok(Response::Backoffs(
                self.views.latest().timers().backoffs(self.replica.now()),
            )),
            Request::PluginLogs(query) => self.plugin_logs(*query).await,
            Request::Traces(query) => {
                Ok(Response::Traces(self.replica.traces(*query).await.into()))
            }
            Request::Profile => Ok(Response::Profile(self.replica.profiles().await)),
            Request::ChangeTimers(change) => self.change_timers(principal, change).await,
            Request::CancelJobs(jobs) => self.cancel_jobs(principal, jobs).await,
            Request::EndLogins(logins) => {
                let principal = principal.to_string();
                let ended = self.run_command(Command::EndLogins { principal, logins });
                ended.await.map(Response::Reply)
            }
            Request::Endpoints => self.endpoints().await,
            Request::EndpointOptions => self.endpoint_options().await,
            Request::Outbox(query) => self.outbox_page(query).await,
            Request::ChangeOutbox(change) => self.change_outbox(principal, change).await,
            Request::Token(request) => self.tokens(principal, request).await,
            Request::Snapshot(request) => crate::snapshots::answer(&self.snapshots, request).await,
            Request::Watch(_) | Request::Live(_) => Err(failure(
                FailureCode::InvalidArgument,
                "a watch or a live query must be the first request of its own stream",
            )),
            Request::Member(change) => {
                if let MemberChange::Add { address, .. } = &change
                    && let Err(message) = check_address(address)
                {
                    return Err(failure(FailureCode::InvalidArgument, &message));
                }
                self.replica
                    .change_membership(change, Instant::now() + TIMEOUT_MAX / 2)
                    .await?;
                Ok(Response::Done)
            }
            Request::Barrier { timeout_ms } => {
                self.barrier(Instant::now() + timeout_of(timeout_ms))
                    .await?;
                Ok(Response::Done)
            }
            Request::Raft => Ok(Response::Raft(Box::new(self.replica.raft_info()))),
            Request::Clock => Ok(Response::Clock(self.replica.clock_info())),
            Request::Clocks => Ok(Response::Clocks(self.replica.clocks())),
            Request::Schema {
                plugin,
                consistency,
            } => self
                .schema_text(&plugin, consistency)
                .await
                .map(Response::Schema),
            Request::Rows(query) => self.table_page(caller, *query).await.map(Response::Rows),
            Request::ReadRows(request) => Ok(Response::ReadRows(Box::new(
                self.read_rows(caller, *request).await?,
            ))),
            Request::WriteRows(request) => Ok(Response::WriteRows(Box::new(
                self.write_rows(caller, *request).await?,
            ))),
            Request::KeptRows => Ok(Response::KeptRows(
                self.current_view().await?.bulk().kept_rows(),
            )),
            Request::Bulk(change) => self.change_bulk(principal, change).await,
            Request::Feed(query) => Ok(Response::Feed(Box::new(
                self.feed_page(caller, *query).await?,
            ))),
            Request::Audit(step) => self.audit_step(caller, *step).await,
            Request::Settings { plugin } => self.plugin_settings(plugin).await,
            Request::ChangeSettings(change) => self.change_settings(principal, change).await,
            Request::ZonesVersion => self.zones_version().await,
            Request::UpdateZones(data) => self.update_zones(principal, data).await,
            Request::TableSizes { plugin } => self
                .table_sizes(caller, &plugin)
                .await
                .map(Response::TableSizes),
            Request::CheckUpgrade {
                candidate,
                timeout_ms,
            } => {
                let deadline = Instant::now() + timeout_of(timeout_ms);
                let check = self.check_upgrade(principal, candidate, deadline).await?;
                Ok(Response::UpgradeCheck(Box::new(check)))
            }
            Request::Deploy {
                request,
                timeout_ms,
            } => {
                let deadline = Instant::now() + timeout_of(timeout_ms);
                self.deploy(principal, *request, deadline).await
            }
            Request::Rollback {
                request,
                timeout_ms,
            } => {
                let deadline = Instant::now() + timeout_of(timeout_ms);
                self.roll_back(principal, *request, deadline).await
            }
            Request::Changes => self.changes().await,
            Request::Site(change) => self.change_sites(principal, change).await,
            Request::Cluster => {
                let identity = self.replica.cluster().unwrap_or_default();
                Ok(Response::Reply(Reply::Text(identity)))
            }
        }
    }
}
