//! A handler takes effect once, or its request is kept.

use hostd_protocol::PluginChange;
use hostd_protocol::outbox::{RESPONSE_BYTES_MAX, RequestState};

use super::super::cluster::{activate, change, result, tally_steps};
use super::*;
use crate::common::{Log, call, integer};

fn failures(rig: &Rig) -> Vec<(RequestId, RequestState, String)> {
    let failed = listed(rig, true).into_iter();
    failed
        .map(|one| (one.id, one.state, one.error.unwrap()))
        .collect()
}

#[test]
fn a_handler_runs_once_in_the_database_of_its_command() {
    let mut cluster = cluster();
    cluster.batch(vec![call("post api - a"), call("mails@1.post api - b")]);
    cluster.checkpoint();
    let outcomes = cluster.batch(vec![respond(2, 0), respond(1, 404), respond(1, 200)]);
    assert_eq!(outcomes.iter().map(integer).collect::<Vec<_>>(), [1, 1, 0]);
    assert_eq!(answers(&cluster.rig, "mails"), "a=404");
    assert_eq!(answers(&cluster.rig, "mails@1"), "b=timeout");
    let status = status(&cluster.rig);
    assert_eq!(
        (status.pending, status.failed, status.bytes, status.oldest),
        (0, 0, 0, None)
    );
    cluster.others_agree_after("post api - c");
}

#[test]
fn a_failed_handler_runs_again_with_the_same_response_and_sends_nothing() {
    let mut cluster = cluster();
    cluster.batch(vec![call("post api - gated"), call("post api - trap")]);
    cluster.batch(vec![respond(1, 201), respond(2, 200), respond(2, 200)]);
    let failed = failures(&cluster.rig);
    assert!(
        failed
            .iter()
            .all(|(_, state, _)| *state == RequestState::HandlerFailed)
    );
    assert!(
        failed[0].2.contains("not yet") && failed[1].2.contains("panicked"),
        "{failed:?}"
    );
    assert_eq!(answers(&cluster.rig, "mails"), "");

    cluster.checkpoint();
    assert_eq!(failures(&cluster.rig.clone_by_snapshot()), failed);
    cluster.call("open").unwrap();
    assert_eq!(integer(&cluster.one(retry(&[1, 1, 2, 2, 99]))), 2);
    assert_eq!(answers(&cluster.rig, "mails"), "gated=201");
    assert_eq!(
        (failures(&cluster.rig), ready(&cluster.rig)),
        (failed[1..].to_vec(), vec![])
    );
    cluster.others_agree_after("post api - c");
}

#[test]
fn a_request_with_a_bad_status_is_sent_again_from_cluster_version_13_on() {
    for (version, state, resent) in [
        (12, RequestState::HandlerFailed, vec![]),
        (13, RequestState::DeliveryFailed, vec![1]),
    ] {
        let mut rig = Rig::new();
        let log = Log::bootstrapped(vec![component("plugins/recipes/webhook")]);
        rig.follow(&log.with_cluster_version(version));
        let api = Endpoint {
            plugins: ["webhook".to_owned()].into(),
            ..endpoint("api")
        };
        for command in [set(api), call("notify api event"), respond(1, 401)] {
            rig.command(2_000_000, command).unwrap();
        }
        assert_eq!(failures(&rig)[0].1, state);
        rig.command(2_000_000, retry(&[1])).unwrap();
        assert_eq!(ready(&rig), resent);
    }
}

#[test]
fn an_undelivered_request_is_sent_again_with_its_key() {
    let mut cluster = cluster();
    cluster.batch(vec![call("post api - gated"), call("post api - -")]);
    let sent = view(&cluster.rig).outbox().request("api", 1).unwrap();
    cluster.batch(vec![respond(1, 0), respond(2, 302)]);
    let failed = failures(&cluster.rig);
    assert!(
        failed
            .iter()
            .all(|(_, state, _)| *state == RequestState::DeliveryFailed)
    );
    assert!(
        failed[0].2.contains("too slow") && failed[1].2.contains("302"),
        "{failed:?}"
    );
    assert_eq!(view(&cluster.rig).outbox().request("api", 1).unwrap(), None);
    cluster.one(retry(&[2, 1])).unwrap();
    assert_eq!(ready(&cluster.rig), [2, 1]);
    assert_eq!(view(&cluster.rig).outbox().request("api", 1).unwrap(), sent);
}

#[test]
fn a_handler_can_send_with_its_own_ordering_key_to_a_full_backlog() {
    let mut cluster = cluster();
    let one = Endpoint {
        backlog_max: 1,
        ..endpoint("api")
    };
    cluster.one(set(one)).unwrap();
    cluster.call("post api key again").unwrap();
    cluster.one(respond(1, 200)).unwrap();
    assert_eq!(ready(&cluster.rig), [2]);
    cluster.one(respond(2, 200)).unwrap();
    assert_eq!(answers(&cluster.rig, "mails"), "again=200 second=200");
}

#[test]
fn a_retry_ends_when_its_handlers_have_used_the_fuel_of_one_command() {
    let mut cluster = cluster_with(Limits {
        fuel_per_command: 1_000_000,
        ..Limits::default()
    });
    cluster.batch(vec![call("post api - forever"); 2]);
    cluster.batch(vec![respond(1, 200), respond(2, 200)]);
    assert_eq!(integer(&cluster.one(retry(&[1, 2]))), 1);
}

#[test]
fn responses_for_a_handler_that_never_recovers_are_kept_as_failed() {
    let mut cluster = cluster();
    cluster.batch(vec![call("post api - forever"); 8]);
    cluster.call("post api - a").unwrap();
    for id in 1..=8 {
        let backoff = view(&cluster.rig).timers().backoffs(cluster.time).pop();
        cluster.time = backoff.map_or(cluster.time, |it| it.until);
        assert_eq!(integer(&cluster.one(respond(id, 200))), 1);
    }
    assert_eq!(integer(&cluster.one(respond(9, 200))), 1);
    assert_eq!(answers(&cluster.rig, "mails"), "");
    cluster.one(retry(&[9])).unwrap();
    assert_eq!(answers(&cluster.rig, "mails"), "a=200");
}

#[test]
fn handlers_that_loop_run_one_in_each_entry_and_then_wait() {
    let mut cluster = cluster();
    cluster.batch(vec![call("post api - forever"); 3]);
    cluster.batch(vec![call("post api - a"), call("post api - -")]);
    for id in 1..=2 {
        let outcomes = cluster.batch(vec![respond(id, 200), respond(id + 1, 200)]);
        assert_eq!(integer(&outcomes[0]), 1);
        assert_eq!(outcomes[1], Err(hostd_machine::turn_is_over()));
    }
    assert_eq!(integer(&cluster.one(respond(3, 200))), 1);
    assert_refused(cluster.one(respond(4, 200)), "overloaded", "keeps failing");
    assert_eq!(
        integer(&cluster.one(respond(5, 200))),
        1,
        "it has no handler"
    );
    let backoff = view(&cluster.rig).timers().backoffs(cluster.time).remove(0);
    assert_eq!(backoff.steps, "response:answered");
    cluster.time = backoff.until;
    assert_eq!(integer(&cluster.one(respond(4, 200))), 1);
    assert_eq!(answers(&cluster.rig, "mails"), "a=200");
}

#[test]
fn a_removed_plugin_gets_its_responses_back_unless_it_was_purged() {
    for purge in [false, true] {
        let mut cluster = cluster();
        cluster.call("post api - a").unwrap();
        let plugin = "mails".into();
        cluster
            .one(change(PluginChange::Remove { plugin, purge }))
            .unwrap();
        cluster.one(respond(1, 200)).unwrap();
        assert!(failures(&cluster.rig)[0].2.contains("removed"));
        cluster.upgrade(&sender()).unwrap();
        cluster.one(retry(&[1])).unwrap();
        let expected = if purge { ("", 1) } else { ("a=200", 0) };
        assert_eq!(
            (
                &*answers(&cluster.rig, "mails"),
                status(&cluster.rig).failed
            ),
            expected
        );
    }
}

#[test]
fn a_response_waits_while_its_plugin_is_migrated() {
    let mut cluster = cluster();
    cluster.batch(vec![
        call("post api key a"),
        call("post api key b"),
        call("post api - trap"),
    ]);
    cluster.batch(vec![respond(3, 200), call("open")]);
    // The version of `tally` that migrates in steps, under the sender's name. It has no handlers.
    let mut next = tally_steps();
    for at in 0..next.len() {
        if next[at..].starts_with(b"tally") {
            next[at..at + 5].copy_from_slice(b"mails");
        }
    }
    assert_eq!(result(&cluster.upgrade(&next)), "migrating");
    let seen = |rig: &Rig| {
        (
            status(rig),
            ready(rig),
            listed(rig, false),
            listed(rig, true),
        )
    };
    while cluster.call("open").is_ok() {
        cluster.one(Command::Work).unwrap();
    }
    let before = seen(&cluster.rig);
    assert_refused(cluster.one(respond(1, 200)), "migrating", "");
    assert_refused(cluster.one(retry(&[3])), "migrating", "");
    assert_eq!(seen(&cluster.rig), before);

    cluster.work();
    assert_eq!(result(&cluster.one(activate(&next))), "unchanged");
    assert_eq!(integer(&cluster.one(respond(1, 200))), 1);
    assert_eq!(
        (failures(&cluster.rig)[0].0, ready(&cluster.rig)),
        (1, vec![2])
    );
}

#[test]
fn a_response_is_cut_to_its_limit_and_waits_while_the_overlay_is_full() {
    let mut cluster = cluster_with(Limits {
        overlay_bytes_max: 4 << 20,
        ..Limits::default()
    });
    cluster.batch(vec![call("post api - gated"), call("post api - a")]);
    let mut huge = respond(1, 200);
    if let Command::Respond(delivery) = &mut huge {
        delivery.outcome.as_mut().unwrap().body = vec![0; RESPONSE_BYTES_MAX + 9_999].into();
    }
    cluster.one(huge).unwrap();
    assert!(status(&cluster.rig).bytes < RESPONSE_BYTES_MAX as u64 + 999);
    assert_refused(cluster.one(respond(2, 200)), "no_space", "checkpoint");
    cluster.checkpoint();
    cluster.one(respond(2, 200)).unwrap();
    assert_eq!(answers(&cluster.rig, "mails"), "a=200");
}
