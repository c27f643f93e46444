//! `hostctl log`: prints the log, and rebuilds the state as it was at an entry.

mod print;
mod replay;
mod show;

use crate::args::Global;
use crate::exit::Exit;
use crate::run_here;

pub(crate) use print::{call_words, caller, field_words, row_name, row_words};

#[derive(Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  hostctl log show --count 20              the newest 20 lines
  hostctl log show --plugin kv --from 1200
  hostctl log show 1200-3                  one call and the rows it changed
  cp -r data copy; hostctl log replay --until 1200 --data copy get greeting")]
pub(crate) enum Command {
    /// Print the log: who called what and when, and with which outcome
    Show(Box<show::Show>),
    /// Rebuild an earlier state from a copy of a data directory, and read from it
    Replay(replay::Replay),
}

pub(crate) fn run(global: &Global, command: Command) -> Result<(), Exit> {
    match command {
        Command::Show(show) => run_here(show::run(global, *show)),
        Command::Replay(replay) => replay::run(global, replay),
    }
}
