//! The parts of its state that a plugin shows to watchers, and how.
//!
//! A plugin declares them in its export `watched`, and as watchable tables in its schema. Everything here is computed
//! from these declarations and the rows; nothing is stored in the state. But transactions use it to find the row for a key, and their outcome is replicated.
//! So a change in how declarations are read needs a new cluster version.

use std::borrow::Cow;
use std::sync::Arc;

use hostd_schema::{Dates, Schema, Table};
use wasmtime::component::{ComponentType, Lift};

/// How many parts a plugin may declare, and how large the description of one may be.
const PARTS_MAX: usize = 64;
const PART_BYTES_MAX: usize = 4 << 10;

/// A part of a plugin's state that can be watched, as in `wit/types.wit`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// The prefix of its keys in the state.
    pub prefix: Vec<u8>,
    /// The prefix that watchers see instead.
    pub shown: Vec<u8>,
    /// Whether the rest of a key is escaped: a zero byte as `00 FF`, and `00 00` at the end.
    pub(crate) escaped: bool,
    /// Ends of values that are not shown. If there are none, the whole value is shown.
    pub(crate) tails: Vec<Tail>,
    /// If it is a table, watchers see keys as text and rows as JSON.
    pub rows: Option<Rows>,
}

/// A table of a schema. Its keys are shown without the correction of dates, so that a row always has the same name.
#[derive(Clone, Debug)]
pub struct Rows {
    schema: Arc<Schema>,
    table: usize,
}

impl Rows {
    fn table(&self) -> &Table {
        &self.schema.tables[self.table]
    }

    /// The beginning of all encoded keys whose text begins with `text`.
    fn narrow(&self, text: &str) -> Option<Vec<u8>> {
        let (table, dates) = (self.table(), Dates::default());
        if table.key.len() == 1 {
            let whole = self.schema.parse_key_text(table, text, dates)?;
            // Only text sorts as it is shown. It begins with 02, and ends with 00.
            return whole
                .strip_suffix(&[0])
                .filter(|open| open.starts_with(&[2]))
                .map(<[u8]>::to_vec);
        }
        let (complete, _) = text.rsplit_once('/').filter(|_| !text.contains('%'))?;
        let parts: Vec<_> = complete.split('/').map(str::to_owned).collect();
        self.schema
            .encode_key_parts(table, &table.key, &parts, dates)
            .ok()
    }
}

/// Watchers go on when a table gets another compatible schema.
impl PartialEq for Rows {
    fn eq(&self, other: &Self) -> bool {
        self.table().key == other.table().key
    }
}

impl Eq for Rows {}

/// The hidden end of values that have a certain last byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ComponentType, Lift)]
#[component(record)]
pub(crate) struct Tail {
    pub(crate) last: u8,
    /// How many bytes are not shown, including the last one.
    pub(crate) bytes: u32,
    /// If set, the byte before those tells how many more bytes before it are not shown.
    pub(crate) counted: bool,
}

impl Tail {
    /// How many bytes of a value are shown.
    fn shown(self, value: &[u8]) -> usize {
        let rest = value.len().saturating_sub(self.bytes as usize);
        match value[..rest].split_last() {
            Some((count, before)) if self.counted => {
                before.len().saturating_sub(usize::from(*count))
            }
            _ => rest,
        }
    }
}

/// The parts that a plugin shows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parts(Vec<Part>);

impl Parts {
    /// Checks the parts that a plugin declared.
    ///
    /// # Errors
    /// Says what is wrong with them.
    pub(crate) fn new(parts: Vec<Part>) -> Result<Self, String> {
        if parts.len() > PARTS_MAX {
            return Err(format!("more than {PARTS_MAX} watched parts"));
        }
        for part in &parts {
            if part.prefix.len() + part.shown.len() + 8 * part.tails.len() > PART_BYTES_MAX {
                return Err(format!(
                    "a watched part's description is larger than {PART_BYTES_MAX} bytes"
                ));
            }
        }
        let overlap = parts.iter().enumerate().any(|(index, part)| {
            let others = &parts[index + 1..];
            others.iter().any(|other| {
                part.prefix.starts_with(&other.prefix) || other.prefix.starts_with(&part.prefix)
            })
        });
        if overlap {
            return Err("two watched parts have keys in common".into());
        }
        Ok(Self(parts))
    }

    /// Adds the watchable tables of a schema.
    pub(super) fn with_tables(mut self, schema: &Arc<Schema>) -> Result<Self, String> {
        let watchable = schema
            .tables
            .iter()
            .enumerate()
            .filter(|(_, table)| table.watchable);
        self.0.extend(watchable.map(|(number, table)| Part {
            prefix: table.prefix(),
            shown: format!("{}/", table.name).into_bytes(),
            escaped: false,
            tails: Vec::new(),
            rows: Some(Rows {
                schema: Arc::clone(schema),
                table: number,
            }),
        }));
        Self::new(self.0)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Part> {
        self.0.iter()
    }

    /// The part that a key of the state belongs to.
    pub fn of(&self, key: &[u8]) -> Option<&Part> {
        self.0.iter().find(|part| key.starts_with(&part.prefix))
    }
}

impl Part {
    /// The key as watchers see it; `None` if it does not have the declared form.
    pub fn show_key<'a>(&self, key: &'a [u8]) -> Option<Cow<'a, [u8]>> {
        let rest = self.rest(key)?;
        if self.shown.is_empty() {
            return Some(rest);
        }
        Some([self.shown.as_slice(), &rest].concat().into())
    }

    /// The shown part of a key after the common prefix.
    fn rest<'a>(&self, key: &'a [u8]) -> Option<Cow<'a, [u8]>> {
        let rest = key.strip_prefix(self.prefix.as_slice())?;
        if let Some(rows) = &self.rows {
            let text = rows.schema.key_text(rows.table(), rest, Dates::default())?;
            return Some(text.into_bytes().into());
        }
        // The keys of a map may be numbers or tuples, although it was declared for text. They are shown as they are.
        let plain = if self.escaped { unescape(rest) } else { None };
        Some(plain.unwrap_or(Cow::Borrowed(rest)))
    }

    /// The value as watchers see it. A row that does not have its table's type is `null`: its bytes may hold secrets.
    pub fn show_value<'a>(&self, value: &'a [u8], dates: Dates) -> Cow<'a, [u8]> {
        if let Some(rows) = &self.rows {
            let row = rows.schema.value_json(&rows.table().row, value, dates);
            return row.unwrap_or_default().to_string().into_bytes().into();
        }
        let shown = self
            .tail(value)
            .map_or(value.len(), |tail| tail.shown(value));
        Cow::Borrowed(&value[..shown])
    }

    fn tail(&self, value: &[u8]) -> Option<&Tail> {
        let last = value.last()?;
        self.tails.iter().find(|tail| tail.last == *last)
    }

    /// The key in the state that watchers see as `shown`; `None` if this part cannot have one.
    pub(crate) fn state_key(&self, shown: &[u8]) -> Option<Vec<u8>> {
        let rest = shown.strip_prefix(self.shown.as_slice())?;
        if let Some(rows) = &self.rows {
            let text = str::from_utf8(rest).ok()?;
            let key = rows
                .schema
                .parse_key_text(rows.table(), text, Dates::default())?;
            return Some([&self.prefix[..], &key].concat());
        }
        let mut key = self.state_prefix(shown)?;
        if self.escaped {
            key.extend([0, 0]);
        }
        Some(key)
    }

    /// The prefix in the state of the keys that watchers see with `prefix`; `None` if this part cannot have any. In
    /// a table, other keys can have it too.
    pub fn state_prefix(&self, prefix: &[u8]) -> Option<Vec<u8>> {
        if self.shown.starts_with(prefix) {
            return Some(self.prefix.clone());
        }
        let rest = prefix.strip_prefix(self.shown.as_slice())?;
        let mut state = self.prefix.clone();
        if let Some(rows) = &self.rows {
            let text = str::from_utf8(rest).ok();
            state.extend(text.and_then(|text| rows.narrow(text)).unwrap_or_default());
        } else if self.escaped {
            for byte in rest {
                state.push(*byte);
                if *byte == 0 {
                    state.push(0xFF);
                }
            }
        } else {
            state.extend_from_slice(rest);
        }
        Some(state)
    }
}

fn unescape(escaped: &[u8]) -> Option<Cow<'_, [u8]>> {
    let text = escaped.strip_suffix(&[0, 0])?;
    if !text.contains(&0) {
        return Some(Cow::Borrowed(text));
    }
    let mut plain = Vec::with_capacity(text.len());
    let mut bytes = text.iter();
    while let Some(byte) = bytes.next() {
        plain.push(*byte);
        if *byte == 0 && bytes.next() != Some(&0xFF) {
            return None;
        }
    }
    Some(Cow::Owned(plain))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(prefix: &[u8], shown: &[u8], escaped: bool, tails: &[Tail]) -> Part {
        Part {
            prefix: prefix.to_vec(),
            shown: shown.to_vec(),
            escaped,
            tails: tails.to_vec(),
            rows: None,
        }
    }

    #[test]
    fn keys_and_prefixes_are_translated_both_ways() {
        let plain = part(b"r", b"", false, &[]);
        assert_eq!(plain.show_key(b"ruser:1").as_deref(), Some(&b"user:1"[..]));
        assert_eq!(plain.state_prefix(b"user:"), Some(b"ruser:".to_vec()));

        let map = part(b"\x03users\0\0", b"users/", true, &[]);
        let key = map.show_key(b"\x03users\0\0a\0\xFFb\0\0");
        assert_eq!(key.as_deref(), Some(&b"users/a\0b"[..]));
        for not_text in [&7u64.to_be_bytes()[..], b"a\0", b"a\0\0b\0\0"] {
            let key = [b"\x03users\0\0", not_text].concat();
            assert_eq!(*map.show_key(&key).unwrap(), [b"users/", not_text].concat());
        }
        assert_eq!(map.state_prefix(b"us"), Some(b"\x03users\0\0".to_vec()));
        assert_eq!(
            map.state_prefix(b"users/a\0"),
            Some(b"\x03users\0\0a\0\xFF".to_vec())
        );
        assert_eq!(map.state_prefix(b"groups/"), None);
        for key in [&b"users/a\0b"[..], b"users/"] {
            let state = map.state_key(key).unwrap();
            assert_eq!(map.show_key(&state).as_deref(), Some(key));
        }
        assert_eq!(plain.state_key(b"user:1"), Some(b"ruser:1".to_vec()));
        assert_eq!(map.state_key(b"use"), None);
    }

    #[test]
    fn the_last_byte_of_a_value_says_how_much_is_hidden() {
        let tail = |last, bytes, counted| Tail {
            last,
            bytes,
            counted,
        };
        let tails = [tail(0, 3, false), tail(1, 5, false), tail(2, 3, true)];
        let part = part(b"r", b"", false, &tails);
        let show = |value: &[u8]| part.show_value(value, Dates::default()).to_vec();
        assert_eq!(show(b"value..\0"), b"value");
        assert_eq!(show(b"value....\x01"), b"value");
        assert_eq!(show(b"valuemedia\x05..\x02"), b"value");
        assert_eq!(show(b"\x05..\x02"), b"");
        assert_eq!(show(b"value"), b"value");
        assert_eq!(show(b"\x01"), b"");
        assert_eq!(show(b""), b"");
    }

    #[test]
    fn parts_that_overlap_are_refused() {
        let one = part(b"ab", b"", false, &[]);
        assert!(Parts::new(vec![one.clone(), part(b"b", b"", false, &[])]).is_ok());
        assert!(Parts::new(vec![one.clone(), part(b"a", b"", false, &[])]).is_err());
        assert!(Parts::new(vec![one; PARTS_MAX + 1]).is_err());
    }
}
