//! Tests a plugin that misbehaves, in the way that authors test their own plugins. The modules test parts of
//! the SDK that need a machine.

mod fuzz;
mod jobs;
mod migration;
mod others;
mod ownership;
mod passwords;
mod project;
mod settings;
mod tenants;
mod triggers;

use std::sync::Arc;
use std::time::Duration;

use hostd_testing::{Host, RejectionCode, Reply, component};

const SECOND: Duration = Duration::from_secs(1);

fn fixture(name: &str) -> Arc<[u8]> {
    let fixtures = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures");
    component(format!("{fixtures}/{name}"))
}

fn hostile() -> Host {
    Host::new(&fixture("hostile"))
}

fn integers(numbers: &[i64]) -> Reply {
    Reply::Array(numbers.iter().copied().map(Reply::Integer).collect())
}

#[test]
fn a_static_is_lost_after_every_command_and_the_state_stays() {
    let mut host = hostile();
    for calls in 1..=3 {
        assert_eq!(host.call("count", &[]), Ok(integers(&[1, calls])));
    }
}

/// Runs a script with these calls and outcomes.
fn script(plugin: &str, text: &str) -> std::io::Result<hostd_testing::Transcript> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    hostd_testing::run_script(&fixture(plugin), &file)
}

#[test]
fn a_script_fails_if_its_outcomes_depend_on_kept_memory() {
    let stale = "> put k 1\n> read-cached k\n> put k 2\n> read-cached k\n---\n";
    for (calls, difference) in [
        ("> count\n> count\n---\n", "+1) (integer) 2"),
        (stale, "-\"2\""),
    ] {
        let error = script("hostile", calls).unwrap_err().to_string();
        assert!(
            error.contains("with kept memory") && error.contains(difference),
            "{error}"
        );
    }
    script("hostile", "> count\n> draw\n> draw\n---\n").unwrap();
    let reset = script("caller", "> run count\n> run count\n---\n").unwrap();
    assert_eq!(reset.now.matches("(integer) 1").count(), 2, "{}", reset.now);
}

#[test]
fn a_restart_keeps_the_state() {
    let mut host = hostile();
    host.call("put", &["key", "value"]).unwrap();
    let digest = host.digest();
    host.restart();
    assert_eq!(host.digest(), digest);
    assert_eq!(
        host.call("get", &["key"]),
        Ok(Reply::Bytes(b"value".to_vec()))
    );
}

#[test]
fn random_numbers_are_equal_in_each_run_and_differ_by_seed() {
    let draw = |seed| {
        let mut host = hostile();
        host.reseed(seed);
        host.call("draw", &[]).unwrap()
    };
    assert_eq!(draw(1), draw(1));
    assert_ne!(draw(1), draw(2));
}

#[test]
fn time_moves_only_when_the_test_advances_it() {
    let mut host = hostile();
    let start = host.now();
    host.call("put", &["a", "1"]).unwrap();
    host.call("put", &["b", "2"]).unwrap();
    assert!(host.now() - start < 10);
    host.advance(SECOND);
    assert!((1_000_000_000..1_000_000_010).contains(&(host.now() - start)));
}

#[test]
fn timers_fire_when_they_are_due_and_not_before() {
    let mut host = hostile();
    host.call("timer", &["early", "500"]).unwrap();
    host.call("timer", &["late", "1500"]).unwrap();
    host.call("timer", &["never", "500"]).unwrap();
    host.call("cancel", &["never"]).unwrap();
    assert_eq!(host.advance(Duration::from_millis(499)), 0);
    assert_eq!(host.advance(Duration::from_millis(501)), 1);
    assert_eq!(host.call("woken", &[]), Ok(Reply::Integer(1)));
    assert_eq!(host.advance(SECOND), 1);
    assert_eq!(host.next_timer(), None);
}

#[test]
fn a_handler_that_fails_loses_its_writes_and_can_be_retried() {
    for id in ["panic", "reject"] {
        let mut host = hostile();
        host.call("timer", &[id, "1"]).unwrap();
        host.call("timer", &["good", "2"]).unwrap();
        assert_eq!(host.advance(SECOND), 2, "{id}");
        assert_eq!(host.call("woken", &[]), Ok(Reply::Integer(1)), "{id}");
        assert_eq!(host.failed_timers()[0].name(), id);
        assert_eq!(host.retry_timers(), 1, "{id}");
        assert_eq!(host.advance(SECOND), 1, "{id}");
        assert_eq!(host.failed_timers()[0].attempts, 2, "{id}");
    }
}

#[test]
#[should_panic(expected = "each must be set to a later time")]
fn timers_that_never_stop_are_reported() {
    let mut host = hostile();
    host.call("timer", &["again", "1"]).unwrap();
    host.advance(SECOND);
}

#[test]
fn only_commands_that_took_effect_publish_events() {
    let mut host = hostile();
    host.call("publish", &["2", "3"]).unwrap();
    host.call("reject", &[]).unwrap_err();
    host.call("panic", &[]).unwrap_err();
    let events = host.events();
    let topics: Vec<_> = events.iter().map(|event| &*event.topic).collect();
    assert_eq!(topics, ["hostile/0", "hostile/1"]);
    assert!(host.events().is_empty());
}

#[test]
fn a_command_that_fails_writes_nothing() {
    let mut host = hostile();
    let before = host.call("list", &[]);
    for command in [
        "panic",
        "reject",
        "miss",
        "recurse-forever",
        "write-out-of-bounds",
    ] {
        assert!(host.call(command, &[]).is_err(), "{command}");
        assert_eq!(host.call("list", &[]), before, "{command}");
        assert_eq!(host.next_timer(), None, "{command}");
    }
}

#[test]
fn a_query_cannot_write_even_without_the_sdk() {
    let mut host = hostile();
    for command in [
        "read-put",
        "read-write-batch",
        "read-delete",
        "read-set-timer",
        "read-publish",
    ] {
        let rejection = host.call(command, &[]).unwrap_err();
        assert_eq!(rejection.code, RejectionCode::ReadOnly, "{command}");
    }
    assert_eq!(host.call("list", &[]), Ok(Reply::Array(vec![])));
}

#[test]
fn fuel_shows_the_cost_of_a_command() {
    let mut host = hostile();
    host.call("spin", &["1000"]).unwrap();
    let little = host.fuel();
    host.call("spin", &["100000"]).unwrap();
    assert!(host.fuel() > 50 * little, "{little} {}", host.fuel());
}

#[test]
#[should_panic(expected = "this is no plugin")]
fn a_file_that_is_no_plugin_is_refused() {
    Host::new(b"\0asm");
}

#[test]
fn a_script_that_notepad_has_named_is_not_skipped() {
    let directory = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("names-of-scripts");
    std::fs::create_dir_all(&directory).unwrap();
    let files = ["a.script", "b.script.txt", "c.txt", "d.script~"].map(|name| directory.join(name));
    for file in &files {
        std::fs::write(file, "").unwrap();
    }
    assert_eq!(hostd_testing::scripts_in(directory).unwrap(), files[..2]);
}
