//! `hostctl log show`: who called what and when, with which outcome, and which rows it changed.

use std::ops::RangeInclusive;

use hostd_past::Past;
use hostd_protocol::Revision;
use hostd_protocol::backup::Target;
use hostd_protocol::past::{Detail, LogQuery, Period};

use super::print::Printer;
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::past::{self, During, Source};

/// Commands that `--caused-by` lists without `--count`. A job can have any number of steps.
const CAUSED_MAX: u64 = 1_000;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl log show --count 20                the newest 20 lines
  hostctl log show --plugin kv --count 20    the newest 20 about kv
  hostctl log show --from 1200 --count 50    50 lines from entry 1200 on
  hostctl log show --since '2h ago' --caller ada --command shop.refund
  hostctl log show 1200-3                    one call and the rows it changed
  hostctl log show --caused-by 1200-3        its timers, jobs and requests

A node keeps at least the last 16 MiB of the log. With a period, a count, a caller or a command, hostctl reads what is \
older from the cluster's archive. OUTCOME and FUEL are computed again; without --outcomes they are `-` where that is \
costly. Secret arguments and fields are not shown. A terminal with less than 120 columns shows no FUEL and a shorter TIME.

Calls between plugins and handlers of responses are indented below their command, as far as outcomes are known. They \
do not count for --count. In JSON they are in `inner`, and changed rows are in `rows`.

Timers, jobs and requests of the outbox are indented too. `caused by` names the command that set or queued them, or that \
postponed, failed or retried them since; in JSON it is `caused_by`. A revision or --rows shows all of these lines.")]
pub(crate) struct Show {
    /// Show only this command (1200-3) or entry (1200), with the rows that it changed
    #[arg(value_parser = past::revision, conflicts_with_all = ["from", "since", "until", "count"])]
    revision: Option<Period>,
    /// Show this command or entry, and what became of the timers, jobs and outbox requests that it caused
    #[arg(
        long,
        value_name = "REVISION",
        value_parser = past::revisions,
        conflicts_with_all = ["revision", "from", "since", "plugin", "caller", "command", "rows"]
    )]
    caused_by: Option<RangeInclusive<Revision>>,
    /// Begin with the entry that has this index
    #[arg(long, value_name = "INDEX", conflicts_with = "since")]
    from: Option<u64>,
    #[command(flatten)]
    during: During,
    /// Show only lines about this plugin
    #[arg(long, value_name = "NAME")]
    plugin: Option<String>,
    /// Show only commands of this identity
    #[arg(long, value_name = "NAME")]
    caller: Option<String>,
    /// Show only this command, such as pay or shop.pay, or this kind, such as activate
    #[arg(long, value_name = "NAME")]
    command: Option<String>,
    /// Show at most N lines: the newest ones, or with --from or --since the first ones from there on
    #[arg(long, value_name = "N")]
    count: Option<u64>,
    /// Compute all outcomes, however long that takes
    #[arg(long)]
    outcomes: bool,
    /// List the rows that each command changed; includes --outcomes
    #[arg(long)]
    rows: bool,
    #[command(flatten)]
    source: Source,
}

pub(super) async fn run(global: &Global, show: Show) -> Result<(), Exit> {
    let mut period = show.revision.unwrap_or(show.during.period()?);
    let wants_rows = show.rows || show.revision.is_some();
    if let Some(index) = show.from {
        period.since = Some(Target::Before(Revision::start_of(index)));
    }
    let query = LogQuery {
        period,
        plugin: show.plugin,
        caller: show.caller,
        command: show.command,
        count: show.count.unwrap_or(u64::MAX),
        is_newest: show.count.is_some() && period.since.is_none(),
        detail: match (wants_rows, show.outcomes) {
            (true, _) => Detail::Rows,
            (false, true) => Detail::Outcomes,
            (false, false) => Detail::Cheap,
        },
        skipped_rows: 0,
    };
    let mut printer = Printer::new(global.output);
    let list = async |past: &mut Past| {
        let print = &mut |commands: &[_]| printer.print(commands);
        if let Some(writes) = show.caused_by.clone() {
            let count = show.count.unwrap_or(CAUSED_MAX);
            return Ok(print(&past.caused_by(writes, period.until, count).await?)?);
        }
        Ok(past.log(query, print).await?)
    };
    past::with(global, show.source, list).await?;
    let is_named = show.revision.is_some() || (show.caused_by.is_some() && show.count != Some(0));
    if is_named && printer.printed == 0 {
        return Err(Exit::invalid(
            "no command was found at that revision; `hostctl log show --count 20` lists the newest",
        ));
    }
    if show.count == Some(0) && global.output == Format::Text {
        return Ok(());
    }
    Ok(printer.finish()?)
}
