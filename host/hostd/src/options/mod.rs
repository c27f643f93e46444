//! The options of `hostd`. It must not know how a node uses them.
//!
//! This file and `added` declare them, `sources` reads them, and `validate` makes a [`Config`](crate::Config) of them.

mod added;
mod address;
mod other_systems;
mod peers;
mod sources;
mod validate;

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Parser, Subcommand, ValueEnum};
use hostd_install::InstallFiles;
use serde::Deserialize;

pub use self::added::ExtendedOptions;
pub use self::other_systems::OtherSwitches;
use crate::dev::DevOptions;
pub use crate::plugins::read_plugin;
use crate::recover_cluster::RecoverClusterOptions;
use crate::values;

/// Runs WebAssembly components as a replicated state machine.
///
/// `hostd --plugin ticket` starts a cluster of one node. Then: `hostctl call ticket`.
#[derive(Debug, Parser, Deserialize)]
#[command(
    name = "hostd",
    version,
    after_help = EXAMPLES,
    max_term_width = 100,
    args_conflicts_with_subcommands = true
)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Options {
    /// Another task than to run a node.
    #[command(subcommand)]
    #[serde(skip)]
    pub command: Option<Command>,

    /// A plugin to install if the cluster does not have it: a file, or the name of one that comes with hostd, such as kv;
    /// repeatable
    #[arg(
        long,
        value_name = "FILE|NAME",
        env = "HOSTD_PLUGIN",
        value_delimiter = ','
    )]
    #[serde(default, deserialize_with = "values::de::list")]
    pub plugin: Vec<PathBuf>,

    /// This node's number, 1 or more [default: 1]
    #[arg(short, long, value_name = "N", env = "HOSTD_NODE_ID")]
    pub node_id: Option<u64>,

    /// IP address and port to listen on [default: 127.0.0.1:11001]
    #[arg(short = 'a', long, value_name = "ADDR", env = "HOSTD_LISTEN", value_parser = address::listen)]
    #[serde(default, deserialize_with = "address::deserialize")]
    pub listen: Option<SocketAddr>,

    /// Address that other nodes and clients dial, if it is not that of --listen
    #[arg(long, value_name = "ADDR", env = "HOSTD_ADVERTISE")]
    pub advertise: Option<String>,

    /// Data directory; node N lives in DIR/node-N [default: ./data]
    #[arg(short, long, value_name = "DIR", env = "HOSTD_DATA")]
    pub data: Option<PathBuf>,

    /// Address of a member to join through; repeatable. Ignored once this node is a member
    #[arg(
        short,
        long,
        value_name = "ADDR",
        env = "HOSTD_JOIN",
        value_delimiter = ','
    )]
    #[serde(default, deserialize_with = "values::de::list")]
    pub join: Vec<String>,

    /// Start a new cluster of N new nodes once all have met; needs the same --join list on every node. With one name in
    /// --peers, the default is 3
    #[arg(long, value_name = "N", env = "HOSTD_BOOTSTRAP_EXPECT")]
    pub bootstrap_expect: Option<usize>,

    /// Directory of certificates and keys, made at the first start. A running node renews its certificate there 60 days before
    /// it expires [default: pki in the --data directory]
    #[arg(long, value_name = "DIR", env = "HOSTD_PKI")]
    pub pki: Option<PathBuf>,

    /// With your own PKI: certificate of the authority, PEM
    #[arg(long, value_name = "FILE", env = "HOSTD_CA")]
    pub ca: Option<PathBuf>,

    /// With your own PKI: this node's certificate, PEM, with the URI hostd://NAME/node/N. NAME is the same for all nodes; it is not
    /// the cluster's id
    #[arg(long, value_name = "FILE", env = "HOSTD_CERT")]
    pub cert: Option<PathBuf>,

    /// With your own PKI: this node's private key, PEM
    #[arg(long, value_name = "FILE", env = "HOSTD_KEY")]
    pub key: Option<PathBuf>,

    /// Certificate that HTTP and Redis clients see, such as one of a public authority, PEM [default: this node's own]
    #[arg(long, value_name = "FILE", env = "HOSTD_TLS_CERT")]
    pub tls_cert: Option<PathBuf>,

    /// Private key of --tls-cert, PEM
    #[arg(long, value_name = "FILE", env = "HOSTD_TLS_KEY")]
    pub tls_key: Option<PathBuf>,

    /// Join token, with which a new node on another machine gets its certificate; from `hostctl token create`
    #[arg(
        long,
        value_name = "TOKEN",
        env = "HOSTD_TOKEN",
        hide_env_values = true
    )]
    pub token: Option<String>,

    /// Acknowledge writes before they are on disk: a power failure can lose them
    #[arg(long, env = "HOSTD_NO_SYNC", value_parser = values::switch)]
    #[serde(default, alias = "nosync")]
    pub no_sync: bool,

    /// Answer reads from this node's data, which can be old
    #[arg(long, env = "HOSTD_OPEN_READS", value_parser = values::switch)]
    #[serde(default, alias = "openreads")]
    pub open_reads: bool,

    /// Configuration file in TOML; its keys are the flags without the dashes
    #[arg(long, value_name = "FILE", env = "HOSTD_CONFIG")]
    #[serde(skip)]
    pub config: Option<PathBuf>,

    /// Log level: off, error, warn, info, debug or trace [default: info]
    #[arg(
        short,
        long,
        value_name = "LEVEL",
        env = "HOSTD_LOG_LEVEL",
        ignore_case = true
    )]
    #[serde(default, deserialize_with = "values::de::choice")]
    pub log_level: Option<LogLevel>,

    /// Log format: text or json [default: text]
    #[arg(
        long,
        value_name = "FORMAT",
        env = "HOSTD_LOG_FORMAT",
        ignore_case = true
    )]
    #[serde(default, deserialize_with = "values::de::choice")]
    pub log_format: Option<LogFormat>,

    /// Password of HTTP and Redis clients; @FILE reads it from a file
    #[arg(
        long,
        value_name = "PASSWORD",
        env = "HOSTD_AUTH",
        hide_env_values = true
    )]
    pub auth: Option<String>,

    /// Start a new one-node cluster from a snapshot; refused if this node has data
    #[arg(long, value_name = "FILE", env = "HOSTD_RESTORE")]
    pub restore: Option<PathBuf>,

    /// What HTTP and Redis clients must use: tls, or certificate for TLS with a client certificate [default: neither]
    #[arg(long, value_name = "WHAT", env = "HOSTD_REQUIRE", ignore_case = true)]
    #[serde(default, deserialize_with = "values::de::choice")]
    pub require: Option<RequireOption>,

    /// Let web pages of this origin, such as `https://app.example.com`, use HTTP and the WebSocket; repeatable
    #[arg(long, value_name = "ORIGIN", env = "HOSTD_CORS", value_delimiter = ',')]
    #[serde(default, deserialize_with = "values::de::list")]
    pub cors: Vec<String>,

    /// Let end users log in with the JSON Web Tokens of this issuer, such as `https://login.example.com`, as jwt:SUBJECT
    #[arg(long, value_name = "ISSUER", env = "HOSTD_JWT_ISSUER")]
    pub jwt_issuer: Option<String>,

    /// The audience (aud) that these tokens must have; for several, use --jwt-provider
    #[arg(long, value_name = "AUDIENCE", env = "HOSTD_JWT_AUDIENCE")]
    #[serde(default, deserialize_with = "values::de::text")]
    pub jwt_audience: Option<String>,

    /// The issuer's public keys, as a JSON Web Key Set [default: found by OIDC discovery]
    #[arg(long, value_name = "FILE|URL", env = "HOSTD_JWT_KEYS")]
    pub jwt_keys: Option<String>,

    /// A claim of these tokens that plugins see, such as email or realm_access.roles; repeatable
    #[arg(
        long,
        value_name = "NAME",
        env = "HOSTD_JWT_CLAIM",
        value_delimiter = ','
    )]
    #[serde(default, deserialize_with = "values::de::list")]
    pub jwt_claim: Vec<String>,

    /// Access rules for a new cluster, one on each line: IDENTITY admin | observe | read PATH | …
    #[arg(long, value_name = "FILE", env = "HOSTD_POLICY")]
    pub policy: Option<PathBuf>,

    /// If this node is not the leader, answer Redis clients with MOVED and the leader's address, and do not forward their calls
    #[arg(long, env = "HOSTD_REDIRECT", value_parser = values::switch)]
    #[serde(default)]
    pub redirect: bool,

    /// Like --redirect, with TRY in place of MOVED
    #[arg(long, env = "HOSTD_TRY_ERRORS", value_parser = values::switch)]
    #[serde(default)]
    pub try_errors: bool,

    /// The plugin that Redis clients mean if they call a command by its name alone and several plugins have it, such as kv
    #[arg(long, value_name = "NAME", env = "HOSTD_REDIS_PLUGIN")]
    pub redis_plugin: Option<String>,

    /// Directory of the files that endpoints name: secret headers, signing secrets, client certificates. Administrators can
    /// have any file in it sent
    #[arg(long, value_name = "DIR", env = "HOSTD_ENDPOINT_SECRETS")]
    pub endpoint_secrets: Option<PathBuf>,

    /// How much of the newest changes is kept for watchers that reconnect, in memory and on disk [default: 32MiB, or a 32nd
    /// of --memory if that is less]
    #[arg(long, value_name = "SIZE", env = "HOSTD_WATCH_HISTORY")]
    #[serde(default, deserialize_with = "values::de::text")]
    pub watch_history: Option<String>,

    /// Silence after which the leader is replaced, 1s to 60s; at least five round trips between the nodes [default: 1s]
    #[arg(long, value_name = "DURATION", env = "HOSTD_ELECTION_TIMEOUT")]
    #[serde(default, deserialize_with = "values::de::text")]
    pub election_timeout: Option<String>,

    /// If this node's data is damaged or outdated: set it aside, and copy everything from the other members
    #[arg(long, env = "HOSTD_RECOVER", value_parser = values::switch)]
    #[serde(default)]
    pub recover: bool,

    /// Behave like an older hostd that supports no newer cluster version than this, to test a rolling upgrade
    #[arg(long, value_name = "VERSION")]
    pub rules_max: Option<u32>,

    /// Hidden switches of the systems that hostd replaces.
    #[command(flatten)]
    #[serde(skip)]
    pub other_systems: OtherSwitches,
}

const EXAMPLES: &str = "\
Examples:
  hostd --plugin kv --plugin ticket                  one node, with its data in ./data
  hostd -n 2 -a 127.0.0.1:11002 -j 127.0.0.1:11001   a second node on the same machine
  hostd dev --plugin ~/votes                         run a plugin while you write it

Sizes: 32MiB is 32 x 1024 x 1024 bytes, 32M and 32MB are 32 million. Each option with an environment variable can also be in \
the file of --config.";

/// Another task than to run a node.
#[derive(Debug, Subcommand)]
#[expect(clippy::large_enum_variant, reason = "a process has one")]
pub enum Command {
    /// Run a plugin while you write it: build it after each change, upgrade it live, print each call
    Dev(DevOptions),
    /// If most members are lost permanently: start a new cluster with the data of one that is left
    RecoverCluster(RecoverClusterOptions),
    /// Write man pages and shell completion, for a package
    #[command(hide = true)]
    InstallFiles(InstallFiles),
}

/// The least important messages that are logged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum LogLevel {
    /// Nothing but the reason why the process ends.
    #[value(aliases = other_systems::LEVEL_OFF)]
    Off,
    /// Errors that need an operator.
    Error,
    /// Problems that need an operator soon.
    #[value(aliases = other_systems::LEVEL_WARN)]
    Warn,
    /// Important events.
    #[default]
    #[value(aliases = other_systems::LEVEL_INFO)]
    Info,
    /// Details of what the node does.
    #[value(aliases = other_systems::LEVEL_DEBUG)]
    Debug,
    /// All details, for developers.
    Trace,
}

/// What HTTP and Redis clients must use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum RequireOption {
    /// TLS.
    Tls,
    /// TLS, with a client certificate of the cluster's authority.
    Certificate,
}

/// How to log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Lines for people.
    #[default]
    Text,
    /// One JSON object a line.
    Json,
}

/// The configuration of a command line that parses.
#[cfg(test)]
fn parse(arguments: &[&str]) -> Result<crate::Config, crate::ConfigError> {
    Options::try_parse_from(std::iter::once(&"hostd").chain(arguments))
        .expect("flags parse")
        .into_config()
}
