//! Reads a URL of PostgreSQL as `psql` does, and connects. No message has any part of a password.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fmt};

use percent_encoding::percent_decode_str;
use tokio_postgres::config::Host;
use tokio_postgres::{Client, Config};

use super::stop::Stop;
use super::tls;
use crate::exit::Exit;
use crate::import::tls::unusable;
use crate::input;

/// The time for connecting to one host, and between two probes of a silent connection.
const PATIENCE: Duration = Duration::from_secs(5);

/// A load may take hours, and floats are compared as text. The server's probes free the lock of a follower whose machine is gone.
const SETTINGS: &str = "SET statement_timeout = 0; SET idle_in_transaction_session_timeout = 0; SET extra_float_digits = 3;
    SET default_transaction_isolation = 'read committed';
    SET tcp_keepalives_idle = 5; SET tcp_keepalives_interval = 5; SET tcp_keepalives_count = 3";

pub(super) struct Server {
    config: Config,
    tls: BTreeMap<&'static str, String>,
    password_file: Option<PathBuf>,
}

impl Server {
    pub(super) fn new(url: &str, password_file: Option<PathBuf>) -> Result<Self, Exit> {
        let malformed = || {
            Exit::Usage(
                "write --to as postgres://USER@HOST:PORT/DATABASE?sslmode=MODE, with %40 for @, %2F for / and %3F for ? in a \
                 password, and only parameters that docs/postgresql.md lists".into(),
            )
        };
        // The rest of such a password would be taken for the host.
        let login = url
            .split_once("://")
            .and_then(|(_, rest)| rest.rsplit_once('@'));
        if login.is_some_and(|(login, _)| login.contains(['@', '/', '?'])) {
            return Err(malformed());
        }
        let (address, parameters) = url.split_once('?').unwrap_or((url, ""));
        let mut parameters: Vec<_> = parameters.split_terminator('&').collect();
        let mut tls = BTreeMap::new();
        for name in tls::PARAMETERS {
            let start = format!("{name}=");
            let given = parameters
                .extract_if(.., |it| it.starts_with(&start))
                .last();
            let given = given.map(|it| {
                percent_decode_str(&it[start.len()..])
                    .decode_utf8_lossy()
                    .into_owned()
            });
            let value = given.or_else(|| variable(&format!("PG{}", name.to_uppercase())));
            tls.extend(value.map(|value| (name, value)));
        }
        // Later parameters replace earlier ones.
        let seconds = PATIENCE.as_secs();
        let url = format!(
            "{address}?application_name=hostctl&connect_timeout={seconds}&keepalives_idle={seconds}&keepalives_interval={seconds}\
             &keepalives_retries=3&tcp_user_timeout=120&{}",
            parameters.join("&")
        );
        let mut config: Config = url.parse().map_err(|_| malformed())?;
        if config.get_hosts().is_empty() {
            return Err(malformed());
        }
        if let (None, Some(user)) = (
            config.get_user(),
            variable("PGUSER").or_else(|| variable("USER")),
        ) {
            config.user(user);
        }
        if let (None, Some(database)) = (config.get_dbname(), variable("PGDATABASE")) {
            config.dbname(database);
        }
        Ok(Self {
            config,
            tls,
            password_file,
        })
    }

    /// Reads the files of password and certificates each time, so that they can be replaced while a follower runs.
    pub(super) async fn connect(&self) -> Result<Client, Stop> {
        let mut config = self.config.clone();
        if let Some(file) = &self.password_file {
            let text = input::text_file(file).map_err(|error| unusable(file, error))?;
            config.password(text.trim_end_matches(['\r', '\n']));
        } else if config.get_password().is_none()
            && let Some(password) = variable("PGPASSWORD").or_else(|| self.stored_password())
        {
            config.password(password);
        }
        let (mode, tls) = tls::settings(&self.tls)?;
        // The library's timeout does not cover the handshake.
        let each = *config.get_connect_timeout().unwrap_or(&PATIENCE);
        let patience = each.saturating_mul(config.get_hosts().len() as u32 + 1);
        let (client, connection) =
            tokio::time::timeout(patience, config.ssl_mode(mode).connect(tls))
                .await
                .map_err(|_| Stop::Transient(format!("{self} does not answer")))?
                .map_err(|error| Stop::of(&self.to_string(), &error))?;
        tokio::spawn(connection);
        client.batch_execute(SETTINGS).await?;
        Ok(client)
    }

    /// Host, port, database and user.
    fn parts(&self) -> [String; 4] {
        let config = &self.config;
        let host = match &config.get_hosts()[0] {
            Host::Tcp(name) => name.clone(),
            Host::Unix(directory) => directory.display().to_string(),
        };
        let port = config.get_ports().first().unwrap_or(&5432);
        let user = config.get_user().unwrap_or_default();
        [
            host,
            port.to_string(),
            config.get_dbname().unwrap_or(user).into(),
            user.into(),
        ]
    }

    fn stored_password(&self) -> Option<String> {
        let default = || Some(Path::new(&variable("HOME")?).join(".pgpass"));
        let file = variable("PGPASSFILE").map(PathBuf::from).or_else(default)?;
        password_in(&input::text_file(&file).ok()?, &self.parts())
    }
}

impl fmt::Display for Server {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [host, port, database, _] = self.parts();
        write!(formatter, "PostgreSQL at {host}:{port}/{database}")
    }
}

fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

/// The password of the first line `HOST:PORT:DATABASE:USER:PASSWORD` that matches.
fn password_in(pgpass: &str, wanted: &[String; 4]) -> Option<String> {
    pgpass.lines().find_map(|line| {
        let (mut fields, mut characters) = (vec![String::new()], line.chars());
        while let Some(character) = characters.next() {
            match character {
                ':' => fields.push(String::new()),
                '\\' => fields.last_mut()?.extend(characters.next()),
                _ => fields.last_mut()?.push(character),
            }
        }
        let matches = fields
            .iter()
            .zip(wanted)
            .all(|(field, wanted)| field == "*" || field == wanted);
        fields.into_iter().nth(4).filter(|_| matches)
    })
}
