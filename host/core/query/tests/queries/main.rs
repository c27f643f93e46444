//! Declared queries over a real store: their answers, their plans, and what is refused.

#![expect(
    clippy::format_push_string,
    reason = "the tests build SQL piece by piece"
)]

mod answers;
mod cursors;
mod generate;
mod generated;
mod plans;
mod refusals;
mod support;
