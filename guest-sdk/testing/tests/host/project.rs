//! Scripts, tests in Rust and the fuzzer use the project's `app.toml`.

use std::fs;

use hostd_testing::fuzz::{Options, Report, fuzz};
use hostd_testing::{component, run_script};
use tempfile::TempDir;

use super::fixture;

const BANK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../plugins/recipes/bank");

/// A directory with an `app.toml` that has these lines after its name.
fn project(declared: &str) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let text = format!("name = 'app'\n{declared}");
    fs::write(directory.path().join("app.toml"), text).unwrap();
    directory
}

/// The outcomes of a script's lines.
fn outcomes(component: &[u8], project: &TempDir, lines: &str) -> Result<Vec<String>, String> {
    let script = project.path().join("it.script");
    fs::write(&script, format!("{lines}\n---\n")).unwrap();
    let now = run_script(component, script)
        .map_err(|it| it.to_string())?
        .now;
    let outcomes = now.split_once("---\n").unwrap().1.lines();
    Ok(outcomes
        .map(|it| it.split(';').next().unwrap().to_owned())
        .collect())
}

#[test]
fn calls_of_a_script_are_judged_by_the_declared_rules() {
    let rules = "rules = ['jwt:* exact call bank.open {subject}', 'default call bank.balance']\nplugins.bank.path = '.'";
    let lines = "> open bob 5\nend-user ada\n> open ada 1\n> open eve 1\n> balance ada\nlive balance ada\n\
                 caller default\n> balance bob\n> open eve 1";
    let expected = [
        "OK",
        "OK",
        "(error) permission_denied 'jwt:ada' may not call bank.open on eve",
        "(error) permission_denied 'jwt:ada' may not call bank.balance on ada",
        "(error) permission_denied 'jwt:ada' may not call bank.balance on ada",
        "(integer) 5",
        "(error) permission_denied 'default' may not call bank.open on eve",
    ];
    assert_eq!(
        outcomes(&component(BANK), &project(rules), lines).unwrap(),
        expected
    );

    // As in a cluster, end users get nothing without a rule.
    let open = outcomes(
        &component(BANK),
        &project("plugins.bank.path = '.'"),
        "end-user ada\n> open ada 1",
    );
    assert!(open.unwrap()[0].contains("permission_denied"));
}

#[test]
fn script_begins_with_the_declared_plugins_settings_limits_and_endpoints() {
    let project = project(
        "plugins.charges.path = '.'\n\
         plugins.tariff = { path = 'tariff.wasm', settings = { fee = 1, api_key.env = 'NOT_SET' }, limits.keys_max = 0 }\n\
         endpoints.payments = { plugin = 'charges', url.env = 'NOT_SET', max-backlog = 1 }\n\
         env.dev.plugins.tariff.settings.fee = 7",
    );
    fs::write(project.path().join("tariff.wasm"), fixture("tariff")).unwrap();
    // The first two lines are those of a script that is older than the file.
    let lines = "install ./tariff.wasm\nendpoint payments\n> quote\n> charge\n> pay 1 5\n> pay 2 5";
    let found = outcomes(&fixture("charges"), &project, lines).unwrap();
    assert_eq!(found[..2], ["1) (integer) 7", "2) (integer) 10"]);
    assert!(
        found[2].contains("no_space") && found[3] == "OK" && found[4].contains("no_space"),
        "{found:?}"
    );
}

#[test]
fn settings_that_an_older_version_cannot_take_come_with_the_upgrade() {
    let project = project("plugins.tariff = { path = '.', settings = { fee = 7, hold = '1h' } }");
    fs::write(project.path().join("old.wasm"), fixture("tariff")).unwrap();
    let found = outcomes(
        &fixture("tariff-next"),
        &project,
        "from ./old.wasm\n> quote\nupgrade .\nsettings",
    )
    .unwrap();
    assert_eq!(found[..2], ["1) (integer) 7", "2) (integer) 10"]);
    assert!(
        found[3].starts_with("hold") && !found[3].contains("default"),
        "{found:?}"
    );
}

#[test]
fn mistake_in_the_file_fails_a_script_with_its_line() {
    for (declared, why) in [
        (
            "[plugins.tariff]\npath = '.'\nsettings.fees = 1",
            "app.toml:4: unknown setting `fees`; did you mean `fee`?",
        ),
        (
            "[plugins.tarif]\npath = '.'",
            "does not declare the plugin `tariff`",
        ),
    ] {
        let error = outcomes(&fixture("tariff"), &project(declared), "> quote").unwrap_err();
        assert!(error.contains(why), "{error}");
    }
}

fn fuzzed(component: &[u8], declared: &str, steps: u64) -> Report {
    let (project, mut options) = (project(declared), Options::default());
    options.directory = project.path().into();
    fuzz(component, &options, &mut |it| it.steps < steps).unwrap()
}

#[test]
fn fuzzer_calls_as_the_declared_identities() {
    let report = fuzzed(
        &fixture("audited"),
        "rules = ['teller call audited.*']\nplugins.audited.path = '.'",
        2_000,
    );
    let finding = report.finding.unwrap();
    assert!(
        finding.is_reproduced && finding.lines.contains(&"caller teller".into()),
        "{finding:?}"
    );
}

#[test]
fn fuzzer_names_the_commands_that_only_admins_may_call() {
    let rules = "rules = ['ops admin', 'jwt:* exact call bank.open {subject}', 'webhook:x write /', 'auditor read a']";
    let report = fuzzed(
        &component(BANK),
        &format!("{rules}\nplugins.bank.path = '.'"),
        0,
    );
    assert_eq!(report.closed_commands, ["transfer"]);
}
