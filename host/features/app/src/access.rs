//! Tells authors what their access rules allow.

use std::collections::BTreeSet;

use hostd_machine::policy::{self, Action, JWT_PREFIX, PLUGIN_PREFIX, SUBJECT};
use hostd_protocol::principal::{WEBHOOK_PREFIX, split_subject, subject_at};
use hostd_protocol::{EVERYBODY, Grant, Policy, Rule};
use hostd_schema::CommandSpec;

use crate::app::App;

/// The keys that rules check in a call; none if it may reach all keys.
fn keys<'a>(spec: &CommandSpec, arguments: &'a [impl AsRef<[u8]>]) -> Vec<&'a [u8]> {
    let keys = spec.keys(arguments);
    if keys.any { Vec::new() } else { keys.named }
}

fn allows_keys(policy: &Policy, identity: &str, spec: &CommandSpec, keys: &[&[u8]]) -> bool {
    let action = Action::Call {
        plugin: spec.plugin(),
        command: spec.description(),
        keys,
    };
    policy::allows(policy, identity, action)
}

/// Whether the rules let an identity make a call.
pub fn allows(
    policy: &Policy,
    identity: &str,
    spec: &CommandSpec,
    arguments: &[impl AsRef<[u8]>],
) -> bool {
    allows_keys(policy, identity, spec, &keys(spec, arguments))
}

/// Advice with the rule that would allow a call. For an end user, it is a rule for all users of the same provider.
pub fn advice(identity: &str, spec: &CommandSpec, arguments: &[impl AsRef<[u8]>]) -> String {
    let (keys, subject) = (keys(spec, arguments), identity.strip_prefix(JWT_PREFIX));
    let who = subject.map_or(identity.to_owned(), |subject| {
        format!("{JWT_PREFIX}{}", subject_at(split_subject(subject).0, "*"))
    });
    let call = format!("call {}.{}", spec.plugin(), spec.description().name);
    let is_own = |key: &&[u8]| Some(*key) == subject.map(str::as_bytes);
    if keys.is_empty() {
        format!("the rule \"{who} {call}\" would allow it")
    } else if keys.iter().all(is_own) {
        format!("the rule \"{who} exact {call} {SUBJECT}\" would allow it")
    } else {
        format!("the rule \"{who} {call}\" would allow it, with every key")
    }
}

/// One identity that a rule is for.
fn example(rule: &Rule) -> String {
    match rule.identity.strip_suffix('*') {
        _ if rule.identity == EVERYBODY => "someone".to_owned(),
        Some(provider) if provider.starts_with(JWT_PREFIX) => format!("{provider}ada"),
        _ => rule.identity.clone(),
    }
}

impl App {
    /// The users, and an identity for each rule that is for clients.
    pub fn clients(&self) -> BTreeSet<String> {
        let named = self.rules.iter().map(|it| example(&it.rule));
        let named =
            named.filter(|it| !it.starts_with(PLUGIN_PREFIX) && !it.starts_with(WEBHOOK_PREFIX));
        named
            .chain(self.users.iter().map(|it| it.name.clone()))
            .collect()
    }

    /// The commands of a plugin that no rule allows, apart from those for admins. Scheduled commands need no rule.
    pub fn closed_commands(&self, plugin: &hostd_machine::Plugin) -> Vec<String> {
        let is_closed = |spec: &CommandSpec| {
            spec.declared().schedule.is_none() && !self.rules.iter().any(|it| opens(&it.rule, spec))
        };
        let commands = plugin.commands().iter();
        let closed = commands.filter(|spec| !self.rules.is_empty() && is_closed(spec));
        closed.map(|spec| spec.description().name.clone()).collect()
    }
}

/// Whether a rule allows some call of a command, without making an admin.
fn opens(rule: &Rule, spec: &CommandSpec) -> bool {
    let identity = match spec.declared().signature() {
        Some(signature) => signature.identity(),
        None if rule.identity.starts_with(WEBHOOK_PREFIX) => return false,
        None => example(rule),
    };
    let policy = Policy {
        rules: [(rule.identity.clone(), [rule.grant.clone()].into())].into(),
        has_end_users: true,
        ..Policy::default()
    };
    let own = rule
        .grant
        .with_subject_and_sub(identity.strip_prefix(JWT_PREFIX).unwrap_or_default());
    let has_keys = spec.description().arguments.iter().any(|it| it.is_key);
    let key = own.path().filter(|_| has_keys).map(str::as_bytes);
    rule.grant != Grant::Admin && allows_keys(&policy, &identity, spec, key.as_slice())
}
