//! Counts what happens to each key.

use std::cell::{Ref, RefCell};
use std::collections::BTreeMap;

use serde::Serialize;

use super::value::Element;
use crate::DataError;

/// How many of the things that were left out are named.
pub const LISTED_MAX: usize = 100_000;

/// What happened to a key or a library; in a dry run, what would happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Copied,
    /// It was copied over what kv had.
    Replaced,
    /// kv has it already.
    Same,
    /// It expired or was removed in Redis during the import.
    Gone,
}

/// Why a key has no outcome.
#[derive(Debug)]
pub(super) enum Trouble {
    /// This key is left out, and the import goes on.
    LeftOut(String),
    /// The import ends.
    Stop(DataError),
}

impl Trouble {
    pub(super) fn because(reason: impl std::fmt::Display) -> Self {
        Self::LeftOut(reason.to_string())
    }

    /// kv has something else under this name.
    pub(super) fn differs() -> Self {
        Self::because("kv has it with other content or another deadline; --replace overwrites it")
    }

    /// A reply has another form than this command's.
    pub(super) fn unexpected() -> Self {
        Self::because("a reply has an unexpected form")
    }
}

impl From<DataError> for Trouble {
    fn from(error: DataError) -> Self {
        Self::Stop(error)
    }
}

/// What is counted.
#[derive(Clone, Copy, Debug)]
pub(super) enum Subject<'a> {
    /// A key of this type.
    Key(&'a str),
    Library,
    Database,
}

/// The numbers of keys of one type, or of libraries, by what happened to them.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Counts {
    /// They are new in kv.
    pub copied: u64,
    /// They were copied over what kv had.
    pub replaced: u64,
    /// kv had them already.
    pub same: u64,
    /// They expired or were removed in Redis meanwhile.
    pub gone: u64,
    /// They could not be copied.
    pub left_out: u64,
}

/// Something that could not be copied.
#[derive(Debug)]
pub struct LeftOut {
    /// `key`, `library` or `database`.
    pub what: &'static str,
    /// Its name in Redis.
    pub name: Vec<u8>,
    /// The reason, for the user.
    pub reason: String,
}

/// All counts at one moment.
#[derive(Debug, Default)]
pub struct Tally {
    /// The counts for each type of key, and for `library`.
    pub types: BTreeMap<String, Counts>,
    /// The first [`LISTED_MAX`] things that were left out.
    pub left_out: Vec<LeftOut>,
    /// The number of all things that were left out.
    pub left_out_count: u64,
    /// The database of Redis whose keys are being copied.
    pub database: u32,
    /// The number of keys that were looked at, selected or not.
    pub keys: u64,
    /// The size of the values that were read, in bytes.
    pub bytes: u64,
}

/// The result so far. All work of a transfer shares it.
#[derive(Debug)]
pub struct Report {
    tally: RefCell<Tally>,
    dry_run: bool,
}

impl Report {
    pub(super) fn new(dry_run: bool) -> Self {
        Self {
            tally: RefCell::default(),
            dry_run,
        }
    }

    /// The counts. They must not be held across an `await` while the transfer runs.
    pub fn tally(&self) -> Ref<'_, Tally> {
        self.tally.borrow()
    }

    /// Notes that the next keys are those of this database of Redis.
    pub(super) fn begin_database(&self, number: u32) {
        self.tally.borrow_mut().database = number;
    }

    /// Counts what happened to a key or a library. Returns the error that ends the import, if it is one.
    pub(super) fn note(
        &self,
        subject: Subject,
        name: &[u8],
        result: Result<Outcome, Trouble>,
    ) -> Result<(), DataError> {
        match result {
            Ok(outcome) => self.count(subject, |counts| match outcome {
                Outcome::Copied => &mut counts.copied,
                Outcome::Replaced => &mut counts.replaced,
                Outcome::Same => &mut counts.same,
                Outcome::Gone => &mut counts.gone,
            }),
            Err(Trouble::LeftOut(reason)) => self.leave_out(subject, name, reason),
            Err(Trouble::Stop(error)) => return Err(error),
        }
        Ok(())
    }

    pub(super) fn leave_out(&self, subject: Subject, name: &[u8], reason: String) {
        self.count(subject, |counts| &mut counts.left_out);
        let mut tally = self.tally.borrow_mut();
        tally.left_out_count += 1;
        if tally.left_out.len() < LISTED_MAX {
            let what = match subject {
                Subject::Key(_) => "key",
                Subject::Library => "library",
                Subject::Database => "database",
            };
            let name = name.to_vec();
            let reason = match (subject, tally.database) {
                (Subject::Key(_), number @ 1..) => format!("in database {number}: {reason}"),
                _ => reason,
            };
            tally.left_out.push(LeftOut { what, name, reason });
        }
    }

    fn count(&self, subject: Subject, counter: impl FnOnce(&mut Counts) -> &mut u64) {
        let row = match subject {
            Subject::Key(kind) => {
                self.pass(1);
                kind
            }
            Subject::Library => "library",
            Subject::Database => return,
        };
        let mut tally = self.tally.borrow_mut();
        *counter(tally.types.entry(row.to_owned()).or_default()) += 1;
    }

    /// Keys that are not selected, or were gone at once. They count only as progress.
    pub(super) fn pass(&self, keys: usize) {
        self.tally.borrow_mut().keys += keys as u64;
    }

    /// Counts the bytes of elements that were read.
    pub(super) fn add_read(&self, elements: &[Element]) {
        let bytes: usize = elements.iter().flatten().map(Vec::len).sum();
        self.tally.borrow_mut().bytes += bytes as u64;
    }

    /// An error if anything was left out.
    pub fn verdict(&self) -> Result<(), DataError> {
        let count = self.tally.borrow().left_out_count;
        let (are, is) = if self.dry_run {
            ("would be", "would be")
        } else {
            ("were", "was")
        };
        match count {
            0 => Ok(()),
            1 => Err(DataError::Incomplete(format!("1 item {is} left out"))),
            _ => Err(DataError::Incomplete(format!(
                "{count} items {are} left out"
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_counted_by_type_and_named_if_left_out() {
        let report = Report::new(false);
        let note = |kind, name, result| report.note(Subject::Key(kind), name, result).unwrap();
        note("string", b"a", Ok(Outcome::Copied));
        note("hash", b"b", Ok(Outcome::Same));
        assert!(report.verdict().is_ok());
        note("string", b"c\xff", Err(Trouble::because("too large")));
        assert!(matches!(report.verdict(), Err(DataError::Incomplete(_))));
        let tally = report.tally();
        assert_eq!(
            serde_json::json!(tally.types),
            serde_json::json!({
                "hash": {"copied": 0, "replaced": 0, "same": 1, "gone": 0, "left_out": 0},
                "string": {"copied": 1, "replaced": 0, "same": 0, "gone": 0, "left_out": 1},
            })
        );
        let [LeftOut { what, name, reason }] = &tally.left_out[..] else {
            panic!("{tally:?}");
        };
        assert_eq!(
            (*what, &name[..], &**reason),
            ("key", &b"c\xff"[..], "too large")
        );
        assert_eq!((tally.keys, tally.left_out_count), (3, 1));
    }
}
