//! The released types for a node's configuration. Programs can name all fields of [`Config`], so new settings are only in
//! [`NodeConfig`].

use std::net::SocketAddr;
use std::ops::Deref;
use std::path::PathBuf;
use std::time::Duration;

use hostd_gateway::{IpNetwork, Origin, PublicUrl, Require};
use hostd_protocol::{NodeId, Rule};

use crate::config::{CertificateFiles, Formation, NodeConfig, Peers, Pki, Redirect, Secret};

/// The settings of [`NodeConfig`] that hostd 0.3.0 had.
#[derive(Clone, Debug)]
pub struct Config {
    /// [`NodeConfig::node_id`]
    pub node_id: NodeId,
    /// [`NodeConfig::listen`]
    pub listen: SocketAddr,
    /// [`NodeConfig::advertise`]
    pub advertise: Option<String>,
    /// [`NodeConfig::data`]
    pub data: PathBuf,
    /// [`config::ClusterConfig::formation`]
    pub formation: Formation,
    /// [`config::ClusterConfig::election_timeout`]
    pub election_timeout: Duration,
    /// [`config::TlsConfig::pki`]
    pub pki: Pki,
    /// [`config::TlsConfig::client_certificate`]
    pub client_certificate: Option<CertificateFiles>,
    /// [`config::PluginsConfig::files`]
    pub plugins: Vec<PathBuf>,
    /// [`NodeConfig::sync`]
    pub sync: bool,
    /// [`NodeConfig::open_reads`]
    pub open_reads: bool,
    /// [`config::ClusterConfig::restore`]
    pub restore: Option<PathBuf>,
    /// [`config::ClusterConfig::recover`]
    pub recover: bool,
    /// [`config::ClusterConfig::token`]
    pub token: Option<Secret>,
    /// [`config::AccessConfig::auth`]
    pub auth: Option<Secret>,
    /// [`config::TlsConfig::require`]
    pub require: Require,
    /// [`config::AccessConfig::policy`]
    pub policy: Vec<Rule>,
    /// [`config::RedisConfig::redirect`]
    pub redirect: Option<Redirect>,
    /// [`config::WebConfig::cors`]
    pub cors: Vec<Origin>,
    /// [`config::AccessConfig::jwt`]
    pub jwt: Option<hostd_jwt::Settings>,
    /// [`config::RedisConfig::plugin`]
    pub redis_plugin: Option<String>,
    /// [`config::PluginsConfig::endpoint_secrets`]
    pub endpoint_secrets: Option<PathBuf>,
    /// [`config::MemoryConfig::watch_bytes`]
    pub watch_bytes: usize,
    /// [`config::ClusterConfig::version_max`]
    pub rules_max: Option<u32>,
    /// [`config::MemoryConfig::client_bytes`]
    pub client_memory_bytes: usize,
}

/// A [`Config`] with the settings up to 0.6.0. Make one with `from`, and then set its fields.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ExtendedConfig {
    /// All other settings.
    pub base: Config,
    /// [`config::WebConfig::public_urls`]
    pub public_urls: Vec<PublicUrl>,
    /// [`config::WebConfig::trusted_proxies`]
    pub trusted_proxies: Vec<IpNetwork>,
    /// [`config::AccessConfig::jwt_providers`]
    pub jwt_providers: Vec<hostd_jwt::Provider>,
    /// [`config::MemoryConfig::budget_bytes`]
    pub memory_bytes: Option<usize>,
    /// [`config::BackupConfig::to`]
    pub backup_to: Option<String>,
    /// [`config::BackupConfig::keep`]
    pub backup_keep: Option<Duration>,
    /// [`config::BackupConfig::recipients`]
    pub backup_recipients: Vec<String>,
    /// [`config::BackupConfig::backlog_bytes`]
    pub backup_backlog_bytes: Option<u64>,
    /// [`config::PluginsConfig::webhook_secrets`]
    pub webhook_secrets: Option<PathBuf>,
    /// [`config::PluginsConfig::perf_map`]
    pub perf_map: bool,
    /// [`config::PluginsConfig::audit_every`]
    pub audit_every: Option<Duration>,
    /// [`config::BackupConfig::erase_after`]
    pub erase_after: Option<Duration>,
    /// [`config::ClusterConfig::peers`]
    pub peers: Option<Peers>,
    /// [`config::WebConfig::site_listen`]
    pub site_listen: Option<SocketAddr>,
    /// Has the settings for which there is no field above.
    rest: NodeConfig,
}

/// Makes both conversions from one list of the released fields, each with its place in [`NodeConfig`].
macro_rules! convert {
    ($($old:ident = $($new:ident).+),*; $($later:ident = $($place:ident).+),*) => {
        impl From<NodeConfig> for ExtendedConfig {
            fn from(rest: NodeConfig) -> Self {
                let all = rest.clone();
                Self { base: Config { $($old: all.$($new).+),* }, $($later: all.$($place).+,)* rest }
            }
        }

        impl From<ExtendedConfig> for NodeConfig {
            fn from(old: ExtendedConfig) -> Self {
                let mut config = old.rest;
                $(config.$($new).+ = old.base.$old;)*
                $(config.$($place).+ = old.$later;)*
                config
            }
        }
    };
}

convert! {
    node_id = node_id, listen = listen, advertise = advertise,
    data = data, formation = cluster.formation, election_timeout = cluster.election_timeout,
    pki = tls.pki, client_certificate = tls.client_certificate, plugins = plugins.files,
    sync = sync, open_reads = open_reads, restore = cluster.restore,
    recover = cluster.recover, token = cluster.token, auth = access.auth,
    require = tls.require, policy = access.policy, redirect = redis.redirect,
    cors = web.cors, jwt = access.jwt, redis_plugin = redis.plugin,
    endpoint_secrets = plugins.endpoint_secrets, watch_bytes = memory.watch_bytes, rules_max = cluster.version_max,
    client_memory_bytes = memory.client_bytes;

    public_urls = web.public_urls, trusted_proxies = web.trusted_proxies, jwt_providers = access.jwt_providers,
    memory_bytes = memory.budget_bytes, backup_to = backup.to, backup_keep = backup.keep,
    backup_recipients = backup.recipients, backup_backlog_bytes = backup.backlog_bytes, webhook_secrets = plugins.webhook_secrets,
    perf_map = plugins.perf_map, audit_every = plugins.audit_every, erase_after = backup.erase_after,
    peers = cluster.peers, site_listen = web.site_listen
}

impl Config {
    /// See [`NodeConfig::new`].
    pub fn new(data: impl Into<PathBuf>) -> Self {
        ExtendedConfig::from(NodeConfig::new(data)).base
    }
}

impl ExtendedConfig {
    /// See [`NodeConfig::memory_budget`].
    pub fn memory_budget(&self) -> usize {
        NodeConfig::from(self.clone()).memory_budget()
    }
}

impl From<Config> for ExtendedConfig {
    fn from(base: Config) -> Self {
        Self {
            base,
            ..NodeConfig::new("").into()
        }
    }
}

impl From<Config> for NodeConfig {
    fn from(old: Config) -> Self {
        ExtendedConfig::from(old).into()
    }
}

impl Deref for ExtendedConfig {
    type Target = Config;

    fn deref(&self) -> &Config {
        &self.base
    }
}
