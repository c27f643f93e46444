//! What a frontend must know about a command beyond its types: where its keys are, the Redis type of its reply, and on
//! what it blocks. `docs/reference/schema-redis.md` describes the declarations.
//!
//! This module must not know any plugin's commands. Declarations and arguments are both untrusted: nothing here panics,
//! and the work is linear in the size of a call, but for sorting.

mod blocking;
mod keys;
mod options;
mod reply;

pub use blocking::{BlockedCall, Blocking, Latest, Locator, Queue, Source, Timeout, WaitQueue};
pub(crate) use keys::keys_of;
pub use keys::{CallKeys, KeyRange, Keys};
pub use options::Options;
pub use reply::{RedisReply, ReplyShape, ScanFallback, ScanItems};

/// The most items in a list of a declaration. Each one can cost a pass over a call's arguments, or a copy of one.
pub(crate) const ITEMS_MAX: usize = 16;

/// The index for a position among `length` arguments. Negative positions count from the end.
fn index(position: i32, length: usize) -> Option<usize> {
    match usize::try_from(position) {
        Ok(index) => Some(index),
        Err(_) => length.checked_add_signed(isize::try_from(position).ok()?),
    }
}

fn number<T: std::str::FromStr>(text: &[u8]) -> Option<T> {
    str::from_utf8(text).ok()?.parse().ok()
}

/// The words of a call's template, with values in place of placeholders. `None` if it has no words, or too many.
fn fill(template: &str, values: &[(&str, &[u8])]) -> Option<Vec<Vec<u8>>> {
    let words = template.split_ascii_whitespace();
    let filled = words.clone().map(|word| {
        let known = values.iter().find(|(placeholder, _)| *placeholder == word);
        known.map_or(word.as_bytes(), |(_, value)| value).to_vec()
    });
    (1..=ITEMS_MAX)
        .contains(&words.count())
        .then(|| filled.collect())
}
