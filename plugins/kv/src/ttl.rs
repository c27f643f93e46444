//! Commands that set, remove and show expiry times.

use hostd_sdk::prelude::*;

use crate::errors;
use crate::expiry::{Expiry, Given};
use crate::notifications::Event;
use crate::store::{self, Changes, Record};

pub(crate) struct Ttl;

#[commands]
impl Ttl {
    /// Sets a key's deadline, in seconds from now.
    ///
    /// Replies 1, or 0 if the key does not exist or the condition does not hold. NX: only if the key has no
    /// deadline. XX: only if it has one. GT: only if the new deadline is later. LT: only if it is earlier. A key
    /// without a deadline counts as having the latest of all. A time in the past removes the key.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[write(example = "expire session 3600")]
    fn expire(
        ctx: &Context,
        key: Key,
        seconds: i64,
        condition: Option<Vec<u8>>,
        second_condition: Option<Vec<u8>>,
    ) -> Result<bool> {
        let condition = Condition::parse([condition, second_condition])?;
        set_expiry(ctx, key, Given::Seconds(seconds), "expire", condition)
    }

    /// Sets a key's deadline, in milliseconds from now.
    ///
    /// Otherwise as EXPIRE.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[write(example = "pexpire session 1500")]
    fn pexpire(
        ctx: &Context,
        key: Key,
        milliseconds: i64,
        condition: Option<Vec<u8>>,
        second_condition: Option<Vec<u8>>,
    ) -> Result<bool> {
        let condition = Condition::parse([condition, second_condition])?;
        set_expiry(ctx, key, Given::Millis(milliseconds), "pexpire", condition)
    }

    /// Sets a key's deadline, as a Unix time in seconds.
    ///
    /// Otherwise as EXPIRE.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[write(example = "expireat session 1900000000")]
    fn expireat(
        ctx: &Context,
        key: Key,
        unix_seconds: i64,
        condition: Option<Vec<u8>>,
        second_condition: Option<Vec<u8>>,
    ) -> Result<bool> {
        let condition = Condition::parse([condition, second_condition])?;
        set_expiry(
            ctx,
            key,
            Given::AtSeconds(unix_seconds),
            "expireat",
            condition,
        )
    }

    /// Sets a key's deadline, as a Unix time in milliseconds.
    ///
    /// Otherwise as EXPIRE.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[write(example = "pexpireat session 1900000000000")]
    fn pexpireat(
        ctx: &Context,
        key: Key,
        unix_milliseconds: i64,
        condition: Option<Vec<u8>>,
        second_condition: Option<Vec<u8>>,
    ) -> Result<bool> {
        let condition = Condition::parse([condition, second_condition])?;
        set_expiry(
            ctx,
            key,
            Given::AtMillis(unix_milliseconds),
            "pexpireat",
            condition,
        )
    }

    /// Removes a key's deadline.
    ///
    /// Replies 1, or 0 if there was none.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[write(example = "persist session")]
    fn persist(ctx: &Context, key: Key) -> bool {
        let mut changes = Changes::new(ctx);
        let (slot, old) = changes.open(key);
        let Some(old) = old.filter(|old| old.expiry.is_some()) else {
            return false;
        };
        let kept = Record {
            expiry: None,
            ..old
        };
        changes.set(slot, kept, &[Event::PERSIST]);
        changes.write();
        true
    }

    /// The seconds until a key's deadline; -1 if it has none, -2 if the key does not exist.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[read(example = "ttl session")]
    fn ttl(view: &View, key: Key) -> i64 {
        ask(view, &key, |expiry| {
            round_to_seconds(expiry.millis_left(view))
        })
    }

    /// The milliseconds until a key's deadline; -1 if it has none, -2 if the key does not exist.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[read(example = "pttl session")]
    fn pttl(view: &View, key: Key) -> i64 {
        ask(view, &key, |expiry| expiry.millis_left(view))
    }

    /// A key's deadline as a Unix time in seconds; -1 if it has none, -2 if the key does not exist.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[read(example = "expiretime session")]
    fn expiretime(view: &View, key: Key) -> i64 {
        ask(view, &key, |expiry| {
            round_to_seconds(expiry.unix_millis(view))
        })
    }

    /// A key's deadline as a Unix time in milliseconds; -1 if it has none, -2 if the key does not exist.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[read(example = "pexpiretime session")]
    fn pexpiretime(view: &View, key: Key) -> i64 {
        ask(view, &key, |expiry| expiry.unix_millis(view))
    }
}

/// The conditions of `EXPIRE` and similar commands.
#[derive(Clone, Copy, Default)]
struct Condition {
    nx: bool,
    xx: bool,
    gt: bool,
    lt: bool,
}

impl Condition {
    fn parse(options: [Option<Vec<u8>>; 2]) -> Result<Self> {
        let mut condition = Self::default();
        for option in options.into_iter().flatten() {
            let given = match option.to_ascii_uppercase().as_slice() {
                b"NX" => &mut condition.nx,
                b"XX" => &mut condition.xx,
                b"GT" => &mut condition.gt,
                b"LT" => &mut condition.lt,
                _ => return Err(errors::unsupported_option(&option)),
            };
            *given = true;
        }
        let Self { nx, xx, gt, lt } = condition;
        if nx && (xx || gt || lt) {
            return Err(errors::nx_excludes_others());
        }
        if gt && lt {
            return Err(errors::gt_excludes_lt());
        }
        Ok(condition)
    }

    fn holds(self, old: Option<Expiry>, new: Expiry) -> bool {
        // A key without an expiry counts as having the latest one.
        let is_later = old.is_some_and(|old| new > old);
        let is_earlier = old.is_none_or(|old| new < old);
        let hinders = (self.nx && old.is_some())
            || (self.xx && old.is_none())
            || (self.gt && !is_later)
            || (self.lt && !is_earlier);
        !hinders
    }
}

fn set_expiry(
    ctx: &Context,
    key: Key,
    given: Given,
    command: &str,
    condition: Condition,
) -> Result<bool> {
    let expiry = given.expiry(ctx, command)?;
    let mut changes = Changes::new(ctx);
    let (slot, old) = changes.open(key);
    let Some(old) = old.filter(|old| condition.holds(old.expiry, expiry)) else {
        return Ok(false);
    };
    let moved = Record {
        expiry: Some(expiry),
        ..old
    };
    changes.set(slot, moved, &[Event::EXPIRE]);
    changes.write();
    Ok(true)
}

/// Answers a question about a key's expiry with Redis's special values.
fn ask(view: &View, key: &[u8], answer: impl FnOnce(Expiry) -> i64) -> i64 {
    match store::find(view, key) {
        None => -2,
        Some(record) => record.expiry.map_or(-1, answer),
    }
}

/// Rounds half a second and more up, as Redis does.
fn round_to_seconds(millis: i64) -> i64 {
    millis / 1000 + i64::from(millis % 1000 >= 500)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_expiry_is_later_than_all() {
        let time = |secs| Expiry::Time(Time::from_secs(secs));
        let condition = |words: &str| {
            let mut options = words
                .split_whitespace()
                .map(|word| word.as_bytes().to_vec());
            Condition::parse([options.next(), options.next()]).unwrap()
        };
        for (words, old, new, holds) in [
            ("", None, 5, true),
            ("NX", None, 5, true),
            ("NX", Some(4), 5, false),
            ("XX", None, 5, false),
            ("XX", Some(4), 5, true),
            ("GT", None, 5, false),
            ("GT", Some(4), 5, true),
            ("GT", Some(5), 5, false),
            ("LT", None, 5, true),
            ("LT", Some(6), 5, true),
            ("LT", Some(5), 5, false),
            ("XX LT", None, 5, false),
        ] {
            let old = old.map(time);
            assert_eq!(
                condition(words).holds(old, time(new)),
                holds,
                "{words} {old:?}"
            );
        }
    }
}
