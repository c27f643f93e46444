//! Counts what happens to each key, and shows the progress and the result.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use hostd_protocol::json::of_bytes;
use hostd_protocol::text;
use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;
use serde_json::json;

use super::value::Element;
use crate::args::Format;
use crate::exit::Exit;
use crate::output::{self, Page, Table};

/// How many of the things that were left out are named: in JSON, and in a table.
const LISTED_MAX: usize = 100_000;
const SHOWN_MAX: usize = 50;

/// How often a log gets a line of progress. A terminal has a bar instead.
const PROGRESS_EVERY: Duration = Duration::from_secs(10);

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
    Stop(Exit),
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

impl From<Exit> for Trouble {
    fn from(exit: Exit) -> Self {
        Self::Stop(exit)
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

#[derive(Clone, Copy, Debug, Default, Serialize)]
struct Counts {
    copied: u64,
    replaced: u64,
    same: u64,
    gone: u64,
    left_out: u64,
}

#[derive(Debug)]
struct LeftOut {
    what: &'static str,
    name: Vec<u8>,
    reason: String,
}

#[derive(Debug, Default)]
struct Tally {
    types: BTreeMap<String, Counts>,
    left_out: Vec<LeftOut>,
    left_out_count: u64,
    /// The database of Redis whose keys are being copied.
    database: u32,
    bytes: u64,
}

/// The result so far. All work of an import shares it.
#[derive(Debug)]
pub(super) struct Report {
    tally: RefCell<Tally>,
    bar: ProgressBar,
    dry_run: bool,
}

impl Report {
    /// `keys` is the number of keys that Redis has.
    pub(super) fn new(keys: u64, dry_run: bool) -> Self {
        let style = ProgressStyle::with_template("{bar:30} {pos} of {len} keys, {msg}, {eta} left");
        let style = style.unwrap_or_else(|_| ProgressStyle::default_bar());
        Self {
            tally: RefCell::default(),
            bar: ProgressBar::new(keys).with_style(style),
            dry_run,
        }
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
    ) -> Result<(), Exit> {
        match result {
            Ok(outcome) => self.count(subject, |counts| match outcome {
                Outcome::Copied => &mut counts.copied,
                Outcome::Replaced => &mut counts.replaced,
                Outcome::Same => &mut counts.same,
                Outcome::Gone => &mut counts.gone,
            }),
            Err(Trouble::LeftOut(reason)) => self.leave_out(subject, name, reason),
            Err(Trouble::Stop(exit)) => return Err(exit),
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
                self.bar.inc(1);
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
        self.bar.inc(keys as u64);
    }

    /// Counts the bytes of elements that were read.
    pub(super) fn add_read(&self, elements: &[Element]) {
        let bytes: usize = elements.iter().flatten().map(Vec::len).sum();
        self.tally.borrow_mut().bytes += bytes as u64;
    }

    /// Keeps the bar moving, also within a large key; without a terminal, prints a line now and then. It never ends.
    pub(super) async fn tell_progress(&self) {
        let has_bar = output::notes_are_seen();
        let pause = if has_bar {
            Duration::from_millis(200)
        } else {
            PROGRESS_EVERY
        };
        let read = || format!("{} read", output::size(self.tally.borrow().bytes));
        loop {
            self.bar.set_message(read());
            tokio::time::sleep(pause).await;
            if !has_bar {
                let (done, all) = (self.bar.position(), self.bar.length().unwrap_or(0));
                output::note(&format!("{done} of {all} keys, {}", read()));
            }
        }
    }

    /// Prints the result.
    pub(super) fn print(&self, format: Format, finished: bool) -> io::Result<()> {
        let seconds = self.bar.elapsed().as_secs_f64();
        self.bar.finish_and_clear();
        let tally = self.tally.borrow();
        if format == Format::Text {
            return tally.page(self.dry_run, seconds).print();
        }
        let left_out = tally.left_out.iter().map(|it| {
            let name = of_bytes(&it.name);
            json!({"what": it.what, "name": name, "reason": it.reason})
        });
        output::json(&json!({
            "dry_run": self.dry_run,
            "finished": finished,
            "seconds": seconds,
            "bytes": tally.bytes,
            "types": tally.types,
            "left_out": left_out.collect::<Vec<_>>(),
            "left_out_count": tally.left_out_count,
        }))
    }

    /// An error if anything was left out.
    pub(super) fn verdict(&self) -> Result<(), Exit> {
        let count = self.tally.borrow().left_out_count;
        let (are, is) = if self.dry_run {
            ("would be", "would be")
        } else {
            ("were", "was")
        };
        match count {
            0 => Ok(()),
            1 => Err(Exit::Incomplete(format!("1 item {is} left out"))),
            _ => Err(Exit::Incomplete(format!("{count} items {are} left out"))),
        }
    }
}

impl Tally {
    fn page(&self, dry_run: bool, seconds: f64) -> Page {
        let mut page = Page::default();
        let rows = self.types.iter().map(|(name, it)| {
            let counts = [it.copied, it.replaced, it.same, it.gone, it.left_out];
            let counts = counts.iter().map(u64::to_string);
            [name.clone()].into_iter().chain(counts).collect()
        });
        if self.types.is_empty() {
            page.line("no keys were copied");
        } else {
            let header = [
                "TYPE",
                ">COPIED",
                ">REPLACED",
                ">SAME",
                ">GONE",
                ">LEFT OUT",
            ];
            page.table(&Table::new(&header, rows.collect()));
        }
        let end = if dry_run {
            "; a dry run writes nothing"
        } else {
            ""
        };
        page.line(&format!(
            "read {} in {seconds:.1} s{end}",
            output::size(self.bytes)
        ));
        if self.left_out.is_empty() {
            return page;
        }
        let rows = self.left_out.iter().take(SHOWN_MAX);
        let rows = rows.map(|it| vec![it.what.to_owned(), shown(&it.name), it.reason.clone()]);
        page.line("");
        page.table(&Table::new(&["LEFT OUT", "NAME", "REASON"], rows.collect()));
        if let Some(more @ 1..) = self.left_out_count.checked_sub(SHOWN_MAX as u64) {
            page.line(&format!(
                "and {more} more; -o json lists up to {LISTED_MAX}"
            ));
        }
        page
    }
}

/// A name for a table: short, and with escapes if it is not text.
fn shown(name: &[u8]) -> String {
    let whole =
        str::from_utf8(name).map_or_else(|_| name.escape_ascii().to_string(), str::to_owned);
    text::shortened(&whole, 40).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_counts_by_type_and_names_what_was_left_out() {
        let report = Report::new(3, false);
        let note = |kind, name, result| report.note(Subject::Key(kind), name, result).unwrap();
        note("string", b"a", Ok(Outcome::Copied));
        note("hash", b"b", Ok(Outcome::Same));
        assert!(report.verdict().is_ok());
        note("string", b"c\xff", Err(Trouble::because("too large")));
        assert!(matches!(report.verdict(), Err(Exit::Incomplete(_))));
        let expected = "\
TYPE    COPIED  REPLACED  SAME  GONE  LEFT OUT
hash         0         0     1     0         0
string       1         0     0     0         1
read 0 B in 1.0 s

LEFT OUT  NAME   REASON
key       c\\xff  too large
";
        assert_eq!(report.tally.borrow().page(false, 1.0).text(), expected);
    }

    #[test]
    fn a_long_list_is_cut_and_counted() {
        let report = Report::new(0, true);
        for _ in 0..SHOWN_MAX + 2 {
            report.leave_out(Subject::Library, b"name", "reason".to_owned());
        }
        let page = report.tally.borrow().page(true, 0.0);
        assert!(page.text().contains("\nand 2 more;"), "{page:?}");
    }
}
