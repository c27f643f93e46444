//! Reads a script however an editor has saved it, and compares it with the outcomes of a run.

use std::path::Path;
use std::{fs, io};

use goldenscript::Runner;
use hostd_protocol::text;
use similar::TextDiff;

use super::paths;

/// The line between calls and their outcomes.
const SEPARATOR: &str = "---";

/// A golden script that was run. It has passed if both texts are equal.
///
/// Neither text has a byte order mark, spaces at the ends of lines or empty lines at its end. All lines end as most lines
/// of the file do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transcript {
    /// The file's text.
    pub written: String,
    /// The text as it would be with the outcomes of this run.
    pub now: String,
}

impl Transcript {
    /// Runs a script with any runner. Public for hostd's own scripts of HTTP and the Redis protocol.
    #[doc(hidden)]
    pub fn of(runner: &mut impl Runner, script: &Path) -> io::Result<Self> {
        Self::of_bytes(runner, &fs::read(script)?)
    }

    pub(crate) fn of_bytes(runner: &mut impl Runner, bytes: &[u8]) -> io::Result<Self> {
        let written = tidy(&text::decode(bytes).map_err(|error| malformed(&error.to_string()))?);
        check_blocks(&written)?;
        let now = goldenscript::generate(runner, &paths::quote(&written))?;
        let now = tidy(&paths::restore(&now));
        let returns = bytes.split(|byte| *byte == b'\r').count() - 1;
        let ending = if 2 * returns > written.lines().count() {
            "\r\n"
        } else {
            "\n"
        };
        Ok(Self {
            written: written.replace('\n', ending),
            now: now.replace('\n', ending),
        })
    }

    /// The differences between the two texts, as a unified diff of the file `script`.
    pub fn diff(&self, script: &Path) -> String {
        let [written, now] = [&self.written, &self.now].map(|text| text.replace("\r\n", "\n"));
        TextDiff::from_lines(&written, &now)
            .unified_diff()
            .context_radius(3)
            .header(&script.display().to_string(), "present replies")
            .to_string()
    }

    /// Fails with the differences, if there are any. With `UPDATE_GOLDENFILES=1`, it writes them to `script` instead.
    #[doc(hidden)]
    pub fn check(&self, script: &Path) -> io::Result<()> {
        if self.now == self.written {
            return Ok(());
        }
        if is_blessed() {
            return fs::write(script, &self.now);
        }
        Err(io::Error::other(format!(
            "other outcomes than written; if they are right, accept them with UPDATE_GOLDENFILES=1\n{}",
            self.diff(script)
        )))
    }
}

/// Whether `cargo test` is asked to accept new outcomes.
pub(super) fn is_blessed() -> bool {
    std::env::var_os("UPDATE_GOLDENFILES").is_some_and(|value| value == "1")
}

/// Removes the white space that a reader cannot see. No value loses any: replies are shown in quotes.
fn tidy(text: &str) -> String {
    let lines = text.trim_ascii_end().lines();
    lines
        .flat_map(|line| [line.trim_ascii_end(), "\n"])
        .collect()
}

/// Refuses a script without calls, which would pass, and calls among outcomes, which accepting new outcomes would delete.
fn check_blocks(script: &str) -> io::Result<()> {
    let (mut has_block, mut in_outcomes, mut last_call) = (false, false, None);
    for (number, line) in (1..).zip(script.lines()) {
        let start = line.trim_start();
        match line {
            SEPARATOR if in_outcomes => {
                return Err(malformed(&format!(
                    "the calls above line {number} follow outcomes; put an empty line before these calls"
                )));
            }
            SEPARATOR => (has_block, in_outcomes, last_call) = (true, true, None),
            "" => in_outcomes = false,
            _ if in_outcomes || start.starts_with('#') || start.starts_with("//") => {}
            _ => last_call = Some(number),
        }
    }
    match last_call {
        Some(number) => Err(malformed(&format!(
            "the call in line {number} has no outcome; add a line `---` after it"
        ))),
        None if has_block => Ok(()),
        None => Err(malformed(
            "the script has no calls, so it tests nothing; write `> COMMAND`, and `---` in the next line",
        )),
    }
}

fn malformed(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, reason)
}

#[cfg(test)]
mod tests {
    use goldenscript::{Command, Context};

    use super::*;

    const SCRIPT: &str = "# größe\n> a\n---\n'a'\n\n> b\n---\n'b'\n";

    struct Echo;

    impl Runner for Echo {
        type Command = Command;

        fn run(
            &mut self,
            command: &Command,
            _: &Context,
        ) -> Result<String, Box<dyn std::error::Error>> {
            Ok(format!("'{}'", command.name))
        }
    }

    fn run(script: impl AsRef<[u8]>) -> io::Result<Transcript> {
        Transcript::of_bytes(&mut Echo, script.as_ref())
    }

    #[test]
    fn a_script_passes_and_is_rewritten_however_it_was_saved() {
        let windows = SCRIPT.replace('\n', "\r\n");
        for (saved, rewritten) in [
            (SCRIPT.trim_end().to_owned(), SCRIPT),
            (format!("\u{feff}{SCRIPT}\n \n"), SCRIPT),
            (SCRIPT.replace('\n', " \t\n"), SCRIPT),
            (SCRIPT.replacen('\n', "\r\n", 2), SCRIPT),
            (windows.replacen('\r', "", 2), &windows),
        ] {
            let right = run(&saved).unwrap();
            assert_eq!(right.written, right.now, "{saved:?}");
            let wrong = run(saved.replace("'b'", "'b '")).unwrap();
            assert_eq!(wrong.now, rewritten, "{saved:?}");
            let diff = wrong.diff(Path::new("a"));
            assert!(diff.ends_with("@@\n \n > b\n ---\n-'b '\n+'b'\n"), "{diff}");
        }
        let marked = format!("\u{feff}{windows}");
        let utf16: Vec<_> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(run(utf16).unwrap(), run(windows).unwrap());
    }

    #[test]
    fn a_script_is_refused_unless_it_has_calls_and_all_would_run() {
        for (script, cause) in [
            (&b""[..], "has no calls"),
            (b"\xef\xbb\xbf\n # > a\n// ---\n", "has no calls"),
            (b"> a\n---\n'a'\n\n> b", "line 5 has no outcome"),
            (b"> a\n---\n'a'\n> b\n---\n'b'\n", "above line 5"),
            (b"> a\n> gr\xf6\xdfe\n---\n", "line 2 is not UTF-8"),
        ] {
            let error = run(script).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
