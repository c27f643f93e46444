//! Tests the plugin `timeseries` in hostd's machine.

use std::time::Duration;

use hostd_testing::{Host, Limits, Reply, component, host};

mod model;

#[test]
fn scripts() {
    hostd_testing::scripts!("tests/scripts");
}

fn stat(host: &mut Host, name: &str) -> Reply {
    let Ok(Reply::Map(stats)) = host.call("stats", &[]) else {
        panic!("they are a map");
    };
    let found = stats
        .into_iter()
        .find(|(key, _)| *key == Reply::Text(name.into()));
    found.expect("it is there").1
}

#[test]
fn many_old_points_are_removed_in_small_steps() {
    let mut host = host!();
    host.call("retain", &["1h"]).unwrap();
    for point in 0..2_500 {
        host.set_checkpoints(point == 2_499);
        let measurement = format!("m{}", point % 3);
        host.call("write", &[&measurement, "now", &format!("n={point}")])
            .unwrap();
    }
    host.advance(Duration::from_mins(30));
    host.call("write", &["m0", "now", "n=late"]).unwrap();
    assert_eq!(stat(&mut host, "num_points"), Reply::Integer(2_501));
    let mut steps = 0;
    while stat(&mut host, "num_points") != Reply::Integer(1) {
        let due = host.next_timer().expect("there are old points");
        host.advance(Duration::from_nanos(due - host.now()));
        assert!(host.fuel() < 1_000_000, "a step took {}", host.fuel());
        steps += 1;
    }
    // The first measurement's points are a little older than the others, which need three steps.
    assert_eq!(steps, 4);
    assert_eq!(stat(&mut host, "num_measurements"), Reply::Integer(1));
    host.advance(Duration::from_hours(2));
    assert_eq!(stat(&mut host, "num_points"), Reply::Integer(0));
    assert_eq!(host.next_timer(), None);
}

#[test]
fn a_day_with_a_point_each_second_is_summarized_in_one_call() {
    // A tenth of the points with a tenth of the fuel, because writing all points would take long.
    let limits = Limits {
        fuel_per_command: Limits::default().fuel_per_command / 10,
        ..Limits::default()
    };
    let mut host = Host::with_limits(&component(env!("CARGO_MANIFEST_DIR")), limits);
    for second in 0..8_640 {
        host.set_checkpoints(second == 8_639);
        let time = (host.now() / 1_000_000_000 + 1) * 1_000_000_000;
        host.advance(Duration::from_nanos(time - host.now()));
        let fields = format!("usage={}.5,host=a", second % 100);
        host.call("write", &["cpu", "now", &fields]).unwrap();
    }
    let lines = host.call("summarize", &["cpu", "usage", "-24h", "now", "24h"]);
    assert!(lines.is_ok(), "{lines:?}");
}

#[test]
fn points_have_dates_and_expire_by_elapsed_time() {
    const DAY: u64 = 86_400;
    let mut host = host!();
    host.call("retain", &["2d"]).unwrap();
    host.call("write", &["door", "now", "open=0"]).unwrap();
    // The dates jump a year ahead, but no point becomes older by that.
    host.correct_dates(365 * DAY as i64);
    host.advance(Duration::from_hours(24));
    assert_eq!(stat(&mut host, "num_points"), Reply::Integer(1));
    host.call("write", &["door", "now", "open=1"]).unwrap();
    let date = host.now() / 1_000_000_000 + 365 * DAY;
    let midnight = date / DAY * DAY * 1_000_000_000;
    let lines = host.call("summarize", &["door", "open", "-1h", "now", "24h"]);
    let expected = format!("door {midnight} count=1,min=1,max=1,mean=1");
    assert_eq!(lines, Ok(Reply::Array(vec![Reply::Text(expected)])));
    host.advance(Duration::from_hours(25));
    assert_eq!(stat(&mut host, "num_points"), Reply::Integer(1));
}
