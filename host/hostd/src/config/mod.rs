//! The configuration of a node, grouped by subject.
//!
//! Each subject has one file, with its settings, its flags, and the function that checks and converts the flags.
//! This module must not know where the flags come from: `command_line` reads them.

pub(crate) mod access;
pub(crate) mod address;
pub(crate) mod backup;
pub(crate) mod cluster;
mod error;
mod flags;
pub(crate) mod jwt;
pub(crate) mod logging;
pub(crate) mod memory;
pub(crate) mod plugins;
pub(crate) mod redis;
pub(crate) mod tls;
pub(crate) mod web;

use std::net::SocketAddr;
use std::path::PathBuf;

use hostd_pki::{CA_FILE, ClusterSecret, ServerNames, certificate_file, key_file, node_stem};
use hostd_protocol::NodeId;
use hostd_protocol::text::check_address;

pub use self::access::{AccessConfig, DEFAULT_IDENTITY, Secret};
pub use self::backup::BackupConfig;
pub use self::cluster::{ClusterConfig, Formation, Peers};
pub use self::error::ConfigError;
use self::flags::{flags, path};
pub use self::logging::{LogFormat, LogLevel};
pub use self::memory::MemoryConfig;
pub use self::plugins::PluginsConfig;
pub use self::redis::{Redirect, RedisConfig};
pub(crate) use self::tls::PkiFiles;
pub use self::tls::{CertificateFiles, Pki, TlsConfig};
pub use self::web::WebConfig;
use crate::values;

/// A node's configuration. Make one with [`NodeConfig::new`], and then set its fields: later releases add more.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NodeConfig {
    /// This node's number, 1 or more.
    pub node_id: NodeId,
    /// Address to listen on; port 0 takes any free one.
    pub listen: SocketAddr,
    /// `host:port` that others dial, when it is not the address listened on.
    pub advertise: Option<String>,
    /// Data directory; this node lives in `node-N` below it.
    pub data: PathBuf,
    /// Acknowledge only what is on disk.
    pub sync: bool,
    /// Answer every read from local state, possibly stale.
    pub open_reads: bool,
    /// How it becomes a member of its cluster.
    pub cluster: ClusterConfig,
    /// Certificates and TLS.
    pub tls: TlsConfig,
    /// Who may use it.
    pub access: AccessConfig,
    /// Web pages, sites and proxies.
    pub web: WebConfig,
    /// Plugins and their secrets.
    pub plugins: PluginsConfig,
    /// What Redis clients get.
    pub redis: RedisConfig,
    /// How much memory it may use.
    pub memory: MemoryConfig,
    /// The continuous backup, and erasure.
    pub backup: BackupConfig,
}

flags! {
    NodeFlags, "Node" {
        /// This node's number, 1 or more [default: 1]
        #[arg(short, long, value_name = "N", env = "HOSTD_NODE_ID")]
        pub(crate) node_id: Option<u64>,

        /// IP address and port to listen on [default: 127.0.0.1:11001]
        #[arg(short = 'a', long, value_name = "ADDR", env = "HOSTD_LISTEN", value_parser = address::listen)]
        #[serde(deserialize_with = "address::deserialize")]
        pub(crate) listen: Option<SocketAddr>,

        /// Address that other nodes and clients dial, if it is not that of --listen
        #[arg(long, value_name = "ADDR", env = "HOSTD_ADVERTISE")]
        pub(crate) advertise: Option<String>,

        /// Data directory; node N lives in DIR/node-N [default: ./data]
        #[arg(short, long, value_name = "DIR", env = "HOSTD_DATA")]
        pub(crate) data: Option<PathBuf>,

        /// Configuration file in TOML; its keys are the flags without the dashes
        #[arg(long, value_name = "FILE", env = "HOSTD_CONFIG")]
        #[serde(skip)]
        pub(crate) config: Option<PathBuf>,

        /// Acknowledge writes before they are on disk: a power failure can lose them
        #[arg(long, env = "HOSTD_NO_SYNC", value_parser = values::switch)]
        #[serde(alias = "nosync")]
        pub(crate) no_sync: bool,

        /// Answer reads from this node's data, which can be old
        #[arg(long, env = "HOSTD_OPEN_READS", value_parser = values::switch)]
        #[serde(alias = "openreads")]
        pub(crate) open_reads: bool,
    }
}

impl NodeFlags {
    /// A configuration with the defaults of all other subjects.
    pub(crate) fn into_config(self) -> Result<NodeConfig, ConfigError> {
        let data = path("--data", self.data)?.unwrap_or_else(|| "data".into());
        let node_id = self.node_id.unwrap_or(1);
        if node_id == 0 {
            return Err(ConfigError::flag("--node-id", "node numbers start at 1"));
        }
        let listen = address::to_bind(self.listen, self.advertise.is_some());
        let advertise = match &self.advertise {
            Some(text) => values::address(text, listen.port()).map(Some),
            None if listen.ip().is_unspecified() => Err(format!(
                "needed with --listen {listen}, which other nodes cannot dial: name this machine, such as --advertise db1:{}",
                listen.port()
            )),
            None => Ok(None),
        };
        Ok(NodeConfig {
            node_id,
            listen,
            advertise: advertise.map_err(|detail| ConfigError::flag("--advertise", detail))?,
            sync: !self.no_sync,
            open_reads: self.open_reads,
            ..NodeConfig::new(data)
        })
    }
}

impl NodeConfig {
    /// A one-node cluster on loopback, on any free port, in `data`.
    pub fn new(data: impl Into<PathBuf>) -> Self {
        let data = data.into();
        Self {
            node_id: 1,
            listen: SocketAddr::from(([127, 0, 0, 1], 0)),
            advertise: None,
            sync: true,
            open_reads: false,
            tls: TlsConfig {
                pki: Pki::Directory(data.join("pki")),
                client_certificate: None,
                require: hostd_gateway::Require::TlsForSecrets,
            },
            data,
            cluster: ClusterConfig::default(),
            access: AccessConfig::default(),
            web: WebConfig::default(),
            plugins: PluginsConfig::default(),
            redis: RedisConfig::default(),
            memory: MemoryConfig::default(),
            backup: BackupConfig::default(),
        }
    }

    /// The address that others dial, if this node listens on `bound`.
    pub(crate) fn address(&self, bound: SocketAddr) -> String {
        self.advertise.clone().unwrap_or_else(|| bound.to_string())
    }

    /// Refuses addresses that nobody can dial. A node that has data only warns: it may have run with them, alone or
    /// with other members in its list, and an upgrade must not stop it.
    pub(crate) fn check_addresses(&self, has_data: bool) -> Result<(), ConfigError> {
        let members = self.cluster.formation.members();
        let own = self.advertise.iter().map(|own| ("--advertise", own));
        for (flag, address) in own.chain(members.iter().map(|member| ("--join", member))) {
            if let Err(detail) = check_address(address) {
                let error = ConfigError::Flag { flag, detail };
                if !has_data {
                    return Err(error);
                }
                tracing::warn!("{error}");
            }
        }
        Ok(())
    }

    /// The files of this node's certificates.
    pub(crate) fn certificate_files(&self) -> PkiFiles {
        let (ca, cert, key) = match &self.tls.pki {
            Pki::Directory(directory) => {
                let stem = node_stem(self.node_id);
                (
                    directory.join(CA_FILE),
                    certificate_file(directory, &stem),
                    key_file(directory, &stem),
                )
            }
            Pki::Files { ca, cert, key } => (ca.clone(), cert.clone(), key.clone()),
        };
        PkiFiles {
            ca,
            cert,
            key,
            client: self.tls.client_certificate.clone(),
        }
    }

    /// The names that this node's certificate needs for clients that check them.
    pub(crate) fn server_names(&self) -> ServerNames {
        let local = ServerNames::local().with_host(&self.listen.ip().to_string());
        match self.advertised_host() {
            Some(host) => local.with_host(host),
            None => local,
        }
    }

    /// The host of `--advertise`.
    pub(crate) fn advertised_host(&self) -> Option<&str> {
        Some(self.advertise.as_deref()?.rsplit_once(':')?.0)
    }

    /// Whether this node sets data aside that it cannot use, and takes the place of its earlier directory.
    pub(crate) fn heals(&self) -> bool {
        self.cluster.recover || self.cluster.peers.is_some()
    }

    /// What is wrong with each secret that others can probably guess. No new cluster starts with one.
    pub(crate) fn mistaken_secrets(&self) -> Vec<ConfigError> {
        let cluster = self
            .cluster
            .secret
            .as_ref()
            .and_then(ClusterSecret::mistaken);
        let password = self
            .access
            .auth
            .as_ref()
            .and_then(|it| hostd_pki::mistaken_secret(it.expose()));
        let error = |(flag, form): (_, Option<&str>)| {
            let detail = format!(
                "others can guess this secret, because it looks like {}. `openssl rand -hex 32` makes a good one",
                form?
            );
            Some(ConfigError::flag(flag, detail))
        };
        let all = [("--cluster-secret", cluster), ("--auth", password)];
        all.into_iter().filter_map(error).collect()
    }

    /// Whether the start verifies all of the state. To recover, a node must find the damage that has stopped it.
    pub(crate) fn verifies(&self) -> bool {
        self.cluster.recover || self.cluster.is_suspect
    }
}
