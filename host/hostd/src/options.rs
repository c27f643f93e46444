//! The options of `hostd`. The command line counts before the environment, and that before the configuration file. It
//! must not know how a node uses them.

use std::ffi::{OsStr, OsString};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use clap::error::ErrorKind;
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand, ValueEnum};
use hostd_files::TEXT_BYTES_MAX;
use hostd_gateway::Require;
use hostd_install::{InstallFiles, escaped};
use hostd_protocol::text::decode;
use serde::Deserialize;

use crate::config::{
    CertificateFiles, Config, ConfigError, Formation, Pki, Redirect, Secret, WATCH_BYTES,
};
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
    #[arg(short = 'a', long, value_name = "ADDR", env = "HOSTD_LISTEN", value_parser = values::listen)]
    #[serde(default, deserialize_with = "values::de::listen")]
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

    /// Start a new cluster of N new nodes once all have met; needs the same --join list on every node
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
    #[serde(default)]
    pub no_sync: bool,

    /// Answer reads from this node's data, which can be old
    #[arg(long, env = "HOSTD_OPEN_READS", value_parser = values::switch)]
    #[serde(default)]
    pub open_reads: bool,

    /// Configuration file in TOML; its keys are the flags without the dashes
    #[arg(long, value_name = "FILE", env = "HOSTD_CONFIG")]
    #[serde(skip)]
    pub config: Option<PathBuf>,

    /// Log level: error, warn, info, debug or trace [default: info]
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

    /// How much of the newest changes is kept for watchers that reconnect, in memory and on disk [default: 32MiB]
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
    /// Errors that need an operator.
    Error,
    /// Problems that need an operator soon.
    Warn,
    /// Important events.
    #[default]
    Info,
    /// Details of what the node does.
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

impl Options {
    /// Reads the command line and the environment. Ends the process if it is wrong, or asks for help.
    pub fn from_command_line() -> Self {
        Self::from_command_line_with_version(env!("CARGO_PKG_VERSION"))
    }

    /// As [`Options::from_command_line`], with the text that `--version` prints.
    pub fn from_command_line_with_version(version: &'static str) -> Self {
        let mut quoted = None;
        let variable = |name: &OsStr| std::env::var_os(name);
        let mut command = read_variables(Self::command().version(version), &variable, &mut quoted);
        if let Some(name) = quoted {
            let message = format!(
                "the value of {name} is in quotes, and they are part of it: write it without the quotes"
            );
            command.error(ErrorKind::InvalidValue, message).exit();
        }
        let matches = command.try_get_matches_from_mut(std::env::args_os());
        let matches = matches.unwrap_or_else(|error| escaped(error).exit());
        Self::from_arg_matches(&matches)
            .unwrap_or_else(|error| escaped(error.format(&mut command)).exit())
    }

    /// Takes options from the configuration file that neither the command line nor the environment has.
    pub fn with_file(self) -> Result<Self, ConfigError> {
        let Some(path) = &self.config else {
            return Ok(self);
        };
        let bad = |detail: String| ConfigError::File {
            path: path.clone(),
            detail,
        };
        let file =
            hostd_files::read(path, TEXT_BYTES_MAX).map_err(|error| bad(error.to_string()))?;
        let text = decode(&file).map_err(|error| bad(error.to_string()))?;
        let text = with_dashes(&text);
        let file: Options = toml::from_str(&text).map_err(|error| bad(error.to_string()))?;
        Ok(self.or(file))
    }

    fn or(self, file: Self) -> Self {
        fn list<T>(own: Vec<T>, other: Vec<T>) -> Vec<T> {
            if own.is_empty() { other } else { own }
        }
        Self {
            command: None,
            plugin: list(self.plugin, file.plugin),
            node_id: self.node_id.or(file.node_id),
            listen: self.listen.or(file.listen),
            advertise: self.advertise.or(file.advertise),
            data: self.data.or(file.data),
            join: list(self.join, file.join),
            bootstrap_expect: self.bootstrap_expect.or(file.bootstrap_expect),
            pki: self.pki.or(file.pki),
            ca: self.ca.or(file.ca),
            cert: self.cert.or(file.cert),
            key: self.key.or(file.key),
            tls_cert: self.tls_cert.or(file.tls_cert),
            tls_key: self.tls_key.or(file.tls_key),
            token: self.token.or(file.token),
            no_sync: self.no_sync || file.no_sync,
            open_reads: self.open_reads || file.open_reads,
            config: self.config,
            log_level: self.log_level.or(file.log_level),
            log_format: self.log_format.or(file.log_format),
            auth: self.auth.or(file.auth),
            restore: self.restore.or(file.restore),
            require: self.require.or(file.require),
            policy: self.policy.or(file.policy),
            redirect: self.redirect || file.redirect,
            try_errors: self.try_errors || file.try_errors,
            redis_plugin: self.redis_plugin.or(file.redis_plugin),
            watch_history: self.watch_history.or(file.watch_history),
            election_timeout: self.election_timeout.or(file.election_timeout),
            recover: self.recover || file.recover,
            rules_max: self.rules_max.or(file.rules_max),
        }
    }

    /// Refuses empty paths, which templates with a missing value leave. Joined with a name, they would mean the current
    /// directory.
    fn check_paths(&self) -> Result<(), ConfigError> {
        let paths = [
            ("--data", &self.data),
            ("--pki", &self.pki),
            ("--ca", &self.ca),
            ("--cert", &self.cert),
            ("--key", &self.key),
            ("--tls-cert", &self.tls_cert),
            ("--tls-key", &self.tls_key),
            ("--restore", &self.restore),
            ("--policy", &self.policy),
        ];
        for (flag, path) in paths {
            let text = path.as_deref().and_then(Path::to_str);
            if text.is_some_and(|text| text.trim().is_empty()) {
                let detail = "the path is empty; write one (\".\" is the current directory), or remove the option".into();
                return Err(ConfigError::Flag { flag, detail });
            }
        }
        Ok(())
    }

    /// The node's configuration.
    ///
    /// # Errors
    /// Names the flag and what to do about it.
    pub fn into_config(self) -> Result<Config, ConfigError> {
        let bad = |flag: &'static str, detail: String| ConfigError::Flag { flag, detail };
        self.check_paths()?;
        let node_id = self.node_id.unwrap_or(1);
        if node_id == 0 {
            return Err(bad("--node-id", "node numbers start at 1".into()));
        }
        let listen = self.listen.unwrap_or_else(|| {
            hostd_protocol::DEFAULT_ADDRESS
                .parse()
                .expect("the default address is one")
        });
        if listen.ip().is_unspecified() && self.advertise.is_none() {
            return Err(bad(
                "--advertise",
                format!(
                    "needed with --listen {listen}, which other nodes cannot dial: name this machine, such as --advertise db1:{}",
                    listen.port()
                ),
            ));
        }
        let join = values::addresses(&self.join).map_err(|detail| bad("--join", detail))?;
        let advertise = self.advertise.as_deref();
        let advertise = advertise
            .map(|text| values::address(text, listen.port()))
            .transpose()
            .map_err(|detail| bad("--advertise", detail))?;
        if self.restore.is_some() && (!join.is_empty() || self.recover) {
            let detail = "starts a new cluster: remove --join, --bootstrap-expect and --recover; other nodes join this one \
                          later";
            return Err(bad("--restore", detail.into()));
        }
        let formation = match (join.is_empty(), self.bootstrap_expect) {
            (true, None) => Formation::Found,
            (false, None) => Formation::Join(join),
            (false, Some(expect)) if expect >= 1 => {
                let mut members = join;
                members.sort();
                if members.len() != expect && members.len() + 1 != expect {
                    return Err(bad(
                        "--bootstrap-expect",
                        format!(
                            "expects {expect} nodes, and --join has {} addresses: list all nodes, or all others. Further nodes \
                             join later, without --bootstrap-expect",
                            members.len()
                        ),
                    ));
                }
                Formation::Expect { members, expect }
            }
            _ => {
                let detail = "needs a number of 1 or more, and the same --join list on every node";
                return Err(bad("--bootstrap-expect", detail.into()));
            }
        };
        let data = self.data.unwrap_or_else(|| PathBuf::from("data"));
        let pki = match (self.ca, self.cert, self.key) {
            (Some(ca), Some(cert), Some(key)) => Pki::Files { ca, cert, key },
            (None, None, None) => Pki::Directory(self.pki.unwrap_or_else(|| data.join("pki"))),
            _ => {
                return Err(bad(
                    "--ca, --cert and --key",
                    "must be used together".into(),
                ));
            }
        };
        let client_certificate = match (self.tls_cert, self.tls_key) {
            (Some(cert), Some(key)) => Some(CertificateFiles { cert, key }),
            (None, None) => None,
            _ => {
                return Err(bad(
                    "--tls-cert and --tls-key",
                    "must be used together".into(),
                ));
            }
        };
        Ok(Config {
            node_id,
            listen,
            advertise,
            data,
            formation,
            pki,
            client_certificate,
            plugins: self.plugin,
            sync: !self.no_sync,
            open_reads: self.open_reads,
            restore: self.restore,
            recover: self.recover,
            policy: match self.policy {
                Some(path) => crate::policy::read(&path)?,
                None => Vec::new(),
            },
            token: self
                .token
                .filter(|token| !token.trim().is_empty())
                .map(Secret::from),
            auth: self.auth.map(secret).transpose()?,
            require: match self.require {
                None => Require::Nothing,
                Some(RequireOption::Tls) => Require::Tls,
                Some(RequireOption::Certificate) => Require::Certificate,
            },
            redirect: match (self.try_errors, self.redirect) {
                (true, _) => Some(Redirect::Try),
                (false, true) => Some(Redirect::Moved),
                (false, false) => None,
            },
            redis_plugin: match self.redis_plugin {
                Some(name) if !hostd_machine::is_name(&name) => {
                    let detail = format!(
                        "'{name}' cannot be a plugin's name; write it as `hostctl plugin list` does, such as kv"
                    );
                    return Err(bad("--redis-plugin", detail));
                }
                name => name,
            },
            watch_bytes: match &self.watch_history {
                Some(size) => {
                    values::size(size).map_err(|detail| bad("--watch-history", detail))?
                }
                None => WATCH_BYTES,
            },
            election_timeout: values::election_timeout(self.election_timeout.as_deref())
                .map_err(|detail| bad("--election-timeout", detail))?,
            rules_max: self.rules_max,
            ..Config::new(PathBuf::new())
        })
    }
}

/// Reads a password: the value itself, or with `@FILE` the first line of a file.
fn secret(given: String) -> Result<Secret, ConfigError> {
    let bad = |detail: String| ConfigError::flag("--auth", detail);
    let secret = match given.strip_prefix('@') {
        None => given,
        Some(path) => {
            let file = hostd_files::read(Path::new(path), TEXT_BYTES_MAX)
                .map_err(|error| bad(format!("{path}: {error}")))?;
            let text = decode(&file).map_err(|error| bad(format!("{path}: {error}")))?;
            text.lines().next().unwrap_or_default().to_owned()
        }
    };
    let secret = Secret::from(secret);
    if secret.expose().is_empty() {
        return Err(bad("the password is empty".into()));
    }
    if secret.expose().trim() != secret.expose() {
        tracing::warn!(
            "--auth: the password starts or ends with a space, which clients must send too"
        );
    }
    Ok(secret)
}

/// The variable of the password, which can have any characters, also quotes at both ends.
const PASSWORD: &str = "HOSTD_AUTH";

/// Variables that say who may connect. If one is empty, the node must not start open to others.
const PROTECTING: [&str; 2] = [PASSWORD, "HOSTD_POLICY"];

/// Corrects what clap reads from the environment:
///
/// - A variable that is empty, such as `HOSTD_JOIN=${JOIN:-}` in a compose file, counts as not set, except a [`PROTECTING`] one.
/// - White space around values is no part of them: files and `$(…)` leave line breaks there.
/// - `quoted` becomes the name of a variable whose value is in quotes: `docker run --env-file` keeps them.
fn read_variables(
    command: clap::Command,
    variable: &impl Fn(&OsStr) -> Option<OsString>,
    quoted: &mut Option<String>,
) -> clap::Command {
    let command = command.mut_args(|argument| {
        let Some(name) = argument.get_env().map(OsStr::to_owned) else {
            return argument;
        };
        // A path that is not UTF-8 stays as it is.
        let Some(Ok(value)) = variable(&name).map(OsString::into_string) else {
            return argument;
        };
        let is_password = name == PASSWORD && !value.starts_with('@');
        let meant = if is_password {
            value.clone()
        } else {
            trimmed(&value, argument.get_value_delimiter())
        };
        if meant.trim().is_empty() {
            let is_protecting = PROTECTING.iter().any(|protecting| name == *protecting);
            return if is_protecting {
                argument
            } else {
                argument.env(None::<&'static str>)
            };
        }
        let in_quotes =
            |quote| meant.len() > 1 && meant.starts_with(quote) && meant.ends_with(quote);
        if name != PASSWORD && (in_quotes('"') || in_quotes('\'')) {
            *quoted = Some(name.to_string_lossy().into_owned());
        }
        // Switches cut white space themselves.
        if meant == value || !argument.get_action().takes_values() {
            return argument;
        }
        // clap reads variables itself, so a corrected value can only be a default. It is needed until the process ends.
        let default: &'static str = meant.leak();
        argument
            .env(None::<&'static str>)
            .default_value(default)
            .hide_default_value(true)
    });
    command.mut_subcommands(|subcommand| read_variables(subcommand, variable, quoted))
}

/// A value without white space around it, or around each of its parts if it is a list.
fn trimmed(value: &str, delimiter: Option<char>) -> String {
    let Some(delimiter) = delimiter else {
        return value.trim().to_owned();
    };
    let parts = value.split(delimiter).map(str::trim);
    let parts: Vec<&str> = parts.filter(|part| !part.is_empty()).collect();
    parts.join(&delimiter.to_string())
}

/// Keys may be written with `_` in place of `-`. Positions in the text stay the same, for error messages.
fn with_dashes(toml: &str) -> String {
    let lines = toml
        .split_inclusive('\n')
        .map(|line| match line.split_once('=') {
            Some((key, value)) if !key.contains(['"', '\'', '#', '[']) => {
                format!("{}={value}", key.replace('_', "-"))
            }
            _ => line.to_owned(),
        });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(arguments: &[&str]) -> Result<Config, ConfigError> {
        Options::try_parse_from(std::iter::once(&"hostd").chain(arguments))
            .expect("flags parse")
            .into_config()
    }

    #[test]
    fn nothing_at_all_is_one_node_on_loopback() {
        let config = parse(&[]).unwrap();
        assert_eq!(
            (config.node_id, config.listen.to_string()),
            (1, "127.0.0.1:11001".into())
        );
        assert!(matches!(config.formation, Formation::Found));
        assert!(matches!(config.pki, Pki::Directory(path) if path == Path::new("data/pki")));
    }

    #[test]
    fn bad_values_name_the_flag() {
        for (arguments, flag) in [
            (&["-n", "0"][..], "--node-id"),
            (&["-a", "0.0.0.0:1"], "--advertise"),
            (&["-j", "http://a:1"], "--join"),
            (&["--bootstrap-expect", "3"], "--bootstrap-expect"),
            (&["--redis-plugin", "kv.wasm"], "--redis-plugin"),
        ] {
            let error = parse(arguments).unwrap_err().to_string();
            assert!(error.contains(flag), "{arguments:?}: {error}");
        }
    }

    #[test]
    fn an_empty_value_in_the_file_is_refused_or_means_none() {
        for argument in Options::command().get_arguments() {
            let key = argument.get_long().unwrap();
            let Ok(file) = toml::from_str::<Options>(&format!("{key} = \"\"")) else {
                continue;
            };
            match file.into_config() {
                Err(error) => assert!(
                    error.to_string().starts_with(&format!("--{key}: ")),
                    "{key}: {error}"
                ),
                Ok(config) => {
                    assert!(["join", "plugin", "token"].contains(&key), "{key}");
                    assert_eq!(format!("{config:?}"), format!("{:?}", parse(&[]).unwrap()));
                }
            }
        }
        assert!(parse(&["--data", " "]).is_err());
    }

    #[test]
    fn flags_win_over_the_file() {
        let file: Options =
            toml::from_str("node-id = 7\ndata = \"/srv\"\njoin = [\"a:1\"]").unwrap();
        let flags = Options::try_parse_from(["hostd", "-n", "3"]).unwrap();
        let config = flags.or(file).into_config().unwrap();
        assert_eq!((config.node_id, config.data), (3, PathBuf::from("/srv")));
        assert!(matches!(config.formation, Formation::Join(members) if members == ["a:1"]));
        assert!(
            toml::from_str::<Options>("nodeid = 7").is_err(),
            "misspelt names are refused"
        );
    }

    #[test]
    fn white_space_around_variables_is_ignored() {
        let read = |variables: &[(&str, &str)], flags: &[&str]| {
            let variable = |name: &OsStr| {
                let found = variables.iter().find(|(known, _)| name == *known);
                found.map(|(_, value)| OsString::from(value))
            };
            let mut command = read_variables(Options::command(), &variable, &mut None);
            let arguments = std::iter::once(&"hostd").chain(flags);
            let matches = command.try_get_matches_from_mut(arguments);
            matches.and_then(|matches| Options::from_arg_matches(&matches))
        };
        let untidy = [
            ("HOSTD_DATA", "data "),
            ("HOSTD_NODE_ID", "2\n"),
            ("HOSTD_LOG_LEVEL", " Debug"),
            ("HOSTD_LOG_FORMAT", "json\r\n"),
            ("HOSTD_REQUIRE", "tls "),
            ("HOSTD_AUTH", "@/run/password\n"),
            ("HOSTD_PLUGIN", "kv, my votes.wasm,\n"),
            ("HOSTD_CERT", "node.pem\n"),
            ("HOSTD_TOKEN", " \n"),
        ];
        let options = read(&untidy, &["--key", "node-key.pem"]).unwrap();
        assert_eq!(options.data, Some("data".into()));
        assert_eq!(options.node_id, Some(2));
        assert_eq!(options.log_level, Some(LogLevel::Debug));
        assert_eq!(options.log_format, Some(LogFormat::Json));
        assert_eq!(options.require, Some(RequireOption::Tls));
        assert_eq!(options.auth.as_deref(), Some("@/run/password"));
        assert_eq!(options.plugin, ["kv", "my votes.wasm"].map(PathBuf::from));
        assert_eq!(options.cert, Some("node.pem".into()));
        assert_eq!(options.token, None);

        let flags = ["--data", "other", "--plugin", "ticket"];
        let options = read(&untidy, &flags).unwrap();
        assert_eq!(options.data, Some("other".into()), "flags come first");
        assert_eq!(options.plugin, [PathBuf::from("ticket")]);
        let refused = read(&[("HOSTD_NODE_ID", "two ")], &[]).unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::ValueValidation);
    }

    #[test]
    fn files_that_are_too_large_are_refused() {
        let directory = tempfile::tempdir().unwrap();
        let large = directory.path().join("large");
        let file = std::fs::File::create(&large).unwrap();
        file.set_len(1 << 30).unwrap();
        let large = large.to_str().unwrap();
        let password = format!("@{large}");
        for (arguments, limit) in [
            (["--auth", password.as_str()], "more than 16 MiB"),
            (["--policy", large], "more than 64 MiB"),
        ] {
            let refused = parse(&arguments).unwrap_err().to_string();
            assert!(refused.starts_with(arguments[0]), "{refused}");
            assert!(refused.contains(limit), "{refused}");
        }
        let options = Options::try_parse_from(["hostd", "--config", large]).unwrap();
        let refused = options.with_file().unwrap_err().to_string();
        assert!(refused.contains("more than 16 MiB"), "{refused}");
        let refused = read_plugin(Path::new(large)).unwrap_err().to_string();
        assert!(refused.contains("more than 32 MiB"), "{refused}");
    }

    #[test]
    fn an_error_that_quotes_a_plugin_stays_on_its_line() {
        let error = ConfigError::Plugin {
            path: "x.wasm".into(),
            detail: "imports hostd:plugin/\u{1b}[31m\nERROR".into(),
        };
        assert_eq!(
            error.to_string(),
            r"--plugin x.wasm: imports hostd:plugin/\u{1b}[31m\nERROR"
        );
    }

    #[test]
    fn a_file_is_read_as_people_write_it() {
        let text = "node_id = 2 # a_b = c\njoin = \"a_b:1\"\nlisten = \"10.0.0.1\"\nwatch_history = 1000000\n";
        let file: Options = toml::from_str(&with_dashes(text)).unwrap();
        let config = file.into_config().unwrap();
        assert_eq!((config.node_id, config.watch_bytes), (2, 1_000_000));
        assert_eq!(config.listen.to_string(), "10.0.0.1:11001");
        assert!(matches!(config.formation, Formation::Join(members) if members == ["a_b:1"]));
        let text = "log-format = \"Text\"\nlog-level = \"WARN\"\nrequire = \"TLS\"";
        let file: Options = toml::from_str(text).unwrap();
        assert_eq!(file.log_format, Some(LogFormat::Text));
        assert_eq!(file.log_level, Some(LogLevel::Warn));
        assert_eq!(file.require, Some(RequireOption::Tls));
        let refused = toml::from_str::<Options>("log-format = \"xml\"").unwrap_err();
        assert_eq!(refused.message(), "\"xml\" is none of these: text, json");
    }
}
