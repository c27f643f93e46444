//! Looks for known vulnerabilities of dependencies, with cargo-deny.
//!
//! The database of advisories is on the network and changes without a change here. If it cannot be reached, the copy of an
//! earlier run is used. If there is none either, or it is too old for cargo-deny, the step is skipped.

use std::io::{Read as _, Seek as _};
use std::process::Command;
use std::time::Duration;

use anyhow::Result;

use super::Outcome;
use crate::run;

/// Fetching the database takes seconds. A firewall can make it hang.
const WAIT_TIMEOUT: Duration = Duration::from_mins(1);

/// How the summary begins that cargo-deny prints after a check. Without the database it prints none.
const SUMMARY: &str = "advisories ";

/// Checks with the newest database that can be had.
pub(super) fn check() -> Result<Outcome> {
    let outcome = check_with(run::cargo)?;
    if outcome == Outcome::Skipped {
        cluster_tests::skip(
            "the database of advisories cannot be reached, and there is no recent copy",
        );
    }
    Ok(outcome)
}

fn check_with(command: impl Fn(&[&str]) -> Command) -> Result<Outcome> {
    for arguments in [
        &["deny", "check", "advisories"][..],
        &["deny", "--offline", "check", "advisories"],
    ] {
        let mut printed = tempfile::tempfile()?;
        let mut command = command(arguments);
        let ended = run::run_within(WAIT_TIMEOUT, command.stdout(printed.try_clone()?));
        let mut summary = String::new();
        printed.rewind()?;
        printed.read_to_string(&mut summary)?;
        print!("{summary}");
        if summary.starts_with(SUMMARY) {
            return ended.map(|()| Outcome::Passed);
        }
    }
    Ok(Outcome::Skipped)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The outcome if cargo-deny does this with the network, and that without.
    fn outcome(online: &str, offline: &str) -> Result<Outcome> {
        check_with(|arguments| {
            let script = if arguments.contains(&"--offline") {
                offline
            } else {
                online
            };
            let mut command = Command::new("sh");
            command.args(["-c", script]);
            command
        })
    }

    #[test]
    fn only_a_missing_database_skips_the_check() {
        const GOOD: &str = "echo advisories ok";
        const BAD: &str = "echo advisories FAILED; exit 1";
        const NO_DATABASE: &str = "echo 'failed to fetch advisory database' >&2; exit 1";
        assert!(matches!(outcome(GOOD, BAD), Ok(Outcome::Passed)));
        assert!(outcome(BAD, GOOD).is_err());
        assert!(matches!(outcome(NO_DATABASE, GOOD), Ok(Outcome::Passed)));
        assert!(outcome(NO_DATABASE, BAD).is_err());
        let skipped = outcome(NO_DATABASE, NO_DATABASE);
        assert!(matches!(skipped, Ok(Outcome::Skipped)));
    }
}
