//! `hostctl sql`: runs a query over the tables of all plugins, and prints its result.

use std::io;

use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use clap::{Arg, ArgAction, ArgMatches, Command};
use hostd_data::sql::{self, Printer, Query, Style};
use hostd_protocol::text;
use tokio::runtime::Handle;

use crate::args::{Format, Global};
use crate::exit::{Exit, stop};
use crate::output::{self, progress::Terminal};
use crate::past::At;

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
    style: StyleOptions,

    #[command(flatten)]
    at: At,
}

/// The option `--output`, which has more values here than elsewhere, and the flags that go with it.
#[derive(Debug)]
struct StyleOptions(Style);

impl clap::Args for StyleOptions {
    fn augment_args(command: Command) -> Command {
        // It takes the place of the global option, so its value must have the type of that.
        let parser =
            PossibleValuesParser::new(["text", "csv", "json", "jsonl"]).map(|_| Format::Text);
        let option = Arg::new("output")
            .short('o')
            .long("output")
            .value_name("FORMAT");
        let plain = Arg::new("no_apostrophes")
            .long("no-apostrophes")
            .action(ArgAction::SetTrue)
            .help(
                "In CSV, put no apostrophe before text that a spreadsheet would run as a formula",
            );
        let full = Arg::new("full")
            .long("full")
            .action(ArgAction::SetTrue)
            .help("Print large values whole, as the other formats do");
        command.arg(plain).arg(full).arg(
            option
                .help("Output format")
                .default_value("text")
                .value_parser(parser),
        )
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl clap::FromArgMatches for StyleOptions {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self(
            match matches
                .get_raw("output")
                .and_then(|mut it| it.next()?.to_str())
            {
                Some("csv") if matches.get_flag("no_apostrophes") => Style::PlainCsv,
                Some("csv") => Style::Csv,
                Some("json") => Style::Json,
                Some("jsonl") => Style::JsonLines,
                _ if matches.get_flag("full") => Style::FullTable,
                _ => Style::Table,
            },
        ))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|style| *self = style)
    }
}

pub(crate) async fn run(global: &Global, arguments: Arguments) -> Result<(), Exit> {
    let (StyleOptions(style), secrets, at) = (arguments.style, arguments.secrets, arguments.at);
    if arguments.tables {
        let source = super::open(global, at, "sql --tables", false).await?;
        source.close().await;
        let mut printer = Printer::new(style, source.revision(), output::values);
        sql::list(&source, &mut printer)?;
        return Ok(finish(printer)?);
    }
    let given = arguments.query.filter(|it| it != "-");
    let query = Query::new(&given.map_or_else(standard_input, Ok)?);
    let source = super::open(global, at, &format!("sql {}", query.outline()), secrets).await?;
    let (read, stopped) = (source.clone(), stop::stopped()?);
    let answer = tokio::task::spawn_blocking(move || {
        let mut progress = Some(read.progress(&Terminal, "running the query"));
        let mut printer = Printer::new(style, read.revision(), move |bytes: &[u8]| {
            progress.take_if(|_| output::values_are_seen());
            output::values(bytes)
        });
        let report = sql::run(read, Handle::current(), query, secrets, &mut printer)?;
        finish(printer)?;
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
    if arguments.stats {
        output::note(&format!("revision {}", source.revision()));
        for (access, (rows, requests)) in &report.fetched {
            output::note(&format!(
                "{access}: rows fetched {rows}, requests {requests}"
            ));
        }
    }
    Ok(())
}

fn finish(printer: Printer<impl FnMut(&[u8]) -> io::Result<()>>) -> io::Result<()> {
    for note in printer.finish()? {
        output::note(&note);
    }
    Ok(())
}

fn standard_input() -> Result<String, Exit> {
    if crate::files::is_typed() {
        let message = "give a query, as an argument or on standard input; `hostctl sql --tables` lists the tables";
        return Err(Exit::Usage(message.into()));
    }
    let too_large = format!("a query has at most {}", output::size(QUERY_BYTES_MAX));
    let bytes = super::standard_input(QUERY_BYTES_MAX, &too_large)?;
    text::decode(&bytes).map_err(|error| Exit::invalid(format!("standard input: {error}")))
}
