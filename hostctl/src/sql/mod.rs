//! `hostctl sql`: SQLite runs a query over virtual tables that read a [`Source`]. It must not know where that has its rows.
//!
//! | file | its job |
//! |---|---|
//! | `query` | splits the text into tokens, and rewrites what SQLite would misread |
//! | `session` | sets up SQLite, and runs the statement |
//! | `times` | refuses a query that takes a time for a number |
//! | `math` | the mathematical functions |
//! | `sqlite` | the callbacks, which need `unsafe` |
//! | `table` | a table as SQL sees it, and what a query has to report |
//! | `values` | fields as values of SQLite, and the reverse for keys |
//! | `plan`, `ranges` | choose an index, and the keys to read |
//! | `cursor`, `local` | fetch the rows, and keep those that a join or a grouping needs |
//! | `print` | the result as a table, CSV or JSON |
//!
//! SQLite checks every condition again, so a plan may fetch too many rows, but never too few or one twice.

mod cursor;
mod local;
mod math;
mod plan;
mod print;
mod query;
mod ranges;
mod session;
mod sqlite;
mod table;
#[cfg(test)]
mod tests;
mod times;
mod values;

use std::io::{self, IsTerminal as _, Read as _};

use hostd_protocol::text;
use hostd_schema::Cell;
use tokio::runtime::Handle;

use self::print::{Printer, Style};
use self::query::Query;
use self::session::Session;
use crate::args::Global;
use crate::exit::Exit;
use crate::past::At;
use crate::source::Source;
use crate::{output, stop};

/// The longest query on standard input.
const QUERY_BYTES_MAX: u64 = 16 << 20;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl sql --tables
  hostctl sql 'SELECT * FROM shop.orders WHERE id = 42'
  hostctl sql 'SELECT customer, count(*) FROM orders GROUP BY 1' -o csv
  hostctl sql 'SELECT count(*) FROM orders' --at '10m ago'
  hostctl sql --stats < report.sql

The dialect is SQLite's. A table is PLUGIN.TABLE, PLUGIN@N.TABLE in the database N, or TABLE if only one plugin has it. \
All tables are read at one revision, while writes go on. It needs the rule `admin`, and changes nothing.

The JSON is {\"revision\", \"columns\", \"rows\"}, with an object for each row; jsonl has only those, one on each line.")]
pub(crate) struct Arguments {
    /// One SELECT statement [default: standard input]
    query: Option<String>,

    /// List the tables and their columns
    #[arg(long, conflicts_with_all = ["query", "stats"])]
    tables: bool,

    /// Also tell how each table was read, and how many rows were fetched
    #[arg(long)]
    stats: bool,

    /// Read secret fields too
    #[arg(long)]
    secrets: bool,

    #[command(flatten)]
    style: Style,

    #[command(flatten)]
    at: At,
}

pub(crate) async fn run(global: &Global, arguments: Arguments) -> Result<(), Exit> {
    let Arguments {
        query,
        tables,
        stats,
        secrets,
        style,
        at,
    } = arguments;
    if tables {
        let source = Source::open(global, at, "sql --tables", false).await?;
        source.close().await;
        return Ok(list(&source, style)?);
    }
    let query = Query::new(
        &query
            .filter(|it| it != "-")
            .map_or_else(standard_input, Ok)?,
    );
    let source = Source::open(global, at, &format!("sql {}", query.outline()), secrets).await?;
    let (read, stopped) = (source.clone(), stop::stopped()?);
    let answer = tokio::task::spawn_blocking(move || {
        let mut progress = Some(read.progress("running the query"));
        let mut printer = Printer::new(style, read.revision(), move |bytes: &[u8]| {
            progress.take_if(|_| output::values_are_seen());
            output::values(bytes)
        });
        let report = Session::new(read, Handle::current(), query, secrets)?.run(&mut printer)?;
        printer.finish()?;
        Ok::<_, Exit>(report)
    });
    let report = tokio::select! {
        report = answer => report.unwrap_or_else(|panic| Err(io::Error::other(panic).into())),
        () = stopped => Err(Exit::Failed("the query was interrupted".into())),
    };
    source.close().await;
    let report = report?;
    for note in &report.notes {
        output::note(note);
    }
    if stats {
        output::note(&format!("revision {}", source.revision()));
        for (access, (rows, requests)) in &report.fetched {
            output::note(&format!(
                "{access}: rows fetched {rows}, requests {requests}"
            ));
        }
    }
    Ok(())
}

fn standard_input() -> Result<String, Exit> {
    if io::stdin().is_terminal() {
        let message = "give a query, as an argument or on standard input; `hostctl sql --tables` lists the tables";
        return Err(Exit::Usage(message.into()));
    }
    let mut bytes = Vec::new();
    if io::stdin()
        .take(QUERY_BYTES_MAX + 1)
        .read_to_end(&mut bytes)? as u64
        > QUERY_BYTES_MAX
    {
        return Err(Exit::too_large(format!(
            "a query has at most {}",
            output::size(QUERY_BYTES_MAX)
        )));
    }
    text::decode(&bytes).map_err(|error| Exit::invalid(format!("standard input: {error}")))
}

/// Prints the columns of all tables in the first database of each plugin.
fn list(source: &Source, style: Style) -> io::Result<()> {
    let mut printer = Printer::new(style, source.revision(), output::values);
    printer.begin(["table", "column", "type", "optional", "secret", "indexes"]);
    for table in source
        .all_tables()
        .iter()
        .filter(|it| !it.plugin.contains('@'))
    {
        let declared = table.table();
        for column in &table.columns {
            let indexes = declared.indexes.iter().map(|it| (&*it.name, &it.fields));
            let indexes = [("key", &declared.key)].into_iter().chain(indexes);
            let indexes = indexes.filter(|(_, fields)| fields.contains(&column.name));
            let indexes: Vec<_> = indexes
                .map(|(name, fields)| format!("{name}({})", fields.join(", ")))
                .collect();
            printer.row(&[
                Cell::Text(&format!("{}.{}", table.plugin, table.name)),
                Cell::Text(&column.name),
                Cell::Text(values::Kind::of(column).name()),
                Cell::Bool(column.is_optional),
                Cell::Bool(column.is_secret),
                Cell::Text(&indexes.join(", ")),
            ])?;
        }
    }
    printer.finish()
}
