//! `--policy`: access rules from a file. A new cluster gets all of them, and later the changes of the file. Also the rules of a
//! private copy.
//!
//! A node with this flag serves no clients until the cluster has access rules, so that a cluster that must be guarded is never
//! open by mistake.
//!
//! It must not know how rules are checked.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use hostd_pki::ADMIN;
use hostd_protocol::deploy::Item;
use hostd_protocol::{
    CallError, Command, Failure, FailureCode, Grant, Policy, PolicyChange, RULES_FILE_BYTES_MAX,
    RejectionCode, Rule, TokenChange, read_rules,
};
use hostd_replica::Replica;
use tokio::time::{Instant, sleep};

use crate::config::{ConfigError, DEFAULT_IDENTITY};
use crate::retry::{ATTEMPT, PAUSE, until_done};
use crate::service::{Core, Serving, changes::change_policy};

/// How long a private copy may take to elect itself, and to log a change.
const TAKE_OVER_TIMEOUT: Duration = Duration::from_mins(1);

/// In the node's directory, the rules that `--policy` had at the last start.
pub(crate) const LAST_FILE: &str = "policy.last";

/// With `--policy`, waits until the cluster has access rules. A new cluster gets those of the file, `rules`, from a node that
/// `starts_cluster`. Another one gets its first rule from a client with a certificate, never from a node.
///
/// # Errors
/// The cluster refuses the rules of the file.
#[hostd_planted::site("open-unguarded")]
pub(crate) async fn bootstrap(
    core: &Core,
    rules: &[Rule],
    starts_cluster: bool,
) -> Result<(), ConfigError> {
    for warning in rules.iter().filter_map(Rule::warning) {
        tracing::warn!("--policy: {warning}");
    }
    let mut told = None;
    while !rules.is_empty() && !core.has_rules() {
        match step(core, rules, starts_cluster).await {
            Ok(()) => continue,
            Err(Problem::Rules(reason)) => return Err(ConfigError::flag("--policy", reason)),
            Err(Problem::ForNow(failure)) => {
                if told.as_ref() != Some(&failure) {
                    tracing::info!(%failure, "the cluster does not have the rules of --policy yet; trying again");
                }
                told = Some(failure);
            }
            Err(Problem::NotNew) => {
                if core.gate.serve(Serving::WhoMakesRules) {
                    tracing::warn!(
                        "--policy: this cluster is not new and has no access rules, so this node serves no clients. Make the \
                         rules with `hostctl policy allow --file FILE`"
                    );
                }
            }
        }
        sleep(PAUSE).await;
    }
    Ok(())
}

/// Applies the changes of the file since this node's last start, whose rules are in `last_file`. So a node with an unchanged
/// file undoes nothing that `hostctl`, a deploy or another node has done.
pub(crate) async fn apply_changes(
    core: &Core,
    rules: &[Rule],
    last_file: &Path,
) -> Result<(), ConfigError> {
    if rules.is_empty() {
        return Ok(());
    }
    let bad =
        |error: String| ConfigError::flag("--policy", format!("{}: {error}", last_file.display()));
    let now: BTreeSet<_> = rules.iter().cloned().collect();
    let last: BTreeSet<_> = match hostd_files::read(last_file, RULES_FILE_BYTES_MAX) {
        Ok(text) => read_rules(&text)
            .map_err(|it| bad(it.to_string()))?
            .into_iter()
            .collect(),
        Err(error) if error.kind() == ErrorKind::NotFound => BTreeSet::new(),
        Err(error) => return Err(bad(error.to_string())),
    };
    if last == now {
        return Ok(());
    }
    if !last.is_empty() {
        core.gate.serve(Serving::Nobody);
        let attempt = || change(core, &last, &now);
        until_done("the changes of --policy", attempt)
            .await
            .map_err(|rejection| {
                let reason = format!("its changes cannot be applied: {}", rejection.message);
                ConfigError::flag("--policy", format!("{reason}. To start, take them back"))
            })?;
    }
    let text: String = now.iter().map(|rule| rule.to_line() + "\n").collect();
    hostd_files::replace_file(last_file, &text, 0o600).map_err(|it| bad(it.to_string()))
}

/// Adds the rules that are new in the file, and revokes those that it has lost, unless an application declares them.
async fn change(core: &Core, last: &BTreeSet<Rule>, now: &BTreeSet<Rule>) -> Result<(), CallError> {
    let deadline = Instant::now() + ATTEMPT;
    for allows in [true, false] {
        core.replica.read_barrier(deadline).await?;
        let view = core.views.latest();
        let (policy, declared) = (view.policy(), view.deploys().declared());
        let declared = declared.map_err(|it| Failure::new(FailureCode::Fault, it.to_string()))?;
        let added = now.difference(last).filter(|it| !policy.has(it));
        let lost = last.difference(now).filter(|it| policy.has(it));
        let lost = lost.filter(|it| !declared.contains(&Item::Rule(Rule::clone(it))));
        let rules: Vec<_> = if allows {
            added.cloned().collect()
        } else {
            lost.cloned().collect()
        };
        // A node has no rights of its own. It acts for an admin, by preference one of the file.
        let mut admins = now.iter().cloned().chain(policy.lines());
        let admin = admins.find(|it| it.grant == Grant::Admin && policy.has(it));
        if let Some(admin) = admin.filter(|_| !rules.is_empty()) {
            let lines: Vec<_> = rules.iter().map(Rule::to_string).collect();
            let change = if allows {
                PolicyChange::Allow(rules)
            } else {
                PolicyChange::Revoke(rules)
            };
            match change_policy(core, &admin.identity, change, deadline).await {
                // Another node was faster.
                Err(error) if error.code() == "not_found" => {}
                Err(error) => return Err(error),
                Ok(_) => {
                    tracing::info!(allows, ?lines, "--policy: the file has changed these rules");
                }
            }
        }
    }
    Ok(())
}

/// Warns if the cluster's rules are not those of the file.
pub(crate) fn compare(policy: &Policy, rules: &[Rule]) {
    let in_file: BTreeSet<_> = rules.iter().cloned().collect();
    let in_force: BTreeSet<_> = policy.lines().collect();
    if !rules.is_empty() && in_file != in_force {
        tracing::warn!(
            only_in_file = in_file.difference(&in_force).count(),
            only_in_cluster = in_force.difference(&in_file).count(),
            "--policy: other access rules are in force than those of the file. See `hostctl policy show`"
        );
    }
}

/// Makes a private copy's own certificate and password its admins, before it serves clients. The other rules stay. The
/// secrets of users and the join tokens go: the real cluster may have withdrawn them since.
pub(crate) async fn take_over(replica: &Replica) -> Result<(), CallError> {
    let deadline = || Instant::now() + TAKE_OVER_TIMEOUT;
    let begin_by = deadline();
    while replica.read_barrier(begin_by).await.is_err() && Instant::now() < begin_by {
        sleep(PAUSE).await;
    }
    let view = replica.views().latest();
    let policy = view.policy();
    let change = |principal: &str, change| Command::Policy {
        principal: principal.into(),
        change,
    };
    let mut commands = Vec::new();
    // In an open cluster, both are admins already.
    if let Some((admin, _)) = policy
        .rules
        .iter()
        .find(|(_, it)| it.contains(&Grant::Admin) && !policy.is_open())
    {
        let rules = [ADMIN, DEFAULT_IDENTITY].map(|name| Rule {
            identity: name.into(),
            grant: Grant::Admin,
        });
        commands.push(change(admin, PolicyChange::Allow(rules.into())));
    }
    for name in policy.revoked.keys().cloned() {
        commands.push(change(ADMIN, PolicyChange::AcceptCertificates { name }));
    }
    for name in policy.users.keys().cloned() {
        commands.push(change(ADMIN, PolicyChange::RemoveUser { name }));
    }
    let tokens = view.tokens(view.time());
    for token in tokens.map_err(|fault| Failure::new(FailureCode::Fault, fault.to_string()))? {
        let (principal, change) = (ADMIN.into(), TokenChange::Revoke { id: token.id });
        commands.push(Command::Token { principal, change });
    }
    for command in commands {
        replica.write(command, deadline()).await??;
    }
    Ok(())
}

/// Why the cluster has no rules yet.
enum Problem {
    /// The cluster cannot change them at the moment.
    ForNow(Failure),
    /// It is an older cluster without rules.
    NotNew,
    /// The cluster refuses these.
    Rules(String),
}

/// Gives a new cluster its rules, if it has none.
async fn step(core: &Core, rules: &[Rule], starts_cluster: bool) -> Result<(), Problem> {
    let deadline = Instant::now() + ATTEMPT;
    let caught_up = core.replica.read_barrier(deadline).await;
    caught_up.map_err(Problem::ForNow)?;
    let is_new = core.views.latest().plugins().list().is_empty();
    if core.has_rules() {
        return Ok(());
    }
    if !is_new || !starts_cluster {
        return Err(Problem::NotNew);
    }
    let change = PolicyChange::Allow(rules.to_vec());
    // No client can have the empty name, so no rule can give it rights.
    match change_policy(core, "", change, deadline).await {
        Ok(_) => {
            tracing::info!(rules = rules.len(), "the cluster has the rules of --policy");
            Ok(())
        }
        Err(CallError::Failed(failure)) => match failure.code {
            FailureCode::InvalidArgument => Err(Problem::Rules(failure.message)),
            _ => Err(Problem::ForNow(failure)),
        },
        Err(CallError::Rejected(rejection)) => match rejection.code {
            // Another node was faster, and the empty name may not change existing rules.
            RejectionCode::PermissionDenied => Ok(()),
            RejectionCode::NoSpace => {
                let failure = Failure::new(FailureCode::NoSpace, rejection.message);
                Err(Problem::ForNow(failure))
            }
            code if code.is_for_now() => {
                let failure = Failure::new(FailureCode::Overloaded, rejection.message);
                Err(Problem::ForNow(failure))
            }
            _ => Err(Problem::Rules(format!(
                "{}; the file has {}",
                rejection.message,
                rules.len()
            ))),
        },
    }
}
