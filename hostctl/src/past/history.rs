//! `hostctl history`: each version of a row, with the command that wrote it. It must not know where they are read.

use hostd_protocol::Revision;
use hostd_protocol::json::of_history;
use hostd_protocol::past::{COUNT_MAX, HistoryQuery, RowChange, RowHistory, RowVersion};

use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output::{self, Page};
use crate::past::log::{call_words, caller, field_words};
use crate::past::{self, During, Source};

/// Bytes of a value that are shown.
const SHOWN_BYTES: usize = 200;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl history shop orders 42
  hostctl history shop items 42 3                a key with two fields
  hostctl history shop orders 42 --since '2h ago'
  hostctl history shop orders 42 --archive /backups/shop    without a cluster

The oldest version comes first, and a deleted row has its history too. A node answers as far as its log reaches; \
hostctl reads what is older from the cluster's archive. It is for admins, and never shows secret fields.

`hostctl log show REVISION` lists all rows that the command changed, and `hostctl data --before REVISION` prints them \
as they were. The JSON is {\"versions\", \"initial\", \"has_older\", \"reach\"}, with whole rows and values.")]
pub(crate) struct History {
    /// Name of the plugin; PLUGIN@N for its database N
    plugin: String,
    /// The table
    table: String,
    /// The value of each field of the primary key
    #[arg(value_name = "KEY", required = true, allow_negative_numbers = true)]
    parts: Vec<String>,
    #[command(flatten)]
    during: During,
    /// Show at most the newest N versions
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=i64::from(COUNT_MAX)))]
    count: u32,
    /// Replay all commands, to find a row that was inserted and deleted between two checkpoints
    #[arg(long)]
    exhaustive: bool,
    #[command(flatten)]
    source: Source,
}

pub(crate) async fn run(global: &Global, history: History) -> Result<(), Exit> {
    let query = HistoryQuery {
        plugin: history.plugin,
        table: history.table,
        key: history.parts,
        period: history.during.period()?,
        count: history.count,
        is_exhaustive: history.exhaustive,
    };
    let found = past::with(global, history.source, async |past| {
        Ok(past.history(query).await?)
    })
    .await?;
    match global.output {
        Format::Json => output::json(&of_history(&found, humantime::format_rfc3339_nanos))?,
        Format::Text if found.versions.is_empty() && found.initial.is_none() => {
            output::note("no version of this row was found");
        }
        Format::Text => {
            page(&found).print()?;
            if has_long_value(&found) {
                output::note(&format!(
                    "values of more than {SHOWN_BYTES} bytes are shortened; -o json prints whole values"
                ));
            }
        }
    }
    for note in &found.reach.notes {
        output::note(note);
    }
    if let Some(oldest) = found.versions.first().filter(|_| found.has_older) {
        let until = match revision(oldest).previous() {
            Revision {
                index,
                position: u32::MAX,
            } => index.to_string(),
            until => until.to_string(),
        };
        output::note(&format!(
            "there are older versions: repeat the command with --until {until}, or with a larger --count"
        ));
    }
    Ok(())
}

fn revision(version: &RowVersion) -> Revision {
    Revision {
        index: version.line.index,
        position: version.line.offset,
    }
}

/// Whether [`page`] leaves out a part of a value.
fn has_long_value(history: &RowHistory) -> bool {
    let fields = history.versions.iter().flat_map(|it| &it.change.fields);
    let mut values = fields.flat_map(|field| field.old.iter().chain(&field.new));
    let mut initial = initial_fields(history).into_iter();
    values.any(|value| value.len() > SHOWN_BYTES)
        || initial.any(|(_, value)| value.to_string().chars().count() > SHOWN_BYTES)
}

fn initial_fields(history: &RowHistory) -> serde_json::Map<String, serde_json::Value> {
    let row = history.initial.as_ref();
    row.and_then(|(_, row)| serde_json::from_str(row).ok())
        .unwrap_or_default()
}

fn page(history: &RowHistory) -> Page {
    let mut page = Page::default();
    if let Some((revision, _)) = &history.initial {
        page.line(&format!("{revision}  written earlier"));
        let row = initial_fields(history);
        let shown =
            |value: String| hostd_protocol::text::shortened(&value, SHOWN_BYTES).into_owned();
        fields(
            &mut page,
            row.iter()
                .map(|(name, value)| (name, shown(value.to_string()))),
        );
    }
    for version in &history.versions {
        if !page.text().is_empty() {
            page.line("");
        }
        let (line, change) = (&version.line, &version.change);
        let time = line.time.map_or_else(|| "-".into(), output::date);
        let by = caller(&line.logged).map_or_else(String::new, |who| format!(" by {who}"));
        let plugin = format!("{} {}", change.plugin, version.plugin_version);
        page.line(&format!(
            "{}  {time}  {}{by}  ({})",
            revision(version),
            change.kind.as_str(),
            plugin.trim_end()
        ));
        page.wrapped("  ", &call_words(&line.logged));
        if let Some(nested) = &version.nested {
            page.wrapped("  calls ", &call_words(&nested.logged));
        }
        if change.fields.is_empty() {
            page.line("    (no field changed)");
        }
        changed_fields(&mut page, change);
    }
    page
}

/// Adds a line for each field that has changed.
pub(crate) fn changed_fields(page: &mut Page, change: &RowChange) {
    let words = |field| field_words(change.kind, field, SHOWN_BYTES);
    fields(page, change.fields.iter().map(|it| (&it.name, words(it))));
}

/// Adds names and values in two columns.
fn fields<'a>(page: &mut Page, fields: impl Iterator<Item = (&'a String, String)>) {
    let fields: Vec<_> = fields.collect();
    let width = fields
        .iter()
        .map(|(name, _)| name.chars().count())
        .max()
        .unwrap_or(0);
    for (name, value) in fields {
        page.line(&format!("    {name:width$}  {value}"));
    }
}
