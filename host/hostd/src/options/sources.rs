//! Reads the options. The command line counts before the environment, and that before the configuration file.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, CommandFactory as _, FromArgMatches as _};
use hostd_files::TEXT_BYTES_MAX;
use hostd_install::escaped;
use hostd_protocol::text::decode;

use super::{Options, other_systems};
use crate::browsers;
use crate::config::ConfigError;

impl Options {
    /// Reads the command line and the environment. Ends the process if it is wrong, or asks for help.
    pub fn from_command_line() -> Self {
        Self::from_command_line_with_version(env!("CARGO_PKG_VERSION"))
    }

    /// As [`Options::from_command_line`], with the text that `--version` prints.
    pub fn from_command_line_with_version(version: &'static str) -> Self {
        read_command_line(Self::command().version(version), Self::from_arg_matches)
    }

    /// Takes options from the configuration file that neither the command line nor the environment has.
    pub fn with_file(self) -> Result<Self, ConfigError> {
        let Some(path) = &self.config else {
            return Ok(self);
        };
        let file = read_file(path, |text| {
            toml::from_str(text).map_err(|error| error.to_string())
        })?;
        Ok(self.or(file))
    }

    pub(super) fn or(self, file: Self) -> Self {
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
            cors: list(self.cors, file.cors),
            jwt_issuer: self.jwt_issuer.or(file.jwt_issuer),
            jwt_audience: self.jwt_audience.or(file.jwt_audience),
            jwt_keys: self.jwt_keys.or(file.jwt_keys),
            jwt_claim: list(self.jwt_claim, file.jwt_claim),
            policy: self.policy.or(file.policy),
            redirect: self.redirect || file.redirect,
            try_errors: self.try_errors || file.try_errors,
            redis_plugin: self.redis_plugin.or(file.redis_plugin),
            endpoint_secrets: self.endpoint_secrets.or(file.endpoint_secrets),
            watch_history: self.watch_history.or(file.watch_history),
            election_timeout: self.election_timeout.or(file.election_timeout),
            recover: self.recover || file.recover,
            rules_max: self.rules_max.or(file.rules_max),
            other_systems: self.other_systems,
        }
    }
}

/// A list of the command line replaces that of the file.
pub(super) fn list<T>(own: Vec<T>, other: Vec<T>) -> Vec<T> {
    if own.is_empty() { other } else { own }
}

pub(super) fn read_command_line<T>(
    command: clap::Command,
    options: fn(&ArgMatches) -> Result<T, clap::Error>,
) -> T {
    let mut quoted = None;
    let variable = |name: &OsStr| std::env::var_os(name);
    let mut command = read_variables(command, &variable, &mut quoted);
    if let Some(name) = quoted {
        let message = format!(
            "the value of {name} is in quotes, and they are part of it: write it without the quotes"
        );
        command.error(ErrorKind::InvalidValue, message).exit();
    }
    let arguments = other_systems::translate(&command, std::env::args_os())
        .unwrap_or_else(|advice| command.error(ErrorKind::UnknownArgument, advice).exit());
    let matches = command.try_get_matches_from_mut(arguments);
    let matches = matches.unwrap_or_else(|error| with_advice(escaped(error)).exit());
    options(&matches).unwrap_or_else(|error| escaped(error.format(&mut command)).exit())
}

/// Adds a tip to the error for a repeated flag.
fn with_advice(mut error: clap::Error) -> clap::Error {
    if error.kind() == ErrorKind::ArgumentConflict
        && let Some(ContextValue::String(usage)) = error.get(ContextKind::InvalidArg)
        && let Some((flag, _)) = usage.trim_start_matches('-').split_once(' ')
        && let Some(advice) = browsers::advice_for_several(flag)
    {
        error.insert(
            ContextKind::Suggested,
            ContextValue::StyledStrs(vec![advice.into()]),
        );
    }
    error
}

pub(super) fn read_file<T>(
    path: &Path,
    options: fn(&str) -> Result<T, String>,
) -> Result<T, ConfigError> {
    let bad = |detail: String| ConfigError::File {
        path: path.to_owned(),
        detail,
    };
    let file = hostd_files::read(path, TEXT_BYTES_MAX).map_err(|error| bad(error.to_string()))?;
    let text = decode(&file).map_err(|error| bad(error.to_string()))?;
    options(&with_dashes(&text)).map_err(|error| bad(without_secrets(&error)))
}

/// An error of the TOML parser. If the line that it quotes can have a secret, only the line's key stays.
fn without_secrets(error: &str) -> String {
    let mut quoted = error.lines().filter_map(|line| line.split_once(" | "));
    let key = quoted
        .next()
        .and_then(|(_, line)| line.trim_start().split([' ', '=', ':']).next());
    let is_secret = |key: &&str| {
        let key = key.to_ascii_lowercase();
        ["auth", "cluster", "pass", "token"]
            .iter()
            .any(|word| key.contains(word))
    };
    let Some(key) = key.filter(is_secret) else {
        return error.to_owned();
    };
    let place = error.lines().next().unwrap_or_default();
    match error.trim_end().lines().last().unwrap_or_default() {
        // This message repeats the value.
        why if why.starts_with("invalid type") => {
            format!("{place}: {key} takes one text in quotes")
        }
        why => format!("{place}, at {key}: {why}"),
    }
}

/// The variable of the password, which can have any characters, also quotes at both ends.
const PASSWORD: &str = "HOSTD_AUTH";

/// Variables that say who may connect. If one is empty, the node must not start open to others.
const PROTECTING: [&str; 3] = [PASSWORD, "HOSTD_POLICY", "HOSTD_CLUSTER_SECRET"];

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
    use std::path::PathBuf;

    use clap::Parser as _;

    use super::*;
    use crate::config::Formation;
    use crate::options::{LogFormat, LogLevel, RequireOption};

    #[test]
    fn an_error_in_the_file_shows_no_secret() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (line, key) in [
            ("auth = s31415", "auth"),
            ("auth = 31415", "auth"),
            ("token: 31415", "token"),
            ("cluster_secret = ['31415']", "cluster-secret"),
            ("cluster-secrets = '31415'", "unknown field"),
        ] {
            std::fs::write(&file, format!("data = 'a'\n{line}\n")).unwrap();
            let read = read_file(file.path(), crate::options::ExtendedOptions::from_toml);
            let error = read.unwrap_err().to_string();
            let is_useful = error.contains("line 2") && error.contains(key);
            assert!(is_useful && !error.contains("31415"), "{error}");
        }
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
    fn origins_come_from_flags_or_the_file_and_are_checked() {
        let origins = |flags: &[&str]| {
            let file = toml::from_str("cors = [\"https://File.example/\"]").unwrap();
            let flags = Options::try_parse_from([&["hostd"], flags].concat()).unwrap();
            let config = flags
                .or(file)
                .into_config()
                .map_err(|error| error.to_string())?;
            Ok::<Vec<_>, String>(config.cors.iter().map(ToString::to_string).collect())
        };
        assert_eq!(origins(&[]).unwrap(), ["https://file.example"]);
        let two = origins(&["--cors", "http://a:1", "--cors", "http://b"]);
        assert_eq!(two.unwrap(), ["http://a:1", "http://b"]);
        let spaced = origins(&["--cors", "http://a:1, http://b"]);
        assert_eq!(spaced.unwrap(), ["http://a:1", "http://b"]);
        assert!(origins(&["--cors", "*"]).unwrap_err().contains("wildcard"));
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
