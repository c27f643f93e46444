//! The rate limit.

use super::*;

fn limit(rig: &Rig, rate: Option<&str>) {
    let options = rate.map(|rate| (EndpointOptions::RATE, rate));
    rig.order(|orders| orders.options = Arc::new(options.into_iter().collect()));
}

/// The most attempts within so many milliseconds.
fn busiest(rig: &Rig, window_ms: u128) -> usize {
    let times = rig.times();
    let within =
        |(first, at): (usize, &u128)| times.partition_point(|it| *it <= at + window_ms) - first;
    times.iter().enumerate().map(within).max().unwrap()
}

#[tokio::test(start_paused = true)]
async fn no_window_exceeds_the_rate_with_retries_and_after_idle_times() {
    for (rate, attempts, window_ms) in [
        ("3/s", 3, 1_000),
        ("600/m", 600, 60_000),
        ("2000/s", 2_000, 1_000),
    ] {
        let rig = Rig::start(endpoint(), by_path);
        limit(&rig, Some(rate));
        rig.add(1, "/bad");
        for _ in 0..2 {
            rig.add(2 * attempts, "/good");
            pass(5 * window_ms).await;
        }
        assert_eq!(rig.counts().1, 4 * attempts, "{rate}");
        let most = busiest(&rig, window_ms.into());
        assert!(
            (attempts * 97 / 100..=attempts).contains(&most),
            "{rate}: {most}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_checkout_gets_the_next_turn_and_the_limit_can_be_changed_and_removed() {
    let rig = Rig::start(endpoint(), |_| Status(200));
    limit(&rig, Some("1/h"));
    rig.add(1_000, "/monthly");
    pass(60_000).await;
    rig.add(1, "/checkout");
    pass(60_000).await;
    assert_eq!(rig.counts(), (1, 1));
    limit(&rig, Some("1/m"));
    pass(59_000).await;
    assert_eq!(rig.counts(), (2, 2));
    assert!(rig.world().sent[1].1.url.ends_with("/checkout"));
    limit(&rig, None);
    pass(1_000).await;
    assert_eq!(rig.counts(), (1_001, 1_001));
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_waits_one_interval_and_a_cut_off_one_stops() {
    let rig = Rig::take_over(endpoint(), |_| Status(200), Some(Instant::now()));
    limit(&rig, Some("1/s"));
    rig.add(100, "/");
    pass(1_000).await;
    assert_eq!(rig.counts().0, 0);
    pass(500).await;
    rig.world().is_leader = false;
    pass(10_000).await;
    assert_eq!(rig.counts().0, 1);
    rig.world().is_leader = true;
    pass(500).await;
    assert_eq!(rig.counts().0, 2);
}

#[tokio::test(start_paused = true)]
async fn logging_first_attempts_keeps_the_rate_and_lets_no_waiting_request_expire() {
    for (rate, count, within_ms) in [("1000/s", 1_000, 1_100), ("1/h", 30, 30 * HOUR_MS)] {
        let rig = Rig::start(endpoint(), |_| Status(200));
        rig.world().logging_takes = Some(Duration::from_millis(5));
        limit(&rig, Some(rate));
        rig.add(count, "/");
        pass(within_ms / 2).await;
        assert!(rig.world().attempt_times.len() <= count * 7 / 10, "{rate}");
        pass(within_ms / 2).await;
        assert_eq!(rig.counts(), (count, count), "{rate}");
    }
}
