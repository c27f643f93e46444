//! The configuration of a node. It must not know where the values come from: `options` reads them.

use std::fmt::Display;
use std::net::SocketAddr;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use hostd_gateway::{IpNetwork, Limits, Origin, Proxies, PublicUrl, Require};
use hostd_pki::{
    CA_FILE, ClusterSecret, Credentials, PkiError, ServerNames, certificate_file, key_file,
    node_stem,
};
use hostd_protocol::text::{check_address, one_line};
use hostd_protocol::{NodeId, Rule};
use thiserror::Error;

/// A node's configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// This node's number, 1 or more.
    pub node_id: NodeId,
    /// Address to listen on; port 0 takes any free one.
    pub listen: SocketAddr,
    /// `host:port` that others dial, when it is not the address listened on.
    pub advertise: Option<String>,
    /// Data directory; this node lives in `node-N` below it.
    pub data: PathBuf,
    /// How this node becomes a member of a cluster. Ignored once it is one.
    pub formation: Formation,
    /// The silence after which a leader is replaced. Less than the default, a second, counts as a second.
    pub election_timeout: Duration,
    /// Where certificates come from.
    pub pki: Pki,
    /// A certificate that RESP and HTTP clients see in place of the node's own, such as one of a public CA.
    pub client_certificate: Option<CertificateFiles>,
    /// Files of plugins to install if the cluster does not have them.
    pub plugins: Vec<PathBuf>,
    /// Acknowledge only what is on disk.
    pub sync: bool,
    /// Answer every read from local state, possibly stale.
    pub open_reads: bool,
    /// Start a new one-node cluster from this snapshot.
    pub restore: Option<PathBuf>,
    /// If this node's data cannot be used: set it aside, and copy everything from the other members.
    pub recover: bool,
    /// A join token, for a node that has no certificate.
    pub token: Option<Secret>,
    /// The password of the RESP and HTTP client [`DEFAULT_IDENTITY`].
    pub auth: Option<Secret>,
    /// What RESP and HTTP clients must use: TLS, or a client certificate.
    pub require: Require,
    /// Access rules for a new cluster.
    pub policy: Vec<Rule>,
    /// How a follower sends RESP clients to the leader. `None`: it forwards their calls.
    pub redirect: Option<Redirect>,
    /// The origins of web pages that may use HTTP and the WebSocket, besides the node's own.
    pub cors: Vec<Origin>,
    /// Whose JSON Web Tokens end users log in with. `None`: there are no end users.
    pub jwt: Option<hostd_jwt::Settings>,
    /// The plugin that RESP clients mean by a command's name alone, if it has that command and others have it too.
    pub redis_plugin: Option<String>,
    /// The directory of the files that endpoints name: secret headers, signing secrets and client certificates.
    pub endpoint_secrets: Option<PathBuf>,
    /// Size of the newest changes that are kept for watchers, in memory and on disk.
    pub watch_bytes: usize,
    /// Behave like an older hostd that supports no newer cluster version than this.
    pub rules_max: Option<u32>,
    /// Memory that clients may take with their requests, answers and watches.
    pub client_memory_bytes: usize,
}

/// A [`Config`] with the settings since 0.4.0, for [`Node::start_extended`](crate::Node::start_extended). Make one with
/// `from`, and then set its fields: later releases add more.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ExtendedConfig {
    /// All other settings.
    pub base: Config,
    /// The URLs at which clients reach this node through a proxy. With any, being on this machine grants nothing.
    pub public_urls: Vec<PublicUrl>,
    /// The proxies whose client addresses this node believes. With any, being on this machine grants nothing.
    pub trusted_proxies: Vec<IpNetwork>,
    /// The issuers whose tokens this node accepts, besides that of [`Config::jwt`].
    pub jwt_providers: Vec<hostd_jwt::Provider>,
    /// The budget for all caches and buffers, 256 MiB or more. `None`: half of the machine's memory, and at most three quarters
    /// of a control group's limit. It also lowers [`Config::watch_bytes`] and [`Config::client_memory_bytes`] if they have
    /// their defaults.
    pub memory_bytes: Option<usize>,
    /// Where the archive of the continuous backup is: a directory, or `s3://BUCKET/PREFIX`.
    pub backup_to: Option<String>,
    /// How far back the archive reaches. `None`: seven days.
    pub backup_keep: Option<Duration>,
    /// For whom the archive is encrypted: public age keys, or files of them.
    pub backup_recipients: Vec<String>,
    /// What this node keeps at most while the archive is behind. `None`: as much as for a member that catches up.
    pub backup_backlog_bytes: Option<u64>,
    /// The directory of the files that signed routes name as their secrets.
    pub webhook_secrets: Option<PathBuf>,
    /// Whether the addresses and names of plugins' functions are written to `/tmp/perf-PID.map`, for `perf`.
    pub perf_map: bool,
    /// How often this node checks the invariants of all plugins. `None`: never.
    pub audit_every: Option<Duration>,
    /// How long deleted data may stay in the files of the cluster and its archive. `None`: they are not erased.
    pub erase_after: Option<Duration>,
    /// All nodes. With them, a node finds its place in the cluster by itself, and [`Config::formation`] only names others to ask.
    pub peers: Option<Peers>,
    /// A second TCP port, which serves only sites.
    pub site_listen: Option<SocketAddr>,
    /// The host names of sites, on both ports.
    pub(crate) sites: hostd_gateway::Sites,
    /// The secret from which the CA in [`Pki::Directory`] is derived.
    pub(crate) cluster_secret: Option<ClusterSecret>,
    /// All of the state is verified at the start, however large it is.
    pub(crate) is_suspect: bool,
    /// `--watch-history` is given, so it counts even if it equals the default.
    pub(crate) is_watch_history_set: bool,
}

/// The nodes of a cluster that all have the same flags.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Peers {
    /// `host:port` of every node, or one DNS name with a record for each.
    pub addresses: Vec<String>,
    /// The least number of nodes that bootstrap a cluster.
    pub expect: usize,
}

impl Peers {
    /// Peers that bootstrap a cluster once all of a list have met, or three behind one name.
    pub fn new(addresses: Vec<String>) -> Self {
        let expect = match &addresses[..] {
            [name] if name.parse::<SocketAddr>().is_err() => 3,
            all => all.len(),
        };
        Self { addresses, expect }
    }
}

impl ExtendedConfig {
    /// Whether this node sets data aside that it cannot use, and takes the place of its earlier directory.
    pub(crate) fn heals(&self) -> bool {
        self.recover || self.peers.is_some()
    }

    /// What is wrong with each secret that others can probably guess. No new cluster starts with one.
    pub(crate) fn mistaken_secrets(&self) -> Vec<ConfigError> {
        let cluster = self
            .cluster_secret
            .as_ref()
            .and_then(ClusterSecret::mistaken);
        let password = self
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
        self.recover || self.is_suspect
    }

    pub(crate) fn proxies(&self) -> Proxies {
        Proxies {
            public_urls: self.public_urls.clone(),
            trusted: self.trusted_proxies.clone(),
        }
    }

    /// The provider of [`Config::jwt`], and the others.
    pub(crate) fn all_jwt_providers(&self) -> Vec<hostd_jwt::Provider> {
        let short = self.jwt.iter().cloned().map(hostd_jwt::Provider::from);
        short.chain(self.jwt_providers.iter().cloned()).collect()
    }
}

impl From<Config> for ExtendedConfig {
    fn from(base: Config) -> Self {
        Self {
            base,
            public_urls: Vec::new(),
            trusted_proxies: Vec::new(),
            jwt_providers: Vec::new(),
            memory_bytes: None,
            backup_to: None,
            backup_keep: None,
            backup_recipients: Vec::new(),
            backup_backlog_bytes: None,
            webhook_secrets: None,
            perf_map: false,
            audit_every: None,
            erase_after: None,
            peers: None,
            site_listen: None,
            sites: hostd_gateway::Sites::default(),
            cluster_secret: None,
            is_suspect: false,
            is_watch_history_set: false,
        }
    }
}

impl Deref for ExtendedConfig {
    type Target = Config;

    fn deref(&self) -> &Config {
        &self.base
    }
}

impl Config {
    /// A one-node cluster on loopback, on any free port, in `data`.
    pub fn new(data: impl Into<PathBuf>) -> Self {
        let data = data.into();
        Self {
            node_id: 1,
            listen: SocketAddr::from(([127, 0, 0, 1], 0)),
            advertise: None,
            formation: Formation::Found,
            election_timeout: hostd_replica::Timing::ELECTION_TIMEOUT,
            pki: Pki::Directory(data.join("pki")),
            client_certificate: None,
            data,
            plugins: Vec::new(),
            sync: true,
            open_reads: false,
            restore: None,
            recover: false,
            token: None,
            auth: None,
            policy: Vec::new(),
            require: Require::Nothing,
            redirect: None,
            cors: Vec::new(),
            jwt: None,
            redis_plugin: None,
            endpoint_secrets: None,
            watch_bytes: WATCH_BYTES,
            rules_max: None,
            client_memory_bytes: Limits::default().memory_bytes_max,
        }
    }

    /// The address that others dial, if this node listens on `bound`.
    pub(crate) fn address(&self, bound: SocketAddr) -> String {
        self.advertise.clone().unwrap_or_else(|| bound.to_string())
    }

    /// Refuses addresses that nobody can dial. A node that has data only warns: it may have run with them, alone or
    /// with other members in its list, and an upgrade must not stop it.
    pub(crate) fn check_addresses(&self, has_data: bool) -> Result<(), ConfigError> {
        let members = self.formation.members();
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
        let (ca, cert, key) = match &self.pki {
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
            client: self.client_certificate.clone(),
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
}

/// The default of [`Config::watch_bytes`].
pub(crate) const WATCH_BYTES: usize = 32 << 20;

/// The identity of RESP and HTTP clients that give no name, as in Redis.
pub const DEFAULT_IDENTITY: &str = "default";

/// A password or token. It is never printed, and the time of a comparison tells nothing about it. Line breaks at its end are
/// ignored.
#[derive(Clone)]
pub struct Secret(Arc<str>);

impl Secret {
    /// Compares with another secret.
    pub fn is(&self, other: &str) -> bool {
        // Comparing hashes takes a time that tells nothing about the secret.
        blake3::hash(self.0.as_bytes()) == blake3::hash(without_line_end(other).as_bytes())
    }

    /// The secret itself.
    pub(crate) fn expose(&self) -> &str {
        &self.0
    }
}

impl From<String> for Secret {
    fn from(secret: String) -> Self {
        Self(without_line_end(&secret).into())
    }
}

/// Removes line breaks at the end. Tools add them, as in `echo secret | base64`, so the stored secret may have one and
/// the client's may not.
pub(crate) fn without_line_end(secret: &str) -> &str {
    secret.trim_end_matches(['\r', '\n'])
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Secret(..)")
    }
}

/// The error with which a follower sends a RESP client to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Redirect {
    /// `MOVED 0 host:port`
    Moved,
    /// `TRY host:port`
    Try,
}

/// How a new node becomes a member of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Formation {
    /// It starts a cluster of its own.
    Found,
    /// It joins through the first of these members that answers.
    Join(Vec<String>),
    /// It starts a new cluster together with other new nodes.
    Expect {
        /// `host:port` of the others; this node's own may be among them.
        members: Vec<String>,
        /// The number of nodes, with this one, that must have met.
        expect: usize,
    },
}

/// Where a node's certificates come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pki {
    /// hostd issues them. They are in this directory, which is made if it is missing.
    Directory(PathBuf),
    /// Your own PKI issues them.
    Files {
        /// Certificate authority.
        ca: PathBuf,
        /// This node's certificate.
        cert: PathBuf,
        /// This node's private key.
        key: PathBuf,
    },
}

/// A certificate and its private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The certificate, followed by those of intermediate authorities, PEM.
    pub cert: PathBuf,
    /// The private key, PEM.
    pub key: PathBuf,
}

/// The files that a node's credentials are in.
#[derive(Clone, Debug)]
pub(crate) struct PkiFiles {
    pub(crate) ca: PathBuf,
    pub(crate) cert: PathBuf,
    pub(crate) key: PathBuf,
    /// [`Config::client_certificate`]
    pub(crate) client: Option<CertificateFiles>,
}

impl PkiFiles {
    pub(crate) fn load(&self) -> Result<Credentials, PkiError> {
        let own = Credentials::load(&self.ca, &self.cert, &self.key)?;
        match &self.client {
            Some(shown) => own.with_public_certificate(&shown.cert, &shown.key),
            None => Ok(own),
        }
    }
}

/// Errors in a configuration. Each message says what to change.
#[derive(Debug, Error)]
pub enum ConfigError {
    /// A flag's value, or a combination.
    #[error("{flag}: {}", one_line(detail))]
    Flag {
        /// The flag or flags.
        flag: &'static str,
        /// What is wrong.
        detail: String,
    },
    /// The configuration file.
    #[error("--config {}: {detail}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        detail: String,
    },
    /// A plugin's file.
    #[error("--plugin {}: {}", path.display(), one_line(detail))]
    Plugin {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        detail: String,
    },
}

impl ConfigError {
    pub(crate) fn flag(flag: &'static str, detail: impl Into<String>) -> Self {
        let detail = detail.into();
        Self::Flag { flag, detail }
    }

    pub(crate) fn plugin(path: &Path, detail: impl Display) -> Self {
        let (path, detail) = (path.to_owned(), detail.to_string());
        Self::Plugin { path, detail }
    }
}

impl From<hostd_jwt::SettingsError> for ConfigError {
    fn from(error: hostd_jwt::SettingsError) -> Self {
        Self::flag(error.flag, error.detail)
    }
}

impl Formation {
    /// The addresses of `--join`.
    pub(crate) fn members(&self) -> &[String] {
        match self {
            Self::Found => &[],
            Self::Join(members) | Self::Expect { members, .. } => members,
        }
    }
}
