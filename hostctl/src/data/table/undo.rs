//! Says what an undo has done, and what it has left. It shows no secret.

use hostd_protocol::json::of_row_change;
use hostd_protocol::past::{ChangeKind, Effects, RowChange};
use hostd_protocol::{Revision, hex};
use hostd_schema::{Dates, StoredRow, changed_fields};
use serde_json::{Value, json};

use super::plan::{Row, Verdict};
use crate::args::Format;
use crate::data::table::rows;
use crate::exit::Exit;
use crate::output::{self, Page};
use crate::past::log::{call_words, caller, row_name, row_words};

/// Rows that the text lists as put back, unless it is a dry run.
const SHOWN_ROWS: usize = 20;

pub(super) struct Report {
    /// The command that is undone.
    pub(super) revision: Revision,
    pub(super) effects: Effects,
    pub(super) rows: Vec<Row>,
    /// The commands of the undo.
    pub(super) revisions: Vec<Revision>,
    pub(super) dates: Dates,
    pub(super) dry_run: bool,
}

impl Report {
    /// Fails if a row stays, or the command has changed only what cannot be undone.
    pub(super) fn print(&self, format: Format) -> Result<(), Exit> {
        match format {
            Format::Json => output::json(&self.json())?,
            Format::Text => self.page().print()?,
        }
        let revision = self.revision;
        if let withheld @ 1.. = self.with(Verdict::Withheld).count() {
            return Err(Exit::Incomplete(format!(
                "{revision} cannot be undone as a whole, so nothing was written: {}. --partial puts back up to {} all the same; \
                 try it with --dry-run first",
                self.obstacle(),
                rows(withheld as u64)
            )));
        }
        match self.left().count() {
            0 if self.rows.is_empty() => Err(Exit::Incomplete(format!(
                "{revision} has changed no row of a table; `hostctl log show {revision}` shows what it did"
            ))),
            0 => Ok(()),
            left => Err(Exit::Incomplete(format!(
                "{} of {} cannot be put back; see `hostctl log show {revision}` and `hostctl history`, and repair with `hostctl table put`",
                rows(left as u64),
                self.rows.len()
            ))),
        }
    }

    /// Why rows are withheld.
    fn obstacle(&self) -> String {
        let others: Vec<_> = self.effects.others.keys().map(String::as_str).collect();
        match self.left().count() {
            0 if others.is_empty() => "its rows do not fit into one atomic command".into(),
            0 => format!("an undo does not take back {}", others.join(", ")),
            left => format!(
                "{} of {} cannot be put back. Undo later calls first, or repair with `hostctl table put`",
                rows(left as u64),
                self.rows.len()
            ),
        }
    }

    fn with(&self, verdict: Verdict) -> impl Iterator<Item = &Row> {
        self.rows.iter().filter(move |it| it.verdict == verdict)
    }

    fn left(&self) -> impl Iterator<Item = (&Row, &str)> {
        self.rows.iter().filter_map(|row| match &row.verdict {
            Verdict::Left(reason) => Some((row, &**reason)),
            _ => None,
        })
    }

    /// The reverse of what the command did to a row.
    fn reverse(&self, Row { change, schema, .. }: &Row) -> RowChange {
        let table = schema.table(&change.table);
        let rows = [&change.new, &change.old].map(|value| {
            Some(StoredRow {
                schema,
                table: table?,
                value: value.as_ref()?,
            })
        });
        let key = table.and_then(|table| schema.key_words(table, &change.key, self.dates));
        RowChange {
            plugin: change.plugin.clone(),
            table: change.table.clone(),
            key: key.unwrap_or_else(|| vec![hex(&change.key)]),
            kind: match rows {
                [None, _] => ChangeKind::Inserted,
                [_, None] => ChangeKind::Deleted,
                _ => ChangeKind::Updated,
            },
            fields: changed_fields(rows, self.dates),
        }
    }

    fn json(&self) -> Value {
        let left = self.left().map(|(row, reason)| {
            let mut json = of_row_change(&self.reverse(row));
            json["reason"] = reason.into();
            json
        });
        json!({
            "undoes": self.revision.to_string(),
            "dry_run": self.dry_run,
            "revisions": self.revisions.iter().map(Revision::to_string).collect::<Value>(),
            "rows": self.with(Verdict::Undone).map(|it| of_row_change(&self.reverse(it))).collect::<Value>(),
            "already": self.with(Verdict::Already).count(),
            "withheld": self.with(Verdict::Withheld).count(),
            "left": left.collect::<Value>(),
            "not_undone": self.effects.others,
        })
    }

    fn page(&self) -> Page {
        let (mut page, line) = (Page::default(), &self.effects.line);
        let time = line.time.map_or_else(|| "-".into(), output::date);
        let who = caller(&line.logged).unwrap_or("-");
        page.line(&format!(
            "{}  {time}  {who}  {}",
            self.revision,
            call_words(&line.logged)
        ));
        let undone = self.with(Verdict::Undone).count();
        let shown = if self.dry_run { undone } else { SHOWN_ROWS };
        for row in self.with(Verdict::Undone).take(shown) {
            page.line(&format!("    {}", row_words(&self.reverse(row))));
        }
        if undone > shown {
            page.line(&format!("    and {} more", undone - shown));
        }
        for (row, reason) in self.left() {
            page.line(&format!(
                "    left {}: {reason}",
                row_name(&self.reverse(row))
            ));
        }
        for (what, count) in &self.effects.others {
            page.line(&format!("not undone: {what} ({count})"));
        }
        if let already @ 1.. = self.with(Verdict::Already).count() {
            page.line(&format!("already as before: {}", rows(already as u64)));
        }
        page.line(&match &self.revisions[..] {
            _ if self.dry_run => format!(
                "would put back {}; nothing was written",
                rows(undone as u64)
            ),
            [] => "nothing was written".into(),
            revisions => format!(
                "put back {} at revision {}",
                rows(undone as u64),
                listed(revisions)
            ),
        });
        page
    }
}

/// Notes which commands of an undo have taken effect before an error.
pub(super) fn interrupted(revisions: &[Revision]) {
    if !revisions.is_empty() {
        output::note(&format!(
            "some rows were put back at revision {}; repeat the command for the rest",
            listed(revisions)
        ));
    }
}

fn listed(revisions: &[Revision]) -> String {
    revisions
        .iter()
        .map(Revision::to_string)
        .collect::<Vec<_>>()
        .join(", ")
}
