//! Commands of the log and the rows that they changed, as text or JSON.

use std::io;
use std::time::{Duration, SystemTime};

use hostd_protocol::history::{Tree, trees};
use hostd_protocol::json::{of_logged_command, of_reply};
use hostd_protocol::past::{ChangeKind, FieldChange, LoggedCommand, RowChange};
use hostd_protocol::text::{self, excerpts, shortened};
use hostd_protocol::{LogLine, Logged, Outcome, TimeNs, compat::principal, show_bytes};

use crate::args::Format;
use crate::output::{self, Page};

/// Characters of an argument or a reply that are shown.
const SHOWN_CHARS: usize = 60;

/// Columns that a terminal needs to show a call beside the full time, the fuel and the name.
const WIDE_COLUMNS: usize = 120;

/// Prints each page at once, because an archive has more commands than fit into memory.
pub(super) struct Printer {
    format: Format,
    /// Number of commands so far.
    pub(super) printed: usize,
}

impl Printer {
    pub(super) fn new(format: Format) -> Self {
        Self { format, printed: 0 }
    }

    pub(super) fn print(&mut self, commands: &[LoggedCommand]) -> io::Result<()> {
        let is_first = self.printed == 0;
        self.printed += commands.len();
        match self.format {
            _ if commands.is_empty() => Ok(()),
            Format::Text => table(commands, is_first),
            Format::Json => {
                let object =
                    |it| of_logged_command(it, humantime::format_rfc3339_micros).to_string();
                let objects: Vec<_> = commands.iter().map(object).collect();
                let start = if is_first { '[' } else { ',' };
                output::write(format!("{start}{}", text::json(&objects.join(","))).as_bytes())
            }
        }
    }

    pub(super) fn finish(self) -> io::Result<()> {
        match (self.format, self.printed) {
            (Format::Text, 0) => table(&[], true),
            (Format::Text, _) => Ok(()),
            (Format::Json, 0) => output::write(b"[]\n"),
            (Format::Json, _) => output::write(b"]\n"),
        }
    }
}

fn table(commands: &[LoggedCommand], with_header: bool) -> io::Result<()> {
    let is_wide = output::width().is_none_or(|width| width >= WIDE_COLUMNS);
    // A restored cluster has long indexes. Three more columns are for the position in the entry.
    let last = commands
        .last()
        .and_then(|it| it.lines.first())
        .map_or(0, |line| line.index);
    let width = (last.to_string().len() + 3).max(if is_wide { 10 } else { 7 });
    let mut page = Page::default();
    let row = |index: &str, time: &str, who: &str, fuel: &str, what: &str| {
        if is_wide {
            format!("{index:>width$}  {time:<27}  {who:<12}  {fuel:>12}  {what}")
        } else {
            format!("{index:>width$}  {time:<14}  {who:<8}  {what}")
        }
    };
    if with_header {
        page.line(&row("INDEX", "TIME", "WHO", "FUEL", "CALL  =>  OUTCOME"));
    }
    for command in commands {
        let Some(Tree {
            command: line,
            inner,
        }) = &trees(command.lines.clone()).pop()
        else {
            continue;
        };
        let who = caller(&line.logged).unwrap_or("-");
        let what = call_words(&line.logged).trim_end().to_owned() + &ending(line);
        let index = match line.offset {
            0 => line.index.to_string(),
            offset => format!("{}.{offset}", line.index),
        };
        let time = line.time.map_or_else(|| "-".to_owned(), when);
        // 2026-12-21T09:41:17.123456Z, or 12-21 09:41:17.
        let time = match time.get(5..19) {
            Some(short) if !is_wide => short.replace('T', " "),
            _ => time,
        };
        page.line(&row(&index, &time, who, &fuel(line), &what));
        for inner in inner {
            let (indent, line) = ("  ".repeat(inner.depth), &inner.line);
            let dropped = if inner.is_rolled_back {
                "  (rolled back)"
            } else {
                ""
            };
            let what = format!(
                "{indent}{}{}{dropped}",
                call_words(&line.logged),
                ending(line)
            );
            page.line(&row("", "", "", &fuel(line), &what));
        }
        for changed in command.rows.iter().flatten() {
            page.line(&format!("{:width$}    {}", "", row_words(changed)));
        }
    }
    page.print()
}

/// What follows a call: its outcome.
fn ending(line: &LogLine) -> String {
    match (&line.logged, &line.outcome) {
        (_, Some(outcome)) => format!("  =>  {}", outcome_words(outcome)),
        (Logged::Call { .. }, None) => "  =>  -".to_owned(),
        (Logged::Own { .. }, None) => String::new(),
    }
}

fn fuel(line: &LogLine) -> String {
    line.fuel
        .map_or_else(|| "-".to_owned(), |fuel| fuel.to_string())
}

/// Who asked for it; `None` if the cluster did it by itself.
pub(crate) fn caller(logged: &Logged) -> Option<&str> {
    let (Logged::Call { principal, .. } | Logged::Own { principal, .. }) = logged;
    Some(principal::split(principal).0).filter(|who| !who.is_empty())
}

/// A call as the user would type it.
pub(crate) fn call_words(logged: &Logged) -> String {
    match logged {
        Logged::Call {
            plugin,
            command,
            arguments,
            ..
        } => {
            let mut words = match plugin {
                // The caller may have named the plugin already.
                Some(plugin) if !command.contains('.') => format!("{plugin}.{command}"),
                _ => command.clone(),
            };
            for argument in arguments {
                words.push(' ');
                match argument {
                    Some(bytes) => words.push_str(&bytes_words(bytes)),
                    None => words.push_str("(secret)"),
                }
            }
            words
        }
        Logged::Own { what, detail, .. } => format!("[{what}] {detail}"),
    }
}

/// The outcome of a call, on one line.
fn outcome_words(outcome: &Outcome) -> String {
    let words = match outcome {
        Ok(reply) => of_reply(reply).to_string(),
        Err(rejection) => rejection.to_string(),
    };
    shortened(&words, SHOWN_CHARS).into_owned()
}

/// A key or a value, with its end left out if it is long.
fn bytes_words(bytes: &[u8]) -> String {
    shortened(&show_bytes(bytes), SHOWN_CHARS).into_owned()
}

pub(super) fn when(time: TimeNs) -> String {
    let time = SystemTime::UNIX_EPOCH + Duration::from_nanos(time);
    humantime::format_rfc3339_micros(time).to_string()
}

/// A row as `hostctl history` takes it.
pub(crate) fn row_name(row: &RowChange) -> String {
    let mut words = vec![row.plugin.clone(), row.table.clone()];
    words.retain(|word| !word.is_empty());
    words.extend(row.key.iter().map(|part| show_bytes(part.as_bytes())));
    words.join(" ")
}

/// A changed row on one line.
pub(crate) fn row_words(row: &RowChange) -> String {
    let field =
        |it: &FieldChange| format!("{}: {}", it.name, field_words(row.kind, it, SHOWN_CHARS));
    let fields: Vec<_> = row.fields.iter().map(field).collect();
    format!(
        "{} {}  {}",
        row.kind.as_str(),
        row_name(row),
        fields.join(", ")
    )
}

/// The value of a field, or both values of an update. Of long ones, the part in which they begin to differ.
pub(crate) fn field_words(kind: ChangeKind, field: &FieldChange, bytes_max: usize) -> String {
    let values = [&field.old, &field.new].map(|value| value.as_deref().unwrap_or("-"));
    let ranges = excerpts(values.map(str::as_bytes), bytes_max);
    let [old, new] = [0, 1].map(|side| {
        let (value, range) = (values[side], ranges[side].clone());
        let [start, end] =
            [range.start > 0, range.end < value.len()].map(|is_cut| if is_cut { "…" } else { "" });
        format!("{start}{}{end}", value.get(range).unwrap_or(value))
    });
    match kind {
        _ if field.is_secret => "(secret)".into(),
        ChangeKind::Inserted => new,
        ChangeKind::Updated => format!("{old} -> {new}"),
        ChangeKind::Deleted => old,
    }
}
