//! Where plugins may send, how much, and when nothing is sent.

use hostd_machine::{Engine, Position, check_snapshot, restore};
use hostd_protocol::outbox::{BODY_BYTES_MAX, EndpointOptions, Pause};
use hostd_protocol::{Grant, PolicyChange, Rule};

use super::*;
use crate::common::{Disk, Log, call, engine, integer};

#[test]
fn a_request_is_committed_with_its_command_and_has_a_key_of_its_own() {
    let mut cluster = cluster();
    let before = view(&cluster.rig).outbox().version();
    cluster.call("post api - rejected").unwrap_err();
    assert_eq!(view(&cluster.rig).outbox().version(), before);
    assert_eq!(
        (ready(&cluster.rig), status(&cluster.rig).bytes),
        (vec![], 0)
    );

    cluster.batch(vec![call("post api - a"), call("request PUT /x X-Mine 1")]);
    let view = view(&cluster.rig);
    assert_ne!(view.outbox().version().ready, before.ready);
    let [first, second] = [1, 2].map(|id| view.outbox().request("api", id).unwrap().unwrap());
    assert_eq!(
        (&*first.method, &*first.path, &first.body[..]),
        ("POST", "/things?private", &b"a"[..])
    );
    assert_eq!(second.headers, [("x-mine".to_owned(), "1".to_owned())]);
    let index = view.position().unwrap().index;
    assert!(first.idempotency_key.starts_with(&format!("{index}-0-1-")));
    assert!(second.idempotency_key.starts_with(&format!("{index}-1-2-")));
    let info = listed(&cluster.rig, false).remove(0);
    assert_eq!(
        (&*info.path, Some(info.created)),
        ("/things", status(&cluster.rig).oldest)
    );
}

#[test]
fn a_request_that_is_not_allowed_ends_its_command() {
    let mut cluster = cluster();
    let other = Endpoint::new("other", vec!["http://localhost".into()]);
    cluster.one(set(other)).unwrap();
    let too_large = format!("upload {}", BODY_BYTES_MAX + 1);
    for (line, code, words) in [
        (
            "post none - a",
            "not_found",
            "hostctl endpoint add none URL --plugin mails",
        ),
        (
            "post other - a",
            "permission_denied",
            "--plugin mails --replace",
        ),
        ("request CONNECT / a b", "invalid_argument", "method"),
        ("request GET /a/%2e%2E/b a b", "invalid_argument", "path"),
        ("request GET / Host b", "invalid_argument", "'host'"),
        (&too_large, "too_large", "body"),
        ("sneak", "read_only", ""),
    ] {
        assert_refused(cluster.call(line), code, words);
    }
    assert_refused(cluster.rig.query("sneak"), "read_only", "");
    assert_eq!(view(&cluster.rig).outbox().version().ready, 0);
}

#[test]
fn a_request_takes_fuel_for_its_bytes() {
    let mut cluster = cluster();
    cluster
        .log
        .calls(9_000_000, &["upload 0", "upload 0", "upload 100000"]);
    let fuel = cluster.rig.follow(&cluster.log).remove(0).1;
    assert!(fuel[2] >= fuel[1] + 100_000, "{fuel:?}");
}

#[test]
fn a_backlog_is_limited_by_number_and_size_with_its_failed_requests() {
    let mut cluster = cluster();
    let small = Endpoint {
        backlog_max: 2,
        backlog_bytes_max: 2_000,
        ..endpoint("api")
    };
    cluster.one(set(small)).unwrap();
    cluster.call("upload 1000").unwrap();
    assert_refused(
        cluster.call("upload 1000"),
        "no_space",
        "--max-backlog-size",
    );
    cluster.call("upload 0").unwrap();
    cluster.one(respond(1, 404)).unwrap();
    assert_refused(cluster.call("upload 0"), "no_space", "2 requests");
    cluster.one(drop_requests(&[1])).unwrap();
    cluster.call("upload 1000").unwrap();
}

#[test]
fn requests_outlive_new_settings_and_keep_their_endpoint_from_being_removed() {
    let mut cluster = cluster();
    cluster.call("post api - a").unwrap();
    let remove = || operator(OutboxChange::RemoveEndpoint("api".into()));
    assert_refused(
        cluster.one(remove()),
        "rejected",
        "hostctl outbox drop api --all",
    );
    let mut closed = endpoint("api");
    closed.plugins.clear();
    cluster.one(set(closed)).unwrap();
    assert_refused(cluster.call("post api - b"), "permission_denied", "");
    let backlogs = view(&cluster.rig)
        .outbox()
        .plugin_backlogs("mails")
        .unwrap();
    assert_eq!((&*backlogs[0].endpoint, backlogs[0].pending), ("api", 1));
    cluster.one(respond(1, 200)).unwrap();
    assert_eq!(answers(&cluster.rig, "mails"), "a=200");
    cluster.one(remove()).unwrap();
    assert_refused(cluster.one(remove()), "not_found", "");

    // A late response for the old endpoint finds no request of the new one.
    cluster.one(set(endpoint("api"))).unwrap();
    cluster.call("post api - c").unwrap();
    assert_eq!(integer(&cluster.one(respond(1, 200))), 0);
    assert_eq!(ready(&cluster.rig), [2]);
}

#[test]
fn only_admins_of_a_new_cluster_set_valid_endpoints() {
    let mut old = Rig::new();
    old.follow(&Log::bootstrapped(vec![]).with_cluster_version(11));
    for command in [set(endpoint("api")), respond(1, 200)] {
        assert_refused(
            old.command(2_000_000, command),
            "invalid_argument",
            "upgrade",
        );
    }
    let mut cluster = cluster();
    assert_refused(
        cluster.one(set(endpoint("No Name"))),
        "invalid_argument",
        "name",
    );
    let rule = Rule {
        identity: "ada".into(),
        grant: Grant::Observe,
    };
    let (principal, change) = ("root".into(), PolicyChange::Allow(vec![rule]));
    cluster.one(Command::Policy { principal, change }).unwrap();
    let (principal, change) = ("ada".into(), Box::new(OutboxChange::Pause(None)));
    assert_refused(
        cluster.one(Command::Outbox { principal, change }),
        "permission_denied",
        "",
    );
    assert_eq!(status(&cluster.rig).paused, None);
}

#[test]
fn a_rate_limit_needs_version_14() {
    let limit = || {
        let options = EndpointOptions::from_iter([("rate", "100/s")]);
        operator(OutboxChange::SetEndpointWith(endpoint("api"), options))
    };
    let mut old = Rig::new();
    old.follow(&Log::bootstrapped(vec![]).with_cluster_version(13));
    assert_refused(
        old.command(2_000_000, limit()),
        "invalid_argument",
        "--rate: this cluster has no such option",
    );
    cluster().one(limit()).unwrap();
}

#[test]
fn options_need_version_13_and_only_a_client_that_knows_them_drops_them() {
    let options = EndpointOptions::from_iter([("secret-url", "url")]);
    let set_with = |options| operator(OutboxChange::SetEndpointWith(endpoint("api"), options));
    let mut old = Rig::new();
    old.follow(&Log::bootstrapped(vec![]).with_cluster_version(12));
    assert_refused(
        old.command(2_000_000, set_with(options.clone())),
        "invalid_argument",
        "upgrade",
    );

    let mut cluster = cluster();
    cluster.one(set_with(options.clone())).unwrap();
    assert_refused(
        cluster.one(set(endpoint("api"))),
        "invalid_argument",
        "--secret-url",
    );
    assert_eq!(
        view(&cluster.rig).outbox().endpoint_options().unwrap()["api"],
        options
    );
    assert_eq!(status(&cluster.rig).endpoint, endpoint("api"));
    cluster.one(set_with(EndpointOptions::default())).unwrap();
    assert!(
        view(&cluster.rig)
            .outbox()
            .endpoint_options()
            .unwrap()
            .is_empty()
    );
    cluster.one(set(endpoint("api"))).unwrap();
}

fn pauses(rig: &Rig) -> Vec<Option<Pause>> {
    let endpoints = view(rig).outbox().endpoints().unwrap();
    endpoints.iter().map(|status| status.paused).collect()
}

#[test]
fn a_pause_of_all_covers_later_endpoints_and_can_end_for_one() {
    let (mut cluster, paused) = (cluster(), Some(Pause::Operator));
    let api = || Some("api".to_owned());
    for (change, expected) in [
        (OutboxChange::Pause(api()), &[paused][..]),
        (OutboxChange::SetEndpoint(endpoint("api")), &[paused]),
        (OutboxChange::Pause(None), &[paused]),
        (
            OutboxChange::SetEndpoint(endpoint("later")),
            &[paused, paused],
        ),
        (OutboxChange::Resume(api()), &[None, paused]),
        (OutboxChange::Pause(None), &[paused, paused]),
        (OutboxChange::Resume(None), &[None, None]),
    ] {
        let before = view(&cluster.rig).outbox().version().settings;
        cluster.one(operator(change.clone())).unwrap();
        assert_eq!(pauses(&cluster.rig), expected, "{change:?}");
        assert_ne!(view(&cluster.rig).outbox().version().settings, before);
    }
}

/// A new cluster with the state of this one, and whether it says that it is paused.
fn restored(cluster: &mut Cluster) -> (Rig, bool) {
    let snapshot = |rig: &Rig| {
        let reader = rig.machine.snapshot().unwrap().unwrap();
        (reader.position(), reader.map(|chunk| Ok(chunk.unwrap())))
    };
    cluster.checkpoint();
    let (position, chunks) = snapshot(&cluster.rig);
    let begin = Position {
        index: position.index + Position::SKIPPED_BY_RESTORE,
        ..position
    };
    let (disk, own) = (Disk::default(), Arc::new(Engine::clone(&engine())));
    let is_paused = restore(own, disk.clone(), position, begin, chunks, "new", b"").unwrap();
    let rig = Rig::on(disk);
    let [old, new] = [&cluster.rig, &rig].map(|rig| {
        let (position, chunks) = snapshot(rig);
        check_snapshot(position, chunks).unwrap().contents
    });
    assert_eq!(old, new);
    (rig, is_paused)
}

#[test]
fn a_restored_cluster_is_paused_and_keeps_the_keys_of_its_requests() {
    let mut cluster = cluster();
    cluster.call("post api - a").unwrap();
    cluster
        .one(operator(OutboxChange::Resume(Some("api".into()))))
        .unwrap();
    let (mut rig, is_paused) = restored(&mut cluster);
    assert!(is_paused);
    assert_eq!(pauses(&rig), [Some(Pause::Restored)]);
    assert_eq!(listed(&rig, false), listed(&cluster.rig, false));
    rig.command(cluster.time, operator(OutboxChange::Resume(None)))
        .unwrap();
    assert_eq!(pauses(&rig), [None]);
}

#[test]
fn a_move_pauses_the_outbox_once_and_only_if_it_has_endpoints() {
    let (mut used, mut unused) = (cluster(), Cluster::new(vec![]));
    used.one(Command::PauseMoved { after: u64::MAX }).unwrap();
    assert_eq!(pauses(&used.rig), [Some(Pause::Restored)]);
    used.one(operator(OutboxChange::Resume(None))).unwrap();
    unused.one(Command::PauseMoved { after: u64::MAX }).unwrap();
    unused.one(set(endpoint("api"))).unwrap();
    for mut cluster in [used, unused] {
        cluster.one(Command::PauseMoved { after: 0 }).unwrap();
        assert_eq!(pauses(&cluster.rig), [None]);
        cluster
            .one(Command::PauseMoved { after: u64::MAX })
            .unwrap();
        assert_eq!(pauses(&cluster.rig), [Some(Pause::Restored)]);
    }
}

#[test]
fn a_restored_cluster_without_endpoints_is_not_paused() {
    let (mut rig, is_paused) = restored(&mut Cluster::new(vec![]));
    rig.command(9_000_000, set(endpoint("api"))).unwrap();
    assert_eq!((is_paused, pauses(&rig)), (false, vec![None]));
}

/// Whether the first attempt of a request is logged, and whether it may have had others.
fn attempts(rig: &Rig, id: RequestId) -> (bool, bool) {
    let times = view(rig).outbox().attempt_times("api", id).unwrap();
    (times.first.is_some(), times.unlogged_since.is_some())
}

fn first_attempt(id: RequestId) -> Command {
    let endpoint = "api".into();
    Command::FirstAttempt { endpoint, id }
}

#[test]
fn the_state_knows_which_requests_were_never_sent_until_a_restore_or_move() {
    let mut cluster = cluster();
    cluster.call("post api - a").unwrap();
    cluster.call("post api - b").unwrap();
    cluster.one(first_attempt(1)).unwrap();
    let first = view(&cluster.rig).outbox().attempt_times("api", 1).unwrap();
    cluster.time += 1_000_000_000;
    cluster.one(first_attempt(1)).unwrap();
    cluster.one(operator(OutboxChange::Resume(None))).unwrap();
    assert_eq!(
        view(&cluster.rig).outbox().attempt_times("api", 1).unwrap(),
        first
    );
    assert_eq!(
        [1, 2].map(|id| attempts(&cluster.rig, id)),
        [(true, false), (false, false)]
    );

    let (mut rig, _) = restored(&mut cluster);
    rig.command(cluster.time, operator(OutboxChange::Resume(None)))
        .unwrap();
    assert_eq!(attempts(&rig, 2), (false, true));

    cluster.one(respond(1, 200)).unwrap();
    cluster.one(first_attempt(1)).unwrap();
    assert_eq!(attempts(&cluster.rig, 1), (false, false));

    let after = u64::MAX;
    cluster.one(Command::PauseMoved { after }).unwrap();
    cluster.call("post api - c").unwrap();
    cluster.one(operator(OutboxChange::Resume(None))).unwrap();
    assert_eq!(
        [2, 3].map(|id| attempts(&cluster.rig, id)),
        [(false, true), (false, false)]
    );
}

#[test]
fn a_request_that_is_too_old_for_its_first_attempt_is_kept_from_its_handler() {
    let mut cluster = cluster();
    cluster.call("post api - a").unwrap();
    cluster.call("post api - b").unwrap();
    cluster.one(first_attempt(1)).unwrap();
    for id in [1, 2] {
        let Command::Respond(mut delivery) = respond(id, 0) else {
            unreachable!()
        };
        delivery.attempts = 0;
        cluster.one(Command::Respond(delivery)).unwrap();
        assert_eq!(status(&cluster.rig).failed, id - 1);
    }
    cluster
        .one(operator(OutboxChange::Resend(selected(&[2]))))
        .unwrap();
    assert_eq!(ready(&cluster.rig), [2]);
}

#[test]
fn a_failed_request_is_sent_again_after_a_day_only_if_duplicates_are_allowed() {
    let mut cluster = cluster();
    cluster.call("post api - -").unwrap();
    cluster.batch(vec![first_attempt(1), respond(1, 0), retry(&[1])]);
    assert_eq!(attempts(&cluster.rig, 1), (false, true));
    cluster.one(respond(1, 0)).unwrap();

    cluster.time += 24 * 3_600 * 1_000_000_000;
    assert_refused(cluster.one(retry(&[1])), "", "--allow-duplicates");
    assert_eq!(status(&cluster.rig).failed, 1);
    let before = cluster.time;
    cluster
        .one(operator(OutboxChange::Resend(selected(&[1]))))
        .unwrap();
    assert_eq!(ready(&cluster.rig), [1]);
    let times = view(&cluster.rig).outbox().attempt_times("api", 1).unwrap();
    assert!(times.unlogged_since >= Some(before), "{times:?}");
}
