//! What a sender does, on tokio's paused clock.

mod oauth;
mod rate;
mod rig;

use self::rig::Answer::{Close, Hang, Refuse, RetryAfter, Status};
use self::rig::{Answer, Rig};
use super::*;
use crate::responses::UNLOGGED_MAX;
use crate::schedule::{SUSPECTS_MAX, WINDOW};

fn endpoint() -> Endpoint {
    Endpoint::new("hook", vec!["http://one/base/".into()])
}

async fn pass(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

fn by_path(url: &str) -> Answer {
    Status(if url.ends_with("/bad") { 500 } else { 200 })
}

#[tokio::test(start_paused = true)]
async fn a_request_leaves_at_once_and_an_idle_sender_does_nothing() {
    let headers = vec![("x-team".into(), "operator".into())];
    let settings = Endpoint {
        headers,
        ..endpoint()
    };
    let rig = Rig::start(settings, |_| Status(302));
    pass(10).await;
    let committed = Instant::now();
    rig.add(1, "/a?b");
    pass(10).await;
    let (at, attempt) = rig.world().sent[0].clone();
    assert_eq!((at, &*attempt.url), (committed, "http://one/base/a?b"));
    assert_eq!(rig.header("idempotency-key").unwrap(), "key-1");
    assert_eq!(rig.header("x-team").unwrap(), "operator");
    assert_eq!(rig.header("x_team"), None);
    assert!(rig.header("user-agent").unwrap().starts_with("hostd/"));
    let reads = rig.world().reads;
    pass(3_600_000).await;
    let world = rig.world();
    assert_eq!((world.reads, world.proposals), (reads, 1));
    assert_eq!(world.logged[0].outcome.as_ref().unwrap().status, 302);
}

#[tokio::test(start_paused = true)]
async fn a_backlog_is_sent_within_the_concurrency_and_logged_in_batches() {
    let rig = Rig::start(endpoint(), |_| Status(200));
    rig.add(6_400, "/");
    pass(1).await;
    assert_eq!(rig.counts(), (64, 0));
    pass(250).await;
    assert_eq!(rig.counts(), (6_400, 6_400));
    assert!(rig.world().proposals <= 200);
}

#[tokio::test(start_paused = true)]
async fn flows_take_turns_and_none_starves() {
    let rig = Rig::start(endpoint(), |_| Status(200));
    rig.add(2_000, "/monthly");
    pass(1).await;
    rig.add(2_000, "/checkout");
    pass(1_000).await;
    assert_eq!(rig.counts(), (4_000, 4_000));
    for pair in rig.world().sent[64..3_900].windows(2) {
        assert_ne!(pair[0].1.url, pair[1].1.url);
    }
}

#[tokio::test(start_paused = true)]
async fn retries_back_off_log_nothing_and_end_as_undelivered() {
    let settings = Endpoint {
        attempts_max: Some(4),
        timeout_ms: 1_000,
        ..endpoint()
    };
    let rig = Rig::start(settings, |_| Hang);
    rig.add(1, "/");
    pass(60_000).await;
    assert_eq!(rig.times(), [0, 1_100, 2_300, 3_700]);
    assert_eq!(rig.header("idempotency-key").unwrap(), "key-1");
    let world = rig.world();
    assert_eq!((world.proposals, world.logged[0].attempts), (1, 4));
    let undelivered = world.logged[0].outcome.as_ref().unwrap_err();
    assert_eq!(undelivered.code, UndeliveredCode::Timeout);
}

#[tokio::test(start_paused = true)]
async fn retry_after_holds_the_whole_endpoint() {
    let rig = Rig::start(endpoint(), |_| RetryAfter(429, "5"));
    rig.add(1, "/");
    pass(10).await;
    rig.world().answer = |_| Status(200);
    rig.add(1, "/");
    pass(10_000).await;
    assert_eq!(rig.times(), [0, 5_002, 5_002]);
}

#[tokio::test(start_paused = true)]
async fn a_dead_endpoint_is_probed_and_comes_back_at_full_speed() {
    let rig = Rig::start(endpoint(), |_| Refuse);
    rig.add(10_000, "/");
    pass(60_000).await;
    let (before, _) = rig.counts();
    pass(60_000).await;
    let in_a_minute = rig.counts().0 - before;
    assert!(in_a_minute <= 61 + 2 * SUSPECTS_MAX, "{in_a_minute}");
    let error = rig.ask(Message::LastError).await.unwrap();
    assert_eq!(error.unwrap(), "cannot connect");
    rig.world().answer = |_| Status(200);
    pass(1_500).await;
    assert_eq!(rig.counts().1, 10_000);
    assert_eq!(rig.ask(Message::LastError).await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn a_run_of_bad_requests_does_not_hold_up_a_new_one() {
    let rig = Rig::start(endpoint(), by_path);
    rig.add(5_000, "/bad");
    pass(10_000).await;
    rig.add(1, "/good");
    pass(4_100).await;
    assert_eq!(rig.counts().1, 1);
}

#[tokio::test(start_paused = true)]
async fn requests_that_time_out_share_the_slots_with_new_ones() {
    let settings = Endpoint {
        concurrency: 1,
        ..endpoint()
    };
    let rig = Rig::start(settings, |url| match by_path(url) {
        Status(500) => Hang,
        good => good,
    });
    rig.add(3, "/bad");
    pass(100_000).await;
    rig.add(1, "/good");
    pass(61_000).await;
    assert_eq!(rig.counts().1, 1);
}

#[tokio::test(start_paused = true)]
async fn more_bad_requests_than_the_window_block_nothing_and_are_not_lost() {
    let rig = Rig::start(endpoint(), by_path);
    for _ in 0..4 * WINDOW {
        rig.add(1, "/bad");
        rig.add(1, "/good");
    }
    pass(1_000).await;
    assert_eq!(rig.counts().1, 4 * WINDOW);
    let all = (0..=8 * WINDOW as u64).collect();
    let in_memory = rig.ask(|it| Message::Tried(all, it)).await.unwrap().len();
    assert!(in_memory < 2 * WINDOW, "{in_memory}");
    rig.world().answer = |_| Status(200);
    pass(5_000).await;
    assert_eq!(rig.counts().1, 8 * WINDOW);
}

#[tokio::test(start_paused = true)]
async fn the_next_url_takes_over_and_stays() {
    let urls = vec!["http://dead".into(), "http://live".into()];
    let rig = Rig::start(Endpoint::new("hook", urls), |url| match url {
        "http://dead" => Refuse,
        _ => Status(200),
    });
    for _ in 0..2 {
        rig.add(2, "");
        pass(1_000).await;
    }
    let world = rig.world();
    let hosts: Vec<_> = world.sent.iter().map(|(_, it)| &it.url[7..]).collect();
    assert_eq!(hosts, ["dead", "dead", "live", "live", "live", "live"]);
}

#[tokio::test(start_paused = true)]
async fn a_refused_response_is_proposed_again_and_not_sent_again() {
    let rig = Rig::start(endpoint(), |_| Status(200));
    rig.world().is_migrating = |path| path == "/migrating";
    rig.add(100, "/migrating");
    pass(60_000).await;
    rig.add(1, "/other");
    pass(10).await;
    assert_eq!(rig.counts(), (101, 1));
    assert!(rig.world().proposals < 50);
    rig.add(2 * UNLOGGED_MAX, "/migrating");
    pass(1_000).await;
    assert!(rig.counts().0 < UNLOGGED_MAX + 100, "sending waits");
    rig.world().is_migrating = |_| false;
    pass(3_000).await;
    let all = 101 + 2 * UNLOGGED_MAX;
    assert_eq!(rig.counts(), (all, all));
}

#[tokio::test(start_paused = true)]
async fn responses_beyond_a_turn_go_into_the_next_entry_without_a_pause() {
    let rig = Rig::start(endpoint(), |_| Status(200));
    rig.world().turn = 1;
    rig.add(50, "/");
    pass(500).await;
    assert_eq!(rig.counts(), (50, 50));
    assert_eq!(rig.world().proposals, 50);
}

#[tokio::test(start_paused = true)]
async fn a_pause_aborts_attempts_and_new_settings_lose_nothing() {
    let rig = Rig::start(endpoint(), |_| Hang);
    rig.add(3, "/");
    pass(10).await;
    // The pause is applied, and its orders have not arrived yet.
    rig.world().version.settings += 1;
    rig.add(1, "/");
    pass(10).await;
    rig.order(|orders| orders.is_paused = true);
    pass(10).await;
    rig.world().answer = |_| Status(200);
    let moved = Endpoint::new("hook", vec!["http://two".into()]);
    rig.order(|orders| orders.endpoint = Arc::new(moved));
    pass(10).await;
    assert_eq!(rig.counts(), (3, 0));
    rig.order(|orders| orders.is_paused = false);
    pass(10).await;
    assert_eq!(rig.counts(), (7, 4));
    assert_eq!(rig.world().sent[3].1.url, "http://two/");
}

#[tokio::test(start_paused = true)]
async fn an_operator_hurries_one_request_and_drops_another() {
    let rig = Rig::start(endpoint(), |_| RetryAfter(503, "600"));
    rig.add(3, "/");
    pass(10).await;
    let tried = rig.ask(|it| Message::Tried([2].into(), it)).await.unwrap();
    assert_eq!((tried.len(), tried[&2].attempts), (1, 1));
    assert_eq!(
        tried[&2].error.as_deref(),
        Some("the endpoint answered 503")
    );
    rig.world().answer = |_| Status(200);
    rig.ask(|done| Message::Hurry([2].into(), done)).await;
    pass(1_000).await;
    assert_eq!(rig.counts(), (4, 1));
    rig.world().ready.remove(&3);
    pass(600_000).await;
    assert_eq!(rig.counts(), (5, 2));
}

#[tokio::test(start_paused = true)]
async fn a_drain_ends_when_all_that_was_sent_is_logged() {
    let rig = Rig::start(endpoint(), |_| Status(200));
    rig.add(100, "/");
    pass(1).await;
    rig.holds.send_replace(1);
    rig.ask(Message::Drain).await;
    assert_eq!(rig.counts(), (64, 64));
    rig.holds.send_replace(0);
    pass(10).await;
    assert_eq!(rig.counts(), (100, 100));
}

/// The paused clock stands still while a file is being read.
#[tokio::test(start_paused = true)]
async fn requests_wait_for_a_missing_secret_and_follow_its_rotation() {
    let settings = Endpoint {
        secret_headers: vec![("authorization".into(), "token".into())],
        signing_secret: Some("signing".into()),
        attempts_max: Some(1),
        ..endpoint()
    };
    let rig = Rig::start(settings, |_| Status(200));
    let write = |name, text| std::fs::write(rig.secrets.path().join(name), text).unwrap();
    write("signing", "whsec_b2xkZXI=\n");
    rig.add(1, "/");
    pass(5_500).await;
    assert_eq!(rig.counts(), (0, 0));
    let error = rig.ask(Message::LastError).await.flatten().unwrap();
    assert!(error.contains("'token'"), "{error}");
    write("token", "Bearer old\n");
    pass(2_000).await;
    assert_eq!(rig.counts(), (1, 1));
    assert_eq!(rig.header("authorization").unwrap(), "Bearer old");
    assert_eq!(rig.header("webhook-id").unwrap(), "key-1");
    assert_eq!(rig.header("webhook-timestamp").unwrap(), "1700000001");
    write("token", "Bearer new\n");
    rig.add(1, "/");
    pass(10).await;
    assert_eq!(rig.header("authorization").unwrap(), "Bearer new");
}

/// The status that ends the only request if the endpoint now answers 409 for a minute, and then 201.
async fn status_after_conflicts(rig: &Rig) -> u16 {
    rig.world().answer = |_| Status(409);
    pass(60_000).await;
    rig.world().answer = |_| Status(201);
    pass(60_000).await;
    rig.world().logged[0].outcome.as_ref().unwrap().status
}

#[tokio::test(start_paused = true)]
async fn a_conflict_is_retried_only_after_an_attempt_of_unknown_outcome() {
    let after = async |first: fn(&str) -> Answer| {
        let rig = Rig::start(endpoint(), first);
        rig.add(1, "/");
        pass(10).await;
        status_after_conflicts(&rig).await
    };
    assert_eq!(after(|_| Hang).await, 201);
    assert_eq!(after(|_| Close).await, 201);
    assert_eq!(after(|_| Answer::CloseLikeRefuse).await, 201);
    assert_eq!(after(|_| Status(504)).await, 201);
    assert_eq!(after(|_| Status(409)).await, 409);
    assert_eq!(after(|_| Status(429)).await, 409);
    assert_eq!(after(|_| Refuse).await, 409);
}

#[tokio::test(start_paused = true)]
async fn conflicts_with_another_sender_end_as_undelivered() {
    let settings = Endpoint {
        attempts_max: Some(3),
        ..endpoint()
    };
    let rig = Rig::start(settings, |_| Status(409));
    rig.world().is_only_sender = false;
    rig.add(1, "/");
    pass(1_000).await;
    assert_eq!(rig.counts(), (3, 1));
    assert!(rig.world().logged[0].outcome.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_forgotten_request_stays_in_doubt() {
    let settings = Endpoint {
        attempts_max: Some(8),
        ..endpoint()
    };
    let rig = Rig::start(settings, by_path);
    for _ in 0..2 * WINDOW {
        rig.add(1, "/bad");
        rig.add(1, "/good");
    }
    pass(1_000).await;
    rig.world().answer = |_| Status(409);
    pass(36_000_000).await;
    let world = rig.world();
    let undelivered = world.logged.iter().filter(|it| it.outcome.is_err());
    assert_eq!(undelivered.count(), 2 * WINDOW);
}

#[tokio::test(start_paused = true)]
async fn an_attempt_that_a_pause_aborts_counts_and_has_an_unknown_outcome() {
    let resumed = async |attempts_max| {
        let settings = Endpoint {
            attempts_max,
            ..endpoint()
        };
        let rig = Rig::start(settings, |_| Hang);
        rig.add(1, "/");
        for is_paused in [true, false] {
            pass(10).await;
            rig.order(|orders| orders.is_paused = is_paused);
        }
        rig
    };
    assert_eq!(status_after_conflicts(&resumed(None).await).await, 201);
    let rig = resumed(Some(1)).await;
    pass(60_000).await;
    assert_eq!(rig.counts(), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn the_first_timeout_names_its_flag_until_the_request_has_ended() {
    let rig = Rig::start(endpoint(), |_| Hang);
    let error = async || rig.ask(Message::LastError).await.flatten();
    rig.add(1, "/slow");
    pass(30_010).await;
    assert!(error().await.unwrap().contains("--attempt-timeout"));
    rig.world().answer = |url| Status(if url.ends_with("/slow") { 409 } else { 200 });
    pass(1_000).await;
    assert!(error().await.unwrap().contains("--attempt-timeout"));
    rig.add(1, "/fast");
    pass(10).await;
    assert!(error().await.unwrap().contains("--attempt-timeout"));
    rig.world().answer = |_| Status(200);
    pass(30_000).await;
    assert_eq!(error().await, None);
}

const HOUR_MS: u64 = 3_600_000;

#[tokio::test(start_paused = true)]
async fn a_request_is_not_sent_before_its_first_attempt_is_logged() {
    let rig = Rig::start(endpoint(), |_| Status(200));
    rig.world().logging_takes = Some(Duration::from_secs(1));
    rig.add(1, "/");
    pass(900).await;
    assert_eq!(rig.counts(), (0, 0));
    pass(200).await;
    assert_eq!(rig.counts(), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn after_a_long_pause_only_requests_that_cannot_have_arrived_are_sent() {
    let rig = Rig::start(endpoint(), |url| {
        if url.ends_with("/lost") {
            Close
        } else {
            Refuse
        }
    });
    rig.add(1, "/lost");
    rig.add(1, "/refused");
    pass(10).await;
    rig.order(|orders| orders.is_paused = true);
    rig.add(1, "/waiting");
    pass(48 * HOUR_MS).await;
    rig.world().answer = |_| Status(200);
    rig.order(|orders| orders.is_paused = false);
    pass(1_000).await;
    assert_eq!(rig.counts(), (4, 3));
    for delivery in &rig.world().logged {
        assert_eq!(delivery.outcome.is_ok(), delivery.id != 1, "{delivery:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_time_for_retries_counts_from_an_earlier_leaders_first_attempt() {
    let rig = Rig::start(endpoint(), |_| Status(500));
    rig.world().attempt_times.entry(1).or_default().first = Some(0);
    pass(22 * HOUR_MS).await;
    rig.add(1, "/");
    pass(HOUR_MS - 1_000).await;
    let (attempts, logged) = rig.counts();
    assert!(attempts > 100 && logged == 0);
    pass(2_000).await;
    assert_eq!(rig.counts(), (attempts, 1));
    let why = rig.world().logged[0].outcome.clone().unwrap_err();
    assert_eq!(why.code, UndeliveredCode::Status);
}

#[tokio::test(start_paused = true)]
async fn an_old_request_of_an_earlier_cluster_ends_without_a_logged_attempt() {
    let rig = Rig::start(endpoint(), |_| Status(200));
    rig.world()
        .attempt_times
        .entry(1)
        .or_default()
        .unlogged_since = Some(0);
    pass(24 * HOUR_MS).await;
    rig.add(1, "/");
    pass(1_000).await;
    assert_eq!(rig.counts(), (0, 1));
    let world = rig.world();
    assert_eq!(
        (world.logged[0].attempts, world.attempt_times[&1].first),
        (0, None)
    );
}
