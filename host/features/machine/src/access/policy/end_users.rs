//! The rules of end users: clients with a token of the cluster's issuer, whose identity is `jwt:SUBJECT`.
//!
//! Anybody may be able to get such a token. So an end user has only what a `jwt:` rule grants: nothing in a cluster without
//! rules, and nothing through `*`.

use std::borrow::Cow;

use hostd_protocol::cluster_version::{VERSION_CLIENT_RULES, VERSION_LOGINS, VERSION_PROVIDERS};
use hostd_protocol::policy::{SUB, SUBJECT, UPGRADE_PREFIX};
use hostd_protocol::principal::{self, JWT_PREFIX};
use hostd_protocol::{Claims, Grant, Policy, Principal, Rejection, RejectionCode, Rule};

/// The identity that means all end users.
pub const EVERY_END_USER: &str = "jwt:*";

/// The subject, if an identity is that of an end user.
pub fn subject_of<'a>(policy: &Policy, identity: &'a str) -> Option<&'a str> {
    identity
        .strip_prefix(JWT_PREFIX)
        .filter(|_| policy.has_end_users)
}

/// The identity that means all users of a subject's provider. `jwt:*` leaves named providers out, so that a new one gets
/// nothing by the rules that were made for another.
fn everybody_like(version: u32, subject: &str) -> Cow<'static, str> {
    match principal::split_subject(subject).0 {
        name @ Some(_) if version >= VERSION_PROVIDERS => {
            format!("{JWT_PREFIX}{}", principal::subject_at(name, "*")).into()
        }
        _ => EVERY_END_USER.into(),
    }
}

/// Adds an issuer to those that have had one name, if the operator has said that it `replaces` the newest.
pub fn add_issuer(
    known: &mut Vec<String>,
    issuer: String,
    replaces: &[String],
) -> Result<(), Rejection> {
    if known.contains(&issuer) {
        return Ok(());
    }
    if let Some(old) = known.last().filter(|old| !replaces.contains(old)) {
        let message = format!(
            "the users of {issuer} would get the rights and data of those of {old} with the same `sub`. If they are the same \
             people, add --jwt-replaces {old}. Otherwise give the issuer a new name, with --jwt-provider name=NAME,issuer={issuer},…"
        );
        return Err(Rejection::new(
            RejectionCode::Rejected("other_issuer".into()),
            message,
        ));
    }
    known.push(issuer);
    Ok(())
}

/// The identity and the claims of a logged call.
pub(crate) fn caller_of<'a>(
    policy: &Policy,
    principal: &'a Principal,
) -> (&'a str, Option<Cow<'a, Claims>>) {
    if policy.has_end_users {
        (principal.identity(), principal.claims())
    } else {
        (principal.identity_without_end_users(), None)
    }
}

/// What an end user is granted, with its subject in the paths. `is_watch` says that keys are named as watchers see them.
pub(super) fn grants<'a>(
    policy: &'a Policy,
    version: u32,
    identity: &str,
    subject: &str,
    is_watch: bool,
) -> Vec<Cow<'a, Grant>> {
    // With a slash, it would be a path below another subject's. Watchers see keys percent-encoded, so `a%2Fb` would get the
    // rows of `a/b`.
    let fills = !(subject.is_empty() || subject.contains('/') || is_watch && subject.contains('%'));
    let filled = |grant: &'a Grant| {
        if version >= VERSION_LOGINS && path_of(grant).contains(SUB) {
            return fills.then(|| Cow::Owned(grant.with_subject_and_sub(subject)));
        }
        if !names_subject(grant) {
            return Some(Cow::Borrowed(grant));
        }
        fills.then(|| Cow::Owned(grant.with_subject(subject)))
    };
    let everybody = everybody_like(version, subject);
    let of = |name: &str| {
        let is_for_all = name == everybody;
        let grants = policy.rules.get(name).into_iter().flatten();
        // Such rules can be from the time when these were names like any other.
        grants.filter(move |grant| !is_too_much(grant, is_for_all))
    };
    let all = of(identity).chain(of(&everybody));
    all.filter_map(filled).collect()
}

fn path_of(grant: &Grant) -> &str {
    grant.path().unwrap_or_default()
}

fn names_subject(grant: &Grant) -> bool {
    path_of(grant).contains(SUBJECT)
}

/// Whether an end user cannot have this grant, or not all of them at once.
fn is_too_much(grant: &Grant, is_for_all: bool) -> bool {
    *grant == Grant::Peer || (*grant == Grant::Admin && is_for_all)
}

/// Refuses a new rule that would not do what it seems to, or that would give the cluster to anybody with a token.
pub fn check(version: u32, rule: &Rule) -> Result<(), String> {
    if version >= VERSION_CLIENT_RULES && rule.identity.starts_with(UPGRADE_PREFIX) {
        return Err("only an upgrade makes this rule; give each client a rule of its own".into());
    }
    let Some(subject) = rule.identity.strip_prefix(JWT_PREFIX) else {
        if names_subject(&rule.grant) {
            return Err(format!(
                "only end users have a {SUBJECT}; make the rule for '{EVERY_END_USER}', or write the name into its path"
            ));
        }
        return Ok(());
    };
    let is_for_all = rule.identity == everybody_like(version, subject);
    if subject.is_empty() || subject == SUBJECT || (subject.contains('*') && !is_for_all) {
        if version >= VERSION_PROVIDERS {
            return Err(format!(
                "'{EVERY_END_USER}' names all users of the issuer without a name, '{JWT_PREFIX}:NAME:*' those of a named one, and \
                 '{JWT_PREFIX}SUBJECT' one user; there are no other patterns"
            ));
        }
        return Err(format!(
            "'{EVERY_END_USER}' names all end users, and '{JWT_PREFIX}SUBJECT' one of them; there are no other patterns"
        ));
    }
    // Other text in braces may be a part of keys, such as a hash tag of Redis.
    let (mut rest, has_sub) = (
        path_of(&rule.grant).replace(SUBJECT, ""),
        version >= VERSION_LOGINS,
    );
    if has_sub {
        rest = rest.replace(SUB, "");
    }
    rest.make_ascii_lowercase();
    if rest.contains(SUB) || rest.contains(SUBJECT) {
        return Err(if has_sub {
            format!("the only placeholders are {SUBJECT} and {SUB}, in lowercase")
        } else {
            format!("the only placeholder is {SUBJECT}, in lowercase")
        });
    }
    match &rule.grant {
        grant if !is_too_much(grant, is_for_all) => Ok(()),
        Grant::Peer => Err("an end user cannot be a peer; nodes are called node-N".to_owned()),
        _ => Err(format!(
            "anybody with a token would be an admin; name one end user: '{JWT_PREFIX}SUBJECT'"
        )),
    }
}

#[cfg(test)]
mod tests {
    use hostd_protocol::{Access, PolicyChange};

    use super::super::tests::{call, policy};
    use super::super::{Action, change, decide, decide_watch, judge};
    use super::*;

    fn with_end_users(lines: &[&str]) -> Policy {
        Policy {
            has_end_users: true,
            ..policy(lines)
        }
    }

    fn may_set(policy: &Policy, who: &str, key: &str) -> bool {
        call(policy, who, "set", Access::Write, &[key])
    }

    fn may_watch(policy: &Policy, who: &str, prefix: &str) -> bool {
        let (plugin, prefix) = ("kv", prefix.as_bytes());
        decide(policy, who, Action::Watch { plugin, prefix }).is_ok()
    }

    #[test]
    fn end_users_get_nothing_without_rules_and_nothing_through_everybody() {
        for lines in [&[][..], &["* admin"], &["* write /"], &["alice admin"]] {
            let rules = with_end_users(lines);
            assert!(decide(&rules, "jwt:alice", Action::Enter).is_err());
            assert!(!may_set(&rules, "jwt:alice", "k"), "{lines:?}");
            assert!(may_set(&rules, "alice", "k"), "{lines:?}");
        }
    }

    #[test]
    fn rules_name_all_end_users_or_one() {
        let rules = with_end_users(&["jwt:* write all", "jwt:auth0|5f write one"]);
        assert!(may_set(&rules, "jwt:auth0|5f", "all") && may_set(&rules, "jwt:auth0|5f", "one"));
        assert!(may_set(&rules, "jwt:bob", "all") && !may_set(&rules, "jwt:bob", "one"));
        assert!(!may_set(&rules, "auth0|5f", "one") && !may_set(&rules, "bob", "all"));
    }

    #[test]
    fn each_provider_has_its_own_rules_once_the_cluster_has_providers() {
        let rules = with_end_users(&["jwt:* write a", "jwt::b:* write b", "jwt::b:* admin"]);
        let allows = |version, line: &str| check(version, &line.parse().unwrap()).is_ok();
        let saw = |key| judge(&rules, 12, "jwt::b:al", Action::See { key }).is_ok();
        assert!(saw(b"a") && !saw(b"b"));
        assert!(!allows(12, "jwt::b:* observe"));
        for (who, expected) in [
            ("jwt:b:al", [true, false]),
            ("jwt::b:al", [false, true]),
            ("jwt::c::b:al", [false, false]),
        ] {
            assert_eq!(
                ["a", "b"].map(|key| may_set(&rules, who, key)),
                expected,
                "{who}"
            );
        }
        assert!(allows(13, "jwt::b:* observe"));
        assert!(!allows(13, "jwt::b:* admin") && !allows(13, "jwt::*:al observe"));
    }

    #[test]
    fn the_subject_is_literal_text_in_a_path() {
        let rules = with_end_users(&["jwt:* call kv.set {subject}", "jwt:* write u/{subject}"]);
        for subject in ["al", "auth0|5f", "a.b+c@example.com", "*", "{subject}", "%"] {
            let who = format!("jwt:{subject}");
            for own in ["{}", "{}/cart", "u/{}", "u/{}/cart"] {
                assert!(may_set(&rules, &who, &own.replace("{}", subject)), "{who}");
                assert!(!may_set(&rules, &who, &own.replace("{}", "alice")), "{who}");
            }
            assert!(!call(&rules, &who, "set", Access::Write, &[]), "{who}");
        }
        assert!(!may_set(&rules, "jwt:al", "{subject}"));
    }

    #[test]
    fn a_subject_that_is_empty_or_has_a_slash_fills_no_path() {
        let rules = with_end_users(&["jwt:* write {subject}", "jwt:* write u/{subject}"]);
        for who in ["jwt:", "jwt:/", "jwt:alice/cart"] {
            for key in [
                "",
                "/",
                "/a",
                "u/",
                "u//",
                "alice/cart",
                "u/alice/cart",
                SUBJECT,
            ] {
                assert!(!may_set(&rules, who, key), "{who} {key}");
                assert!(!may_watch(&rules, who, &format!("{key}/")), "{who} {key}");
            }
        }
    }

    #[test]
    fn a_watch_stays_below_the_subject() {
        let rules = with_end_users(&["jwt:* read orders/{subject}"]);
        assert!(may_watch(&rules, "jwt:al", "orders/al/"));
        for prefix in ["orders/al", "orders/alice/", "orders/", ""] {
            assert!(!may_watch(&rules, "jwt:al", prefix), "{prefix}");
        }
        assert!(!may_watch(&rules, "jwt:a%2Fb", "orders/a%2Fb/"));
        let sees = |key| decide(&rules, "jwt:al", Action::See { key }).is_ok();
        assert!(sees(b"orders/al") && !sees(b"orders/alice"));
    }

    #[test]
    fn an_exact_rule_is_only_for_the_users_own_key() {
        for rule in [
            "jwt:* exact call kv.set {subject}",
            "jwt:* exact write {subject}",
        ] {
            let rules = with_end_users(&[rule]);
            assert!(may_set(&rules, "jwt:al", "al"));
            for key in ["al/5", "al/", "alice", "", "/", SUBJECT] {
                assert!(!may_set(&rules, "jwt:al", key), "{rule}: {key}");
            }
            assert!(!call(&rules, "jwt:/", "set", Access::Write, &[]));
            assert!(!may_watch(&rules, "jwt:al", "al/"));
        }
    }

    #[test]
    fn a_user_reads_and_watches_its_own_row_and_no_other() {
        let (plugin, keys) = ("kv", ["u/al", "u/al/5", "u/alice"].map(str::as_bytes));
        for (rule, expected) in [
            ("jwt:* read u/{subject}", [true, true, false]),
            ("jwt:* exact read u/{subject}", [true, false, false]),
            ("jwt:* exact call kv.* u/{subject}", [true, false, false]),
            ("jwt:* exact call kv.get u/{subject}", [false; 3]),
            ("jwt:* exact call log.* u/{subject}", [false; 3]),
        ] {
            let rules = with_end_users(&[rule]);
            let scope = |who| decide_watch(&rules, who, plugin, keys[0]);
            let gets = |key| scope("jwt:al").is_ok_and(|scope| scope.includes(keys[0], key));
            let reads = |key| decide(&rules, "jwt:al", Action::ReadRow { plugin, key }).is_ok();
            assert_eq!([keys.map(gets), keys.map(reads)], [expected; 2], "{rule}");
            assert!(scope("jwt:a").is_err() && scope("jwt:alice").is_err());
            let key = b"u/a%2Fb";
            assert!(decide(&rules, "jwt:a%2Fb", Action::ReadRow { plugin, key }).is_err());
        }
    }

    #[test]
    fn without_end_users_their_names_and_the_placeholder_are_plain_text() {
        assert!(may_set(&policy(&[]), "jwt:al", "k"));
        let rules = policy(&["* write a", "jwt:* write b", "jwt:al write {subject}"]);
        assert!(may_set(&rules, "jwt:al", "a") && may_set(&rules, "jwt:al", "{subject}"));
        assert!(!may_set(&rules, "jwt:al", "b") && !may_set(&rules, "jwt:al", "al"));
        let text = hostd_protocol::codec::encode(&"jwt:al\0{}");
        let logged: Principal = hostd_protocol::codec::decode(&text).unwrap();
        assert_eq!(caller_of(&rules, &logged), ("jwt:al\0{}", None));
    }

    #[test]
    fn senseless_and_dangerous_rules_are_refused_once_there_are_end_users() {
        let allow = |mut rules: Policy, line: &str| {
            let rule = PolicyChange::Allow(vec![line.parse().unwrap()]);
            change(&mut rules, 12, "root", rule, 0).map_err(|refused| refused.message)
        };
        for (line, why) in [
            ("alice read u/{subject}", "only end users have"),
            ("* call kv.get {subject}", "only end users have"),
            ("jwt:* call kv.get {sub}", "the only placeholder"),
            ("jwt:* read u/{Subject}", "the only placeholder"),
            ("jwt:* admin", "anybody with a token"),
            ("jwt:* peer", "cannot be a peer"),
            ("jwt:alice peer", "cannot be a peer"),
            ("jwt:*@example.com read /", "no other patterns"),
            ("jwt:{subject} read /", "no other patterns"),
            ("jwt: read /", "no other patterns"),
        ] {
            let refused = allow(with_end_users(&[]), line).unwrap_err();
            assert!(refused.contains(why) && refused.contains(line), "{refused}");
            assert!(allow(policy(&[]), line).is_ok(), "{line}");
        }
        assert!(allow(with_end_users(&[]), "jwt:alice admin").is_ok());
    }

    #[test]
    fn an_old_rule_does_not_make_all_end_users_admins() {
        let rules = with_end_users(&["jwt:* admin", "jwt:boss admin"]);
        let administers = |who| decide(&rules, who, Action::Administer).is_ok();
        assert!(administers("jwt:boss") && !administers("jwt:eve") && !administers("jwt:*"));
    }

    #[test]
    fn advice_for_an_end_user_is_safe_to_paste_into_a_shell() {
        let rules = with_end_users(&["jwt:* read public"]);
        let told = |who| decide(&rules, who, Action::Observe).unwrap_err();
        assert!(told("jwt:auth0|5f").ends_with("allow 'jwt:auth0|5f' observe"));
        assert!(told("jwt:a';b'").ends_with("allow jwt:SUBJECT observe"));
        assert!(told("jwt:*").ends_with("allow jwt:SUBJECT observe"));
    }
}
