//! The options since 0.4.0. Programs can name all fields of [`Options`], so that type cannot get more.

use std::path::PathBuf;

use clap::{ArgMatches, Args, CommandFactory as _, FromArgMatches as _};
use serde::Deserialize;
use toml::Spanned;
use toml::de::{DeTable, DeValue, Deserializer};

use super::{Options, peers, sources};
use crate::config::{ConfigError, ExtendedConfig};
use crate::confirm_move::ConfirmMoveOptions;
use crate::recover_entry::RecoverEntryOptions;
use crate::{browsers, memory, values, webhook_secrets};

const RECOVER_ENTRY: &str = "recover-entry";
const CONFIRM_MOVE: &str = "confirm-move";

// A doc comment here would replace the description of `hostd` in its help.
#[derive(Debug, Args, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct AddedOptions {
    /// All nodes, or one DNS name with a record for each. With it, all nodes keep the same flags: they bootstrap a cluster once,
    /// and one that has lost its data copies it from the others. The host name hostd-0 makes node 1
    #[arg(long, value_name = "ADDR", env = "HOSTD_PEERS", value_delimiter = ',')]
    #[serde(default, deserialize_with = "values::de::list")]
    peers: Vec<String>,

    /// Secret of 32 or more random characters, from which each node makes its certificate; @FILE reads it from a file. Anybody
    /// who has it is an admin
    #[arg(
        long,
        value_name = "SECRET",
        env = "HOSTD_CLUSTER_SECRET",
        hide_env_values = true
    )]
    cluster_secret: Option<String>,

    /// URL at which clients reach this node through a proxy, such as `https://example.com/shop`; repeatable. With it, clients on this machine get no more than others
    #[arg(
        long,
        value_name = "URL",
        env = "HOSTD_PUBLIC_URL",
        value_delimiter = ','
    )]
    #[serde(default, deserialize_with = "values::de::list")]
    public_url: Vec<String>,

    /// Believe the client address that a proxy at this IP address or network sends, by X-Forwarded-For or the PROXY protocol; repeatable. With it, clients on this machine get no more than others
    #[arg(
        long,
        value_name = "CIDR",
        env = "HOSTD_TRUSTED_PROXY",
        value_delimiter = ','
    )]
    #[serde(default, deserialize_with = "values::de::list")]
    trusted_proxy: Vec<String>,

    /// Serve the pages and the API of a deployed site on this second port, such as 8080 (loopback) or 0.0.0.0:8080
    #[arg(long, value_name = "PORT|ADDR", env = "HOSTD_SITE_LISTEN")]
    #[serde(default, deserialize_with = "values::de::text")]
    site_listen: Option<String>,

    /// Answer requests for this host name with a site, on both ports; name the plugin if there are several sites;
    /// repeatable. With it, clients on this machine get no more than others
    #[arg(
        long,
        value_name = "[PLUGIN=]HOST",
        env = "HOSTD_SITE_HOST",
        value_delimiter = ','
    )]
    #[serde(default, deserialize_with = "values::de::list")]
    site_host: Vec<String>,

    /// An issuer of tokens with all its settings: name, issuer, audience, client (for client_id or azp), keys, claim; such as
    /// `name=staff,issuer=https://sso.example.com,audience=a,audience=b`; repeatable
    #[arg(
        long,
        value_name = "KEY=VALUE,…",
        env = "HOSTD_JWT_PROVIDER",
        value_delimiter = ';'
    )]
    #[serde(default, deserialize_with = "browsers::ProviderOption::list")]
    jwt_provider: Vec<browsers::ProviderOption>,

    /// Directory of the files that signed routes name as their secrets; give it to every node
    #[arg(long, value_name = "DIR", env = "HOSTD_WEBHOOK_SECRETS")]
    webhook_secrets: Option<PathBuf>,

    /// Memory for all caches and buffers, 256MiB or more; leave room for a quarter more [default: half of the machine's, at
    /// most three quarters of a cgroup's limit]
    #[arg(long, value_name = "SIZE", env = "HOSTD_MEMORY")]
    #[serde(default, deserialize_with = "values::de::text")]
    memory: Option<String>,

    /// Back up continuously to this directory, or to s3://BUCKET/PREFIX with the keys in the AWS_* variables; give it to
    /// every node
    #[arg(
        long,
        value_name = "DIR|URL",
        env = "HOSTD_BACKUP_TO",
        hide_env_values = true
    )]
    backup_to: Option<String>,

    /// How far back the backup reaches, such as 36h or 30d [default: 7d]
    #[arg(long, value_name = "DURATION", env = "HOSTD_BACKUP_KEEP")]
    #[serde(default, deserialize_with = "values::de::text")]
    backup_keep: Option<String>,

    /// Encrypt the backup for this public key (age1…), or for those in a file; repeatable
    #[arg(
        long,
        value_name = "KEY|FILE",
        env = "HOSTD_BACKUP_RECIPIENT",
        hide_env_values = true,
        value_delimiter = ','
    )]
    #[serde(default, deserialize_with = "values::de::list")]
    backup_recipient: Vec<String>,

    /// What this node keeps at most while the backup is behind; beyond it, the backup gets a gap [default: as much as for a
    /// member that catches up]
    #[arg(long, value_name = "SIZE", env = "HOSTD_BACKUP_BACKLOG")]
    #[serde(default, deserialize_with = "values::de::text")]
    backup_backlog: Option<String>,

    /// Erase deleted and overwritten data from all files and from the backup within this time, such as 30d; give it to every
    /// node [default: never]
    #[arg(long, value_name = "DURATION", env = "HOSTD_ERASE_AFTER")]
    #[serde(default, deserialize_with = "values::de::text")]
    erase_after: Option<String>,

    /// Check the invariants of all plugins this often, such as 1h, with at most a tenth of one core [default: never]
    #[arg(long, value_name = "DURATION", env = "HOSTD_AUDIT_EVERY")]
    #[serde(default, deserialize_with = "values::de::text")]
    audit_every: Option<String>,

    /// Write the names of plugins' functions to /tmp/perf-PID.map, where perf looks for them
    #[arg(long, env = "HOSTD_PERF_MAP", value_parser = values::switch)]
    #[serde(default)]
    perf_map: bool,
}

impl AddedOptions {
    fn or(self, file: Self) -> Self {
        Self {
            peers: sources::list(self.peers, file.peers),
            cluster_secret: self.cluster_secret.or(file.cluster_secret),
            public_url: sources::list(self.public_url, file.public_url),
            trusted_proxy: sources::list(self.trusted_proxy, file.trusted_proxy),
            site_listen: self.site_listen.or(file.site_listen),
            site_host: sources::list(self.site_host, file.site_host),
            jwt_provider: sources::list(self.jwt_provider, file.jwt_provider),
            webhook_secrets: self.webhook_secrets.or(file.webhook_secrets),
            memory: self.memory.or(file.memory),
            backup_to: self.backup_to.or(file.backup_to),
            backup_keep: self.backup_keep.or(file.backup_keep),
            backup_recipient: sources::list(self.backup_recipient, file.backup_recipient),
            backup_backlog: self.backup_backlog.or(file.backup_backlog),
            erase_after: self.erase_after.or(file.erase_after),
            audit_every: self.audit_every.or(file.audit_every),
            perf_map: self.perf_map || file.perf_map,
        }
    }

    fn add_to(self, config: &mut ExtendedConfig) -> Result<(), ConfigError> {
        config.public_urls = browsers::parse_all("--public-url", &self.public_url)?;
        config.trusted_proxies = browsers::parse_all("--trusted-proxy", &self.trusted_proxy)?;
        config.site_listen = self
            .site_listen
            .as_deref()
            .map(browsers::site_address)
            .transpose()?;
        config.sites.hosts = browsers::parse_all("--site-host", &self.site_host)?;
        config.jwt_providers = browsers::providers(self.jwt_provider)?;
        if let Some(text) = &self.memory {
            let bytes = values::size(text).map_err(|_| {
                ConfigError::flag(
                    "--memory",
                    format!("{text:?} is not a size; write one such as 2GiB"),
                )
            })?;
            config.memory_bytes = Some(memory::check(bytes)?);
        }
        config.webhook_secrets = self.webhook_secrets;
        config.perf_map = self.perf_map;
        config.backup_to = self.backup_to;
        config.backup_recipients = self.backup_recipient;
        if let Some(text) = &self.backup_keep {
            let advice =
                format!("{text:?} is not a duration with a unit; write one such as 36h or 7d");
            let keep = hostd_schema::parse_duration(text.trim());
            config.backup_keep = Some(keep.ok_or(ConfigError::flag("--backup-keep", advice))?);
        }
        if let Some(text) = &self.backup_backlog {
            let bytes =
                values::size(text).map_err(|error| ConfigError::flag("--backup-backlog", error))?;
            config.backup_backlog_bytes = Some(bytes as u64);
        }
        if let Some(text) = &self.erase_after {
            let advice =
                format!("{text:?} is not a duration of 1s or more; write one such as 36h or 30d");
            let bound = hostd_schema::parse_duration(text.trim()).filter(|it| it.as_secs() > 0);
            config.erase_after = Some(bound.ok_or(ConfigError::flag("--erase-after", advice))?);
        }
        if let Some(text) = &self.audit_every {
            let advice =
                format!("{text:?} is not a duration of 1s or more; write one such as 10m or 1h");
            let period = hostd_schema::parse_duration(text.trim()).filter(|it| it.as_secs() > 0);
            config.audit_every = Some(period.ok_or(ConfigError::flag("--audit-every", advice))?);
        }
        browsers::check_providers(config)
    }
}

/// Finds mistakes about issuers in a configuration file. The error has the offset of the key, in bytes.
fn check_jwt_keys(file: &DeTable<'_>) -> Result<(), (usize, String)> {
    for (key, value) in file {
        if let (DeValue::Array(_), Some(advice)) =
            (value.get_ref(), browsers::advice_for_several(key.get_ref()))
        {
            return Err((
                key.span().start,
                format!("{} takes one value; {advice}", key.get_ref()),
            ));
        }
    }
    let providers: Vec<_> = match file.get("jwt-provider").map(Spanned::get_ref) {
        Some(DeValue::Array(all)) => all.iter().map(Spanned::get_ref).collect(),
        one => one.into_iter().collect(),
    };
    for (key, _) in providers
        .into_iter()
        .filter_map(DeValue::as_table)
        .flatten()
    {
        let name: &str = key.get_ref();
        if !browsers::PROVIDER_KEYS.contains(&name) {
            let problem = format!(
                "'{}' is none of the keys of a jwt-provider: {}. If it is an option of the node, move it up, above the first \
                 provider",
                name.escape_debug(),
                browsers::PROVIDER_KEYS.join(", ")
            );
            return Err((key.span().start, problem));
        }
    }
    Ok(())
}

/// All options of `hostd`.
#[derive(Debug)]
pub struct ExtendedOptions {
    /// Those that make a [`Config`](crate::Config).
    pub base: Options,
    /// The command `recover-entry`, for which the released [`Command`](super::Command) cannot get a variant.
    pub recover_entry: Option<RecoverEntryOptions>,
    /// The same for `confirm-move`.
    pub confirm_move: Option<ConfirmMoveOptions>,
    added: AddedOptions,
}

impl ExtendedOptions {
    /// The command line of `hostd`.
    pub fn command() -> clap::Command {
        let recover_entry = RecoverEntryOptions::augment_args(clap::Command::new(RECOVER_ENTRY));
        let confirm_move = ConfirmMoveOptions::augment_args(clap::Command::new(CONFIRM_MOVE));
        AddedOptions::augment_args(Options::command()).subcommands([recover_entry, confirm_move])
    }

    /// The options of a command line that [`ExtendedOptions::command`] has parsed.
    pub fn from_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let recover_entry = matches.subcommand_matches(RECOVER_ENTRY);
        Ok(Self {
            base: Options::from_arg_matches(matches)?,
            recover_entry: recover_entry
                .map(RecoverEntryOptions::from_arg_matches)
                .transpose()?,
            confirm_move: (matches.subcommand_matches(CONFIRM_MOVE))
                .map(ConfirmMoveOptions::from_arg_matches)
                .transpose()?,
            added: AddedOptions::from_arg_matches(matches)?,
        })
    }

    /// Reads the command line and the environment. Ends the process if it is wrong, or asks for help or the `version`.
    pub fn from_command_line(version: &'static str) -> Self {
        sources::read_command_line(Self::command().version(version), Self::from_matches)
    }

    /// Reads the text of a configuration file.
    pub fn from_toml(text: &str) -> Result<Self, String> {
        let flags = AddedOptions::augment_args(clap::Command::new("hostd"));
        let keys = flags.get_arguments().filter_map(clap::Arg::get_long);
        // With `#[serde(flatten)]`, misspelt keys would pass, and errors would lose their line.
        let mut base = DeTable::parse(text).map_err(|error| error.to_string())?;
        // The line is not quoted: it can have a password.
        check_jwt_keys(base.get_ref()).map_err(|(offset, problem)| {
            format!("line {}: {problem}", text[..offset].split('\n').count())
        })?;
        let mut added = Spanned::new(base.span(), DeTable::new());
        let mut expected = "expected one of ".to_owned();
        for key in keys {
            added.get_mut().extend(base.get_mut().remove_entry(key));
            expected.extend(["`", key, "`, "]);
        }
        let located = |mut error: toml::de::Error| {
            error.set_input(Some(text));
            error.to_string()
        };
        let base = Options::deserialize(Deserializer::from(base)).map_err(|error| {
            if error.message().starts_with("unknown field") {
                located(error).replace("expected one of ", &expected)
            } else {
                located(error)
            }
        })?;
        let added = AddedOptions::deserialize(Deserializer::from(added)).map_err(located)?;
        Ok(Self {
            base,
            recover_entry: None,
            confirm_move: None,
            added,
        })
    }

    /// Takes options from the configuration file that neither the command line nor the environment has.
    pub fn with_file(self) -> Result<Self, ConfigError> {
        let Some(path) = &self.base.config else {
            return Ok(self);
        };
        let file = sources::read_file(path, Self::from_toml)?;
        Ok(Self {
            base: self.base.or(file.base),
            recover_entry: self.recover_entry,
            confirm_move: self.confirm_move,
            added: self.added.or(file.added),
        })
    }

    /// The node's configuration.
    ///
    /// # Errors
    /// Names the flag and what to do about it.
    pub fn into_config(mut self) -> Result<ExtendedConfig, ConfigError> {
        if let Some(secrets) = &self.added.webhook_secrets {
            webhook_secrets::check_without(secrets, self.base.password_files())?;
        }
        let webhooks = self.added.webhook_secrets.as_deref();
        let secret = self.added.cluster_secret.as_deref();
        let mut config = ExtendedConfig {
            cluster_secret: secret
                .map(|it| peers::secret(it, &self.base, webhooks))
                .transpose()?,
            peers: peers::resolve(&self.added.peers, &mut self.base, &peers::host_name())?,
            is_watch_history_set: self.base.watch_history.is_some(),
            ..self.base.into_config()?.into()
        };
        self.added.add_to(&mut config)?;
        Ok(config)
    }
}
