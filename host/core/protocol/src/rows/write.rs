//! Writing rows as an admin. Put, delete, import and undo are all one command of the log, a [`Write`].
//!
//! Rows are in the value encoding and keys in the key encoding of `docs/reference/schema.md`.

use serde::{Deserialize, Serialize};

use crate::text::shortened;
use crate::{Rejection, RejectionCode, Reply, Revision, codec};

/// The most rows of a [`Write`]. Fixed by the cluster version.
pub const ROWS_MAX: u64 = 100_000;

/// The most parts of a [`Write`]. Fixed by the cluster version.
pub const PARTS_MAX: usize = 4096;

/// The code of the rejection for a row that is not as [expected](Expect).
pub const ROW_CHANGED: &str = "row_changed";
/// The code for a key, or for values of a unique index, that another row has.
pub const DUPLICATE: &str = "duplicate";
/// The code for a row that refers to one that does not exist.
pub const MISSING_REFERENCE: &str = "missing_reference";
/// The code for a row that cannot be deleted, because another one refers to it.
pub const STILL_REFERENCED: &str = "still_referenced";
/// The code for rows that were encoded for another type of their table.
pub const TABLE_CHANGED: &str = "table_changed";
/// The code for a batch of an import that has overtaken an earlier one.
pub const OUT_OF_ORDER: &str = "out_of_order";

/// A request that writes rows, or prepares that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteRequest {
    /// Logs a write. Answered by [`WriteResponse::Written`].
    Write(Write),
    /// Tries a write on the present state, without any effect. Answered by [`WriteResponse::Checked`].
    Check(Write),
    /// Logs an edit, with an idempotency key if it may be sent twice. Answered by [`WriteResponse::Written`].
    Edit(Edit, Option<String>),
    /// Tries an edit, and fails as that would. Answered by [`WriteResponse::Preview`].
    Preview(Edit),
    /// How far the import with this id into this plugin is. Answered by [`WriteResponse::Mark`].
    Mark(String, [u8; 16]),
}

/// The answer to a [`WriteRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteResponse {
    /// What was written.
    Written(Written),
    /// What would be written.
    Checked(Checked),
    /// What an edit would change.
    Preview(Preview),
    /// `None` if the cluster knows no such import.
    Mark(Option<Mark>),
}

/// Changes of rows that take effect together, or not at all. Each row comes once. Rows may exchange unique values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    /// What it is for.
    pub purpose: Purpose,
    /// An idempotency key. An import needs none.
    pub once: Option<String>,
    /// Its rows. A table may have several parts.
    #[serde(deserialize_with = "crate::call::arguments")]
    pub parts: Vec<Part>,
}

/// What a [`Write`] is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    /// An operator writes rows.
    Put,
    /// It only deletes rows, so low-disk mode accepts it.
    Delete,
    /// It is a batch of an import into one plugin.
    Import(Step),
    /// It puts back what this command has changed.
    Undo(Revision),
}

/// The place of a batch in its import. Batches take effect once, and only in their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// Names the import: a hash of its rows, table and options.
    pub id: [u8; 16],
    /// Rises each time that the same rows are imported from their beginning.
    pub run: u32,
    /// The number of rows in earlier batches.
    pub from: u64,
    /// The number of rows in all batches.
    pub total: u64,
}

/// Where a batch stands in the order of its import.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Batches before it are missing.
    Early,
    /// It is to be written now.
    Next,
    /// All its rows are written.
    Repeated,
    /// It can never be written: a later run has begun, or other batches have taken its place.
    Displaced,
}

impl Step {
    /// The step after a batch with this number of rows.
    #[must_use]
    pub fn after(self, rows: u64) -> Self {
        let from = self.from.saturating_add(rows);
        Self { from, ..self }
    }

    /// Where a batch with this step and this number of rows stands, if its import expects `next`.
    pub fn order(self, rows: u64, next: Self) -> Order {
        if self == next {
            Order::Next
        } else if (self.run, self.from) > (next.run, next.from) {
            Order::Early
        } else if self.run == next.run && self.after(rows).from <= next.from {
            Order::Repeated
        } else {
            Order::Displaced
        }
    }
}

/// How far an import is. It changes together with the rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// The place of the next batch.
    pub next: Step,
    /// The counts of all batches so far, and the revision of the last.
    pub written: Written,
}

impl Mark {
    /// The mark that counts for a batch: the `stored` one, unless the batch belongs to a later run, which begins anew.
    pub fn for_step(step: Step, stored: Option<Self>) -> Self {
        let first = Self {
            next: Step { from: 0, ..step },
            written: Written::default(),
        };
        stored.filter(|it| it.next.run >= step.run).unwrap_or(first)
    }

    /// Whether all rows are written.
    pub fn is_finished(&self) -> bool {
        self.next.from >= self.next.total
    }
}

/// Rows of one table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// The plugin's name, perhaps with a [database](crate::database).
    pub plugin: String,
    /// The table.
    pub table: String,
    /// The fingerprint of the type for which the rows were encoded.
    pub row_type: u64,
    /// What stays of a stored row; `None` for nothing.
    pub keep: Option<Keep>,
    /// The table's sequence moves at least to this id. Except in an undo, it also passes an integer that ends a new key.
    pub sequence: Option<i64>,
    /// The rows.
    pub rows: Changes,
}

/// What stays of a stored row where the new one lacks it. Fields that the schema has lost always stay.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keep {
    /// Positions in the table's record.
    pub fields: Vec<u16>,
    /// The secrets inside the values of fields.
    pub nested_secrets: bool,
}

/// What must be stored at a row's key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expect {
    /// A row or none.
    #[default]
    Any,
    /// No row.
    Absent,
    /// No row. Otherwise that one stays, and the rest of the write goes on.
    AbsentOrSkip,
    /// A row.
    Present,
    /// The row that this command has written.
    Revision(Revision),
}

/// The change of one row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change<'a> {
    /// What must be stored.
    pub expect: Expect,
    /// Whether the row is deleted.
    pub deletes: bool,
    /// The row, or the primary key of one that is deleted.
    #[serde(with = "serde_bytes")]
    pub bytes: &'a [u8],
}

/// Changes in one allocation.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changes {
    count: u32,
    #[serde(with = "serde_bytes")]
    packed: Vec<u8>,
}

/// Rows have secrets.
impl std::fmt::Debug for Changes {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{} rows", self.count)
    }
}

impl Changes {
    /// Adds a row.
    pub fn put(&mut self, row: &[u8], expect: Expect) {
        self.push(expect, false, row);
    }

    /// Adds the deletion of a row.
    pub fn delete(&mut self, primary_key: &[u8], expect: Expect) {
        self.push(expect, true, primary_key);
    }

    fn push(&mut self, expect: Expect, deletes: bool, bytes: &[u8]) {
        let change = Change {
            expect,
            deletes,
            bytes,
        };
        self.packed = codec::append(&change, std::mem::take(&mut self.packed));
        self.count += 1;
    }

    /// Their number.
    pub fn count(&self) -> u64 {
        self.count.into()
    }

    /// Their size.
    pub fn size_bytes(&self) -> usize {
        self.packed.len()
    }

    /// Each change, or `None` where the bytes are malformed.
    pub fn each(&self) -> impl Iterator<Item = Option<Change<'_>>> {
        let mut rest = &self.packed[..];
        (0..self.count).map(move |_| {
            let change;
            (change, rest) = postcard::take_from_bytes(rest).ok()?;
            Some(change)
        })
    }
}

impl Write {
    /// The number of its rows.
    pub fn count(&self) -> u64 {
        self.parts.iter().map(|part| part.rows.count()).sum()
    }

    /// The size of its rows.
    pub fn size_bytes(&self) -> usize {
        self.parts.iter().map(|part| part.rows.size_bytes()).sum()
    }

    /// The command of `hostctl table` that makes it.
    pub fn verb(&self) -> &'static str {
        match self.purpose {
            Purpose::Put => "put",
            Purpose::Delete => "delete",
            Purpose::Import(_) => "import",
            Purpose::Undo(_) => "undo",
        }
    }

    /// What it changes, without any value.
    pub fn subject(&self) -> String {
        let table = self.parts.first().map(|it| words([&it.plugin, &it.table]));
        let (table, count) = (table.unwrap_or_default(), self.count());
        let rows = if count == 1 { "row" } else { "rows" };
        match self.purpose {
            Purpose::Put | Purpose::Delete => format!("{table}: {count} {rows}"),
            Purpose::Undo(revision) => format!("{revision}: {count} {rows}"),
            Purpose::Import(Step { from, total, .. }) => {
                let (first, last) = (from.saturating_add(1), from.saturating_add(count));
                format!("{table}: rows {first} to {last} of {total}")
            }
        }
    }
}

fn words<'a>(words: impl IntoIterator<Item = &'a String>) -> String {
    let words = words.into_iter().take(10).map(|word| shortened(word, 64));
    words.collect::<Vec<_>>().join(" ")
}

/// Numbers of rows, by what has become of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// New ones.
    pub inserted: u64,
    /// Changed ones.
    pub updated: u64,
    /// Removed ones.
    pub deleted: u64,
    /// Those that were as wanted already. They keep their revisions.
    pub unchanged: u64,
    /// Those that [exist and stay](Expect::AbsentOrSkip).
    pub skipped: u64,
}

impl Counts {
    fn named(&mut self) -> [(&'static str, &mut u64); 5] {
        [
            ("inserted", &mut self.inserted),
            ("updated", &mut self.updated),
            ("deleted", &mut self.deleted),
            ("unchanged", &mut self.unchanged),
            ("skipped", &mut self.skipped),
        ]
    }
}

impl std::ops::AddAssign for Counts {
    fn add_assign(&mut self, mut other: Self) {
        for ((_, own), (_, other)) in self.named().into_iter().zip(other.named()) {
            *own += *other;
        }
    }
}

/// The outcome of a [`Write`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Written {
    /// Its revision, which the changed rows have now.
    pub revision: Revision,
    /// In an import, those of all batches so far.
    pub counts: Counts,
}

impl Written {
    /// As the reply of a command.
    pub fn to_reply(mut self) -> Reply {
        let counts = self
            .counts
            .named()
            .into_iter()
            .filter(|(_, count)| **count > 0);
        let counts = counts.map(|(name, count)| (name, Reply::Integer(*count as i64)));
        let pairs = counts.chain([("revision", Reply::Text(self.revision.to_string()))]);
        Reply::Map(
            pairs
                .map(|(name, value)| (Reply::Text(name.into()), value))
                .collect(),
        )
    }

    /// The reverse of [`Self::to_reply`].
    pub fn from_reply(reply: &Reply) -> Option<Self> {
        let Reply::Map(pairs) = reply else {
            return None;
        };
        let mut written = Self::default();
        for pair in pairs {
            match pair {
                (_, Reply::Text(revision)) => written.revision = revision.parse().ok()?,
                (Reply::Text(name), Reply::Integer(count)) => {
                    *written
                        .counts
                        .named()
                        .into_iter()
                        .find(|it| it.0 == name)?
                        .1 = *count as u64;
                }
                _ => return None,
            }
        }
        Some(written)
    }
}

/// What a [`Write`] would do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checked {
    /// Of the rows that are not refused.
    pub counts: Counts,
    /// Up to 1000 rows that would be refused, each by its number in the write, from 0.
    pub refused: Vec<(u64, Rejection)>,
}

/// A rejection with one of this module's codes.
pub fn rejection(code: &str, message: impl Into<String>) -> Rejection {
    Rejection::new(RejectionCode::Rejected(code.into()), message)
}

/// Whether a rejection has one of this module's codes.
pub fn has_code(rejection: &Rejection, code: &str) -> bool {
    matches!(&rejection.code, RejectionCode::Rejected(own) if own == code)
}

/// The rejection of a write for its row with this number, from 0. In an import, the rows of earlier batches count.
pub fn at_row(number: u64, Rejection { code, message }: Rejection) -> Rejection {
    Rejection::new(code, format!("row {}: {message}", number + 1))
}

/// The number that [`at_row`] has put into a message, and the rest of that.
pub fn refused_row(message: &str) -> Option<(u64, &str)> {
    let (number, rest) = message.strip_prefix("row ")?.split_once(": ")?;
    Some((number.parse::<u64>().ok()?.checked_sub(1)?, rest))
}

/// The change of one row as people write it. The node makes a [`Write`] of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edit {
    /// What to do.
    pub action: Action,
    /// The plugin's name, perhaps with a [database](crate::database).
    pub plugin: String,
    /// The table.
    pub table: String,
    /// The fields of the primary key, written as arguments of a call are. Empty if `fields` has them.
    #[serde(deserialize_with = "crate::call::arguments")]
    pub key: Vec<String>,
    /// Values by the names of their fields. All other fields stay, and so do the secrets that these values lack.
    #[serde(deserialize_with = "crate::call::arguments")]
    pub fields: Vec<(String, Input)>,
    /// What must be stored.
    pub expect: Expect,
}

impl Edit {
    /// Its words for the audit log, without values.
    pub fn audit(&self) -> String {
        let verb = match self.action {
            Action::Get => "get",
            Action::Put => "put",
            Action::Delete => "delete",
        };
        format!(
            "table {verb} {}",
            words([&self.plugin, &self.table].into_iter().chain(&self.key))
        )
    }
}

/// What an [`Edit`] does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Nothing. Its preview has the stored row.
    #[default]
    Get,
    /// Inserts the row, or changes some of its fields.
    Put,
    /// Deletes the row.
    Delete,
}

/// The value of a field.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// Typed JSON. `null` makes an optional field absent.
    Json(String),
    /// The same, but a string has no quotes.
    Text(String),
}

/// What an [`Edit`] would change. Rows are typed JSON without secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preview {
    /// The row's [`Edit::key`].
    pub key: Vec<String>,
    /// The stored row, and the revision that has written it.
    pub before: Option<(Revision, String)>,
    /// The row afterwards.
    pub after: Option<String>,
    /// The fields that differ.
    pub fields: Vec<FieldChange>,
}

/// A field that differs between two versions of a row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldChange {
    /// Its name.
    pub name: String,
    /// Its value before, as JSON; `None` if it had none, or is secret.
    pub old: Option<String>,
    /// Its value afterwards, as JSON; `None` if it has none, or is secret.
    pub new: Option<String>,
    /// Whether only something secret differs.
    pub is_secret: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_is_ordered_by_its_run_and_then_by_its_rows() {
        let step = |run, from| Step {
            run,
            from,
            total: 100,
            ..Step::default()
        };
        let stored = Mark {
            next: step(1, 20),
            ..Mark::default()
        };
        for (batch, order) in [
            (step(1, 20), Order::Next),
            (step(2, 0), Order::Next),
            (step(1, 30), Order::Early),
            (step(2, 20), Order::Early),
            (step(1, 10), Order::Repeated),
            (step(1, 11), Order::Displaced),
            (step(0, 0), Order::Displaced),
            (step(0, 30), Order::Displaced),
        ] {
            let next = Mark::for_step(batch, Some(stored)).next;
            assert_eq!(batch.order(10, next), order, "{batch:?}");
        }
    }
}
