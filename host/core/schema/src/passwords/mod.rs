//! The types of passwords, and where a call has them. It must not know how a password is hashed.
//!
//! Clients send text. The receiving node replaces it with a *word*, which is all that the log and the plugin get:
//!
//! | type | words |
//! |---|---|
//! | new | a hash; if the type is lenient, also `empty` or `too_short` |
//! | attempt | `empty`, `wrong`, or `right HASH` with the stored hash that it has matched. More may follow after a space |

mod find;
mod stored;
#[cfg(test)]
mod tests;
mod validate;

use serde::{Deserialize, Serialize};

pub use self::find::{FoundPassword, PASSWORD_BYTES_MAX};
pub use self::stored::{Scheme, StoredHash};
use crate::value::DEPTH_MAX;
use crate::{Dates, Invalid, Layout, Order, Schema, Table, Type, key, scalar};

/// The type of a password. [`Schema::resolve`] shows each as [`Type::Text`], which is how it is encoded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Password {
    /// A [`StoredHash`].
    Hash,
    /// An argument that the plugin gets as a hash.
    New {
        /// The least number of characters.
        min: u32,
        /// Whether a shorter one reaches the command, so that it can word the refusal.
        #[serde(default)]
        lenient: bool,
    },
    /// An argument that the plugin gets as a verdict.
    Attempt {
        /// The table with the hash.
        table: String,
        /// The fields of its primary key or of a unique index, each as `FIELD` or `FIELD:NAME`. The call has their values
        /// under these names, beside the attempt or as arguments. Without any, the primary key is the caller's user.
        #[serde(default)]
        by: Vec<String>,
    },
}

/// The row's field and the call's name in an item of `by`.
fn split_by(item: &str) -> (&str, &str) {
    item.split_once(':').unwrap_or((item, item))
}

impl Schema {
    /// Whether it has any type of passwords.
    pub fn has_passwords(&self) -> bool {
        self.all_types().any(|ty| matches!(ty, Type::Password(_)))
    }

    /// The password that a type is, behind its references and options.
    pub fn password<'a>(&'a self, mut ty: &'a Type) -> Option<&'a Password> {
        for _ in 0..=DEPTH_MAX {
            ty = match ty {
                Type::Password(password) => return Some(password),
                Type::Ref(name) => self.types.get(name)?,
                Type::Option(inner) => inner,
                _ => break,
            };
        }
        None
    }

    /// The name of a table's field with a hash, if it has exactly one.
    fn hash_field<'a>(&'a self, table: &'a Table) -> Option<&'a str> {
        let fields = self.row_fields(table).iter();
        let mut hashes = fields.filter(|it| self.password(&it.ty).is_some());
        let first = hashes.next()?;
        hashes.next().is_none().then_some(first.name.as_str())
    }

    /// Whether attempts can name this table.
    pub fn has_hash(&self, table: &Table) -> bool {
        self.hash_field(table).is_some()
    }

    /// The hash in a row of a table that attempts name.
    pub fn hash_in<'r>(&self, table: &Table, row: &'r [u8]) -> Option<&'r str> {
        let hash = crate::value::field(row, self.hash_field(table)?).ok()??;
        str::from_utf8(hash).ok()
    }

    /// The names by which a login can mean the user of this row: its primary key, and its unique fields.
    pub fn user_names(&self, table: &Table, row: &[u8]) -> Vec<String> {
        let unique = table
            .indexes
            .iter()
            .filter(|it| it.unique)
            .map(|it| &it.fields);
        let text = |fields: &Vec<String>| {
            let [name] = &fields[..] else { return None };
            let ty = self.without_option(&self.field(table, name)?.ty).0;
            let value = crate::value::field(row, name).ok()??;
            Some(crate::decode::plain_text(
                self.value_json(ty, value, crate::Dates::default()).ok()?,
            ))
        };
        unique.chain([&table.key]).filter_map(text).collect()
    }

    /// The same row with another hash.
    pub fn with_hash(&self, table: &Table, mut row: &[u8], hash: &str) -> Option<Vec<u8>> {
        let wanted = crate::value::tag(self.hash_field(table)?);
        let mut out = Vec::with_capacity(row.len() + hash.len());
        while !row.is_empty() {
            let (tag, value) = crate::value::take_field(&mut row).ok()?;
            out.extend(tag);
            let write = |out: &mut Vec<u8>| {
                out.extend(if tag == wanted {
                    hash.as_bytes()
                } else {
                    value
                });
                Ok(())
            };
            crate::value::push_child(&mut out, write).ok()?;
        }
        Some(out)
    }

    /// The primary key or the index by which an attempt finds its row, and the state key in it. `values` has one for each
    /// item of `by`, or else the caller's user. `None` if no row can have these values.
    pub fn account_key<'l>(
        &self,
        layout: &'l Layout,
        by: &[String],
        values: &[String],
    ) -> Option<(&'l Order, Vec<u8>)> {
        let table = layout.table();
        let order = &layout.orders[order_of(table, by)?];
        let fields = order.index.as_ref().map_or(&table.key, |it| &it.fields);
        let mut encoded = Vec::new();
        for name in fields {
            let position = by.iter().position(|it| split_by(it).0 == name);
            let text = values.get(position.unwrap_or(0))?;
            let (ty, _) = self.without_option(&self.field(table, name)?.ty);
            let mut value = Vec::new();
            let parsed = scalar::parse(ty, text.as_bytes(), Dates::default());
            parsed.ok()?.encode(&mut value);
            key::push(ty, &value, &mut encoded).ok()?;
        }
        Some((order, order.key_of(&encoded)))
    }
}

/// The position in [`Layout::orders`] of the primary key or the unique index with exactly these fields.
fn order_of(table: &Table, by: &[String]) -> Option<usize> {
    let fits = |fields: &[String]| {
        let is_named = |field: &String| by.iter().any(|it| split_by(it).0 == field);
        fields.len() == by.len() && fields.iter().all(is_named)
    };
    if by.is_empty() && table.key.len() == 1 || fits(&table.key) {
        return Some(0);
    }
    let mut indexes = table.indexes.iter();
    Some(1 + indexes.position(|it| it.unique && fits(&it.fields))?)
}

/// Checks the value of a field that has the type of a hash. No error quotes a part of it, since it may be a password.
pub(crate) fn check_hash(bytes: &[u8]) -> Result<(), Invalid> {
    let text = str::from_utf8(bytes).unwrap_or_default();
    let cause = match text {
        _ if StoredHash::parse(text).is_some() => return Ok(()),
        _ if text.starts_with('!') => "is Django's mark for an unusable password",
        _ if text.matches('$').count() >= 2 => {
            "has an unsupported scheme or cost: hostd takes Argon2, bcrypt and Django's pbkdf2_sha256, within limits"
        }
        _ => "is other text",
    };
    Err(Invalid::must_be(format_args!(
        "a password's hash, but {cause}; for an account without one, make the field optional and leave the cell empty \
         (docs/reference/plugins/passwords.md)"
    )))
}
