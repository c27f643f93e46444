//! Calls of other plugins and requests to endpoints, in scripts and in Rust.

use std::path::{Path, PathBuf};

use hostd_testing::{
    Host, Limits, Outcome, RejectionCode, Reply, RequestState, run_script, run_scripts,
};

use crate::fixture;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Runs the scripts of a fixture, and checks that a page shows its code and one of its scripts as they are.
fn assert_example(page: &str, name: &str, script: &str) {
    let directory = root().join("tests/fixtures").join(name);
    run_scripts(&fixture(name), directory.join("tests/scripts"));
    let read = |file: PathBuf| std::fs::read_to_string(file).unwrap();
    let page = read(root().join(page));
    let code = read(directory.join("src/lib.rs"));
    let code = &code[code.find("use hostd_sdk").unwrap()..];
    assert!(page.contains(code), "the page has other code than {name}");
    let script = read(directory.join("tests/scripts").join(script));
    assert!(
        page.contains(&script),
        "the page has another script than {name}"
    );
}

#[test]
fn strict_routes_take_forms_and_refuse_mistakes() {
    let scripts = root().join("tests/fixtures/forms/tests/scripts");
    run_scripts(&fixture("forms"), scripts);
}

#[test]
fn the_example_of_calls_works() {
    assert_example(
        "docs/reference/plugins/calls.md",
        "desk",
        "a_visitor_gets_a_number.script",
    );
}

#[test]
fn the_example_of_the_outbox_works() {
    assert_example(
        "docs/reference/plugins/outbox.md",
        "charges",
        "an_order_is_charged.script",
    );
}

#[test]
fn decimals_uuids_ranks_and_defaults_follow_their_script() {
    let scripts = root().join("tests/fixtures/sales/tests/scripts");
    run_scripts(&fixture("sales"), scripts);
}

#[test]
fn partial_indexes_and_those_that_ignore_case_follow_their_script() {
    let scripts = root().join("tests/fixtures/members/tests/scripts");
    run_scripts(&fixture("members"), scripts);
}

#[test]
fn logins_follow_their_script() {
    let scripts = root().join("tests/fixtures/accounts/tests/scripts");
    run_scripts(&fixture("accounts"), scripts);
}

#[test]
fn a_plugin_that_is_not_found_says_what_to_do() {
    let script = Path::new(env!("CARGO_TARGET_TMPDIR")).join("missing_plugins.script");
    std::fs::write(
        &script,
        "! install nothing\n! install ./nothing.wasm\n---\n",
    )
    .unwrap();
    let now = run_script(&fixture("desk"), &script).unwrap().now;
    assert!(
        now.starts_with("! install nothing\n! install ./nothing.wasm\n---\n"),
        "{now}"
    );
    assert!(
        now.contains("such as ../nothing\n") && now.contains("is relative to"),
        "{now}"
    );
}

#[test]
fn a_request_ends_once_and_keeps_its_key_when_it_is_retried() {
    let mut host = Host::new(&fixture("charges"));
    host.add_endpoint("payments").unwrap();
    host.call("pay", &["7", "900"]).unwrap();
    let request = host.requests().remove(0);
    assert!(host.fail(&request).is_err());
    assert_eq!(
        host.failed_requests("payments")[0].state,
        RequestState::DeliveryFailed
    );
    assert_eq!(host.retry_request("payments", request.id), Ok(Reply::Nil));
    assert_eq!(host.requests(), std::slice::from_ref(&request));
    assert_eq!(host.respond(&request, 402, ""), Ok(Reply::Ok));
    let again = host.respond(&request, 200, r#"{"id": "ch_1"}"#);
    assert_eq!(again.unwrap_err().code, RejectionCode::NotFound);
    assert_eq!(
        host.call("status", &["7"]),
        Ok(Reply::Text("declined".into()))
    );
}

/// The outcome of a read of the fixture `caller`, and what the test has printed.
fn look(host: &mut Host, script: &str) -> (Outcome, String) {
    let file = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_writer(file.reopen().unwrap());
    let words: Vec<_> = script.split(' ').collect();
    let outcome =
        tracing::subscriber::with_default(subscriber.finish(), || host.call("look", &words));
    (outcome, std::fs::read_to_string(file).unwrap())
}

#[test]
fn a_read_of_a_plugin_with_calls_prints_its_log_once() {
    let (_, log) = look(&mut Host::new(&fixture("caller")), "panic");
    assert_eq!(log.matches("as asked").count(), 1, "{log}");
}

#[test]
fn a_read_that_is_too_long_for_a_write_says_that_its_calls_are_left_out() {
    let limits = Limits {
        fuel_per_command: 2_000_000,
        ..Limits::default()
    };
    let mut host = Host::with_limits(&fixture("caller"), limits);
    for (times, calls) in [(1, 1), (10_000, 0)] {
        let script = format!("try ticket.ticket [ ] repeat {times} [ who ]");
        let (outcome, log) = look(&mut host, &script);
        assert!(
            outcome.is_ok() && !log.contains("ERROR"),
            "{outcome:?} {log}"
        );
        assert_eq!(host.calls().len(), calls);
        assert_eq!(log.contains("`calls` leaves out"), calls == 0, "{log}");
    }
}

#[test]
fn a_plugin_imports_only_what_it_uses() {
    let imports = |component: &[u8]| {
        ["calls", "outbox", "typed"].map(|interface| {
            let name = format!("hostd:plugin/{interface}@");
            component
                .windows(name.len())
                .any(|bytes| bytes == name.as_bytes())
        })
    };
    assert_eq!(imports(&fixture("desk")), [true, false, true]);
    assert_eq!(imports(&fixture("charges")), [false, true, true]);
    assert_eq!(imports(&hostd_testing::plugin("ticket")), [false; 3]);
}

#[test]
fn an_unknown_query_parameter_is_refused() {
    let answer = Host::new(&fixture("web")).http("GET", "/count?mx=1", &[], "");
    let refusal = answer.unwrap_err().message;
    assert!(refusal.contains("mx"), "{refusal}");
}
