//! The released types for a node's configuration. Programs can name all fields of [`Config`], so new settings are only in
//! [`NodeConfig`].

use std::net::SocketAddr;
use std::ops::Deref;
use std::path::PathBuf;
use std::time::Duration;

use hostd_gateway::{IpNetwork, Origin, PublicUrl, Require};
use hostd_protocol::{NodeId, Rule};

use crate::config::{CertificateFiles, Formation, NodeConfig, Peers, Pki, Redirect, Secret};

/// Makes both types and their conversions from their fields, each with its place in [`NodeConfig`].
macro_rules! released {
    (Config { $($old:ident: $type:ty = $($new:ident).+,)* } ExtendedConfig { $($later:ident: $kind:ty = $($place:ident).+,)* }) => {
        /// The settings of [`NodeConfig`] that hostd 0.3.0 had.
        #[derive(Clone, Debug)]
        pub struct Config {
            $(#[doc = concat!("`", stringify!($($new).+), "` of [`NodeConfig`].")] pub $old: $type,)*
        }

        /// A [`Config`] with the settings up to 0.6.0. Make one with `from`, and then set its fields.
        #[derive(Clone, Debug)]
        #[non_exhaustive]
        pub struct ExtendedConfig {
            /// All other settings.
            pub base: Config,
            $(#[doc = concat!("`", stringify!($($place).+), "` of [`NodeConfig`].")] pub $later: $kind,)*
            /// Has the settings for which there is no field above.
            rest: NodeConfig,
        }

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

released! {
    Config {
        node_id: NodeId = node_id,
        listen: SocketAddr = listen,
        advertise: Option<String> = advertise,
        data: PathBuf = data,
        formation: Formation = cluster.formation,
        election_timeout: Duration = cluster.election_timeout,
        pki: Pki = tls.pki,
        client_certificate: Option<CertificateFiles> = tls.client_certificate,
        plugins: Vec<PathBuf> = plugins.files,
        sync: bool = sync,
        open_reads: bool = open_reads,
        restore: Option<PathBuf> = cluster.restore,
        recover: bool = cluster.recover,
        token: Option<Secret> = cluster.token,
        auth: Option<Secret> = access.auth,
        require: Require = tls.require,
        policy: Vec<Rule> = access.policy,
        redirect: Option<Redirect> = redis.redirect,
        cors: Vec<Origin> = web.cors,
        jwt: Option<hostd_jwt::Settings> = access.jwt,
        redis_plugin: Option<String> = redis.plugin,
        endpoint_secrets: Option<PathBuf> = plugins.endpoint_secrets,
        watch_bytes: usize = memory.watch_bytes,
        rules_max: Option<u32> = cluster.version_max,
        client_memory_bytes: usize = memory.client_bytes,
    }
    ExtendedConfig {
        public_urls: Vec<PublicUrl> = web.public_urls,
        trusted_proxies: Vec<IpNetwork> = web.trusted_proxies,
        jwt_providers: Vec<hostd_jwt::Provider> = access.jwt_providers,
        memory_bytes: Option<usize> = memory.budget_bytes,
        backup_to: Option<String> = backup.to,
        backup_keep: Option<Duration> = backup.keep,
        backup_recipients: Vec<String> = backup.recipients,
        backup_backlog_bytes: Option<u64> = backup.backlog_bytes,
        webhook_secrets: Option<PathBuf> = plugins.webhook_secrets,
        perf_map: bool = plugins.perf_map,
        audit_every: Option<Duration> = plugins.audit_every,
        erase_after: Option<Duration> = backup.erase_after,
        peers: Option<Peers> = cluster.peers,
        site_listen: Option<SocketAddr> = web.site_listen,
    }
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
