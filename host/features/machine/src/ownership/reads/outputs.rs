//! Looks for a value in what a call shows, and for its mark in what the call shows when it runs again.

use std::collections::BTreeMap;

use hostd_protocol::{Reply, hex};
use hostd_schema::{Dates, Schema, Type, decimal};
use serde_json::Value;

/// The decimals to which numbers are compared. A number with more counts as its whole part.
const SCALE: u8 = 6;

/// What one output, such as the reply, shows.
#[derive(Default, PartialEq)]
pub(super) struct Output {
    /// All texts and numbers, a line for each.
    text: String,
}

/// A scalar of a row, as outputs would have it.
pub(super) struct Scalar {
    kind: Kind,
    /// The ways to write it. The first is that of typed JSON.
    forms: Vec<String>,
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    /// Its mark occurs nowhere by chance.
    Text,
    /// It can be a part of a sum.
    Number,
    /// A bool or a variant, whose mark is as common as the value.
    Choice,
    /// A time or an id, whose mark is a neighbour.
    Other,
}

impl Output {
    /// Adds a text, and also its contents if it is JSON, which has escapes.
    pub(super) fn add_text(&mut self, text: &str) {
        self.text.extend([text, "\n"]);
        if text.starts_with(['{', '[', '"'])
            && let Ok(json) = serde_json::from_str(text)
        {
            self.add_json(&json);
        }
    }

    pub(super) fn add_bytes(&mut self, bytes: &[u8]) {
        self.add_text(&String::from_utf8_lossy(bytes));
    }

    pub(super) fn add_json(&mut self, json: &Value) {
        match json {
            Value::Null => {}
            Value::String(text) => self.add_text(text),
            Value::Array(items) => items.iter().for_each(|it| self.add_json(it)),
            Value::Object(members) => {
                for (name, value) in members {
                    self.text.extend([name, "\n"]);
                    self.add_json(value);
                }
            }
            scalar => self.add_text(&scalar.to_string()),
        }
    }

    /// Adds the bytes in a reply, which its JSON has only in base64. With `has_texts`, adds its texts too.
    pub(super) fn add_raw(&mut self, reply: &Reply, has_texts: bool) {
        match reply {
            Reply::Bytes(bytes) => self.add_bytes(bytes),
            Reply::Text(text) if has_texts => self.add_text(text),
            Reply::Array(items) => items.iter().for_each(|it| self.add_raw(it, has_texts)),
            Reply::Map(pairs) => {
                for (key, value) in pairs {
                    self.add_raw(key, has_texts);
                    self.add_raw(value, has_texts);
                }
            }
            _ => {}
        }
    }

    pub(super) fn to_lowercase(&self) -> Self {
        Self {
            text: self.text.to_lowercase(),
        }
    }

    /// Those that stand alone, or between letters as in `INV7`. The digits of a hash are none.
    pub(super) fn numbers(&self) -> Vec<i128> {
        numbers(&self.text)
    }

    pub(super) fn count(&self, text: &str) -> usize {
        self.text.matches(text).count()
    }

    fn has_word(&self, word: &str) -> bool {
        self.text.match_indices(word).any(|(at, _)| {
            !self.text[..at].ends_with(char::is_alphanumeric)
                && !self.text[at + word.len()..].starts_with(char::is_alphanumeric)
        })
    }

    fn words(&self) -> impl Iterator<Item = &str> {
        words(&self.text)
    }
}

impl Scalar {
    /// `None` if it is empty or malformed.
    pub(super) fn new(schema: &Schema, ty: &Type, bytes: &[u8], dates: Dates) -> Option<Self> {
        let text = match schema.value_json(ty, bytes, dates).ok()? {
            Value::String(text) => text,
            other => other.to_string(),
        };
        let raw = || vec![hex(bytes), String::from_utf8_lossy(bytes).into_owned()];
        let (kind, others) = match ty {
            _ if text.is_empty() => return None,
            Type::Text => (Kind::Text, Vec::new()),
            Type::Bytes => (Kind::Text, raw()),
            Type::Bool | Type::Enum(_) => (Kind::Choice, Vec::new()),
            Type::Uuid | Type::FixedBytes(_) => (Kind::Other, raw()),
            // Libraries differ in what follows the seconds.
            Type::Time | Type::Timestamp => (Kind::Other, vec![text.get(..19)?.to_owned()]),
            Type::Date | Type::Duration => (Kind::Other, Vec::new()),
            _ => (Kind::Number, Vec::new()),
        };
        let forms = std::iter::once(text).chain(others).collect();
        Some(Self { kind, forms })
    }

    /// The value, if it is a number. It is comparable with [`Output::numbers`].
    pub(super) fn number(&self) -> Option<i128> {
        let text = Some(&self.forms[0]).filter(|_| self.kind == Kind::Number)?;
        numbers(text).first().copied()
    }

    pub(super) fn occurs_in(&self, output: &Output) -> bool {
        self.forms.iter().any(|it| output.text.contains(it))
    }

    /// Whether a text in lowercase has it as whole words.
    pub(super) fn is_word_in(&self, lowercase: &Output) -> bool {
        (self.forms.iter()).any(|it| lowercase.has_word(&it.to_lowercase()))
    }

    /// Whether the output `real` has this value, given that it becomes `marked` if the value is replaced by `mark`. A number
    /// differs from its mark by `step`.
    pub(super) fn flows(&self, mark: &Self, step: u8, real: &Output, marked: &Output) -> bool {
        let mut forms = self.forms.iter().zip(&mark.forms);
        let appears = |mark: &str| marked.count(mark) > real.count(mark);
        match self.kind {
            Kind::Text => forms.any(|(value, mark)| real.count(value) > 0 && appears(mark)),
            Kind::Other => {
                forms.any(|(value, mark)| marked.count(value) < real.count(value) && appears(mark))
            }
            Kind::Number => {
                let step = i128::from(step) * 10i128.pow(SCALE.into());
                let gains = gains(real.numbers(), marked.numbers());
                let is_new = |number| gains.get(&number).is_some_and(|gain| *gain > 0);
                let mut lost = gains.iter().filter(|(_, gain)| **gain < 0);
                lost.any(|(old, _)| is_new(old + step) || is_new(old - step))
            }
            // If other words change too, the call has taken another path, where the mark may occur by chance.
            Kind::Choice => {
                let own = gains(words(&self.forms[0]), words(&mark.forms[0]));
                let all = gains(real.words(), marked.words());
                let signs = |gains: BTreeMap<_, i64>| {
                    gains.into_iter().map(|(word, gain)| (word, gain > 0))
                };
                signs(all).eq(signs(own))
            }
        }
    }
}

/// For each item, how many more of it `new` has than `old`, unless that is 0.
fn gains<T: Ord>(
    old: impl IntoIterator<Item = T>,
    new: impl IntoIterator<Item = T>,
) -> BTreeMap<T, i64> {
    let mut gains = BTreeMap::new();
    let old = old.into_iter().map(|it| (it, -1));
    for (item, gain) in old.chain(new.into_iter().map(|it| (it, 1))) {
        *gains.entry(item).or_default() += gain;
    }
    gains.retain(|_, gain| *gain != 0);
    gains
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|it: char| !it.is_alphanumeric())
        .filter(|it| !it.is_empty())
}

fn numbers(text: &str) -> Vec<i128> {
    let number = |word: &str| {
        let digits = word.trim_matches(|it: char| it.is_alphabetic() || it == '.');
        decimal::parse(digits, SCALE)
    };
    let mut numbers = Vec::new();
    for word in text.split(|it: char| !(it.is_alphanumeric() || it == '.' || it == '-')) {
        // In `INV-7`, the hyphen is no sign.
        match number(word).filter(|_| !word.trim_start_matches('-').contains('-')) {
            Some(number) => numbers.push(number),
            None => numbers.extend(words(word).filter_map(number)),
        }
    }
    numbers
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_found_in_text_but_not_in_hashes() {
        let found = numbers("INV-7 owes -12.50, 3kg for 2.0000001. etag 4a37bc9");
        let millionths = [7_000_000, -12_500_000, 3_000_000, 2_000_000, 1_000_000];
        assert_eq!(found, millionths);
    }
}
