//! What INFO counts: since the node's start, or since CONFIG RESETSTAT.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::time::{Duration, Instant};

/// Codes of errors that are counted by name, and bytes of each. Scripts can make up any code.
const CODES_MAX: usize = 128;
const CODE_BYTES_MAX: usize = 64;

/// Counters of all RESP connections of a node.
#[derive(Debug)]
pub(crate) struct Statistics {
    begun: Instant,
    connections: AtomicU64,
    commands: AtomicU64,
    errors: Mutex<Errors>,
}

/// The errors that were answered.
#[derive(Clone, Debug, Default)]
pub(crate) struct Errors {
    pub(crate) all: u64,
    pub(crate) by_code: BTreeMap<String, u64>,
}

impl Default for Statistics {
    fn default() -> Self {
        Self {
            begun: Instant::now(),
            connections: AtomicU64::new(0),
            commands: AtomicU64::new(0),
            errors: Mutex::default(),
        }
    }
}

impl Statistics {
    /// Time since the node's start.
    pub(crate) fn uptime(&self) -> Duration {
        self.begun.elapsed()
    }

    pub(crate) fn connections(&self) -> u64 {
        self.connections.load(Ordering::Relaxed)
    }

    pub(crate) fn commands(&self) -> u64 {
        self.commands.load(Ordering::Relaxed)
    }

    pub(crate) fn count_connection(&self) {
        self.connections.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_command(&self) {
        self.commands.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn errors(&self) -> Errors {
        self.errors.lock().clone()
    }

    pub(crate) fn count_error(&self, line: &str) {
        let code = line.split(' ').next().unwrap_or_default();
        let is_letter =
            |byte: u8| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_';
        let is_code = (1..=CODE_BYTES_MAX).contains(&code.len()) && code.bytes().all(is_letter);
        let mut errors = self.errors.lock();
        errors.all += 1;
        if let Some(count) = errors.by_code.get_mut(code) {
            *count += 1;
        } else if is_code && errors.by_code.len() < CODES_MAX {
            errors.by_code.insert(code.to_owned(), 1);
        }
    }

    pub(crate) fn reset(&self) {
        *self.errors.lock() = Errors::default();
        self.connections.store(0, Ordering::Relaxed);
        self.commands.store(0, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_some_codes_are_counted_by_name() {
        let statistics = Statistics::default();
        statistics.count_error("no\r\ncode:1 at all");
        for number in 0..2 * CODES_MAX {
            statistics.count_error("ERR syntax error");
            statistics.count_error(&format!("E{number} made up"));
        }
        let Errors { all, by_code } = statistics.errors();
        assert_eq!((all, by_code["ERR"], by_code.len()), (513, 256, CODES_MAX));
        assert!(by_code.keys().all(|code| code.starts_with('E')));
    }
}
