//! `hostctl log show`: who called what and when, and with which outcome.

use std::collections::VecDeque;
use std::io;
use std::time::{Duration, SystemTime};

use hostd_client::Client;
use hostd_protocol::history::{Tree, trees};
use hostd_protocol::json::{of_logged, of_reply};
use hostd_protocol::text::shortened;
use hostd_protocol::{LogLine, Logged, Outcome, TimeNs, show_bytes};
use serde_json::Value;

use crate::args::{Format, Global};
use crate::connect;
use crate::exit::Exit;
use crate::output::{self, Page};

/// Most lines that a node is asked for at once.
const PAGE_LINES: u32 = 10_000;

/// If the last entries contain too few lines, the next attempt reads so many times as many entries.
const GROWTH: u64 = 8;

/// Characters of an argument or a reply that are shown.
const SHOWN_CHARS: usize = 60;

/// Columns that a terminal needs to show a call beside the full time, the fuel and the name.
const WIDE_COLUMNS: usize = 120;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl log show --count 20                the newest 20 lines
  hostctl log show --plugin kv --count 20    the newest 20 about kv
  hostctl log show --from 1200 --count 50    50 lines from entry 1200 on
  hostctl log show -o json | jq '.[] | select(.principal == \"admin\")'

The log is that of the node that answers. It keeps at least the last 16 MiB. OUTCOME and FUEL are computed \
again from one of the last checkpoints on; for older calls they are `-`. Arguments that a plugin marks as \
secret are not shown. A terminal with less than 120 columns shows no FUEL and a shorter TIME.

Calls between plugins and handlers of responses are indented below their command, as far as outcomes are known. They \
do not count for --count. In JSON they are in `inner`.")]
pub(crate) struct Show {
    /// Begin with the entry that has this index
    #[arg(long, value_name = "INDEX")]
    from: Option<u64>,
    /// Show only lines about this plugin
    #[arg(long, value_name = "NAME")]
    plugin: Option<String>,
    /// Show at most N lines: the newest ones, or with --from the first ones from there on
    #[arg(long, value_name = "N")]
    count: Option<u64>,
}

pub(super) async fn run(global: &Global, show: Show) -> Result<(), Exit> {
    let client = connect::one_shot(global).await?;
    let shown = match (show.from, show.count) {
        (None, Some(count)) => newest(global, &client, show.plugin, count).await,
        (from, count) => {
            let from = from.unwrap_or_default();
            onwards(global, &client, show.plugin, from, count).await
        }
    };
    client.close().await;
    shown
}

/// Prints the lines from an entry on, page by page.
async fn onwards(
    global: &Global,
    client: &Client,
    plugin: Option<String>,
    mut from: u64,
    count: Option<u64>,
) -> Result<(), Exit> {
    let mut left = count.unwrap_or(u64::MAX);
    let mut first = true;
    let mut objects = Vec::new();
    while left > 0 {
        let count = u64::from(PAGE_LINES).min(left) as u32;
        let page = client.log(from, plugin.clone(), count).await?;
        let mut commands = trees(page.lines);
        commands.truncate(left as usize);
        left -= commands.len() as u64;
        match global.output {
            Format::Json => objects.extend(commands.iter().map(tree_object)),
            Format::Text => text(&commands, first)?,
        }
        first = false;
        match page.next {
            Some(next) => from = next,
            None => break,
        }
    }
    if global.output == Format::Json {
        output::json(&objects)?;
    }
    Ok(())
}

/// Prints the newest lines. A node reads its log forwards only, so this looks at ever more of the last entries until
/// they have enough lines.
async fn newest(
    global: &Global,
    client: &Client,
    plugin: Option<String>,
    count: u64,
) -> Result<(), Exit> {
    let mut found = VecDeque::new();
    if count > 0 {
        let ends = client.log(0, None, 1).await?;
        let (mut entries, mut end) = (count, u64::MAX);
        while (found.len() as u64) < count && end > ends.first {
            let start = (ends.last + 1).saturating_sub(entries).max(ends.first);
            let room = count - found.len() as u64;
            for line in last_lines(client, plugin.clone(), start, end, room)
                .await?
                .into_iter()
                .rev()
            {
                found.push_front(line);
            }
            end = start;
            entries = entries.saturating_mul(GROWTH);
        }
    }
    let found = Vec::from(found);
    match global.output {
        Format::Json => output::json(&found.iter().map(tree_object).collect::<Vec<_>>())?,
        Format::Text if count == 0 => {}
        Format::Text => text(&found, true)?,
    }
    Ok(())
}

/// The last `count` lines of the entries from `start` to before `end`.
async fn last_lines(
    client: &Client,
    plugin: Option<String>,
    start: u64,
    end: u64,
    count: u64,
) -> Result<VecDeque<Tree>, Exit> {
    let mut last = VecDeque::new();
    let mut next = Some(start);
    while let Some(from) = next.filter(|from| *from < end) {
        let page = client.log(from, plugin.clone(), PAGE_LINES).await?;
        next = page.next;
        for line in trees(page.lines) {
            if line.command.index >= end {
                return Ok(last);
            }
            if last.len() as u64 == count {
                last.pop_front();
            }
            last.push_back(line);
        }
    }
    Ok(last)
}

fn text(commands: &[Tree], with_header: bool) -> io::Result<()> {
    let is_wide = output::width().is_none_or(|width| width >= WIDE_COLUMNS);
    // A restored cluster has long indexes. Three more columns are for the position in the entry.
    let last = commands.last().map_or(0, |tree| tree.command.index);
    let width = (last.to_string().len() + 3).max(if is_wide { 10 } else { 7 });
    let mut page = Page::default();
    let mut row = |index: &str, time: &str, who: &str, fuel: &str, what: &str| {
        page.line(&if is_wide {
            format!("{index:>width$}  {time:<27}  {who:<12}  {fuel:>12}  {what}")
        } else {
            format!("{index:>width$}  {time:<14}  {who:<8}  {what}")
        });
    };
    if with_header {
        row("INDEX", "TIME", "WHO", "FUEL", "CALL  =>  OUTCOME");
    }
    for Tree {
        command: line,
        inner,
    } in commands
    {
        let (who, what) = words(&line.logged);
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
        row(&index, &time, who, &fuel(line), &(what + &ending(line)));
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
            row("", "", "", &fuel(line), &what);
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

fn words(logged: &Logged) -> (&str, String) {
    match logged {
        Logged::Call { principal, .. } => {
            let (identity, _) = hostd_protocol::principal::split(principal);
            (identity, call_words(logged))
        }
        Logged::Own {
            principal,
            what,
            detail,
        } => {
            let who = if principal.is_empty() { "-" } else { principal };
            (who, format!("[{what}] {detail}").trim_end().to_owned())
        }
    }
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

fn when(time: TimeNs) -> String {
    let time = SystemTime::UNIX_EPOCH + Duration::from_nanos(time);
    humantime::format_rfc3339_micros(time).to_string()
}

fn tree_object(tree: &Tree) -> Value {
    of_logged(tree, humantime::format_rfc3339_micros)
}
