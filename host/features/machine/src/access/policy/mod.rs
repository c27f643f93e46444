//! Decides who may do what. One pure function has two callers: the gateway, before it proposes a command, and the
//! machine, when it applies it. The machine's decision counts.
//!
//! It must not know: frontends, certificates, clocks, the state. An identity is a name here.

mod alphanumeric;
mod end_users;
mod reach;
mod refusal;
#[cfg(test)]
mod tests;
mod triggers;
mod unnamed;

use std::borrow::Cow;
use std::collections::BTreeSet;

use hostd_protocol::cluster_version::{
    VERSION_CALLS, VERSION_CLIENT_RULES, VERSION_END_USERS, VERSION_EXACT_RULES, VERSION_LATEST,
    VERSION_PLUGIN_RULES, VERSION_SCHEMA,
};
use hostd_protocol::policy::{
    COMMAND_GROUPS, READS, RULES_MAX, UPGRADE_PREFIX, USERS_MAX, WRITES, is_client,
};
use hostd_protocol::{
    Access, CommandDescription, EVERYBODY, Grant, NodeId, Policy, PolicyChange, ROOT, Rejection,
    RejectionCode, Rule, TimeNs,
};
use hostd_schema::CommandSpec;
use serde_bytes::ByteBuf;

use self::refusal::Refusal;
use super::revoked;

pub(crate) use end_users::caller_of;
pub use end_users::{EVERY_END_USER, add_issuer, check as check_new_rule, subject_of};
pub use hostd_protocol::policy::{PLUGIN_PREFIX, SUBJECT};
pub use hostd_protocol::principal::JWT_PREFIX;
pub(crate) use reach::{SECRETS, check_scope};
pub use reach::{reach, shared_keys};
pub(crate) use triggers::{check_trigger, is_delivery};
pub use unnamed::{admit, is_unrestricted};
pub(crate) use unnamed::{keep_rights, prune};

/// In place of a plugin's name, for all of them.
pub const EVERY_PLUGIN: &str = "*";

/// Whether no certificate and no user can have this identity, in a cluster of this version.
pub fn is_reserved(identity: &str, cluster_version: u32) -> bool {
    (cluster_version >= VERSION_CALLS && identity.starts_with(PLUGIN_PREFIX))
        || (cluster_version >= VERSION_END_USERS && identity.starts_with(JWT_PREFIX))
        || (cluster_version >= VERSION_CLIENT_RULES && identity.starts_with(UPGRADE_PREFIX))
}

/// Refuses a name that [is reserved](is_reserved), for a client or for a new user.
pub(crate) fn check_not_reserved(identity: &str, cluster_version: u32) -> Result<(), Rejection> {
    if !is_reserved(identity, cluster_version) {
        return Ok(());
    }
    let (prefix, whose) = if identity.starts_with(JWT_PREFIX) {
        (JWT_PREFIX, "end users")
    } else if identity.starts_with(UPGRADE_PREFIX) {
        (UPGRADE_PREFIX, "older clients")
    } else {
        (PLUGIN_PREFIX, "plugins")
    };
    Err(Rejection::new(
        RejectionCode::PermissionDenied,
        format!("names that begin with '{prefix}' are those of {whose}; choose another one"),
    ))
}

/// The identity of clients that give no name.
const ANONYMOUS: &str = "default";

/// Whether an identity is that of clients without a name, whom the rules restrict. They do not trust each other.
pub(crate) fn is_visitor(policy: &Policy, identity: &str) -> bool {
    identity == ANONYMOUS && !allows(policy, identity, Action::Administer)
}

/// Whether a caller is a visitor, an end user or the sender of a webhook.
pub(crate) fn is_outsider(policy: &Policy, identity: &str) -> bool {
    is_visitor(policy, identity)
        || subject_of(policy, identity).is_some()
        || identity.starts_with(hostd_protocol::principal::WEBHOOK_PREFIX)
}

/// An action that needs permission.
#[derive(Clone, Copy, Debug)]
pub enum Action<'a> {
    /// Use the cluster at all: see its members and commands, and open a session.
    Enter,
    /// See the state of nodes and plugins.
    Observe,
    /// Every other action that is not a call.
    Administer,
    /// Join as a node.
    Join(NodeId),
    /// Call a command.
    Call {
        /// The plugin.
        plugin: &'a str,
        /// The command.
        command: &'a CommandDescription,
        /// The keys that the arguments name. A command that names none is taken for one that works on
        /// all of them.
        keys: &'a [&'a [u8]],
    },
    /// Learn whether a key has changed, in any plugin.
    See {
        /// The key.
        key: &'a [u8],
    },
    /// Read one row of a watchable table.
    ReadRow {
        /// The plugin.
        plugin: &'a str,
        /// The row's key, as watchers see it.
        key: &'a [u8],
    },
    /// Watch all keys that begin with these bytes.
    Watch {
        /// The plugin.
        plugin: &'a str,
        /// What the keys begin with.
        prefix: &'a [u8],
    },
}

/// Checks whether the policy allows an identity an action. The error is one line for people. It must not become a part of an
/// outcome, which depends on the cluster version.
pub fn decide(policy: &Policy, identity: &str, action: Action<'_>) -> Result<(), String> {
    refusal(policy, VERSION_LATEST, identity, action)
        .map_or(Ok(()), |refusal| Err(refusal.message()))
}

/// [`decide`] without the reason, which takes longer to write than the decision.
pub fn allows(policy: &Policy, identity: &str, action: Action<'_>) -> bool {
    refusal(policy, VERSION_LATEST, identity, action).is_none()
}

/// Which of the keys that begin with its prefix a watch gets, from the fewest to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WatchScope {
    /// The key that equals the prefix.
    Key,
    /// That key, and those below it.
    Path,
    /// All of them.
    Prefix,
}

impl WatchScope {
    /// Whether a watch of this prefix gets a key.
    #[hostd_planted::site("watch-shows-neighbours")]
    pub fn includes(self, prefix: &[u8], key: &[u8]) -> bool {
        key.strip_prefix(prefix).is_some_and(|rest| match rest {
            [] => true,
            [b'/', ..] => self >= Self::Path,
            _ => self == Self::Prefix,
        })
    }
}

/// Checks a watch. Clients can only ask for a prefix, and `users/al` is also one of `users/alice`. So if the prefix is the key
/// of an exact rule or the path of an end user's rule, the watch is allowed, and gets only the keys of that rule.
pub fn decide_watch(
    policy: &Policy,
    identity: &str,
    plugin: &str,
    prefix: &[u8],
) -> Result<WatchScope, String> {
    let action = Action::Watch { plugin, prefix };
    let Some(refusal) = refusal(policy, VERSION_LATEST, identity, action) else {
        return Ok(WatchScope::Prefix);
    };
    let grants = Grants::of(policy, VERSION_LATEST, identity, action);
    let fitting = grants
        .iter()
        .filter(|grant| lets_watch(grant, plugin) && has_key(grant, prefix));
    let scopes = fitting.filter_map(|grant| {
        if grant.is_exact() {
            return Some(WatchScope::Key);
        }
        refusal.is_end_user.then_some(WatchScope::Path)
    });
    scopes.max().ok_or_else(|| refusal.message())
}

/// What an identity is granted.
#[derive(Default)]
struct Grants<'a> {
    /// By name and through `*`, unless it is an end user. They need no allocation.
    named: [Option<&'a BTreeSet<Grant>>; 2],
    of_end_user: Vec<Cow<'a, Grant>>,
}

impl<'a> Grants<'a> {
    fn of(policy: &'a Policy, version: u32, identity: &str, action: Action<'_>) -> Self {
        let mut grants = Self::default();
        if let Some(subject) = subject_of(policy, identity) {
            let is_watch = matches!(
                action,
                Action::Watch { .. } | Action::See { .. } | Action::ReadRow { .. }
            );
            grants.of_end_user = end_users::grants(policy, version, identity, subject, is_watch);
        } else {
            grants.named = [identity, EVERYBODY].map(|name| policy.rules.get(name));
        }
        grants
    }

    fn iter(&self) -> impl Iterator<Item = &Grant> {
        let named: [Option<&BTreeSet<Grant>>; 2] = self.named;
        named
            .into_iter()
            .flatten()
            .flatten()
            .chain(self.of_end_user.iter().map(|grant| &**grant))
    }
}

/// `None` if the action is allowed.
fn refusal<'a>(
    policy: &Policy,
    version: u32,
    identity: &'a str,
    action: Action<'a>,
) -> Option<Refusal<'a>> {
    if is_unrestricted(policy, identity) && !matches!(action, Action::Join(_)) {
        return None;
    }
    let grants = Grants::of(policy, version, identity, action);
    let has = |wanted: Grant| grants.iter().any(|grant| *grant == wanted);
    if has(Grant::Admin) {
        return None;
    }
    let mut refused_key = ROOT.as_bytes();
    let is_allowed = match action {
        Action::Enter => grants.iter().next().is_some(),
        Action::Observe => has(Grant::Observe),
        Action::Administer => false,
        Action::Join(_) => {
            let mut all = policy.rules.values();
            has(Grant::Peer) || !all.any(|grants| grants.contains(&Grant::Peer))
        }
        Action::Call {
            plugin,
            command,
            keys,
        } => {
            let allows = |key: &[u8]| {
                grants
                    .iter()
                    .any(|grant| lets_call(grant, version, plugin, command) && has_key(grant, key))
            };
            if let Some(key) = keys.iter().copied().find(|key| !allows(key)) {
                refused_key = key;
                false
            } else {
                !keys.is_empty() || allows(ROOT.as_bytes())
            }
        }
        Action::See { key } => grants.iter().any(|grant| {
            (grant.command().is_none() || group_of(grant, version).is_some()) && has_key(grant, key)
        }),
        Action::ReadRow { plugin, key } => grants
            .iter()
            .any(|grant| lets_watch(grant, plugin) && has_key(grant, key)),
        Action::Watch { plugin, prefix } => grants
            .iter()
            .filter(|grant| lets_watch(grant, plugin) && !grant.is_exact())
            .filter_map(Grant::path)
            .any(|path| covers_all(path, prefix)),
    };
    (!is_allowed).then(|| Refusal {
        identity,
        is_end_user: subject_of(policy, identity).is_some(),
        action,
        refused_key,
    })
}

/// Whether a grant is about this key.
#[hostd_planted::site("exact-rules-cover-paths")]
fn has_key(grant: &Grant, key: &[u8]) -> bool {
    match grant.path() {
        Some(own) if grant.is_exact() => own.as_bytes() == key,
        Some(path) => covers(path, key),
        None => false,
    }
}

/// Whether a path is a key, or one of the parts before its slashes: `/foo` covers `/foo` and
/// `/foo/bar`, and not `/foobar`.
#[hostd_planted::site("prefix-rules")]
fn covers(path: &str, key: &[u8]) -> bool {
    path == ROOT
        || key
            .strip_prefix(path.as_bytes())
            .is_some_and(|rest| rest.is_empty() || rest[0] == b'/')
}

/// Whether every key that begins with these bytes lies at or below the path.
fn covers_all(path: &str, prefix: &[u8]) -> bool {
    path == ROOT
        || prefix
            .strip_prefix(path.as_bytes())
            .is_some_and(|rest| rest.first() == Some(&b'/'))
}

/// [`READS`] or [`WRITES`], if a grant has that in place of a command.
fn group_of(grant: &Grant, version: u32) -> Option<&str> {
    let (_, name) = grant.command()?;
    (version >= VERSION_PLUGIN_RULES && [READS, WRITES].contains(&name)).then_some(name)
}

/// Whether a grant allows a command on its keys.
fn lets_call(grant: &Grant, version: u32, plugin: &str, command: &CommandDescription) -> bool {
    match grant {
        Grant::Read(_) | Grant::ExactRead(_) => command.access == Access::Read,
        Grant::Write(_) | Grant::ExactWrite(_) => true,
        _ => grant.command().is_some_and(|(of, name)| {
            let is_in_group = group_of(grant, version)
                .is_some_and(|it| it == WRITES || command.access == Access::Read);
            of == plugin && (name == "*" || name == command.name || is_in_group)
        }),
    }
}

/// Whether a grant allows watching its keys, if it has any.
fn lets_watch(grant: &Grant, plugin: &str) -> bool {
    grant
        .command()
        .is_none_or(|(of, name)| of == plugin && COMMAND_GROUPS.contains(&name))
}

/// Whether a policy allows all that a rule does, whatever the plugins are. It may miss that several rules do so together.
pub(crate) fn implies(policy: &Policy, Rule { identity, grant }: &Rule) -> bool {
    let includes = |own: &Grant| {
        let has_keys = grant
            .path()
            .is_some_and(|path| has_key(own, path.as_bytes()))
            && (grant.is_exact() || !own.is_exact());
        let has_commands = match own {
            Grant::Write(_) | Grant::ExactWrite(_) => true,
            Grant::Read(_) | Grant::ExactRead(_) => {
                matches!(grant, Grant::Read(_) | Grant::ExactRead(_))
            }
            _ => (own.command().zip(grant.command())).is_some_and(|(own, it)| {
                own == it
                    || own == (it.0, WRITES)
                    || (own == (it.0, "*") && ![READS, WRITES].contains(&it.1))
            }),
        };
        own == grant || *own == Grant::Admin || (has_keys && has_commands)
    };
    let everybody = subject_of(policy, identity).is_none().then_some(EVERYBODY);
    let names = everybody.into_iter().chain([identity.as_str()]);
    is_unrestricted(policy, identity)
        || names
            .filter_map(|name| policy.rules.get(name))
            .flatten()
            .any(includes)
}

/// The user whose secret has this digest.
pub fn user_of<'a>(policy: &'a Policy, digest: &[u8; 32]) -> Option<&'a str> {
    policy
        .users
        .iter()
        .find(|(_, known)| *known == digest)
        .map(|(name, _)| name.as_str())
}

/// As [`decide`], in the words of an outcome in a cluster of this version.
pub(crate) fn judge(
    policy: &Policy,
    cluster_version: u32,
    identity: &str,
    action: Action<'_>,
) -> Result<(), Rejection> {
    let message = match refusal(policy, cluster_version, identity, action) {
        None => return Ok(()),
        Some(refusal) if cluster_version < VERSION_EXACT_RULES => refusal.message_with_paths(),
        Some(refusal) => refusal.message(),
    };
    Err(Rejection::new(RejectionCode::PermissionDenied, message))
}

/// Whether a client with this identity and these claims can reach a command, which may be signed or scheduled.
pub fn judge_trigger(
    policy: &Policy,
    cluster_version: u32,
    identity: &str,
    claims: Option<&hostd_protocol::Claims>,
    spec: &CommandSpec,
) -> Result<(), Rejection> {
    let is_admin = || refusal(policy, cluster_version, identity, Action::Administer).is_none();
    check_trigger(identity, claims, spec, is_admin)
}

/// Whether a command may be called with these arguments, in a cluster of this version.
pub(crate) fn judge_call(
    policy: &Policy,
    cluster_version: u32,
    identity: &str,
    spec: &CommandSpec,
    arguments: &[ByteBuf],
) -> Result<(), Rejection> {
    if is_unrestricted(policy, identity) {
        return Ok(());
    }
    let command = spec.description();
    let keys = if cluster_version < VERSION_SCHEMA {
        command.keys(arguments)
    } else {
        let keys = spec.keys(arguments);
        if keys.any { Vec::new() } else { keys.named }
    };
    let action = Action::Call {
        plugin: spec.plugin(),
        command,
        keys: &keys,
    };
    judge(policy, cluster_version, identity, action)
}

/// Changes a policy on this date, and says which rules came or went.
pub(crate) fn change(
    policy: &mut Policy,
    version: u32,
    principal: &str,
    change: PolicyChange,
    date: TimeNs,
) -> Result<Vec<Rule>, Rejection> {
    let refuse = |code: &str, message: String| {
        Err(Rejection::new(
            RejectionCode::Rejected(code.to_owned()),
            message,
        ))
    };
    let is_open = |policy: &Policy| {
        policy.rules.is_empty() || (policy.clients_need_rules && policy.is_open())
    };
    match change {
        PolicyChange::Allow(rules) => {
            let (was_open, was_unrestricted) =
                (is_open(policy), is_unrestricted(policy, principal));
            let mut added = Vec::new();
            for rule in rules {
                check(&rule)?;
                add(policy, rule, &mut added);
            }
            for rule in added.iter().filter(|_| policy.has_end_users) {
                end_users::check(version, rule).map_err(|reason| {
                    Rejection::new(RejectionCode::InvalidArgument, format!("{rule}: {reason}"))
                })?;
            }
            let mut of_author = [principal, EVERYBODY]
                .into_iter()
                .filter_map(|it| policy.rules.get(it));
            let is_admin = of_author.any(|grants| grants.contains(&Grant::Admin));
            let is_restricted = (was_open && !is_open(policy))
                || (was_unrestricted && !is_unrestricted(policy, principal));
            if is_restricted && !principal.is_empty() && !is_admin {
                // The author of the first rule must not be locked out.
                let rule = Rule {
                    identity: principal.to_owned(),
                    grant: Grant::Admin,
                };
                check(&rule)?;
                add(policy, rule, &mut added);
            }
            if policy.lines().count() > RULES_MAX {
                return refuse(
                    "too_many",
                    format!("a cluster can have at most {RULES_MAX} rules"),
                );
            }
            prune(policy);
            Ok(added)
        }
        PolicyChange::Revoke(rules) => {
            let is_admitted =
                |policy: &Policy| !is_client(principal) || admit(policy, principal, None).is_ok();
            let (mut removed, was_admitted) = (Vec::new(), is_admitted(policy));
            for rule in rules {
                let Some(grants) = policy.rules.get_mut(&rule.identity) else {
                    continue;
                };
                if grants.remove(&rule.grant) {
                    removed.push(rule);
                }
            }
            prune(policy);
            if removed.is_empty() {
                return Err(Rejection::new(
                    RejectionCode::NotFound,
                    "no such rule; hostctl policy show lists them",
                ));
            }
            if judge(policy, version, principal, Action::Administer).is_err()
                || (was_admitted && !is_admitted(policy))
            {
                let message = format!(
                    "this would remove the right of '{principal}' to change the rules; \
                     ask another admin to do it"
                );
                return refuse("lockout", message);
            }
            Ok(removed)
        }
        PolicyChange::PutUser { name, secret } => {
            check(&Rule {
                identity: name.clone(),
                grant: Grant::Observe,
            })?;
            if user_of(policy, &secret).is_some_and(|other| other != name) {
                return refuse(
                    "taken",
                    "another user has this secret; choose another one".into(),
                );
            }
            let is_new = policy.users.insert(name.clone(), secret).is_none();
            if is_new && unnamed::upgrade_date(policy).is_some() {
                policy.rules.entry(name).or_default();
                prune(policy);
            }
            if policy.users.len() > USERS_MAX {
                return refuse(
                    "too_many",
                    format!("a cluster can have at most {USERS_MAX} users"),
                );
            }
            Ok(Vec::new())
        }
        PolicyChange::RemoveUser { name } => match policy.users.remove(&name) {
            Some(_) => Ok(Vec::new()),
            None => Err(Rejection::new(
                RejectionCode::NotFound,
                format!("no user is called '{name}'; hostctl user list shows them"),
            )),
        },
        PolicyChange::RevokeCertificates { name } => {
            revoked::revoke(policy, principal, name, date).map(|()| Vec::new())
        }
        PolicyChange::AcceptCertificates { name } => {
            revoked::accept(policy, &name).map(|()| Vec::new())
        }
        PolicyChange::AddIssuer {
            name,
            issuer,
            replaces,
        } => {
            let known = policy.issuers.entry(name).or_default();
            end_users::add_issuer(known, issuer, &replaces).map(|()| Vec::new())
        }
    }
}

fn add(policy: &mut Policy, rule: Rule, added: &mut Vec<Rule>) {
    let grants = policy.rules.entry(rule.identity.clone()).or_default();
    if grants.insert(rule.grant.clone()) {
        added.push(rule);
    }
}

/// A rule must be one that can be written: what comes over the wire need not.
fn check(rule: &Rule) -> Result<(), Rejection> {
    match rule.to_string().parse::<Rule>() {
        Ok(read) if read == *rule => Ok(()),
        Ok(_) => Err(Rejection::new(
            RejectionCode::InvalidArgument,
            "the rule is not written as `hostctl policy show` writes it",
        )),
        Err(error) => Err(Rejection::new(
            RejectionCode::InvalidArgument,
            error.to_rejection_text(),
        )),
    }
}
