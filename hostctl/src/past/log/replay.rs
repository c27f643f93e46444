//! `hostctl log replay`: rebuilds an earlier state from a copy of a node's files and answers reads from it.

use std::ffi::OsString;
use std::io::{BufRead as _, Read as _};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use hostd_backup::History;
use hostd_client::ARGUMENTS_BYTES_MAX;
use hostd_machine::{Budget, View};
use hostd_protocol::{CallError, text};
use hostd_replica::{JOURNAL_FILE, LOG_FILE, LogDisk, STATE_FILE, open_database};

use crate::args::{Format, Global, node_id};
use crate::exit::Exit;
use crate::output::{self, reply};

/// Bytes of one line on standard input.
const LINE_BYTES_MAX: u64 = ARGUMENTS_BYTES_MAX as u64;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl log show                                      lists the entries
  cp -r data copy                                       of a paused node
  hostctl log replay --until 1200 --data copy get greeting
  hostctl log replay --until 1200 --data copy < calls   one call a line

Needs no server and does not change the copy. It starts from the last checkpoint in the copy; for an entry \
before that, use an older copy. A node makes a checkpoint on SIGTERM. Only commands that read can be called.")]
pub(crate) struct Replay {
    /// Index of the last entry to apply [default: the last one in the log]
    #[arg(long, value_name = "INDEX")]
    until: Option<u64>,
    /// A copy of a data directory, or of one node's directory in it
    #[arg(long, value_name = "COPY")]
    data: PathBuf,
    /// Number of the node, where the copy has several
    #[arg(long, value_name = "N", value_parser = node_id)]
    node: Option<u64>,
    /// The plugin that has the command, where several have one of this name
    #[arg(long, value_name = "NAME")]
    plugin: Option<String>,
    /// A command that reads; without it, hostctl reads calls from standard input, one a line
    command: Option<String>,
    /// Arguments of the command
    #[arg(value_name = "ARG", allow_negative_numbers = true)]
    arguments: Vec<OsString>,
}

pub(super) fn run(global: &Global, replay: Replay) -> Result<(), Exit> {
    std::thread::scope(|scope| {
        std::thread::Builder::new()
            .stack_size(hostd_past::STACK_BYTES)
            .spawn_scoped(scope, || rebuild(global, replay))
            .map_err(Exit::Io)?
            .join()
            .unwrap_or_else(|_| {
                Err(Exit::Failed(
                    "the replay ended with a panic, which is an error in hostctl".into(),
                ))
            })
    })
}

fn rebuild(global: &Global, replay: Replay) -> Result<(), Exit> {
    let (directory, node) = node_directory(&replay.data, replay.node)?;
    let scratch = tempfile::tempdir()?;
    // Not the file `log.mark`: it holds votes and other promises of the node, which a copy must not use.
    for file in [STATE_FILE, LOG_FILE, JOURNAL_FILE] {
        let source = directory.join(file);
        if source.exists() {
            std::fs::copy(&source, scratch.path().join(file))?;
        }
    }
    let failed = |error: &dyn std::fmt::Display| {
        Exit::Failed(format!(
            "{}: {error}. If the copy was made while its node ran, stop the node and copy again",
            directory.display()
        ))
    };
    let state = open_database(&scratch.path().join(STATE_FILE), false, 1 << 20)?;
    let log = LogDisk::open(scratch.path(), false)?;
    let history = History::open(state, log, node).map_err(|error| failed(&error))?;
    let until = replay.until.unwrap_or(history.last());
    let bar = output::progress::bar(until, "replaying {bar:30} entry {pos} of {len}");
    let view = history
        .replay(until, |index| bar.set_position(index))
        .map_err(|error| Exit::invalid(format!("{}: {error}", directory.display())))?;
    bar.finish_and_clear();
    // With several calls, say first which state answers them.
    if replay.command.is_none() && global.output == Format::Text {
        let time = super::print::when(view.date(view.time()));
        output::note(&format!("state of node {node} after entry {until}, {time}"));
    }
    let plugin = replay.plugin.as_deref();
    let arguments = replay.arguments.into_iter().map(OsStringExt::into_vec);
    match replay.command {
        Some(command) => ask(global, &view, plugin, &command, arguments.collect()),
        None => ask_lines(global, &view, plugin),
    }
}

/// Answers the calls on standard input, one a line. A call that fails does not stop it.
fn ask_lines(global: &Global, view: &View, plugin: Option<&str>) -> Result<(), Exit> {
    let mut input = crate::files::standard_input()?.lock();
    for number in 1.. {
        let mut line = Vec::new();
        let bytes = input
            .by_ref()
            .take(LINE_BYTES_MAX)
            .read_until(b'\n', &mut line)?;
        if bytes == 0 {
            break;
        }
        if bytes as u64 == LINE_BYTES_MAX {
            return Err(Exit::too_large(format!(
                "line {number} of standard input has more than {LINE_BYTES_MAX} bytes"
            )));
        }
        let line = text::decode(&line).map_err(|_| {
            Exit::invalid(format!(
                "line {number} of standard input is not UTF-8; save the file as UTF-8"
            ))
        })?;
        let Some(words) = shlex::split(&line) else {
            let _ = Exit::invalid(format!(
                "a quotation mark is not closed: {}",
                line.trim_end()
            ))
            .report();
            continue;
        };
        let mut words = words.into_iter();
        let Some(command) = words.next().filter(|word| !word.starts_with('#')) else {
            continue;
        };
        let arguments = words.map(String::into_bytes).collect();
        if let Err(exit) = ask(global, view, plugin, &command, arguments) {
            let _ = exit.report();
        }
    }
    Ok(())
}

fn ask(
    global: &Global,
    view: &View,
    plugin: Option<&str>,
    command: &str,
    arguments: Vec<Vec<u8>>,
) -> Result<(), Exit> {
    let arguments: Vec<_> = arguments.into_iter().map(Into::into).collect();
    let outcome = view
        .query(plugin, command, &arguments, Budget::Full)
        .map_err(|fault| Exit::Failed(fault.to_string()))?;
    let answer = outcome.map_err(|rejection| Exit::Call(CallError::from(rejection)))?;
    Ok(reply::print(&answer, global.output)?)
}

/// The directory of one node in a copy, and the node's number.
fn node_directory(data: &Path, node: Option<u64>) -> Result<(PathBuf, u64), Exit> {
    let number = |path: &Path| -> Option<u64> {
        path.file_name()?
            .to_str()?
            .strip_prefix("node-")?
            .parse()
            .ok()
    };
    let mut nodes: Vec<(u64, PathBuf)> = std::fs::read_dir(data)
        .map_err(|error| Exit::invalid(format!("{}: {error}", data.display())))?
        .filter_map(|entry| {
            let path = entry.ok()?.path();
            Some((number(&path)?, path))
        })
        .collect();
    nodes.sort();
    if data.join(LOG_FILE).exists() {
        let id = node.or_else(|| number(data)).ok_or_else(|| {
            Exit::invalid(format!(
                "the name of {} has no node number; add --node N",
                data.display()
            ))
        })?;
        return Ok((data.to_owned(), id));
    }
    if let Some(node) = node {
        nodes.retain(|(id, _)| *id == node);
    }
    match nodes.as_slice() {
        [(id, path)] => Ok((path.clone(), *id)),
        [] => Err(Exit::invalid(format!(
            "{} has no directory of a node; name a copy of hostd's --data",
            data.display()
        ))),
        _ => Err(Exit::invalid(format!(
            "{} has the files of several nodes; choose one with --node",
            data.display()
        ))),
    }
}
