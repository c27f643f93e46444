//! Finds values that a conversion wipes although it writes something: a *placeholder* such as NaN or `undefined`, which a
//! language yields where it cannot compute a value, or one constant for all rows. The rules are fixed by the cluster version.

use serde::{Deserialize, Serialize};

use crate::paths::{self, Found};
use crate::{Schema, Type};

/// Placeholders of JavaScript and Go, and the character that replaces invalid UTF-8. They count anywhere in a text.
const PARTS: [&str; 6] = [
    "undefined",
    "[object ",
    "Invalid Date",
    "<nil>",
    "%!",
    "\u{fffd}",
];

/// Numbers that are not finite, as JavaScript, Go and Rust print them. They count only as whole words.
const WORDS: [&str; 4] = ["NaN", "Infinity", "Inf", "inf"];

/// What is counted for one field beyond the report.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Wipe {
    /// Values that have become placeholders.
    pub(super) placeholders: i64,
    /// Numbers that are not finite in the new version, less those in the old one. It needs no pairs of rows.
    pub(super) non_finite: i64,
    before: Spread,
    after: Spread,
}

impl Wipe {
    /// Adds a field's values in one row, before and after.
    pub(super) fn add(&mut self, old: Values<'_>, new: Values<'_>, sign: i64) {
        old.leaves(&mut |ty, bytes| {
            // The fields of a record are judged one by one.
            if !matches!(ty, Type::Record(_)) {
                self.before.add(bytes, sign);
            }
        });
        new.leaves(&mut |_, bytes| self.after.add(bytes, sign));
    }

    /// Whether the field had different values in the old version.
    pub(super) fn varied(&self) -> bool {
        self.before.varies()
    }

    /// Whether the field has different values in the new version.
    pub(super) fn varies(&self) -> bool {
        self.after.varies()
    }

    /// Whether different values have all become the same one.
    pub(super) fn is_constant(&self) -> bool {
        self.after.count > 1 && !self.after.varies() && self.before.varies()
    }
}

/// Tells whether values differ, by the variance of their hashes. Unlike a set it has a fixed size, and a write during the
/// migration can take a value back.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Spread {
    count: i64,
    sum: i128,
    squares: i128,
}

impl Spread {
    fn add(&mut self, value: &[u8], sign: i64) {
        // FNV-1a.
        let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        let hash = i128::from(value.iter().fold(0xcbf2_9ce4_8422_2325, step));
        let signed = hash * i128::from(sign);
        self.count += sign;
        self.sum = self.sum.wrapping_add(signed);
        self.squares = self.squares.wrapping_add(signed.wrapping_mul(hash));
    }

    fn varies(&self) -> bool {
        self.squares.wrapping_mul(self.count.into()) != self.sum.wrapping_mul(self.sum)
    }
}

/// Values of a row, with the schema of their version.
#[derive(Clone, Copy)]
pub(super) struct Values<'a>(pub(super) &'a Schema, pub(super) &'a [Found<'a>]);

impl Values<'_> {
    fn leaves(self, visit: &mut dyn FnMut(&Type, &[u8])) {
        for value in self.1 {
            let _ = paths::leaves((self.0, value.ty), value.bytes, 0, visit);
        }
    }

    fn count(self, matches: impl Fn(&Type, &[u8]) -> bool) -> i64 {
        let mut count = 0;
        self.leaves(&mut |ty, bytes| count += i64::from(matches(ty, bytes)));
        count
    }

    /// Number of floats that are NaN or infinite.
    pub(super) fn non_finite(self) -> i64 {
        self.count(|ty, bytes| {
            let number = bytes.try_into().map(f64::from_le_bytes);
            matches!(ty, Type::F32 | Type::F64) && number.is_ok_and(|it| !it.is_finite())
        })
    }

    /// Number of values that may become such floats: these themselves, and texts that spell one.
    pub(super) fn meant_non_finite(self) -> i64 {
        let is_word = |text: &str| WORDS.iter().any(|it| it.eq_ignore_ascii_case(text));
        self.non_finite()
            + self.count(|ty, bytes| is_word(text(ty, bytes).trim_matches([' ', '+', '-'])))
    }

    /// Number of texts with a placeholder that cannot have been copied from the `old` rows.
    pub(super) fn placeholder_texts(self, old: &[Values<'_>]) -> i64 {
        self.count(|ty, bytes| {
            let text = text(ty, bytes);
            // Parts of a random token can look like a word.
            let words = text.split(|it: char| !it.is_ascii_alphanumeric() && !"+-/_".contains(it));
            let words = words.map(|it| it.trim_start_matches(['+', '-']));
            let parts = PARTS.into_iter().filter(|it| text.contains(it));
            let null = (text == "null").then_some("null");
            let words = WORDS
                .into_iter()
                .filter(|word| words.clone().any(|it| it == *word));
            let mut found = words.chain(parts).chain(null);
            found.any(|it| !old.iter().any(|row| row.explains(it)))
        })
    }

    fn explains(self, placeholder: &str) -> bool {
        let has_it = |_: &Type, bytes: &[u8]| {
            let mut parts = bytes.windows(placeholder.len());
            parts.any(|it| it.eq_ignore_ascii_case(placeholder.as_bytes()))
        };
        self.count(has_it) > 0 || (WORDS.contains(&placeholder) && self.non_finite() > 0)
    }
}

/// Empty unless it is a text.
fn text<'a>(ty: &Type, bytes: &'a [u8]) -> &'a str {
    match ty {
        Type::Text => str::from_utf8(bytes).unwrap_or_default(),
        _ => "",
    }
}
