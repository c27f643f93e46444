//! Connects to the server that `psql` would choose with the same parameters.

use std::fmt;
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Once;
use std::time::Duration;

use hostd_protocol::text::secret;
use tokio::net::lookup_host;
use tokio::time::timeout;
use tokio_postgres::config::{ChannelBinding, SslNegotiation};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Config, SimpleQueryMessage};

use super::parameters::{Parameters, in_home};
use super::stop::Stop;
use super::tls::Route;
use super::{pgpass, tls};
use crate::DataError;
use crate::input::unusable;
use crate::{Observer, input};

/// Default time for connecting to one address, and between two probes of a silent connection.
const WAIT_SECONDS: i32 = 5;

/// Default time for which the server may take no data, or answer no probe.
const TCP_USER_TIMEOUT_MS: i32 = 120_000;

/// How often two connections compare their sessions. A busy pooler may give each the same session by chance.
const PROBES: usize = 8;

pub(crate) struct Server {
    parameters: Parameters,
    hosts: Vec<Host>,
    /// What all hosts have in common.
    config: Config,
    password_file: Option<PathBuf>,
    noted: Once,
    observer: &'static dyn Observer,
}

#[derive(Hash)]
struct Host {
    /// A name, an address, or the directory of a socket.
    name: String,
    /// Where to connect, in place of what the name stands for.
    address: Option<IpAddr>,
    port: u16,
}

/// A connection, or the reason to try the next address.
type Attempt = Result<Client, String>;

impl Server {
    pub(crate) fn new(
        url: &str,
        password_file: Option<PathBuf>,
        observer: &'static dyn Observer,
    ) -> Result<Self, DataError> {
        let parameters = Parameters::read(url)?;
        Ok(Self {
            hosts: hosts(&parameters).map_err(|text| DataError::Usage(text.into()))?,
            config: config(&parameters)?,
            parameters,
            password_file,
            noted: Once::new(),
            observer,
        })
    }

    /// A connection that has changed nothing in its session, which a pooler may share with other programs.
    pub(crate) async fn connect_shared(&self) -> Result<Client, DataError> {
        Ok(self.find().await?.0)
    }

    /// A connection with a session of its own, which is set up for an export.
    pub(super) async fn connect(&self) -> Result<Client, Stop> {
        let (client, host, address) = self.find().await?;
        if self.shares_sessions(&client, host, address).await? {
            return Err(Stop::Other(DataError::Usage(format!(
                "{} is a pooler that shares sessions between its clients, and the export needs its own for a lock and temporary \
                 tables; connect to PostgreSQL directly, or to a pool in session mode. Nothing was changed",
                self.describe([host])
            ))));
        }
        self.set_up(&client, false).await?;
        Ok(client)
    }

    /// Reads the files of password and certificates each time, so that they can be replaced while a follower runs.
    async fn find(&self) -> Result<(Client, &Host, Option<IpAddr>), Stop> {
        // The library's timeout does not cover the handshake.
        let limit = *self.config.get_connect_timeout().unwrap_or(&Duration::MAX);
        let mut reasons = Vec::new();
        for host in &self.hosts {
            let context = self.describe([host]);
            let addresses = host.addresses().await.unwrap_or_else(|error| {
                reasons.push(format!("{context}: {error}"));
                Vec::new()
            });
            for address in addresses {
                let attempt = timeout(limit, self.attempt(host, address, &context)).await;
                match attempt.unwrap_or_else(|_| Ok(Err(format!("{context} does not answer"))))? {
                    Ok(client) => return Ok((client, host, address)),
                    Err(reason) => reasons.push(reason),
                }
            }
        }
        reasons.dedup();
        Err(Stop::Transient(reasons.join("; ")))
    }

    /// A server that refuses the login ends the search: a wrong password must not send the rows to the next host.
    async fn attempt(
        &self,
        host: &Host,
        address: Option<IpAddr>,
        context: &str,
    ) -> Result<Attempt, Stop> {
        let mut config = self.config.clone();
        config.port(host.port);
        match address {
            Some(address) if host.is_socket() => config.host(address.to_string()),
            Some(address) => config.host(&host.name).hostaddr(address),
            None => config.host_path(&host.name),
        };
        if let Some(password) = self.password(host)? {
            config.password(password);
        }
        let (mode, fallback, tls) = tls::settings(&self.parameters, host.route(address))?;
        let mut connected = config.ssl_mode(mode).connect(tls.clone()).await;
        if let (Err(error), Some(mode)) = (&connected, fallback)
            && error.code() == Some(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION)
        {
            connected = config.ssl_mode(mode).connect(tls).await.or(connected);
        }
        let (client, connection) = match connected {
            Ok(connected) => connected,
            Err(error) => {
                let is_down = error
                    .code()
                    .is_none_or(|it| *it == SqlState::CANNOT_CONNECT_NOW);
                // The library tells the kind of its errors only in their text.
                let is_unverified = self.parameters.get("sslmode").is_none()
                    && error.to_string().contains("TLS handshake");
                return match Stop::of(context, &error) {
                    Stop::Transient(reason) if is_down => Ok(Err(reason)),
                    Stop::Other(DataError::Failed(reason)) if is_unverified => {
                        Err(Stop::Other(DataError::Failed(format!(
                            "{reason}; name the server's CA with sslrootcert=FILE in the URL, or trust any server with sslmode=prefer"
                        ))))
                    }
                    stop => Err(stop),
                };
            }
        };
        let observer = self.observer;
        tokio::spawn(async move {
            // The next query learns only that the connection is closed.
            if let Err(error) = connection.await
                && let Some(error) = error.as_db_error()
            {
                observer.warn(&format!("PostgreSQL: {}", error.message()));
            }
        });
        let (query, kind) = match self.parameters.get("target_session_attrs") {
            Some("primary") => ("SELECT pg_is_in_recovery()", "a standby"),
            Some("read-write") => (
                "SELECT current_setting('transaction_read_only')::bool",
                "read-only",
            ),
            _ => return Ok(Ok(client)),
        };
        if text(&client, query).await? == "t" {
            return Ok(Err(format!("{context} is {kind}")));
        }
        Ok(Ok(client))
    }

    /// Whether a pooler moves this connection between sessions, or lends its session to a second connection. No pooler announces
    /// its mode, and a setting or a lock as a marker would stay behind in a shared session.
    async fn shares_sessions(
        &self,
        client: &Client,
        host: &Host,
        address: Option<IpAddr>,
    ) -> Result<bool, Stop> {
        const SESSION: &str = "SELECT pg_backend_pid()";
        let reached = text(
            client,
            "SELECT host(inet_server_addr()) || ' ' || inet_server_port()",
        )
        .await?;
        if address.is_some_and(|it| reached == format!("{it} {}", host.port)) {
            return Ok(false);
        }
        // A pool in session mode, or a user's limit, may have no second connection.
        let wait = Duration::from_secs(WAIT_SECONDS.unsigned_abs().into());
        let second = timeout(wait, self.attempt(host, address, "")).await;
        let mut second = second.ok().and_then(|it| it.ok()?.ok());
        let own = text(client, SESSION).await?;
        for _ in 0..PROBES {
            if let Some(other) = &second {
                match timeout(wait, text(other, SESSION)).await {
                    Ok(Ok(session)) if session == own => return Ok(true),
                    Ok(Ok(_)) => {}
                    _ => second = None,
                }
            }
            // Two queries in a row show a pooler that takes turns between two sessions.
            if text(client, SESSION).await? != own || text(client, SESSION).await? != own {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Lifts the server's time limits, and makes the text of values exact. With `is_local`, that ends with the open transaction.
    pub(crate) async fn set_up(
        &self,
        client: &Client,
        is_local: bool,
    ) -> Result<(), tokio_postgres::Error> {
        let rows = client
            .query_typed(include_str!("session.sql"), &[(&is_local, Type::BOOL)])
            .await?;
        self.noted.call_once(|| {
            for name in rows.iter().filter_map(|row| row.try_get::<_, &str>(0).ok()) {
                self.observer.note(&format!(
                    "hostctl turns PostgreSQL's {name} off for its session; to have a limit, set PGOPTIONS='-c {name}=TIME'"
                ));
            }
        });
        // Floats and times are compared as text, which must be exact.
        let scope = if is_local { "LOCAL" } else { "SESSION" };
        let settings = format!(
            "SET {scope} extra_float_digits = 3; SET {scope} DateStyle = ISO; SET {scope} default_transaction_isolation = 'read committed'"
        );
        client.batch_execute(&settings).await
    }

    fn password(&self, host: &Host) -> Result<Option<Vec<u8>>, DataError> {
        if let Some(file) = &self.password_file {
            let text = input::text_file(file).map_err(|error| unusable(file, error))?;
            return Ok(Some(secret(&text).into()));
        }
        let stored = || {
            let file = self.parameters.get("passfile").map(PathBuf::from);
            let (database, user) = (self.config.get_dbname()?, self.config.get_user()?);
            let wanted = [&*host.name, &host.port.to_string(), database, user];
            pgpass::password(&file.or_else(|| in_home(".pgpass"))?, wanted, self.observer)
        };
        Ok(self
            .parameters
            .bytes("password")
            .map(Vec::from)
            .or_else(stored))
    }

    fn describe<'a>(&self, hosts: impl IntoIterator<Item = &'a Host>) -> String {
        let hosts = hosts.into_iter().map(|host| match host.address {
            Some(address) => format!("{address}:{}", host.port),
            None => format!("{}:{}", host.name, host.port),
        });
        let database = self.config.get_dbname().unwrap_or_default();
        format!(
            "PostgreSQL at {}/{database}",
            hosts.collect::<Vec<_>>().join(",")
        )
    }
}

impl fmt::Display for Server {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.describe(&self.hosts))
    }
}

impl Host {
    fn is_socket(&self) -> bool {
        self.name.starts_with('/')
    }

    /// The way to one of its [addresses](Self::addresses).
    fn route(&self, address: Option<IpAddr>) -> Route {
        let is_local = self.is_socket() || input::is_loopback(&self.name);
        match address {
            None => Route::Socket,
            Some(address) if is_local && address.is_loopback() => Route::Loopback,
            Some(_) => Route::Network,
        }
    }

    /// `None` stands for the socket.
    async fn addresses(&self) -> std::io::Result<Vec<Option<IpAddr>>> {
        if self.address.is_some() || self.is_socket() {
            return Ok(vec![self.address]);
        }
        let found = lookup_host((&*self.name, self.port)).await?;
        Ok(found.map(|it| Some(it.ip())).collect())
    }
}

/// The first value of a query, or empty text. It prepares no statement, which could stay behind in a pooler's session.
async fn text(client: &Client, query: &str) -> Result<String, tokio_postgres::Error> {
    let messages = client.simple_query(query).await?;
    let value = messages.iter().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.get(0),
        _ => None,
    });
    Ok(value.unwrap_or_default().into())
}

/// The hosts, in the order in which they are tried.
fn hosts(parameters: &Parameters) -> Result<Vec<Host>, &'static str> {
    let [names, addresses, ports] = ["host", "hostaddr", "port"].map(|name| {
        parameters
            .get(name)
            .map_or(Vec::new(), |it| it.split(',').collect())
    });
    let count = names.len().max(addresses.len()).max(1);
    let fits = |list: &[&str]| list.is_empty() || list.len() == count;
    if !(fits(&names) && fits(&addresses) && (fits(&ports) || ports.len() == 1)) {
        return Err(
            "give one port for all hosts or one for each, and a hostaddr for each host or for none",
        );
    }
    let mut hosts = Vec::new();
    for at in 0..count {
        let [name, address, port] = [&names, &addresses, &ports]
            .map(|list| list.get(at).or(list.first()).filter(|it| !it.is_empty()));
        // The default of `psql` depends on how it was built.
        let name = name.or(address).filter(|it| !it.starts_with('@'));
        let name = name.ok_or("name a host or a socket's directory in the URL or in PGHOST, as in postgres:///DATABASE?host=/run/postgresql")?;
        let address = address.map(|it| it.parse()).transpose();
        let port = port.map_or(Some(5432), |it| it.trim().parse().ok());
        hosts.push(Host {
            name: (*name).into(),
            address: address.map_err(|_| "hostaddr must be an IP address")?,
            port: port
                .filter(|it| *it > 0)
                .ok_or("port must be a number from 1 to 65535")?,
        });
    }
    if parameters.get("load_balance_hosts") == Some("random") {
        let random = RandomState::new();
        hosts.sort_by_key(|host| random.hash_one(host));
    }
    Ok(hosts)
}

fn config(parameters: &Parameters) -> Result<Config, DataError> {
    let user = parameters.get("user").map(str::to_owned);
    let user = user.or_else(|| whoami::username().ok());
    let user =
        user.ok_or_else(|| DataError::Usage("name a user in the URL or in PGUSER".into()))?;
    let mut config = Config::new();
    config
        .user(&user)
        .dbname(parameters.get("dbname").unwrap_or(&user))
        .application_name(parameters.get("application_name").unwrap_or("hostctl"))
        .keepalives(parameters.positive("keepalives", 1)?.is_some())
        .channel_binding(match parameters.get("channel_binding") {
            Some("disable") => ChannelBinding::Disable,
            Some("require") => ChannelBinding::Require,
            _ => ChannelBinding::Prefer,
        });
    if let Some(options) = parameters.get("options") {
        config.options(options);
    }
    if parameters.get("sslnegotiation") == Some("direct") {
        config.ssl_negotiation(SslNegotiation::Direct);
    }
    if let Some(seconds) = parameters.positive("connect_timeout", WAIT_SECONDS)? {
        config.connect_timeout(Duration::from_secs(seconds.into()));
    }
    if let Some(seconds) = parameters.positive("keepalives_idle", WAIT_SECONDS)? {
        config.keepalives_idle(Duration::from_secs(seconds.into()));
    }
    if let Some(seconds) = parameters.positive("keepalives_interval", WAIT_SECONDS)? {
        config.keepalives_interval(Duration::from_secs(seconds.into()));
    }
    if let Some(count) = parameters.positive("keepalives_count", 3)? {
        config.keepalives_retries(count);
    }
    if let Some(ms) = parameters.positive("tcp_user_timeout", TCP_USER_TIMEOUT_MS)? {
        config.tcp_user_timeout(Duration::from_millis(ms.into()));
    }
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::{Duration, Server, tls};
    use crate::observer::Silent;

    #[test]
    fn a_server_is_verified_unless_it_is_local_or_sslmode_is_given() {
        for (query, expected) in [
            ("host=db1&hostaddr=192.0.2.1", "verify-full"),
            ("hostaddr=192.0.2.1", "verify-full"),
            ("host=db1&hostaddr=127.0.0.1", "verify-full"),
            ("host=localhost&hostaddr=192.0.2.1", "verify-full"),
            ("host=/run&hostaddr=192.0.2.1", "verify-full"),
            ("host=db1&hostaddr=192.0.2.1&sslmode=prefer", "prefer"),
            ("host=localhost&hostaddr=::1", "prefer"),
            ("hostaddr=127.0.0.1", "prefer"),
            ("hostaddr=127.0.0.1&sslrootcert=system", "verify-full"),
            ("host=/run", "disable"),
        ] {
            let url = format!("postgres://ada@/shop?{query}");
            let server = Server::new(&url, None, &Silent).unwrap();
            let host = &server.hosts[0];
            let mode = tls::sslmode(&server.parameters, host.route(host.address));
            assert_eq!(mode, expected, "{query}");
        }
    }

    #[test]
    fn timeouts_have_the_units_of_psql_and_zero_is_no_limit() {
        for (query, expected_ms) in [
            ("connect_timeout=", [Some(5000), Some(120_000)]),
            (
                "connect_timeout=7&tcp_user_timeout=7",
                [Some(7000), Some(7)],
            ),
            ("connect_timeout=0&tcp_user_timeout=0", [None, None]),
        ] {
            let url = format!("postgres://ada@[::1]:1/shop?{query}");
            let config = Server::new(&url, None, &Silent).unwrap().config;
            let limits = [config.get_connect_timeout(), config.get_tcp_user_timeout()];
            assert_eq!(limits.map(|it| it.map(Duration::as_millis)), expected_ms);
        }
    }
}
