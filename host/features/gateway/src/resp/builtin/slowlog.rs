//! SLOWLOG and LATENCY: empty lists. How long commands take is in `/metrics`.

use super::{help, subcommand, unknown_subcommand};
use crate::resp::wire::encode::Value;

const SLOWLOG_HELP: &[&str] = &[
    "SLOWLOG GET [count]: nothing; /metrics shows how long commands take",
    "SLOWLOG HELP: this text",
    "SLOWLOG LEN: 0",
    "SLOWLOG RESET: does nothing",
];

const LATENCY_HELP: &[&str] = &[
    "LATENCY HELP: this text",
    "LATENCY HISTORY event: nothing",
    "LATENCY LATEST: nothing; /metrics shows how long commands take",
    "LATENCY RESET [event ...]: does nothing",
];

pub(super) fn slowlog(arguments: &[Vec<u8>]) -> Value {
    let (wanted, arguments) = subcommand(arguments);
    match (wanted.as_str(), arguments) {
        ("get", [] | [_]) => Value::Array(Vec::new()),
        ("len", []) => Value::Integer(0),
        ("reset", []) => Value::OK,
        ("help", []) => help(SLOWLOG_HELP),
        (wanted, _) => unknown_subcommand("slowlog", wanted),
    }
}

pub(super) fn latency(arguments: &[Vec<u8>]) -> Value {
    let (wanted, arguments) = subcommand(arguments);
    match (wanted.as_str(), arguments) {
        ("latest", []) | ("history", [_]) => Value::Array(Vec::new()),
        // The number of lists that were emptied.
        ("reset", _) => Value::Integer(0),
        ("help", []) => help(LATENCY_HELP),
        (wanted, _) => unknown_subcommand("latency", wanted),
    }
}
