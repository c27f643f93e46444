//! MONITOR: shows each command of all RESP connections of this node when it begins.
//!
//! Passwords, and arguments that a plugin declares secret, are hidden. A monitor that reads too slowly is disconnected.

use std::fmt::Write as _;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use parking_lot::Mutex;

use super::mailbox::Sender;

/// Bytes of one argument that are shown.
const SHOWN_BYTES_MAX: usize = 1 << 10;

/// Shown in place of a secret argument.
const HIDDEN: &str = "\"(redacted)\"";

/// The connections that said MONITOR.
#[derive(Debug, Default)]
pub(crate) struct Monitors {
    /// Their number, which every command looks at.
    count: AtomicUsize,
    senders: Mutex<Vec<Sender>>,
}

impl Monitors {
    /// Whether there is any monitor.
    pub(crate) fn any(&self) -> bool {
        self.count.load(Ordering::Relaxed) > 0
    }

    pub(crate) fn add(&self, sender: Sender) {
        let mut senders = self.senders.lock();
        senders.push(sender);
        self.count.store(senders.len(), Ordering::Relaxed);
    }

    /// Shows a command. `from` has its database and its client's address. `hidden` tells which of its words are secret, by position.
    pub(crate) fn show(&self, from: &str, words: &[Vec<u8>], hidden: impl Fn(usize) -> bool) {
        let line = Bytes::from(line(SystemTime::now(), from, words, hidden));
        let mut senders = self.senders.lock();
        senders.retain(|sender| sender.send(line.clone()));
        self.count.store(senders.len(), Ordering::Relaxed);
    }
}

/// `+1339518083.107412 [0 127.0.0.1:60866] "keys" "*"`
fn line(now: SystemTime, from: &str, words: &[Vec<u8>], hidden: impl Fn(usize) -> bool) -> String {
    let now = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    let mut line = format!("+{}.{:06} [{from}]", now.as_secs(), now.subsec_micros());
    for (position, word) in words.iter().enumerate() {
        line.push(' ');
        if hidden(position) {
            line.push_str(HIDDEN);
            continue;
        }
        let shown = &word[..word.len().min(SHOWN_BYTES_MAX)];
        // Writing to memory does not fail.
        let _ = write!(line, "\"{}\"", Escaped(shown));
        if shown.len() < word.len() {
            let _ = write!(line, "... ({} more bytes)", word.len() - shown.len());
        }
    }
    line.push_str("\r\n");
    line
}

/// Shows bytes as Redis does.
struct Escaped<'a>(&'a [u8]);

impl std::fmt::Display for Escaped<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for byte in self.0 {
            match byte {
                b'"' | b'\\' => write!(formatter, "\\{}", char::from(*byte))?,
                b'\n' => formatter.write_str("\\n")?,
                b'\r' => formatter.write_str("\\r")?,
                b'\t' => formatter.write_str("\\t")?,
                b' '..=b'~' => formatter.write_char(char::from(*byte))?,
                byte => write!(formatter, "\\x{byte:02x}")?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_line_hides_secrets_and_control_characters() {
        let words = [b"store".to_vec(), b"a\n\"\x00".to_vec(), b"secret".to_vec()];
        let then = UNIX_EPOCH + Duration::from_micros(1_339_518_083_107_412);
        let shown = line(then, "0 1.2.3.4:5", &words, |position| position == 2);
        assert_eq!(
            shown,
            "+1339518083.107412 [0 1.2.3.4:5] \"store\" \"a\\n\\\"\\x00\" \"(redacted)\"\r\n"
        );
        let long = [vec![b'x'; SHOWN_BYTES_MAX + 5]];
        assert!(line(then, "", &long, |_| false).ends_with("x\"... (5 more bytes)\r\n"));
    }
}
