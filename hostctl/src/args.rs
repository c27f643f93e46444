//! The command line: options and commands.

use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Parser, Subcommand, ValueEnum};
use clap_complete::Shell;
use hostd_install::InstallFiles;
use hostd_protocol::text::check_address;
use hostd_protocol::{Consistency, DEFAULT_ADDRESS, NodeId};

use crate::{
    bench, call, commands, data, follow, import, log, member, pki, plugin, policy, pull, snapshot,
    status, store, timer, token, user, watch,
};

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

Errors go to standard error as `code: message`.

Exit codes: 0 done; 1 other errors; 2 wrong usage; 3 the call is wrong; 4 the plugin refused it; 5 not allowed; \
6 the plugin failed; 7 the cluster cannot answer now; 8 the nodes no longer keep the changes that a watch begins with."
)]
pub(crate) struct Arguments {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Options of every command.
#[derive(Debug, Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Global {
    /// Address of a node; repeat the option to name several, which are tried in turn
    #[arg(
        short = 's',
        long = "server",
        value_name = "ADDR",
        global = true,
        env = "HOSTCTL_SERVER",
        hide_env_values = true,
        value_parser = addresses,
        default_value = DEFAULT_ADDRESS
    )]
    pub(crate) servers: Vec<Vec<String>>,

    /// Directory with the certificates: ca.pem, and NAME.pem and NAME-key.pem of --identity
    #[arg(
        long,
        value_name = "DIR",
        global = true,
        env = "HOSTCTL_PKI",
        hide_env_values = true,
        default_value = default_pki()
    )]
    pub(crate) pki: PathBuf,

    /// Name of the certificate in --pki to use
    #[arg(
        long,
        value_name = "NAME",
        global = true,
        env = "HOSTCTL_IDENTITY",
        hide_env_values = true,
        default_value = hostd_pki::ADMIN
    )]
    pub(crate) identity: String,

    // These three stand before the command, because after `call`, --key is an idempotency key.
    /// Certificate of the authority; with --cert and --key instead of --pki, before the command
    #[arg(long, value_name = "FILE", requires_all = ["cert", "key"])]
    pub(crate) ca: Option<PathBuf>,

    /// Certificate of the client; before the command
    #[arg(long, value_name = "FILE", requires_all = ["ca", "key"])]
    pub(crate) cert: Option<PathBuf>,

    /// Private key of the client; before the command
    #[arg(long, value_name = "FILE", requires_all = ["ca", "cert"])]
    pub(crate) key: Option<PathBuf>,

    /// Output format
    #[arg(
        short,
        long,
        value_enum,
        value_name = "FORMAT",
        global = true,
        default_value = "text"
    )]
    pub(crate) output: Format,

    /// How long to wait for the answer, such as 500ms, 10s or 1m
    #[arg(
        long,
        value_name = "TIME",
        global = true,
        default_value = "10s",
        value_parser = time
    )]
    pub(crate) timeout: Duration,
}

/// How output is printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    Text,
    Json,
}

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Read {
    /// Sees every write that was acknowledged before
    Linearizable,
    /// Sees the state of the node that answers, which may be old
    Stale,
}

impl From<Read> for Consistency {
    fn from(read: Read) -> Self {
        match read {
            Read::Linearizable => Self::Linearizable,
            Read::Stale => Self::Stale,
        }
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Call a command of a plugin
    Call(call::Call),
    /// List the commands of all plugins, or explain one
    Commands(commands::Arguments),
    /// List the tables of a plugin, or print their rows
    Data(data::Arguments),
    /// Show the members and their health
    Status(status::Status),
    /// Compare the states of all nodes, and show which keys differ
    #[command(after_help = "\
Examples:
  hostctl verify
  hostctl verify -o json
  hostctl verify --timeout 10m        for a large state

Makes a checkpoint, at which every node reads all of its data from disk. If a node differs from most members, \
hostctl shows the first differing key of each table. The deadline is two minutes, or --timeout if that is longer.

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
    /// List, retry and drop timers and jobs that have failed
    #[command(subcommand)]
    Timer(timer::Command),
    /// Manage join tokens, with which new nodes get their certificates
    #[command(subcommand)]
    Token(token::Command),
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
    Import(import::Arguments),
}

/// The default of `--pki`: the certificates of a node that was started in this directory, else
/// those of this machine's service.
fn default_pki() -> &'static str {
    const HERE: &str = "./data/pki";
    const SERVICE: &str = "/var/lib/hostd";
    // Chosen even if this user may not read it: the error message then says so.
    if !Path::new(HERE).exists() && Path::new(SERVICE).exists() {
        "/var/lib/hostd/pki"
    } else {
        HERE
    }
}

/// Parses a duration.
pub(crate) fn time(text: &str) -> Result<Duration, String> {
    hostd_schema::parse_duration(text)
        .ok_or_else(|| "write a time such as 500ms, 10s or 1m".to_owned())
}

/// Parses a node's number.
pub(crate) fn node_id(text: &str) -> Result<NodeId, String> {
    match text.parse() {
        Ok(0) | Err(_) => Err("a node's number is 1 or more".to_owned()),
        Ok(id) => Ok(id),
    }
}

/// Parses the address of a node, `HOST:PORT`. If the port is missing, it is the usual one.
fn address(text: &str) -> Result<String, String> {
    let text = text.trim();
    let usual = DEFAULT_ADDRESS
        .rsplit_once(':')
        .map_or("", |(_, port)| port);
    let inner = text
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    let (host, port) = text.rsplit_once(':').unwrap_or((text, usual));
    // Without brackets, the end of an IPv6 address looks like a port. It is one if the rest is an address.
    let has_port = host.parse::<Ipv6Addr>().is_ok();
    if !has_port && let Ok(ip) = inner.unwrap_or(text).parse::<Ipv6Addr>() {
        return Ok(format!("[{ip}]:{usual}"));
    }
    let is_of_host = |letter: char| letter.is_alphanumeric() || "-_.:[]%".contains(letter);
    if !host.is_empty() && host.chars().all(is_of_host) && port.parse::<u16>().is_ok() {
        Ok(format!("{host}:{port}"))
    } else {
        Err(format!("write host:port, such as {DEFAULT_ADDRESS}"))
    }
}

/// Parses the address at which other nodes dial a member.
pub(crate) fn member_address(text: &str) -> Result<String, String> {
    let address = address(text)?;
    check_address(&address)?;
    Ok(address)
}

/// Parses addresses of nodes that are separated by commas or white space.
fn addresses(text: &str) -> Result<Vec<String>, String> {
    let parts = text.split(|letter: char| letter == ',' || letter.is_whitespace());
    let parts: Vec<_> = parts.filter(|part| !part.is_empty()).collect();
    if parts.is_empty() {
        return address(text).map(|address| vec![address]);
    }
    parts.into_iter().map(address).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_definition_is_consistent() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn an_address_needs_no_port() {
        for (text, read) in [
            ("db1:7000", "db1:7000"),
            (" 10.0.0.1\n", "10.0.0.1:11001"),
            ("db1.example.org", "db1.example.org:11001"),
            ("::1", "[::1]:11001"),
            ("[::1]", "[::1]:11001"),
            ("[::1]:7000", "[::1]:7000"),
            ("::1:7000", "::1:7000"),
        ] {
            assert_eq!(address(text).as_deref(), Ok(read), "{text:?}");
        }
        for bad in [
            "",
            ":7000",
            "db1:",
            "db1:x",
            "http://db1:7000",
            "a b",
            "\"db1:7000\"",
        ] {
            assert!(address(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn addresses_are_separated_by_commas_or_white_space() {
        let read = addresses("a:1, b:2\nc,");
        assert_eq!(read.unwrap(), ["a:1", "b:2", "c:11001"]);
        for bad in ["", " , ", "a:1,b:x"] {
            assert!(addresses(bad).is_err(), "{bad:?}");
        }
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
