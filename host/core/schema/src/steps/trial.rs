//! Runs one step on rows that a test gives, without any stored data.

use std::collections::BTreeMap;

use serde_json::Value;

use super::collections::TOKEN_BYTES;
use super::run::key_of;
use super::{Chain, Direction, Environment, Steps};
use crate::{Dates, ForeignKey, Schema};

/// The given rows in place of the stored ones.
struct Given<'a, E> {
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
    functions: &'a mut dyn Environment<E>,
}

impl<E> Environment<E> for Given<'_, E> {
    fn call(&mut self, function: u32, input: &[u8]) -> Result<Result<Vec<Vec<u8>>, String>, E> {
        self.functions.call(function, input)
    }

    fn stored(&mut self, key: &[u8]) -> Result<Option<Vec<u8>>, E> {
        Ok(self.rows.get(key).cloned())
    }

    fn allows_loss(&self) -> bool {
        false
    }
}

impl Steps {
    /// The chain of one step, from the tables that the steps before it have recorded. `name` may lack the step's number.
    ///
    /// # Errors
    /// There is no such step, or its functions do not fit the rows.
    pub fn alone(&self, name: &str, code: &Schema) -> Result<Chain, String> {
        let at = (self.all.iter()).position(|it| it.name == name || it.short_name() == name);
        let at = at.ok_or_else(|| {
            let names: Vec<_> = self.all.iter().map(super::Step::short_name).collect();
            format!(
                "the plugin has no step {name}; it has [{}]",
                names.join(", ")
            )
        })?;
        let (mut old, mut new) = (
            Schema::recorded_by(&self.all[..at])?,
            Schema::recorded_by(&self.all[..=at])?,
        );
        new.version.clone_from(&code.version);
        for change in &self.all[at].tables {
            let name = change.fill_from.as_deref().unwrap_or(change.old_name());
            for table in old.tables.iter_mut().filter(|it| it.name == name) {
                table
                    .references
                    .extend(change.lookups.values().map(|it| ForeignKey {
                        fields: it.fields.clone(),
                        table: it.table.clone(),
                        ..ForeignKey::default()
                    }));
            }
        }
        let chain = Chain::new([&old, &new], (self, code), at..at + 1, Direction::Up);
        match chain
            .findings
            .iter()
            .find(|it| it.severity == crate::Severity::Misreads)
        {
            Some(finding) => Err(finding.to_string()),
            None => Ok(chain),
        }
    }
}

impl Chain {
    /// All rows after the chain, in the order of their keys. Each comes with its table, in typed JSON.
    pub fn try_rows<E: From<String>>(
        &self,
        rows: &[(String, Value)],
        functions: &mut dyn Environment<E>,
    ) -> Result<Vec<(String, Value)>, E> {
        let (old, dates) = (&self.old, Dates::default());
        let mut given = Given {
            rows: BTreeMap::new(),
            functions,
        };
        for (name, json) in rows {
            let table = old
                .table(name)
                .ok_or_else(|| format!("there is no table {name} before this step"))?;
            let encoded = old.encode_json(&table.row, json, dates).and_then(|row| {
                if let Some(collection) = self.old_collections.get(name) {
                    let position = (given.rows.len() as u64).to_be_bytes();
                    return (self.old_collections).pack(
                        collection,
                        &row,
                        (&position, &[0; TOKEN_BYTES]),
                    );
                }
                let key = key_of(old, old.row_fields(table), &table.key, &row)?;
                Ok(([table.prefix(), key].concat(), row))
            });
            let (key, row) = encoded.map_err(|it| {
                format!("a row of {name} is not as the table has it before this step: {it}")
            })?;
            if given.rows.insert(key, row).is_some() {
                return Err(format!("two rows of {name} have the same key").into());
            }
        }
        let mut after = BTreeMap::new();
        for (key, row) in given.rows.clone() {
            if self.old_collections.at(&key).is_some() && self.collection_of(&key).is_none() {
                after.insert(key, row);
                continue;
            }
            let converted = self.convert((&key, &row), &mut given)?;
            for (key, row) in converted.own.into_iter().chain(converted.filled) {
                if after.insert(key, row).is_some() {
                    return Err("the step gives two rows the same key".to_owned().into());
                }
            }
        }
        for (key, row) in self.seeds(&mut given)? {
            after.entry(key).or_insert(row);
        }
        let show = |(key, row): (Vec<u8>, Vec<u8>)| {
            let (key, row) = self
                .new_collections
                .as_row((&key, &row))
                .unwrap_or((key, row));
            let (table, _) = self
                .schema
                .table_of(&key)
                .ok_or_else(|| "the step removes a row's table".to_owned())?;
            let json = self.schema.value_json(&table.row, &row, dates);
            Ok((table.name.clone(), json.map_err(|it| it.to_string())?))
        };
        after.into_iter().map(show).collect()
    }
}
