//! `hostctl plugin blame`: names the first call after which an invariant has failed. `ownership` lists the breaches of ownership checks.

use std::path::{Path, PathBuf};

use hostd_protocol::Logged;
use hostd_protocol::backup::Target;
use hostd_protocol::cause::RejectionCause;
use hostd_protocol::invariants::{Checked, Verdict};
use hostd_protocol::json::of_logged_command;
use hostd_protocol::past::{LoggedCommand, RowChange};
use hostd_replay::{BlameQuery, Cause, OwnershipQuery};
use serde_json::json;

use super::coverage::{covered_json, covered_words};
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output::{self, Page};
use crate::past;
use crate::past::log::{call_words, caller, row_words};

/// Rows of one call that the text lists.
const SHOWN_ROWS: usize = 20;

#[derive(Debug, clap::Args)]
#[command(mut_arg("archive", |it| it.help(past::ONLY_ARCHIVE)))]
#[command(after_help = "\
Examples:
  hostctl plugin blame shop paid-once --since 7d
  hostctl plugin blame shop paid-once --row 42
  hostctl plugin blame shop paid-once --with shop.wasm    a later invariant
  hostctl plugin blame shop --ownership invoices --since 30d

hostctl replays the cluster's archive (hostd --backup-to) on this machine. It is for admins. Exit codes: 0 the invariant \
or the checks have always held; 4 they have failed, or a part of the period could not be checked.")]
pub(crate) struct Blame {
    /// Name of the plugin
    name: String,
    /// The invariant, as `hostctl plugin audit` names it
    #[arg(required_unless_present = "ownership")]
    invariant: Option<String>,
    /// Instead, list all writes that changed or showed a row which their caller may not, in all tables or in this one
    #[arg(long, value_name = "TABLE", conflicts_with_all = ["invariant", "row", "exhaustive"])]
    #[expect(
        clippy::option_option,
        reason = "clap reads a flag with an optional value so"
    )]
    ownership: Option<Option<String>>,
    /// Check only the row with this key, as an audit shows it
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    row: Option<String>,
    /// Take the invariant or the checks from this component [default: the version that ran at each moment]
    #[arg(long, value_name = "FILE")]
    with: Option<PathBuf>,
    /// Begin so long ago (7d), at a time, or with a revision [default: the archive's oldest moment]
    #[arg(long, value_name = "TIME|REVISION", value_parser = past::since_or_age)]
    since: Option<Target>,
    /// Check a costly invariant after every call too, to find a failure that soon healed
    #[arg(long)]
    exhaustive: bool,
    #[command(flatten)]
    source: past::Source,
}

pub(super) async fn run(global: &Global, options: Blame) -> Result<(), Exit> {
    let (plugin, since) = (options.name.clone(), options.since);
    let with = options
        .with
        .as_deref()
        .map(super::dry_run::read)
        .transpose()?;
    let Some(invariant) = &options.invariant else {
        let table = options.ownership.flatten();
        let query = OwnershipQuery {
            plugin,
            table,
            with,
            since,
        };
        return super::ownership::blame(global, options.source, query).await;
    };
    let query = BlameQuery {
        plugin,
        invariant: invariant.clone(),
        row: options.row.clone(),
        with,
        since,
        is_exhaustive: options.exhaustive,
        now: None,
    };
    let found = past::with(global, options.source.clone(), async |past| {
        Ok(past.blame(query).await?)
    })
    .await
    .map_err(|exit| match exit {
        Exit::Call(error)
            if options.with.is_none()
                && matches!(
                    RejectionCause::of_call(&error),
                    Some(RejectionCause::NoInvariant { .. })
                ) =>
        {
            let message = hostd_data::error_message(&error);
            Exit::Usage(format!(
                "{message}. For one that is not deployed, add --with FILE"
            ))
        }
        exit => exit,
    })?;
    conclude(global.output, (&options, invariant), &found)
}

/// The command that searches all of the archive.
pub(super) fn command(
    [plugin, invariant]: [&str; 2],
    row: Option<&str>,
    with: Option<&Path>,
) -> String {
    let with = with.map(Path::to_string_lossy);
    let mut words = vec!["hostctl", "plugin", "blame", plugin, invariant];
    words.extend(with.iter().flat_map(|file| ["--with", file]));
    words.extend(row.into_iter().flat_map(|key| ["--row", key]));
    shlex::try_join(words).unwrap_or_default()
}

/// The key of a row for which an invariant is broken.
pub(super) fn broken_row(checked: &Checked) -> Option<&str> {
    let mut failures = checked.failures.iter();
    failures
        .find(|it| it.verdict == Verdict::Broken)?
        .key
        .as_deref()
}

/// A row that is broken now, if the one that broke first is not.
fn other_row<'a>(first: &Checked, now: &'a Checked) -> Option<&'a str> {
    let are_all_listed = now.broken + now.unknown == now.failures.len() as u64;
    let has_healed = now
        .failures
        .iter()
        .all(|it| it.key.as_deref() != broken_row(first));
    broken_row(now).filter(|_| are_all_listed && has_healed)
}

/// Prints the result, and decides the exit code.
fn conclude(
    format: Format,
    (options, invariant): (&Blame, &str),
    found: &hostd_replay::Blame,
) -> Result<(), Exit> {
    let plugin = options.name.as_str();
    let again = |row| command([plugin, invariant], row, options.with.as_deref());
    let (covered, mut page) = (&found.covered, Page::default());
    if covered.ends.is_some() {
        page.line(&format!("searched {}", covered_words(covered)));
    }
    for note in &covered.notes {
        page.wrapped("note: ", note);
    }
    let newest = found.newest.as_ref().map(Checked::verdict);
    let mut object = json!({"plugin": plugin, "invariant": invariant, "covered": covered_json(covered), "newest": newest});
    let mut next = Vec::new();
    let (result, ending) = match &found.failure {
        None if newest > Some(Verdict::Holds) => {
            if let Some(checked) = &found.newest {
                page.line(&format!("now, {checked}"));
            }
            object["failure"] = json!(found.newest);
            next.push(format!("hostctl plugin audit {plugin}"));
            unexplained(newest == Some(Verdict::Broken), covered.has_holes)
        }
        None if covered.has_holes || covered.ends.is_none() => {
            let message = "no failure was found, but not all of the period could be checked";
            ("incomplete", Err(Exit::Incomplete(message.into())))
        }
        None => {
            let row = options.row.as_ref().map_or("", |_| " for this row");
            page.line(&format!(
                "invariant {invariant} has not failed{row} in this period"
            ));
            ("holds", Ok(()))
        }
        Some((checked, cause)) => {
            page.line(&checked.to_string());
            object["failure"] = json!(checked);
            let result = match cause {
                Cause::Before(revision) => {
                    page.line(&format!(
                        "it was so already before revision {revision}, and what led there was not searched"
                    ));
                    object["before"] = revision.to_string().into();
                    next.push(match options.since {
                        Some(_) => again(options.row.as_deref()),
                        None => format!("hostctl plugin audit {plugin}"),
                    });
                    "broken_before"
                }
                Cause::Declared(revision) => {
                    page.line(&format!(
                        "it was so already at revision {revision}, where it could first be checked"
                    ));
                    object["before"] = revision.next().to_string().into();
                    next.push(format!(
                        "hostctl plugin blame {plugin} {invariant} --with FILE"
                    ));
                    "broken_before"
                }
                Cause::Commands(commands) => {
                    add_commands(&mut page, commands);
                    let json = |it| of_logged_command(it, humantime::format_rfc3339_micros);
                    object["calls"] = commands.iter().map(json).collect();
                    next = next_commands(plugin, checked, commands, newest);
                    "broken"
                }
            };
            if newest == Some(Verdict::Holds) {
                page.line(
                    "it holds again at the archive's end; a later --since finds later failures",
                );
            } else if let Some(row) = found.newest.as_ref().and_then(|it| other_row(checked, it)) {
                page.line(&format!(
                    "that row is right again at the archive's end, but {row} is not"
                ));
                next = vec![again(Some(row))];
            }
            if checked.verdict() == Verdict::Unknown {
                let message = "the search ends where the invariant cannot run to its end; try a cheaper one with --with";
                ("unknown", Err(Exit::Incomplete(message.into())))
            } else {
                (
                    result,
                    Err(Exit::Broken(format!(
                        "next, run `{}`",
                        next.join("`, then `")
                    ))),
                )
            }
        }
    };
    (object["result"], object["next"]) = (result.into(), next.into());
    let printed = match format {
        Format::Json => output::json(&object),
        Format::Text => page.print(),
    };
    ending.and(printed.map_err(Exit::from))
}

/// The result and the ending of a search that has found no call, although the invariant does not hold now.
fn unexplained(is_broken: bool, has_holes: bool) -> (&'static str, Result<(), Exit>) {
    if !is_broken {
        let message =
            "no failure was found, but the invariant cannot be checked on the newest state";
        return ("incomplete", Err(Exit::Incomplete(message.into())));
    }
    let cause = if has_holes {
        "not all of the period could be checked"
    } else {
        "it held after each call, so time alone has broken it. Look for a timer that was not set"
    };
    let message = format!("the invariant is broken, but no call was found that broke it: {cause}");
    ("broken_without_call", Err(Exit::Broken(message)))
}

fn add_commands(page: &mut Page, commands: &[LoggedCommand]) {
    page.line(match commands {
        [_] => "first after this call:",
        _ => "first after these calls, which took effect together:",
    });
    page.line("");
    for command in commands {
        let (line, rows) = (
            &command.lines[0],
            command.rows.as_deref().unwrap_or_default(),
        );
        let time = line.time.map_or_else(|| "-".into(), output::date);
        let who = caller(&line.logged).unwrap_or("the cluster");
        page.line(&format!("{}-{}  {time}  by {who}", line.index, line.offset));
        page.wrapped("  ", &call_words(&line.logged));
        for row in rows.iter().take(SHOWN_ROWS) {
            page.line(&format!("    {}", row_words(row)));
        }
        match rows.len() {
            0 if is_upgrade(command) => page.line("    another version took over, with its rows and its invariants"),
            0 => page.line("    it changed no row; an invariant can also depend on time, timers, requests and settings"),
            1..=SHOWN_ROWS => {}
            all => page.line(&format!("    and {} more", all - SHOWN_ROWS)),
        }
    }
    page.line("");
}

fn is_upgrade(command: &LoggedCommand) -> bool {
    matches!(&command.lines[0].logged, Logged::Own { what, .. } if ["activate", "work", "verdict"].contains(&what.as_str()))
}

/// The commands that show more, and the one that repairs.
fn next_commands(
    plugin: &str,
    checked: &Checked,
    commands: &[LoggedCommand],
    newest: Option<Verdict>,
) -> Vec<String> {
    let line = &commands[0].lines[0];
    let revision = format!("{}-{}", line.index, line.offset);
    let failed = checked.failures.first().and_then(|it| it.key.as_ref());
    let is_failed = |row: &RowChange| {
        Some(&row.table) == checked.table.as_ref() && Some(&row.key.join("/")) == failed
    };
    let rows = commands.iter().flat_map(|it| it.rows.iter().flatten());
    let rows = rows.filter(|it| !it.table.is_empty());
    let Some(row) = rows.min_by_key(|it| !is_failed(it)) else {
        return vec![match &checked.table {
            Some(table) if is_upgrade(&commands[0]) => {
                format!("hostctl data {plugin} {table} --before {revision}")
            }
            _ => format!("hostctl log show --plugin {plugin} --until {revision}"),
        }];
    };
    let words = match (&checked.table, failed) {
        // A slash can separate the fields of a key, or be part of one.
        (Some(table), Some(key)) if !key.contains('/') => vec![plugin, table, key],
        _ => [&row.plugin, &row.table]
            .into_iter()
            .chain(&row.key)
            .map(String::as_str)
            .collect(),
    };
    let words = shlex::try_join(words).unwrap_or_default();
    let mut next = vec![format!("hostctl history {words}")];
    if checked.verdict() == Verdict::Broken && newest != Some(Verdict::Holds) {
        next.push(format!("hostctl table undo {revision} --dry-run"));
    }
    next
}
