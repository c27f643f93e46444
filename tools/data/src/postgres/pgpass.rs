//! Finds a password in a `.pgpass` file, as `psql` does.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Once;
use std::{fs, io};

use crate::Observer;

/// The directories that builds of `psql` have as their default for sockets. The host `localhost` stands for them.
const LOCAL: &[&str] = &["/var/run/postgresql", "/run/postgresql", "/tmp"];

/// The password for a host, port, database and user.
pub(super) fn password(file: &Path, wanted: [&str; 4], observer: &dyn Observer) -> Option<Vec<u8>> {
    static WARNED: Once = Once::new();
    let text = read(file).inspect_err(|error| {
        WARNED.call_once(|| observer.warn(&format!("{} is ignored: {error}", file.display())));
    });
    let text = text.ok()?;
    let mut lines = text.split(|byte| *byte == b'\n');
    let found = lines.find_map(|line| password_in(line, wanted));
    found.filter(|password| !password.is_empty())
}

fn read(file: &Path) -> io::Result<Vec<u8>> {
    if fs::metadata(file)?.mode() & 0o077 != 0 {
        return Err(io::Error::other(
            "other users have access to it; run `chmod 600` on it",
        ));
    }
    hostd_files::read(file, 16 << 20)
}

/// The password of a line `HOST:PORT:DATABASE:USER:PASSWORD`, if it matches.
fn password_in(line: &[u8], wanted: [&str; 4]) -> Option<Vec<u8>> {
    let mut rest = line.strip_suffix(b"\r").unwrap_or(line);
    for wanted in wanted {
        let is_local = LOCAL.contains(&wanted) && rest.starts_with(b"localhost:");
        // The colons of an IPv6 address need no backslash.
        let (value, after) = field(rest, wanted.matches(':').count());
        rest = match after {
            _ if is_local || rest.starts_with(b"*:") => field(rest, 0).1?,
            Some(after) if value == wanted.as_bytes() => after,
            _ => return None,
        };
    }
    Some(field(rest, 0).0)
}

/// The first field, which includes at least this number of colons, and what follows the colon at its end.
fn field(line: &[u8], mut colons: usize) -> (Vec<u8>, Option<&[u8]>) {
    let (mut value, mut bytes) = (Vec::new(), line.iter());
    while let Some(byte) = bytes.next() {
        let byte = match byte {
            b':' if colons == 0 => return (value, Some(bytes.as_slice())),
            b'\\' => *bytes.next().unwrap_or(byte),
            _ => *byte,
        };
        colons = colons.saturating_sub((byte == b':').into());
        value.push(byte);
    }
    (value, None)
}

#[cfg(test)]
mod tests {
    use super::{LOCAL, password_in};

    #[test]
    fn a_line_matches_as_in_psql() {
        for (line, host, expected) in [
            ("db:5432:*:ada:a\\:b\\\\:c\r", "db", Some(r"a:b\")),
            (r"*:*:*:*:a\", "::1", Some(r"a\")),
            ("::1:*:*:*:a", "::1", Some("a")),
            (r"\:\:1:*:*:*:a", "::1", Some("a")),
            ("localhost:*:*:*:a", LOCAL[0], Some("a")),
            ("localhost:*:*:*:a", "/elsewhere", None),
            (r"\*:*:*:*:a", "db", None),
            ("db:5432:shop:ada", "db", None),
        ] {
            let found = password_in(line.as_bytes(), [host, "5432", "shop", "ada"]);
            assert_eq!(found.as_deref(), expected.map(str::as_bytes), "{line}");
        }
    }
}
