//! `hostctl`, the command line of hostd. Each command has its own file, which calls the client library and prints the answer
//! as text or JSON.
//!
//! The commands are grouped by what the user does: `call`, `data`, `past`, `plugin`, `migration`, `deploy`, `secrets`, `outbox`, `cluster`,
//! `access` and `backup`. `cli` lists them, and all share `args`, `connect`, `files`, `output` and `exit`. All larger work is done by
//! the crates in `tools/`.
//!
//! Exit codes: 0 done; 2 wrong usage; otherwise see [`CallError::exit_code`](hostd_protocol::CallError::exit_code).

#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod access;
mod args;
mod backup;
mod call;
mod cli;
mod cluster;
mod confirm;
mod connect;
mod data;
mod deploy;
mod exit;
mod files;
mod migration;
mod outbox;
mod output;
mod past;
mod plugin;
mod secrets;

use std::process::ExitCode;

use clap::CommandFactory;
use hostd_client::Client;
use tokio::runtime::Builder;

use access::{pki, policy, token, user};
use args::Global;
use backup::snapshot;
use call::{bench, commands, follow, watch};
use cli::{Arguments, Command, command_line, completion};
use cluster::{member, ready, status, timer, trace, verify, zones};
use data::{redis, rows, sql, table};
use exit::Exit;
use outbox::endpoint;
use past::{history, log};
use secrets::{pull, store};

/// Runs the command line of this process. `version` is what `--version` prints.
pub fn run(version: &'static str) -> ExitCode {
    hostd_machine::serve_as_compiler();
    let Arguments { global, command } = command_line::read(version);
    if let Command::Call(_)
    | Command::Data(_)
    | Command::Sql(_)
    | Command::Watch(_)
    | Command::Follow(_)
    | Command::Log(_) = command
    {
        output::end_when_closed();
    }
    let done = match command {
        Command::Call(call) => run_here(call::run(&global, call)),
        Command::Commands(commands) => run_connected(&global, commands::run, commands),
        Command::Data(data) => run_here(rows::run(&global, data)),
        Command::Sql(sql) => run_beside(sql::run(&global, sql)),
        Command::Table(command) => run_beside(table::run(&global, command)),
        Command::History(history) => run_here(history::run(&global, history)),
        Command::Status(status) => run_connected(&global, status::run, status),
        Command::Ready => ready::run(&global),
        Command::Verify => run_here(verify::run(&global)),
        Command::Watch(watch) => run_here(watch::run(&global, watch)),
        Command::Follow(follow) => run_here(follow::run(&global, follow)),
        Command::Member(member) => run_connected(&global, member::run, member),
        Command::Pki(command) => pki::run(&global, command),
        Command::Policy(command) => run_here(policy::run(&global, command)),
        Command::User(command) => run_connected(&global, user::run, command),
        Command::Bench(arguments) => bench::run(&global, arguments),
        Command::Log(command) => log::run(&global, command),
        Command::Plugin(command) => plugin::run(&global, command),
        Command::Migration(command) => migration::run(&global, command),
        Command::Deploy(arguments) => deploy::run(&global, &arguments),
        Command::Rollback(arguments) => deploy::rollback::run(&global, &arguments),
        Command::Completion { shell } => completion(&global, shell),
        Command::InstallFiles(to) => {
            hostd_install::install_files(Arguments::command(), &to).map_err(Exit::Io)
        }
        Command::Trace(options) => run_connected(&global, trace::run, options),
        Command::Timer(command) => run_connected(&global, timer::run, command),
        Command::Zones(command) => run_connected(&global, zones::run, command),
        Command::Endpoint(command) => endpoint::run(&global, command),
        Command::Outbox(command) => run_connected(&global, outbox::run, command),
        Command::Token(command) => run_connected(&global, token::run, command),
        Command::Backup(command) => run_here(backup::run(&global, command)),
        Command::Snapshot(command) => snapshot::run(&global, command),
        Command::Store(store) => run_here(store::run(&global, store)),
        Command::Pull(pull) => run_beside(pull::run(&global, pull)),
        Command::Import(arguments) => run_here(redis::run(&global, arguments)),
    };
    let code = match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(exit) => exit.report(),
    };
    output::flush();
    code
}

/// Runs a command that has nothing to do before it connects.
fn run_connected<A>(
    global: &Global,
    command: impl AsyncFnOnce(&Global, &Client, A) -> Result<(), Exit>,
    arguments: A,
) -> Result<(), Exit> {
    let requests = async |client: &Client| command(global, client, arguments).await;
    run_here(connect::with(global, requests))
}

/// Runs a command that computes or blocks, while another thread serves its connections.
fn run_beside(command: impl Future<Output = Result<(), Exit>>) -> Result<(), Exit> {
    run_on(Builder::new_multi_thread().worker_threads(1), command)
}

/// Runs a command that makes few calls, for which one thread is enough.
fn run_here<T>(command: impl Future<Output = Result<T, Exit>>) -> Result<T, Exit> {
    run_on(&mut Builder::new_current_thread(), command)
}

fn run_on<T>(
    runtime: &mut Builder,
    command: impl Future<Output = Result<T, Exit>>,
) -> Result<T, Exit> {
    let runtime = runtime.enable_all().build()?;
    let ended = runtime.block_on(command);
    // A thread may still wait for the reader of its output.
    runtime.shutdown_background();
    ended
}
