use super::refusal::{quoted, shown};
use super::*;

pub(super) fn policy(lines: &[&str]) -> Policy {
    let mut policy = Policy::default();
    for line in lines {
        add(&mut policy, line.parse().unwrap(), &mut Vec::new());
    }
    policy
}

fn command(name: &str, access: Access) -> CommandDescription {
    CommandDescription {
        name: name.into(),
        access,
        arguments: Vec::new(),
        summary: String::new(),
        details: String::new(),
        examples: Vec::new(),
    }
}

#[test]
fn declared_keys_count_from_the_cluster_version_with_schemas_on() {
    let plugin = hostd_protocol::PluginDescription {
        name: "sets".into(),
        version: String::new(),
        summary: String::new(),
        state_version: 1,
        reads_state_versions: Vec::new(),
        migrates_state_versions: Vec::new(),
        migrates_by_key: false,
        commands: vec![command("union", Access::Write)],
    };
    let exported = r#"{"commands": [{"name": "union", "keys": [{"numkeys": 0}]}]}"#;
    let schema = hostd_schema::Schema::new(&plugin, Some(exported)).unwrap();
    let spec = CommandSpec::all_of(&plugin, &schema.into()).remove(0);
    let policy = policy(&["ada write /app"]);
    let arguments = ["1", "/app/a"].map(ByteBuf::from);
    let may = |version| judge_call(&policy, version, "ada", &spec, &arguments).is_ok();
    assert!(!may(VERSION_SCHEMA - 1) && may(VERSION_SCHEMA));
}

fn call_of<'a>(command: &'a CommandDescription, keys: &'a [&'a [u8]]) -> Action<'a> {
    Action::Call {
        plugin: "kv",
        command,
        keys,
    }
}

pub(super) fn call(policy: &Policy, who: &str, name: &str, access: Access, keys: &[&str]) -> bool {
    let keys: Vec<&[u8]> = keys.iter().map(|key| key.as_bytes()).collect();
    let action = Action::Call {
        plugin: "kv",
        command: &command(name, access),
        keys: &keys,
    };
    decide(policy, who, action).is_ok()
}

#[test]
fn without_rules_everything_is_allowed_and_with_one_only_what_it_allows() {
    let none = policy(&[]);
    assert!(decide(&none, "mallory", Action::Administer).is_ok());
    let one = policy(&["alice read /"]);
    assert!(decide(&one, "mallory", Action::Enter).is_err());
    assert!(decide(&one, "mallory", Action::Observe).is_err());
    assert!(decide(&one, "alice", Action::Enter).is_ok());
    assert!(decide(&one, "alice", Action::Observe).is_err());
    assert!(decide(&one, "alice", Action::Administer).is_err());
}

#[test]
fn a_path_covers_its_own_components_only() {
    use Access::{Read, Write};
    let rules = policy(&["alice read /foo", "alice write /foo/own", "bob write /"]);
    let may = |who, access, keys: &[&str]| call(&rules, who, "x", access, keys);
    assert!(may("alice", Read, &["/foo"]));
    assert!(may("alice", Read, &["/foo/bar", "/foo/own"]));
    assert!(!may("alice", Read, &["/foobar"]));
    assert!(!may("alice", Read, &["/foo/bar", "/foobar"]));
    assert!(!may("alice", Read, &["foo"]));
    assert!(!may("alice", Write, &["/foo/bar"]));
    assert!(may("alice", Write, &["/foo/own/x"]));
    // Without a key it may touch all of them.
    assert!(!may("alice", Read, &[]));
    assert!(may("bob", Write, &[]));
    assert!(may("bob", Write, &["anything"]));
}

#[test]
fn a_call_rule_is_for_that_command() {
    use Access::{Read, Write};
    let rules = policy(&[
        "alice call kv.incr /n",
        "bob call kv.* /n",
        "eve call log.* /",
    ]);
    assert!(call(&rules, "alice", "incr", Write, &["/n/1"]));
    assert!(!call(&rules, "alice", "set", Write, &["/n/1"]));
    assert!(!call(&rules, "alice", "incr", Write, &["/m"]));
    assert!(call(&rules, "bob", "get", Read, &["/n"]));
    assert!(!call(&rules, "eve", "get", Read, &["/n"]));
}

#[test]
fn a_watch_needs_all_that_it_could_see() {
    let rules = policy(&[
        "alice read /foo",
        "bob call kv.* /foo",
        "eve call kv.get /foo",
    ]);
    let may = |who, prefix: &str| {
        let action = Action::Watch {
            plugin: "kv",
            prefix: prefix.as_bytes(),
        };
        decide(&rules, who, action).is_ok()
    };
    assert!(may("alice", "/foo/"));
    assert!(may("alice", "/foo/b"));
    assert!(!may("alice", "/foo"), "it would see /foobar");
    assert!(!may("alice", ""));
    assert!(may("bob", "/foo/"));
    assert!(!may("eve", "/foo/"));
}

/// The command that a refusal names, as a rule.
fn advice(told: &str) -> Option<String> {
    let (_, rule) = told.split_once("hostctl policy allow ")?;
    let rule = rule.split("; or ").next().unwrap_or(rule);
    Some(rule.replace('\'', ""))
}

#[test]
fn no_refusal_advises_a_rule_for_others() {
    let rules = policy(&["somebody read /else"]);
    for (who, word) in [("default", "USER"), ("*", "IDENTITY"), ("a;b", "'a;b'")] {
        let told = decide(&rules, who, Action::Observe).unwrap_err();
        assert!(told.ends_with(&format!("allow {word} observe")), "{told}");
    }
}

#[test]
fn refusals_of_cluster_version_12_keep_their_words() {
    let rules = Policy {
        has_end_users: true,
        ..policy(&["somebody read /else"])
    };
    let get = command("get", Access::Read);
    let told = |who: &str, action: Action<'_>| judge(&rules, 12, who, action).unwrap_err().message;
    for (action, what, rule) in [
        (Action::Administer, "administer the cluster", "admin"),
        (call_of(&get, &[]), "call kv.get on /", "call kv.get /"),
        (
            call_of(&get, &[b"a b/'"]),
            "call kv.get on a b/'",
            "call kv.get 'a b'",
        ),
        (Action::See { key: b"-" }, "see whether - changes", "read /"),
    ] {
        for (who, word) in [
            ("default", "default"),
            ("a|b", "a|b"),
            ("jwt:a|b", "'jwt:a|b'"),
        ] {
            let advice = format!("an admin can allow it: hostctl policy allow {word} {rule}");
            assert_eq!(
                told(who, action),
                format!("'{who}' may not {what}; {advice}")
            );
        }
    }
    assert_eq!(
        told("default", Action::Enter),
        "no rule of this cluster names 'default'; an admin can add one: hostctl policy allow --help"
    );
    assert_eq!(
        told("jwt:al", Action::Enter),
        "no rule of this cluster is for the end user 'jwt:al'; an admin can add one for all end users: \
         hostctl policy allow 'jwt:*' call PLUGIN.COMMAND"
    );
}

#[test]
fn the_rule_that_a_refusal_advises_is_enough_and_no_wider() {
    let other = "somebody read /else";
    let watch = |plugin: &'static str, prefix: &'static [u8]| Action::Watch { plugin, prefix };
    let get = command("get", Access::Read);
    for (action, expected) in [
        (watch("kv", b"/public"), Some("exact read /public")),
        (watch("kv", b"/a b/"), Some("read /a b")),
        (watch(EVERY_PLUGIN, b"/public/"), Some("read /public")),
        (Action::See { key: b"a" }, Some("exact read a")),
        (call_of(&get, &[b"/a/b"]), Some("exact call kv.get /a/b")),
        (call_of(&get, &[]), Some("call kv.get /")),
        (Action::Administer, None),
        (watch("kv", b""), None),
        (watch("kv", b"/"), None),
        (watch("kv", b"a//"), None),
        (watch("kv", b"/\xff/"), None),
        (call_of(&get, &[b"/a/\xff\xfe"]), None),
        (call_of(&get, &[b"it's"]), None),
        (call_of(&get, &[b"/"]), None),
        (call_of(&get, &[b"{subject}"]), None),
    ] {
        let told = decide(&policy(&[other]), "alice", action).unwrap_err();
        let advised = advice(&told);
        assert_eq!(
            advised,
            expected.map(|rule| format!("alice {rule}")),
            "{told}"
        );
        let Some(advised) = advised else { continue };
        let followed = policy(&[other, &advised]);
        let decided = match action {
            Action::Watch { plugin, prefix } => {
                decide_watch(&followed, "alice", plugin, prefix).map(drop)
            }
            _ => decide(&followed, "alice", action),
        };
        assert_eq!(decided, Ok(()), "{told}");
    }
    // And where it says what else could be watched.
    let told = decide(&policy(&[other]), "alice", watch("kv", b"/public")).unwrap_err();
    assert!(
        told.ends_with("or watch /public/, for which 'read /public' is enough"),
        "{told}"
    );
    let narrower = policy(&[other, "alice read /public"]);
    assert_eq!(decide(&narrower, "alice", watch("kv", b"/public/")), Ok(()));
}

#[test]
fn a_refusal_is_short_however_long_the_key_is() {
    let get = command("get", Access::Read);
    let rules = policy(&["somebody read /else"]);
    let key = [b"/app/".as_slice(), &vec![b'x'; 1 << 20]].concat();
    for action in [
        call_of(&get, &[&key]),
        Action::Watch {
            plugin: "kv",
            prefix: &key,
        },
    ] {
        let told = decide(&rules, "alice", action).unwrap_err();
        assert!(told.len() < 400, "{} bytes", told.len());
        assert!(told.contains("xxx… (1048581 bytes)"), "{told}");
    }
    for key in [
        "\u{e9}".repeat(1_000).into_bytes(),
        vec![0xff; 1_000],
        b"a\r\nb\x1b".to_vec(),
    ] {
        let shown = shown(&key);
        assert!(shown.len() < 420, "{shown}");
        assert!(!shown.contains(char::is_control), "{shown}");
    }
    assert!(!shown("\u{e9}x".repeat(1_000).as_bytes()).contains('\u{fffd}'));
}

#[test]
fn nodes_are_asked_once_a_rule_is_about_them() {
    let join = |lines: &[&str], node| {
        let name = format!("node-{node}");
        decide(&policy(lines), &name, Action::Join(node)).is_ok()
    };
    assert!(join(&["alice read /"], 4));
    assert!(join(&["node-4 peer"], 4));
    assert!(!join(&["node-4 peer"], 5));
    assert!(join(&["* peer"], 5));
}

#[test]
fn no_admin_can_remove_its_own_right() {
    let mut rules = policy(&[]);
    let allow = |line: &str| PolicyChange::Allow(vec![line.parse().unwrap()]);
    let revoke = |line: &str| PolicyChange::Revoke(vec![line.parse().unwrap()]);
    let change_of =
        |rules: &mut Policy, who: &str, change| super::change(rules, 12, who, change, 0);
    let added = change_of(&mut rules, "root", allow("alice read /")).unwrap();
    let added: Vec<String> = added.iter().map(Rule::to_string).collect();
    assert_eq!(added, ["alice read /", "root admin"]);
    let mut changed = rules.clone();
    let refused = change_of(&mut changed, "root", revoke("root admin")).unwrap_err();
    assert_eq!(refused.code, RejectionCode::Rejected("lockout".into()));
    change_of(&mut rules, "root", allow("boss admin")).unwrap();
    change_of(&mut rules, "boss", revoke("root admin")).unwrap();
    assert!(decide(&rules, "root", Action::Administer).is_err());
    let missing = change_of(&mut rules, "boss", revoke("root admin")).unwrap_err();
    assert_eq!(missing.code, RejectionCode::NotFound);
}

#[test]
fn a_rule_that_could_not_be_written_is_refused() {
    let rule = Rule {
        identity: "a b".into(),
        grant: Grant::Admin,
    };
    assert!(check(&rule).is_err());
    let rule = Rule {
        identity: "a".into(),
        grant: Grant::Read("/foo/".into()),
    };
    assert!(check(&rule).is_err());
}

#[test]
fn a_letter_of_a_newer_unicode_is_quoted_with_every_compiler() {
    assert_eq!(quoted("straße/北京"), "straße/北京");
    assert_eq!(quoted("a/\u{3d000}"), "'a/\u{3d000}'");
}

#[test]
fn reads_and_writes_of_one_plugin_can_be_allowed_from_cluster_version_17_on() {
    use Access::{Read, Write};
    let rules = policy(&[
        "al call kv.@read /app",
        "bo call kv.@write /app",
        "cy call log.@write /app",
    ]);
    let may = |who, access| call(&rules, who, "x", access, &["/app/a"]);
    assert!(may("al", Read) && !may("al", Write) && may("bo", Write) && !may("cy", Read));
    assert!(!call(&rules, "bo", "x", Read, &["/apple"]));
    let watches = |plugin| decide_watch(&rules, "al", plugin, b"/app/").is_ok();
    assert!(watches("kv") && !watches("secrets") && !watches(EVERY_PLUGIN));
    let get = command("get", Read);
    for action in [call_of(&get, &[b"/app"]), Action::See { key: b"/app" }] {
        assert!(
            judge(&rules, 16, "al", action).is_err() && judge(&rules, 17, "al", action).is_ok()
        );
    }
}
