//! Reads the rows of a declared table as JSON, page by page, without running the plugin.

use hostd_protocol::text::{one_line, shortened};
use hostd_protocol::{Rejection, RejectionCode, TablePage, TableQuery, database, hex};
use hostd_schema::{Dates, Index, Layout, Order, Schema, Table, Type};
use hostd_store::{Row, Span};

use super::TablesReader;
use crate::Fault;
use crate::access::policy::{self, Action};
use crate::view::View;

/// The most rows of one page.
const PAGE_ROWS: usize = 1_000;

/// A page ends with the row that makes it this large, as it is stored or as JSON.
const PAGE_BYTES: usize = 1 << 20;

/// No encoded field begins with this byte, so it ends the range of all keys with the same leading fields.
const AFTER_FIELDS: u8 = 0xff;

/// The most characters of a client's name that an error repeats.
const NAME_CHARS: usize = 64;

/// Why no page was read.
enum Stop {
    Rejected(Rejection),
    Fault(Fault),
}

impl From<Rejection> for Stop {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

impl From<Fault> for Stop {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

impl<'a> TablesReader<'a> {
    /// A page of rows, if the access rules let this identity read them.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn table_page(
        &self,
        identity: &str,
        query: &TableQuery,
    ) -> Result<Result<TablePage, Rejection>, Fault> {
        match Scan::new(self.view, query).and_then(|scan| scan.permit(identity)) {
            Ok(()) => self.table_page_unchecked(query),
            Err(rejection) => Ok(Err(rejection)),
        }
    }

    /// A page of rows, whatever the access rules say.
    pub fn table_page_unchecked(
        &self,
        query: &TableQuery,
    ) -> Result<Result<TablePage, Rejection>, Fault> {
        let scan = Scan::new(self.view, query).map_err(Stop::from);
        match scan.and_then(|scan| scan.page()) {
            Ok(page) => Ok(Ok(page)),
            Err(Stop::Rejected(rejection)) => Ok(Err(rejection)),
            Err(Stop::Fault(fault)) => Err(fault),
        }
    }

    /// The schema of a running plugin, whose name may be followed by a database.
    ///
    /// # Errors
    /// No such plugin runs.
    pub fn schema_named(&self, name: &str) -> Result<&'a Schema, Rejection> {
        let schema = self.view.catalogue.schema(name).ok_or_else(|| {
            let name = shortened(name, NAME_CHARS);
            not_found(format!(
                "no plugin named '{name}' runs; `hostctl commands` lists those that do"
            ))
        })?;
        Ok(schema)
    }
}

/// A query whose names are resolved. Its keys are the plugin's, without the prefix of the key space.
struct Scan<'a> {
    view: &'a View,
    query: &'a TableQuery,
    schema: &'a Schema,
    table: &'a Table,
    index: Option<&'a Index>,
    layout: &'a Layout,
    order: &'a Order,
    space: [u8; 5],
    dates: Dates,
}

impl<'a> Scan<'a> {
    fn new(view: &'a View, query: &'a TableQuery) -> Result<Self, Rejection> {
        let schema = view.tables().schema_named(&query.plugin)?;
        let plugin = &schema.name;
        let unknown = |owner: &str, what: &str, name: &str| {
            let name = shortened(name, NAME_CHARS);
            not_found(format!(
                "{owner} has no {what} '{name}'; `hostctl data {plugin}` lists the tables and their indexes"
            ))
        };
        let table = schema.table(&query.table);
        let table = table.ok_or_else(|| unknown(plugin, "table", &query.table))?;
        let index = query.index.as_ref().map(|name| {
            let index = table.indexes.iter().find(|index| index.name == *name);
            index.ok_or_else(|| unknown(&format!("the table {}", table.name), "index", name))
        });
        let number = database::split(&query.plugin).1.unwrap_or(0);
        let installed = view.catalogue.get(plugin);
        let database = installed.and_then(|installed| installed.databases.get(number as usize));
        let database = database.ok_or_else(|| {
            not_found(format!(
                "{plugin} has no database {number}; `hostctl data {plugin} {}` reads its first one",
                table.name
            ))
        })?;
        let index = index.transpose()?;
        let layout = installed
            .and_then(|it| it.plugin.layouts().named(&table.name))
            .expect("the plugin has this table");
        let order = layout
            .orders
            .iter()
            .find(|order| order.index.as_ref() == index);
        Ok(Self {
            layout,
            order: order.expect("the table has this index"),
            view,
            query,
            schema,
            table,
            index,
            space: database.table_space(layout),
            dates: view.schema_dates(),
        })
    }

    /// The fields by which the rows are sorted.
    fn fields(&self) -> &[String] {
        self.index.map_or(&self.table.key, |index| &index.fields)
    }

    /// Whether the rows are sorted or selected by a secret field. Their order or presence alone tells something about it.
    fn is_by_secret(&self) -> bool {
        let mut conditions = self.index.iter().flat_map(|index| &index.conditions);
        self.has_secret(self.fields())
            || conditions.any(|it| self.has_secret(std::slice::from_ref(&it.field)))
    }

    /// Whether a later version has made a field of the primary key secret. Such a state is past and never changes, so its
    /// cursors count rows instead of naming a key.
    fn has_secret_key(&self) -> bool {
        self.has_secret(&self.table.key)
    }

    fn has_secret(&self, names: &[String]) -> bool {
        let Type::Record(fields) = self.schema.resolve(&self.table.row) else {
            return false;
        };
        let mut secrets = fields.iter().filter(|field| field.secret);
        secrets.any(|field| names.contains(&field.name))
    }

    /// The leading fields of the primary key that all selected rows have, as watchers see them. They are made from the
    /// encoded key, so that no other spelling of a key gets past a rule.
    fn key_parts(&self) -> Option<Vec<String>> {
        if self.index.is_some() {
            return None;
        }
        let Ok(key) = self.encode(None) else {
            // No page can be read with this key, and a refusal must not advise a rule for the whole table.
            return Some(self.query.key.clone());
        };
        let key = &key[self.prefix().len()..];
        self.schema.key_parts(self.table, key, Dates::default())
    }

    fn permit(&self, identity: &str) -> Result<(), Rejection> {
        let (policy, table) = (&self.view.policy, &self.table.name);
        let why = if !self.table.watchable {
            format!("the table {table} is not watchable")
        } else if self.is_by_secret() {
            format!("this index of {table} has a secret field")
        } else {
            let plugin = &self.schema.name;
            let parts = self.key_parts().unwrap_or_default();
            let mut path = [std::slice::from_ref(table), parts.as_slice()]
                .concat()
                .join("/");
            let action = if !parts.is_empty() && parts.len() == self.table.key.len() {
                let key = path.as_bytes();
                Action::ReadRow { plugin, key }
            } else {
                path.push('/');
                let prefix = path.as_bytes();
                Action::Watch { plugin, prefix }
            };
            return policy::judge(policy, self.view.cluster_version(), identity, action);
        };
        policy::decide(policy, identity, Action::Administer).map_err(|reason| {
            let message = format!("{why}, so only admins may read it: {reason}");
            Rejection::new(RejectionCode::PermissionDenied, message)
        })
    }

    fn page(&self) -> Result<TablePage, Stop> {
        let (start, end) = self.bounds()?;
        let (start, end) = (self.stored(&start), self.stored(&end));
        let span = Span {
            reverse: self.query.reverse,
            ..Span::new(&start, &end)
        };
        let limit = (self.query.limit as usize).clamp(1, PAGE_ROWS);
        let mut entries = self.view.layers.rows(span)?.peekable();
        let passed = self.passed()?;
        for entry in entries.by_ref().take(passed) {
            entry?;
        }
        let mut page = TablePage::default();
        let mut bytes = 0;
        while let Some(entry) = entries.next() {
            let (key, entry) = entry?;
            let key = &key[self.space.len()..];
            let (json, stored_bytes) = self.row_json(key, &entry)?;
            bytes += json.len().max(stored_bytes);
            page.rows.push(json);
            if page.rows.len() == limit || bytes >= PAGE_BYTES {
                let passed = passed + page.rows.len();
                page.next = entries
                    .peek()
                    .map(|_| self.cursor(key, &entry, passed))
                    .transpose()?;
                break;
            }
        }
        Ok(page)
    }

    fn stored(&self, key: &[u8]) -> Vec<u8> {
        [&self.space[..], key].concat()
    }

    /// What the keys of the table, or of the index, begin with.
    fn prefix(&self) -> &[u8] {
        &self.order.prefix
    }

    /// The first key of the range, and the first after it.
    fn bounds(&self) -> Result<(Vec<u8>, Vec<u8>), Stop> {
        let TableQuery { from, to, .. } = self.query;
        let mut start = self.encode(from.as_ref())?;
        let mut end = self.encode(to.as_ref())?;
        if to.is_none() {
            end.push(AFTER_FIELDS);
        }
        if let Some(cursor) = &self.query.after
            && !self.has_secret_key()
        {
            // A cursor comes from the client, so it can only narrow the range.
            let mut last = self.position(cursor)?;
            if self.query.reverse {
                end = end.min(last);
            } else {
                last.push(0);
                start = start.max(last);
            }
        }
        Ok((start, end))
    }

    /// The key of the query's leading fields, followed by `next`.
    fn encode(&self, next: Option<&String>) -> Result<Vec<u8>, Rejection> {
        let (fields, plugin) = (self.fields(), &self.schema.name);
        let parts: Vec<String> = self.query.key.iter().chain(next).cloned().collect();
        if parts.len() > fields.len() {
            return Err(invalid(format!(
                "the rows are sorted by ({}), and the key and the bounds name {} fields; `hostctl data {plugin}` lists other indexes",
                fields.join(", "),
                parts.len()
            )));
        }
        let encoded = self
            .schema
            .encode_key_parts(self.table, fields, &parts, self.dates)
            .map_err(|error| {
                invalid(format!(
                    "{error}; `hostctl plugin schema {plugin}` shows the types"
                ))
            })?;
        Ok(self.order.key_of(&encoded))
    }

    fn row(&self, primary_key: &[u8]) -> Result<Option<Row>, Fault> {
        let key = [&self.table.prefix(), primary_key].concat();
        self.view.layers.get(&self.stored(&key))
    }

    /// The row that an entry of the scan is or points to, and its size in the store.
    fn row_json(&self, key: &[u8], entry: &Row) -> Result<(String, usize), Stop> {
        let (primary_key, row) = match self.index {
            Some(_) => (&*entry.value, self.row(&entry.value)?),
            None => (&key[self.table.prefix().len()..], Some(entry.clone())),
        };
        let unreadable = |problem: &str| {
            let key = self.schema.key_text(self.table, primary_key, self.dates);
            let key = if self.has_secret_key() {
                "(secret)".into()
            } else {
                key.unwrap_or_else(|| hex(primary_key))
            };
            let message = format!(
                "the row {}/{} cannot be read: {problem}; `hostctl plugin schema {}` shows what is expected",
                self.table.name,
                one_line(&shortened(&key, NAME_CHARS)),
                self.schema.name
            );
            Rejection::new(RejectionCode::Rejected("unreadable_row".into()), message)
        };
        let row = row.ok_or_else(|| unreadable("the index has it, but the table does not"))?;
        let json = self
            .schema
            .value_json(&self.table.row, &row.value, self.dates);
        let json = json.map_err(|error| unreadable(&error.to_string()))?;
        Ok((json.to_string(), row.value.len()))
    }

    /// What cursors of this table and index begin with, so that one of another is noticed.
    fn cursor_tag(&self) -> String {
        hex(&blake3::hash(self.prefix()).as_bytes()[..2])
    }

    /// The cursor after an entry: its key. A key with a secret must not leave the node, so such a cursor has the primary key
    /// instead, and the revision of the entry, which shows whether the row has moved in the index since.
    fn cursor(&self, key: &[u8], entry: &Row, passed: usize) -> Result<String, Fault> {
        let tag = self.cursor_tag();
        Ok(if self.has_secret_key() {
            format!("{tag}.{passed}")
        } else if self.is_by_secret() {
            let mut entries = self.entries(&entry.value)?.into_iter();
            let mark = entries
                .find(|(other, _)| other == key)
                .map(|(_, mark)| mark);
            format!("{tag}{}.{}", hex(&entry.value), mark.unwrap_or_default())
        } else {
            format!("{tag}{}", hex(&key[self.prefix().len()..]))
        })
    }

    /// The keys of a row's entries, each with what stands for it in a cursor.
    fn entries(&self, primary_key: &[u8]) -> Result<Vec<(Vec<u8>, String)>, Fault> {
        let Some(row) = self.row(primary_key)? else {
            return Ok(Vec::new());
        };
        let keys = self.layout.index_keys(self.order, primary_key, &row.value);
        let mut entries = Vec::new();
        for (number, key) in keys.unwrap_or_default().into_iter().enumerate() {
            if self.order.has_list() {
                entries.push((key, format!("{}.{number}", row.revision)));
            } else if let Some(written) = self.view.layers.revision(&self.stored(&key))? {
                entries.push((key, written.to_string()));
            }
        }
        Ok(entries)
    }

    /// The number of rows on earlier pages, if the cursor counts them.
    fn passed(&self) -> Result<usize, Rejection> {
        let Some(cursor) = self.query.after.as_ref().filter(|_| self.has_secret_key()) else {
            return Ok(0);
        };
        let count = cursor.strip_prefix(&self.cursor_tag());
        count
            .and_then(|it| it.strip_prefix('.')?.parse().ok())
            .ok_or_else(foreign)
    }

    /// The key of the entry that a cursor was made of.
    fn position(&self, cursor: &str) -> Result<Vec<u8>, Stop> {
        let rest = cursor
            .strip_prefix(&self.cursor_tag())
            .ok_or_else(foreign)?;
        if self.index.is_none() || !self.is_by_secret() {
            return Ok([self.prefix(), &unhex(rest).ok_or_else(foreign)?].concat());
        }
        let (primary_key, mark) = rest.split_once('.').ok_or_else(foreign)?;
        let primary_key = unhex(primary_key).ok_or_else(foreign)?;
        let moved = || {
            invalid(
                "the row at this cursor has changed or was deleted; begin again without --after"
                    .into(),
            )
        };
        let mut entries = self.entries(&primary_key)?.into_iter();
        Ok(entries
            .find(|(_, other)| *other == mark)
            .ok_or_else(moved)?
            .0)
    }
}

fn unhex(text: &str) -> Option<Vec<u8>> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    let byte = |pair: &[u8]| u8::try_from(digit(pair.first()?)? * 16 + digit(pair.get(1)?)?).ok();
    text.as_bytes().chunks(2).map(byte).collect()
}

fn foreign() -> Rejection {
    invalid("this is not a cursor of this table and index; begin again without --after".into())
}

fn not_found(message: String) -> Rejection {
    Rejection::new(RejectionCode::NotFound, message)
}

fn invalid(message: String) -> Rejection {
    Rejection::new(RejectionCode::InvalidArgument, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pairs_of_hexadecimal_digits_are_decoded() {
        assert_eq!(unhex("00ff1a"), Some(vec![0, 255, 26]));
        for text in ["0", "0g", "+1", "é"] {
            assert_eq!(unhex(text), None, "{text}");
        }
    }
}
