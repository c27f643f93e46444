//! Each request that is not a call: the checks that its [`Operation`] declares, its answer, and its line in the audit log.

use std::time::Duration;

use hostd_gateway::{Authenticator as _, Caller};
use hostd_protocol::cause::FailureCause;
use hostd_protocol::operation::{Operation, Right};
use hostd_protocol::text::check_address;
use hostd_protocol::{
    CallError, Claims, Command, Failure, FailureCode, FullScan, MemberChange, Policy, Reply,
    Request, Response, SnapshotRequest,
};
use tokio::time::Instant;

use super::core::advice::or_slow_command;
use super::core::gate::Serving;
use super::core::{Core, TIMEOUT, TIMEOUT_MAX, failure, timeout_of};
use super::{
    Service, changes, deploy, feed, migrations, outbox, plugin_logs, read_snapshots, settings,
    sites, tables, timers, write_rows, zones,
};
use crate::access::{admit, permit};
use crate::audit;

/// The longest time for a verification with a deadline.
const VERIFY_MAX: Duration = Duration::from_mins(10);

impl Service {
    pub(super) async fn handle(
        &self,
        caller: &Caller,
        request: Request,
    ) -> Result<Response, CallError> {
        let (core, mut operation) = (&*self.core, request.operation());
        // Such a node may have writes that no other has, and a client that is refused would ask another.
        if matches!(request, Request::Past(_)) && core.replica.is_held() {
            operation.is_served_without_quorum = true;
        }
        until_served(core, &operation).await?;
        if let Some(plugin) = plugin_of(&request) {
            core.gate.until_installed(Some(plugin)).await?;
        }
        let download = match &request {
            Request::Snapshot(SnapshotRequest::Read { id, .. }) => Some(id.clone()),
            Request::WriteRows(request) => write_rows::import_of(request),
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
            check_cluster_version(core, &operation).await?;
            // Boxed because it is large: a request that waits for its refusal must take little memory.
            Box::pin(self.answer(caller, request)).await
        }
        .await;
        let answer = or_slow_command(core, Some(caller), answer);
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
            Ok(Response::Reply(reply)) if download.is_some() && write_rows::is_last_step(reply) => {
                true
            }
            Ok(_) => {
                operation.is_audited
                    && download.is_none_or(|id| core.audit.is_download_due(caller, id))
            }
        };
        if is_noted {
            core.audit
                .note(caller, &operation.audit, answer.as_ref().map(drop));
        }
        answer
    }

    /// Checks the client's credential and the access rules. Administration needs the newest rules. A node without a majority
    /// cannot know them, and still answers requests that only observe.
    async fn check_access(&self, caller: &Caller, operation: &Operation) -> Result<(), Failure> {
        self.verify(caller)?;
        let (core, identity, right) = (&self.core, &*caller.identity, operation.right);
        let permit = || {
            let view = core.views.latest();
            admit(view.policy(), caller)?;
            permit(view.policy(), identity, right)
        };
        let known_rules_suffice = right != Right::Administer
            || (operation.is_served_without_quorum && core.replica.indecision().is_some());
        // Another node may have answered the logout.
        let may_have_ended =
            !operation.is_local && Claims::login_of(caller.claims.as_deref()).is_some();
        if known_rules_suffice && !may_have_ended && permit().is_ok() {
            return Ok(());
        }
        // The rule that allows it, or that was revoked, may be newer than what this node has applied. A new node knows no rules
        // at all.
        core.replica.read_barrier(Instant::now() + TIMEOUT).await?;
        core.check_credential(caller)?;
        permit()
    }

    async fn answer(&self, caller: &Caller, request: Request) -> Result<Response, CallError> {
        let (core, history, principal) = (&self.core, &self.history, &caller.identity);
        match request {
            // Not refused: each WebSocket asks for the members, and a refusal costs a read barrier and a line of the audit log.
            Request::Members if !self.may_list(caller) => Ok(Response::Members(Vec::new())),
            Request::Commands if !self.may_list(caller) => Ok(Response::Commands(Vec::new())),
            Request::Call(_) | Request::Read(_) | Request::Block { .. } => Err(failure(
                FailureCode::Fault,
                "a frontend has not resolved a call; this is a fault in hostd, please report it",
            )),
            Request::Metrics => Ok(Response::Metrics(self.monitoring.metrics(
                core,
                &self.live,
                &self.passwords,
            ))),
            Request::OpenSession => changes::open_session(core, principal)
                .await
                .map(Response::Session),
            Request::CloseSession { session } => {
                let command = Command::CloseSession {
                    principal: principal.to_string(),
                    session,
                };
                core.run_command(command).await?;
                Ok(Response::Done)
            }
            Request::Commands => Ok(Response::Commands(core.views.latest().descriptions())),
            Request::Status { all } => Ok(Response::Status(core.replica.status(all).await)),
            Request::ClusterStatus => Ok(Response::ClusterStatus(
                core.replica.cluster_status().await.into(),
            )),
            Request::Members => Ok(Response::Members(core.replica.members())),
            Request::Plugin { change, timeout_ms } => {
                let deadline = Instant::now() + timeout_of(timeout_ms);
                changes::change_plugins(core, principal, change, deadline)
                    .await
                    .map(Response::Reply)
            }
            Request::Plugins => {
                let view = core.current_view().await?;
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
                let page = history
                    .past
                    .page(&history.replays, from, plugin, count)
                    .await?;
                Ok(Response::Log(page))
            }
            Request::Past(question) => {
                let answer = history.past.answer(&history.replays, principal, *question);
                Ok(Response::Past(Box::new(answer.await?)))
            }
            Request::Backups => Ok(Response::Backups(core.replica.backups().await)),
            Request::Erasure => Ok(Response::Erasure(core.replica.erasure().await)),
            Request::Migration {
                request,
                timeout_ms,
            } => {
                migrations::migration(
                    core,
                    &history.replays,
                    principal,
                    *request,
                    Instant::now() + timeout_of(timeout_ms),
                )
                .await
            }
            Request::Verify { timeout_ms } => {
                let timeout = Duration::from_millis(u64::from(timeout_ms)).min(VERIFY_MAX);
                let verified = history
                    .verification
                    .verify(Instant::now() + timeout)
                    .await?;
                Ok(Response::Verified(Box::new(verified)))
            }
            Request::VerifyUnlessStalled { stall_ms } => {
                let stall = Duration::from_millis(stall_ms.into());
                let verified = history.verification.verify_unless_stalled(stall).await?;
                Ok(Response::Verified(Box::new(verified)))
            }
            Request::Progress(scan) => Ok(Response::Progress(match scan {
                FullScan::Snapshot => history.snapshots.snapshot_progress(),
                FullScan::Verify => history.verification.verify_progress(),
            })),
            Request::Policy => {
                let policy = Policy::clone(core.current_view().await?.policy());
                Ok(Response::Policy(Box::new(policy)))
            }
            Request::Revoked => {
                let revoked = core.current_view().await?.policy().revoked.clone();
                Ok(Response::Revoked(revoked))
            }
            Request::ChangePolicy { change, timeout_ms } => {
                let deadline = Instant::now() + timeout_of(timeout_ms);
                changes::change_policy(core, principal, change, deadline)
                    .await
                    .map(Response::Reply)
            }
            Request::FailedTimerCounts => Ok(Response::FailedTimerCounts(
                core.views.latest().timers().failed_timer_counts(),
            )),
            Request::Timers(query) => timers::timers(core, *query).await,
            Request::Backoffs => Ok(Response::Backoffs(
                core.views.latest().timers().backoffs(core.replica.now()),
            )),
            Request::PluginLogs(query) => plugin_logs::plugin_logs(core, *query).await,
            Request::Traces(query) => {
                Ok(Response::Traces(core.replica.traces(*query).await.into()))
            }
            Request::Profile => Ok(Response::Profile(core.replica.profiles().await)),
            Request::ChangeTimers(change) => timers::change_timers(core, principal, change).await,
            Request::CancelJobs(jobs) => timers::cancel_jobs(core, principal, jobs).await,
            Request::EndLogins(logins) => {
                let principal = principal.to_string();
                let ended = core.run_command(Command::EndLogins { principal, logins });
                ended.await.map(Response::Reply)
            }
            Request::Endpoints => outbox::endpoints(core).await,
            Request::EndpointOptions => outbox::endpoint_options(core).await,
            Request::Outbox(query) => outbox::outbox_page(core, query).await,
            Request::ChangeOutbox(change) => outbox::change_outbox(core, principal, change).await,
            Request::Token(request) => changes::tokens(core, principal, request).await,
            Request::Snapshot(request) => {
                crate::snapshots::answer(&history.snapshots, request).await
            }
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
                core.replica
                    .change_membership(change, Instant::now() + TIMEOUT_MAX / 2)
                    .await?;
                Ok(Response::Done)
            }
            Request::Barrier { timeout_ms } => {
                changes::barrier(core, Instant::now() + timeout_of(timeout_ms)).await?;
                Ok(Response::Done)
            }
            Request::Raft => Ok(Response::Raft(Box::new(core.replica.raft_info()))),
            Request::Clock => Ok(Response::Clock(core.replica.clock_info())),
            Request::Clocks => Ok(Response::Clocks(core.replica.clocks())),
            Request::Schema {
                plugin,
                consistency,
            } => tables::schema_text(core, &plugin, consistency)
                .await
                .map(Response::Schema),
            Request::Rows(query) => tables::table_page(core, caller, *query)
                .await
                .map(Response::Rows),
            Request::ReadRows(request) => Ok(Response::ReadRows(Box::new(
                read_snapshots::read_rows(core, &self.read_snapshots, history, caller, *request)
                    .await?,
            ))),
            Request::WriteRows(request) => Ok(Response::WriteRows(Box::new(
                self.row_writer.write_rows(core, caller, *request).await?,
            ))),
            Request::KeptRows => Ok(Response::KeptRows(
                core.current_view().await?.bulk().kept_rows(),
            )),
            Request::Bulk(change) => self.row_writer.change_bulk(core, principal, change).await,
            Request::Feed(query) => Ok(Response::Feed(Box::new(
                feed::feed_page(core, caller, *query).await?,
            ))),
            Request::Audit(step) => {
                self.auditor
                    .step(core, &self.read_snapshots, caller, *step)
                    .await
            }
            Request::Settings { plugin } => settings::plugin_settings(core, plugin).await,
            Request::ChangeSettings(change) => {
                settings::change_settings(core, principal, change).await
            }
            Request::ZonesVersion => zones::zones_version(core).await,
            Request::UpdateZones(data) => zones::update_zones(core, principal, data).await,
            Request::TableSizes { plugin } => self
                .table_counter
                .table_sizes(core, caller, &plugin)
                .await
                .map(Response::TableSizes),
            Request::CheckUpgrade {
                candidate,
                timeout_ms,
            } => {
                let deadline = Instant::now() + timeout_of(timeout_ms);
                let check = tables::check_upgrade(core, principal, candidate, deadline).await?;
                Ok(Response::UpgradeCheck(Box::new(check)))
            }
            Request::Deploy {
                request,
                timeout_ms,
            } => {
                let deadline = Instant::now() + timeout_of(timeout_ms);
                deploy::deploy(core, principal, *request, deadline).await
            }
            Request::Rollback {
                request,
                timeout_ms,
            } => {
                let deadline = Instant::now() + timeout_of(timeout_ms);
                deploy::roll_back(core, principal, *request, deadline).await
            }
            Request::Changes => deploy::changes(core).await,
            Request::Site(change) => sites::change_sites(core, principal, change).await,
            Request::Cluster => {
                let identity = core.replica.cluster().unwrap_or_default();
                Ok(Response::Reply(Reply::Text(identity)))
            }
        }
    }
}

/// The plugin whose schema, data or output a request is about.
fn plugin_of(request: &Request) -> Option<&str> {
    match request {
        Request::Schema { plugin, .. }
        | Request::Settings { plugin }
        | Request::TableSizes { plugin } => Some(plugin),
        Request::Rows(query) => Some(&query.plugin),
        Request::Feed(query) => Some(&query.plugin),
        Request::PluginLogs(query) => Some(&query.plugin),
        Request::Timers(query) => query.plugin.as_deref(),
        Request::ChangeSettings(change) => Some(&change.plugin),
        Request::Bulk(change) => Some(&change.plugin),
        Request::EndLogins(logins) => Some(&logins.plugin),
        _ => None,
    }
}

/// Waits a moment until this node can answer.
async fn until_served(core: &Core, operation: &Operation) -> Result<(), CallError> {
    if operation.is_served_before_rules && core.gate.serving() == Serving::WhoMakesRules {
        return Ok(());
    }
    // An admin can save the data of a node that has no majority to leave its old cluster version.
    let is_rescue = operation.is_served_without_quorum
        && core.replica.has_joined()
        && core.replica.check_served().is_err()
        && core.replica.indecision().is_some();
    if operation.is_local || is_rescue {
        return core.gate.refuse_while_unguarded();
    }
    core.gate.until_open().await
}

/// Keeps commands out of the log that an older node could not read.
async fn check_cluster_version(core: &Core, operation: &Operation) -> Result<(), Failure> {
    let known = core.views.latest().cluster_version();
    if let Some(feature) = operation.needs
        && known < feature.version
        && core.current_view().await?.cluster_version() < feature.version
    {
        return Err(feature.unsupported());
    }
    Ok(())
}
