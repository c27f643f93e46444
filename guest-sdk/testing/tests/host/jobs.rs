//! Work in steps, with the plugin `poll`. Its job adds the numbers from a given one down to 1 to a sum.

use std::time::Duration;

use hostd_testing::{Host, Limits, Reply};

use crate::{SECOND, fixture};

/// The time in which each job runs one step.
const STEP: Duration = Duration::from_nanos(1);

fn poll() -> Host {
    let limits = Limits {
        fuel_per_command: 5_000_000,
        ..Limits::default()
    };
    Host::with_limits(&fixture("poll"), limits)
}

fn status(host: &mut Host, sum: &str) -> String {
    match host.call("status", &[sum]) {
        Ok(Reply::Text(text)) => text,
        other => panic!("{other:?}"),
    }
}

#[test]
fn jobs_run_step_by_step_between_commands_and_over_a_restart() {
    let mut host = poll();
    host.call("start", &["a", "4"]).unwrap();
    assert_eq!(status(&mut host, "a"), "Running(4) 0");
    assert_eq!(host.advance(STEP), 1);
    host.call("start", &["b", "2"]).unwrap();
    assert_eq!(host.call("jobs", &[]), Ok(Reply::Text("a b".into())));
    host.restart();
    assert_eq!(host.advance(STEP), 2);
    assert_eq!(status(&mut host, "a"), "Running(2) 7");
    assert_eq!(status(&mut host, "b"), "Running(1) 2");

    assert_eq!(host.advance(SECOND), 3);
    assert_eq!(status(&mut host, "a"), "Idle 10");
    assert_eq!(status(&mut host, "b"), "Idle 3");
    assert_eq!(host.call("jobs", &[]), Ok(Reply::Text(String::new())));
    assert_eq!(host.next_timer(), None);
}

#[test]
fn a_second_start_fails_and_a_cancelled_job_leaves_no_timer() {
    let mut host = poll();
    host.call("start", &["a", "4"]).unwrap();
    host.call("start", &["a", "9"]).unwrap_err();
    assert_eq!(host.advance(STEP), 1);
    let was_there = host.call("cancel", &["a"]).unwrap();
    assert_ne!(host.call("cancel", &["a"]).unwrap(), was_there);
    assert_eq!(host.next_timer(), None);
    assert_eq!(status(&mut host, "a"), "Idle 4");
}

#[test]
fn a_step_that_fails_has_no_effect_and_its_job_can_continue() {
    for how in ["reject", "panic", "loop"] {
        let mut host = poll();
        host.call("start", &["a", "4"]).unwrap();
        host.advance(STEP);
        host.call("fail", &[how]).unwrap();
        assert_eq!(host.advance(SECOND), 1, "{how}");
        host.restart();
        assert_eq!(status(&mut host, "a"), "Failed(3) 4", "{how}");
        assert_eq!(host.call("jobs", &[]), Ok(Reply::Text("a".into())));

        host.call("fail", &["never"]).unwrap();
        host.call("start", &["a", "3"]).unwrap();
        host.advance(SECOND);
        assert_eq!(status(&mut host, "a"), "Idle 10", "{how}");
    }
}

#[test]
fn a_failed_job_is_listed_by_its_key_and_continues_when_it_is_retried() {
    let mut host = poll();
    host.call("start", &["a", "4"]).unwrap();
    host.call("fail", &["panic"]).unwrap();
    assert_eq!(host.advance(SECOND), 1);
    let name = host.failed_timers()[0].name();
    assert!(name.starts_with("job:") && name.ends_with(":a"), "{name}");

    host.call("fail", &["never"]).unwrap();
    assert_eq!(host.retry_timers(), 1);
    assert_eq!(status(&mut host, "a"), "Running(4) 0");
    host.advance(SECOND);
    assert_eq!(status(&mut host, "a"), "Idle 10");
}

#[test]
fn a_script_lists_and_retries_failed_jobs() {
    let script = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("failed_jobs.script");
    let lines = "> start a 4\n> fail reject\nadvance 1s\nfailed\nretry\nfailed\n---\n";
    std::fs::write(&script, lines).unwrap();
    let now = hostd_testing::run_script(&fixture("poll"), &script)
        .unwrap()
        .now;
    assert!(now.contains("\n1 timer\njob:"), "{now}");
    assert!(now.ends_with("\n1 due again\nno failed timers\n"), "{now}");
}

#[test]
fn new_outcomes_that_hide_a_failed_step_are_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let run = |text: &str| {
        std::fs::write(&file, text).unwrap();
        hostd_testing::transcribe(&fixture("poll"), file.path(), true)
    };
    let calls = "> start a 4\n> fail reject\nadvance 1s\n";
    let unblessed = crate::script("poll", &format!("{calls}---\n")).unwrap();
    assert_ne!(unblessed.now, unblessed.written);
    for rest in ["---\n", "> cancel a\nfailed\n---\n"] {
        let error = run(&format!("{calls}{rest}")).unwrap_err().to_string();
        assert!(error.contains("has failed: job:add:a "), "{error}");
    }
    // A script that passes needs no such line.
    let listed = run(&format!("{calls}---\n\nfailed\n---\n")).unwrap().now;
    let unlisted = run(listed.split_once("\nfailed\n").unwrap().0).unwrap();
    assert_eq!(unlisted.now, unlisted.written);
}

#[test]
fn timers_of_the_plugin_are_not_taken_for_steps() {
    let mut host = poll();
    host.call("start-ticks", &["3"]).unwrap();
    let row = b"\x05tick\0\0".as_slice();
    let ids: [&[u8]; 4] = [b"", b"tick", row, &[row, &[0; 16]].concat()];
    for id in ids {
        host.call_bytes("remind", &[id]).unwrap();
    }
    assert_eq!(host.advance(STEP), 5);
    let events = host.events();
    let woken = events.iter().filter(|event| &*event.topic == "woken");
    let woken: Vec<&[u8]> = woken.map(|event| &*event.payload).collect();
    assert_eq!(woken, ids);
    assert_eq!(host.advance(SECOND), 2);
    assert!(host.events().iter().all(|event| &*event.topic == "tick"));
}

#[test]
fn a_job_continues_during_and_after_a_migration_of_its_state() {
    let mut host = poll();
    host.call("start", &["a", "4"]).unwrap();
    host.advance(STEP);
    // These come later, so the migration goes on after it has passed the job.
    host.set_checkpoints(false);
    for number in 0..1000 {
        host.call("start", &[&format!("z{number}"), "1"]).unwrap();
    }
    host.begin_upgrade(&fixture("poll-typed")).unwrap();
    assert_eq!(host.migrate_some(), Ok(true));
    host.advance(STEP);
    while host.migrate_some().unwrap() {}
    assert_eq!(status(&mut host, "a"), "Running(1) 9");
    let again = host.call("start", &["a", "9"]).unwrap_err();
    assert!(again.message.contains("is running"), "{again}");
    host.advance(SECOND);
    assert_eq!(status(&mut host, "a"), "Idle 10");
}

#[test]
fn a_job_without_its_method_does_not_run_another_one() {
    let mut host = poll();
    host.call("start-ticks", &["3"]).unwrap();
    host.upgrade(&fixture("poll-typed")).unwrap();
    assert_eq!(host.advance(SECOND), 1);
    assert!(host.events().is_empty());
}
