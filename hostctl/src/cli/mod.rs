//! The top level of the command line: the list of commands.

pub(crate) mod command_line;
mod words;

use clap::{CommandFactory as _, Parser, Subcommand};
use clap_complete::{Shell, generate};
use hostd_install::InstallFiles;

use crate::access::{pki, policy, token, user};
use crate::args::Global;
use crate::backup::{self, snapshot};
use crate::call::{self, bench, commands, follow, watch};
use crate::cluster::{member, status, timer, trace, zones};
use crate::data::{redis, rows, sql, table};
use crate::exit::Exit;
use crate::outbox::{self, endpoint};
use crate::past::{history, log};
use crate::secrets::{pull, store};
use crate::{deploy, migration, output, plugin};

/// The command line of hostd: calls commands of plugins and manages the cluster.
#[derive(Debug, Parser)]
#[command(
    name = "hostctl",
    version,
    max_term_width = 100,
    subcommand_required = true,
    arg_required_else_help = true,
    after_help = "\
Examples:
  hostctl call ticket                  call the command of the plugin ticket
  hostctl call set greeting hello      write a key of the plugin kv
  hostctl -s 10.0.0.1:11001 status     show the members of a cluster
  hostctl commands                     list the commands of all plugins

In scripts, write `--` before values from variables: hostctl call -- set \"$key\" \"$value\". In place of a file, - is \
standard input or output. Errors go to standard error as `code: message`.

Exit codes: 0 done; 1 other errors; 2 wrong usage; 3 the call is wrong; 4 the plugin refused it; 5 not allowed; \
6 the plugin failed; 7 the cluster cannot answer now; 8 the nodes no longer keep the changes that a watch begins with."
)]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Call a command of a plugin
    Call(call::Call),
    /// List the commands of all plugins, or explain one
    Commands(commands::Arguments),
    /// List the tables of a plugin, or print their rows
    Data(rows::Arguments),
    /// Query the tables of all plugins with SQL
    Sql(sql::Arguments),
    /// Export, import and repair the rows of tables
    #[command(subcommand)]
    Table(table::Command),
    /// Show each version of a row: when, who, which command, and what changed
    History(history::History),
    /// Show the members and their health
    Status(status::Status),
    /// Check that nodes are ready, and show what they wait for
    #[command(after_help = "\
Examples:
  hostctl ready                       as the health check of a container
  hostctl -s db-0,db-1,db-2 ready

Asks /readyz of each node in --server. Exit codes: 0 all are ready; 7 some are not, or do not answer.")]
    Ready,
    /// Compare the states of all nodes, and show which keys differ
    #[command(after_help = "\
Examples:
  hostctl verify
  hostctl verify -o json
  hostctl verify --timeout 10m        for a very slow disk

Makes a checkpoint, at which every node reads all of its data from disk. If a node differs from most members, \
hostctl shows the first differing key of each table. It waits for a node until that has made no progress for \
two minutes, or for --timeout if that is longer.

Exit codes: 0 all nodes agree; 4 some differ or have damaged data; 7 some did not answer, and the others agree.

The JSON is an object: checkpoint majority nodes; a node has id address verdict reason rows digest \
kept against differences, and a difference table plugin key kind here there.")]
    Verify,
    /// Show and change the members
    #[command(subcommand)]
    Member(member::Command),
    /// Make, show and revoke certificates
    #[command(subcommand)]
    Pki(pki::Command),
    /// Show and change the access rules
    #[command(subcommand)]
    Policy(policy::Command),
    /// Manage the users for RESP and HTTP clients
    #[command(subcommand)]
    User(user::Command),
    /// Manage the cluster's plugins, and write new ones
    #[command(subcommand)]
    Plugin(plugin::Command),
    /// Write the steps that change a plugin's data
    #[command(subcommand)]
    Migration(migration::Command),
    /// Give the cluster the plugins, rules and endpoints that app.toml declares
    Deploy(deploy::Deploy),
    /// Take back the last deploy: its plugins, settings, rules, endpoints and pages
    Rollback(deploy::rollback::Rollback),
    /// Print the log, and rebuild earlier states
    #[command(subcommand)]
    Log(log::Command),
    /// Measure the throughput and the latency of a command
    Bench(bench::Bench),
    /// Print a completion script for a shell
    #[command(after_help = "\
Examples:
  hostctl completion bash > /etc/bash_completion.d/hostctl
  hostctl completion zsh > ~/.zfunc/_hostctl
  hostctl completion fish > ~/.config/fish/completions/hostctl.fish")]
    Completion {
        /// The shell
        shell: Shell,
    },
    /// Write man pages and shell completion, for a package
    #[command(hide = true)]
    InstallFiles(InstallFiles),
    /// Find failed and slow requests on all nodes, by trace id, time, caller or command
    Trace(trace::Options),
    /// List timers, jobs and schedules; retry, drop or cancel them
    #[command(subcommand)]
    Timer(timer::Command),
    /// Show and update the rules of time zones
    #[command(subcommand)]
    Zones(zones::Command),
    /// Manage the endpoints to which plugins may send HTTP requests
    #[command(subcommand)]
    Endpoint(endpoint::Command),
    /// List, retry, drop and pause the HTTP requests of plugins
    #[command(subcommand)]
    Outbox(outbox::Command),
    /// Manage join tokens, with which new nodes get their certificates
    #[command(subcommand)]
    Token(token::Command),
    /// Show and verify the continuous backup, and restore any moment from it
    #[command(subcommand)]
    Backup(backup::Command),
    /// Take, download, check and restore snapshots
    #[command(subcommand)]
    Snapshot(snapshot::Command),
    /// Print changes of keys, or messages of plugins, as they happen
    Watch(watch::Arguments),
    /// Print the records of a stream of the plugin log as they are appended
    Follow(follow::Arguments),
    /// Store the files of a directory as objects of the plugin secrets
    Store(store::Arguments),
    /// Mirror objects of the plugin secrets to files, and keep these up to date
    Pull(pull::Arguments),
    /// Copy the keys of a running Redis into the plugin kv
    Import(redis::Arguments),
}

/// Prints a completion script for a shell.
pub(crate) fn completion(global: &Global, shell: Shell) -> Result<(), Exit> {
    Exit::refuse_json(global.output, "a completion script")?;
    // Into memory first: `generate` panics when its writer fails, as a closed pipe does.
    let mut script = Vec::new();
    generate(shell, &mut Arguments::command(), "hostctl", &mut script);
    Ok(output::write(&script)?)
}

/// Each command with the words that lead to it.
#[cfg(test)]
pub(crate) fn all_commands() -> Vec<(Vec<String>, clap::Command)> {
    let mut root = Arguments::command();
    root.build();
    let (mut all, mut left) = (Vec::new(), vec![(Vec::new(), root)]);
    while let Some((path, command)) = left.pop() {
        for below in command
            .get_subcommands()
            .filter(|it| it.get_name() != "help")
        {
            let path = [&path[..], &[below.get_name().to_owned()]].concat();
            left.push((path, below.clone()));
        }
        all.push((path, command));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_definition_is_consistent() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn examples_fit_a_terminal_of_80_columns() {
        fn check(command: &clap::Command) {
            let help = command.get_after_help().map(ToString::to_string);
            let help = help.unwrap_or_default();
            for example in help.lines().filter(|line| line.starts_with("  ")) {
                assert!(example.chars().count() <= 80, "{example}");
            }
            command.get_subcommands().for_each(check);
        }
        check(&Arguments::command());
    }
}
