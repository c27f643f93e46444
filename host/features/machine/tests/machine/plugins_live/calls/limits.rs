//! Which calls are refused, and the limits of those that run.

use hostd_protocol::{Command, PolicyChange, RejectionCode};

use super::super::cluster::Cluster;
use super::{allow, caller, cluster, limit, look, run, shown};
use crate::common::{Log, Rig, call, code};

/// A script that runs `last` in the last of these plugins, each of which is called by the one before it.
fn through(letters: &str, command: &str, before: &str, last: &str) -> String {
    letters.chars().rev().fold(last.into(), |inner, letter| {
        format!("{before} [ call relay-{letter}.{command} [ {inner} ] ]")
    })
}

#[test]
fn calls_that_are_not_declared_too_deep_or_in_a_circle_are_refused() {
    let mut cluster = cluster("xabcde");
    for (script, expected) in [
        ("try kv.del [ k ]", "[!permission_denied]"),
        ("try kv.get [ k ]", "[!unknown_command]"),
        ("try run [ who ]", "[!unknown_command]"),
        ("try relay-a.run [ ]", "[!wrong_arity]"),
        (
            "call relay-a.run [ try relay-x.run [ who ] ]",
            "[[!call_cycle]]",
        ),
        (
            "call relay-a.look [ try relay-b.run [ who ] ]",
            "[[!read_only]]",
        ),
    ] {
        assert_eq!(run(&mut cluster, script), expected, "{script}");
    }
    let deepest = through("abcd", "run", "descend 0", "who try relay-e.run [ who ]");
    assert_eq!(
        run(&mut cluster, &deepest),
        "[[[[[plugin:relay-c !call_depth]]]]]"
    );
    let refused = cluster.call("relay-x.run call kv@3.del [ k ]").unwrap_err();
    assert!(refused.message.contains("add \"kv.del\" to"), "{refused}");
}

#[test]
fn a_plugin_needs_a_rule_of_its_own_and_the_refusal_names_it() {
    let mut cluster = cluster("xa");
    cluster.one(allow("test write /")).unwrap();
    for (command, reads) in [("run", false), ("look", true)] {
        let line = format!("relay-x.{command} call relay-a.{command} [ who ]");
        let ask = |cluster: &mut Cluster| {
            if reads {
                cluster.rig.query(&line)
            } else {
                cluster.call(&line)
            }
        };
        let refused = ask(&mut cluster).unwrap_err().message;
        let (_, rule) = refused.split_once("hostctl policy allow ").expect("advice");
        assert_eq!(rule, format!("plugin:relay-x call relay-a.{command} /"));
        cluster.one(allow(rule)).unwrap();
        assert_eq!(shown(&ask(&mut cluster)), "[[plugin:relay-x]]");
    }
}

#[test]
fn before_cluster_version_12_no_plugin_calls_and_users_may_have_any_name() {
    let user = Command::Policy {
        principal: "admin".into(),
        change: PolicyChange::PutUser {
            name: "plugin:relay-x".into(),
            secret: [7; 32],
        },
    };
    let mut old = Rig::new();
    let seen = old.follow(&Log::bootstrapped(vec![caller('x')]).with_cluster_version(11));
    assert!(seen[0].0[1].is_err());
    old.command(2_000_000, user.clone()).unwrap();

    let mut cluster = cluster("x");
    assert_eq!(code(&cluster.one(user)), &RejectionCode::PermissionDenied);
    let mut as_plugin = call("relay-x.run who");
    if let Command::Call { principal, .. } = &mut as_plugin {
        *principal = "plugin:relay-a".into();
    }
    assert_eq!(
        code(&cluster.one(as_plugin)),
        &RejectionCode::PermissionDenied
    );
}

#[test]
fn each_plugin_has_its_own_quota_and_limits() {
    let mut cluster = cluster("xab");
    limit(&mut cluster, "relay-x", "keys_max", 1);
    limit(&mut cluster, "relay-a", "keys_max", 2);
    let script = "put 1 1 call relay-a.run [ put 1 1 put 2 1 ]";
    assert_eq!(run(&mut cluster, script), "[[]]");
    let refused = cluster.call("relay-x.run put 1 2 call relay-a.run [ put 3 1 ]");
    assert_eq!(
        refused.unwrap_err().to_string(),
        "no_space: relay-a: the plugin may have 2 keys; remove some"
    );
    assert_eq!(look(&cluster, 'x', "get 1"), "[1]");

    // Events count over all calls of a command, except those that were dropped.
    limit(&mut cluster, "relay-b", "events_max", 1);
    let publish = "try relay-b.run [ publish t ]";
    let script = format!("try relay-a.run [ {publish} reject ] {publish} publish t {publish}");
    assert_eq!(run(&mut cluster, &script), "[!as_asked [] !too_large]");

    limit(&mut cluster, "relay-b", "reply_bytes_max", 1 << 10);
    let script = format!("try relay-b.run [ put k {} get k ]", "v".repeat(1 << 10));
    assert_eq!(run(&mut cluster, &script), "[!too_large]");
    assert_eq!(look(&cluster, 'b', "keys"), "[[]]");

    limit(&mut cluster, "relay-b", "fuel_per_command", 100_000);
    let script = |letter| format!("try relay-{letter}.run [ repeat 1000 [ now ] ]");
    assert_eq!(run(&mut cluster, &script('a')), "[[]]");
    assert_eq!(run(&mut cluster, &script('b')), "!fuel_exhausted");
}

#[test]
fn calls_share_the_fuel_of_the_command_and_a_panic_costs_a_restart() {
    let mut cluster = cluster("xa");
    limit(&mut cluster, "relay-x", "fuel_per_command", 1_000_000);
    for (step, expected) in [
        ("repeat 20 [ try relay-a.run [ reject ] ]", "[]"),
        ("repeat 20 [ try relay-a.run [ panic ] ]", "!fuel_exhausted"),
        (
            "repeat 20 [ try relay-a.run [ repeat 100 [ now ] ] ]",
            "!fuel_exhausted",
        ),
    ] {
        assert_eq!(run(&mut cluster, step), expected, "{step}");
    }
}

#[test]
fn a_stack_overflows_at_the_same_place_at_any_depth_on_any_thread() {
    let mut cluster = cluster("xabcd");
    let fits = |cluster: &Cluster, frames| {
        look(cluster, 'd', &format!("descend {frames} [ ] who")) != "!trapped"
    };
    let (mut most, mut too_many) = (0, 1 << 20);
    while most + 1 < too_many {
        let middle = u32::midpoint(most, too_many);
        *(if fits(&cluster, middle) {
            &mut most
        } else {
            &mut too_many
        }) = middle;
    }
    assert!(most > 1_000, "{most}");
    let small = std::thread::Builder::new().stack_size(2 << 20);
    let nested = small.spawn(move || {
        // Each caller has used nearly all of its own stack, so that all five need more than the thread has.
        let before = format!("descend {}", most - most / 20);
        for (frames, expected) in [(most, "[[[[[plugin:relay-c]]]]]"), (most + 1, "!trapped")] {
            let script = through(
                "abcd",
                "look",
                &before,
                &format!("descend {frames} [ ] who"),
            );
            assert_eq!(look(&cluster, 'x', &script), expected);
            assert_eq!(run(&mut cluster, &script), expected);
        }
    });
    nested.unwrap().join().unwrap();
}
