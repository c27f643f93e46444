//! Shortens large values in tables for people, and tells them so.

use hostd_protocol::text::{shortened, show_size};

/// Characters of a value that a table shows. A SHA-512 hash in hex fits.
const CHARS_MAX: usize = 128;

/// Counts the values of one table that were shortened.
#[derive(Debug, Default)]
pub struct Cuts {
    count: u64,
    /// The user wants whole values.
    is_off: bool,
}

impl Cuts {
    /// With `full`, nothing is shortened.
    pub fn unless(full: bool) -> Self {
        Self {
            count: 0,
            is_off: full,
        }
    }

    /// The value, or its start and its size if that is shorter.
    pub fn shorten(&mut self, value: &str) -> String {
        if !self.is_off && value.len() > CHARS_MAX {
            let start = shortened(value, CHARS_MAX);
            let short = format!("{start} ({} of text)", show_size(value.len() as u64));
            if short.len() < value.len() {
                self.count += 1;
                return short;
            }
        }
        value.to_owned()
    }

    /// What was shortened and how to get all of it, if anything was.
    pub fn note(&self) -> Option<String> {
        let values = match self.count {
            0 => return None,
            1 => "1 value is".to_owned(),
            count => format!("{count} values are"),
        };
        Some(format!(
            "{values} shortened to {CHARS_MAX} characters; --full or -o json prints whole values"
        ))
    }
}
