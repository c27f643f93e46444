//! Where rows, index entries and jobs are in a plugin's state, and primary keys as text.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use serde_json::Value;

use crate::decode::plain_text;
use crate::{Dates, Field, Index, Invalid, Job, Schema, Table, Type, key, scalar, value};

/// The first byte of the state key of a counter.
pub const COUNTER_TAG: u8 = 1;
/// The first byte of the state key of a job.
pub const JOB_TAG: u8 = 5;
/// The first byte of the key of a table's last id.
pub const SEQUENCE_TAG: u8 = 8;
/// The first byte of the state key of a row.
pub const ROW_TAG: u8 = 6;
/// The first byte of the state key of an index entry.
pub const INDEX_TAG: u8 = 7;

const END_OF_NAME: [u8; 2] = [0, 0];

fn prefix(tag: u8, name: &str) -> Vec<u8> {
    [&[tag], name.as_bytes(), &END_OF_NAME].concat()
}

/// What the state keys of the rows of a table with this name start with.
pub fn table_prefix(name: &str) -> Vec<u8> {
    prefix(ROW_TAG, name)
}

impl Table {
    /// What the state keys of its rows start with.
    pub fn prefix(&self) -> Vec<u8> {
        table_prefix(&self.name)
    }

    /// The state key of its last id.
    pub fn sequence_key(&self) -> Vec<u8> {
        prefix(SEQUENCE_TAG, &self.name)
    }

    /// What the state keys of the entries of one of its indexes start with.
    pub fn index_prefix(&self, index: &Index) -> [u8; 5] {
        let unique = if index.unique { " unique" } else { "" };
        let mut definition = format!("{}({}){unique}", self.name, index.fields.join(","));
        if index.encoding > 0 {
            let _ = write!(definition, " {}", index.encoding);
        }
        if let Some(totals) = &index.totals {
            let (depth, sums) = (totals.depth_in(index), totals.sums.join(","));
            let _ = write!(definition, " totals {depth}({sums})");
        }
        if index.basis > 0 {
            let _ = write!(definition, " basis {}", index.basis);
        }
        definition.push_str(&index.refinements());
        let mut prefix = [INDEX_TAG; 5];
        prefix[1..].copy_from_slice(&value::hash(&definition).to_be_bytes());
        prefix
    }
}

impl Job {
    /// What the state keys of its jobs start with.
    pub fn prefix(&self) -> Vec<u8> {
        prefix(JOB_TAG, &self.name)
    }
}

impl Schema {
    /// Whether a state key is that of the last id of one of its tables.
    pub fn is_sequence(&self, key: &[u8]) -> bool {
        key.first() == Some(&SEQUENCE_TAG)
            && self.tables.iter().any(|table| table.sequence_key() == key)
    }

    /// The table of a row, and its encoded primary key.
    pub fn table_of<'k>(&self, state_key: &'k [u8]) -> Option<(&Table, &'k [u8])> {
        let rest = state_key.strip_prefix(&[ROW_TAG])?;
        self.tables.iter().find_map(|table| {
            let rest = rest.strip_prefix(table.name.as_bytes())?;
            Some((table, rest.strip_prefix(&END_OF_NAME)?))
        })
    }

    /// A primary key as text, such as `42` or `row-a/7`. If the key has several parts or is bytes, then `/`, `%` and
    /// what is not UTF-8 are percent-encoded in each part.
    pub fn key_text(&self, table: &Table, primary_key: &[u8], dates: Dates) -> Option<String> {
        let parts = self.key_parts(table, primary_key, dates)?;
        (parts.len() == table.key.len()).then(|| parts.join("/"))
    }

    /// The parts of a [`Schema::key_text`], for a primary key or its leading fields.
    pub fn key_parts(
        &self,
        table: &Table,
        mut primary_key: &[u8],
        dates: Dates,
    ) -> Option<Vec<String>> {
        let mut parts = Vec::new();
        for name in &table.key {
            if primary_key.is_empty() {
                break;
            }
            let (ty, _) = self.field_type(table, name).ok()?;
            let value = key::take(ty, &mut primary_key).ok()?;
            parts.push(if is_bytes(ty) {
                escape(&value)
            } else {
                let text = plain_text(self.value_json(ty, &value, dates).ok()?);
                if table.key.len() > 1 {
                    escape(text.as_bytes())
                } else {
                    text
                }
            });
        }
        primary_key.is_empty().then_some(parts)
    }

    /// The fields of a primary key as a person types them. Only bytes that are not UTF-8 stay percent-encoded.
    pub fn key_words(
        &self,
        table: &Table,
        primary_key: &[u8],
        dates: Dates,
    ) -> Option<Vec<String>> {
        let parts = self.key_parts(table, primary_key, dates)?;
        let word = |(name, part): (&String, String)| {
            if self.field(table, name)?.secret {
                return Some("(secret)".into());
            }
            let is_escaped = table.key.len() > 1 || is_bytes(self.field_type(table, name).ok()?.0);
            let plain = unescape(&part).filter(|_| is_escaped);
            Some(
                plain
                    .and_then(|it| String::from_utf8(it).ok())
                    .unwrap_or(part),
            )
        };
        table.key.iter().zip(parts).map(word).collect()
    }

    /// Appends the fields of a primary key to a row.
    pub fn push_key_fields(
        &self,
        table: &Table,
        mut primary_key: &[u8],
        row: &mut Vec<u8>,
    ) -> Result<(), Invalid> {
        table.key.iter().try_for_each(|name| {
            row.extend(value::tag(name));
            value::push_child(row, |row| {
                row.extend(key::take(
                    self.field_type(table, name)?.0,
                    &mut primary_key,
                )?);
                Ok(())
            })
        })
    }

    /// The reverse of [`Schema::key_text`].
    pub fn parse_key_text(&self, table: &Table, text: &str, dates: Dates) -> Option<Vec<u8>> {
        let mut key = Vec::new();
        for (ty, value) in self.key_values(table, text, dates)? {
            key::push(ty, &value, &mut key).ok()?;
        }
        Some(key)
    }

    /// The fields in a [`Schema::key_text`] as typed JSON, such as `{"id":"42"}`.
    pub fn key_json(&self, table: &Table, text: &str) -> Option<Value> {
        // A date is read and shown again, so the correction does not matter.
        let dates = Dates::default();
        let fields = table.key.iter().zip(self.key_values(table, text, dates)?);
        fields
            .map(|(name, (ty, value))| {
                Some((name.clone(), self.value_json(ty, &value, dates).ok()?))
            })
            .collect()
    }

    /// Encodes the leading `fields` of a primary key or an index, from values that a person typed. For an optional
    /// field, `null` means that it is absent.
    pub fn encode_key_parts(
        &self,
        table: &Table,
        fields: &[String],
        parts: &[String],
        dates: Dates,
    ) -> Result<Vec<u8>, Invalid> {
        if parts.len() > fields.len() {
            let fields = fields.join(", ");
            return Err(Invalid::new(format!(
                "has more parts than the key ({fields})"
            )));
        }
        let mut key = Vec::new();
        for (name, part) in fields.iter().zip(parts) {
            let (ty, is_optional) = self.field_type(table, name)?;
            if is_optional && part == "null" {
                key.push(key::NONE);
                continue;
            }
            let ty = self.item_type(ty).unwrap_or(ty);
            encode_text(ty, part.as_bytes(), dates)
                .and_then(|value| key::push(ty, &value, &mut key))
                .map_err(|error| error.within(name))?;
        }
        Ok(key)
    }

    /// The whole state key of a row's entry in an index. The entry's value is the primary key. It is for clients, and knows
    /// only plain indexes in encoding 0; hostd itself uses a [`Layout`](crate::Layout).
    pub fn index_key(
        &self,
        table: &Table,
        index: &Index,
        primary_key: &[u8],
        row: &[u8],
    ) -> Result<Vec<u8>, Invalid> {
        if index.encoding > 0 || !index.is_plain() {
            return Err(Invalid::new("has entries that only hostd makes").within(&index.name));
        }
        let mut key = table.index_prefix(index).to_vec();
        let mut is_unique = index.unique;
        for name in &index.fields {
            let (ty, is_optional) = self.field_type(table, name)?;
            let default = self.field(table, name).and_then(Field::default_value);
            match value::field(row, name)?.or(default.as_deref()) {
                Some(value) => {
                    key::push(ty, value, &mut key).map_err(|error| error.within(name))?;
                }
                None if is_optional => {
                    key.push(key::NONE);
                    is_unique = false;
                }
                None => return Err(Invalid::missing(name)),
            }
        }
        if !is_unique {
            key.extend(primary_key);
        }
        Ok(key)
    }

    /// Chooses the encodings of the indexes. Those that hostd keeps get the newer one only where it makes a difference, so
    /// that an upgrade rebuilds no others.
    pub(crate) fn choose_encodings(&mut self, is_kept_by_host: bool) {
        let mut ranks = BTreeMap::new();
        let mut tables = std::mem::take(&mut self.tables);
        for table in &mut tables {
            let mut indexes = std::mem::take(&mut table.indexes);
            for index in &mut indexes {
                let differs = |name: &String| match self.field_type(table, name) {
                    Ok((Type::List(_), _)) => true,
                    Ok((Type::F32 | Type::F64, _)) => is_kept_by_host,
                    _ => false,
                };
                index.encoding = index.fields.iter().any(differs).into();
                index.basis = self.basis(table, index, &mut ranks);
            }
            table.indexes = indexes;
        }
        self.tables = tables;
    }

    /// See [`Index::basis`]. `ranks` has the hashes of the enums so far, because many indexes can share a large one.
    fn basis(&self, table: &Table, index: &Index, ranks: &mut BTreeMap<*const Type, u32>) -> u32 {
        let sums = index.totals.iter().flat_map(|totals| &totals.sums);
        let tested = index.conditions.iter().map(|it| &it.field);
        let names: BTreeSet<_> = index.fields.iter().chain(sums).chain(tested).collect();
        let mut text = String::new();
        for field in names.into_iter().filter_map(|name| self.field(table, name)) {
            if let Some(default) = &field.default {
                let _ = write!(text, "{}={default};", field.name);
            }
            let (ty, _) = self.without_option(&field.ty);
            if let ty @ Type::Enum(variants) = self.item_type(ty).unwrap_or(ty)
                && ty.is_ordered_enum()
            {
                let hash = ranks.entry(ty).or_insert_with(|| {
                    let tags: Vec<_> = variants.iter().map(|it| value::tag(&it.name)).collect();
                    value::hash_bytes(tags.as_flattened())
                });
                let _ = write!(text, "{}<{hash};", field.name);
            }
        }
        if text.is_empty() {
            0
        } else {
            value::hash(&text).max(1)
        }
    }

    /// The resolved type of the items, if a resolved type is a list.
    pub(crate) fn item_type<'a>(&'a self, ty: &'a Type) -> Option<&'a Type> {
        let Type::List(item) = ty else { return None };
        Some(self.resolve(item))
    }

    /// The fields of a table's rows.
    pub fn row_fields<'a>(&'a self, table: &'a Table) -> &'a [Field] {
        match self.resolve(&table.row) {
            Type::Record(fields) => fields,
            _ => &[],
        }
    }

    pub(crate) fn field<'a>(&'a self, table: &'a Table, name: &str) -> Option<&'a Field> {
        self.row_fields(table).iter().find(|it| it.name == name)
    }

    /// The resolved type of a field without its option, and whether it has one.
    fn field_type<'a>(&'a self, table: &'a Table, name: &str) -> Result<(&'a Type, bool), Invalid> {
        let field = self
            .field(table, name)
            .ok_or_else(|| Invalid::unknown(name, "field"))?;
        Ok(self.without_option(&field.ty))
    }

    /// The type and the value encoding of each part of a [`Schema::key_text`].
    fn key_values<'a>(
        &'a self,
        table: &'a Table,
        text: &str,
        dates: Dates,
    ) -> Option<Vec<(&'a Type, Vec<u8>)>> {
        let has_several = table.key.len() > 1;
        let mut parts = text.split(|c| has_several && c == '/');
        let mut values = Vec::new();
        for name in &table.key {
            let (ty, _) = self.field_type(table, name).ok()?;
            let part = parts.next()?;
            let part = if has_several || is_bytes(ty) {
                unescape(part)?
            } else {
                part.into()
            };
            values.push((ty, encode_text(ty, &part, dates).ok()?));
        }
        parts.next().is_none().then_some(values)
    }
}

fn is_bytes(ty: &Type) -> bool {
    matches!(ty, Type::Bytes | Type::FixedBytes(_))
}

fn encode_text(ty: &Type, text: &[u8], dates: Dates) -> Result<Vec<u8>, Invalid> {
    let mut value = Vec::new();
    scalar::parse(ty, text, dates)?.encode(&mut value);
    Ok(value)
}

fn escape(bytes: &[u8]) -> String {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        text.push_str(&chunk.valid().replace('%', "%25").replace('/', "%2F"));
        for byte in chunk.invalid() {
            // Writing to a string cannot fail.
            let _ = write!(text, "%{byte:02X}");
        }
    }
    text
}

fn unescape(text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        let mut digit = || char::from(rest.next()?).to_digit(16);
        bytes.push(if byte == b'%' {
            (digit()? * 16 + digit()?) as u8
        } else {
            byte
        });
    }
    Some(bytes)
}
