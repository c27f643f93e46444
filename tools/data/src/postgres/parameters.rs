//! Collects a connection's parameters as `psql` does: from the URL, then its service file, then the environment.
//!
//! The rules are those of the chapter "libpq" in PostgreSQL's manual. The parser of `tokio_postgres` has others: it adds a
//! `host` or `port` to the earlier ones. No message has any part of a password.

use std::collections::BTreeMap;
use std::env;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};

use percent_encoding::percent_decode_str;

use crate::DataError;
use crate::input;
use crate::input::unusable;

/// The supported values of a parameter.
type Values = Option<&'static [&'static str]>;
const ANY: Values = None;
const UNSUPPORTED: Values = Some(&[]);

/// Each parameter's name, variable and values.
#[rustfmt::skip]
const KNOWN: &[(&str, &str, Values)] = &[
    ("host", "PGHOST", ANY),
    ("hostaddr", "PGHOSTADDR", ANY),
    ("port", "PGPORT", ANY),
    ("dbname", "PGDATABASE", ANY),
    ("user", "PGUSER", ANY),
    ("password", "PGPASSWORD", ANY),
    ("passfile", "PGPASSFILE", ANY),
    ("service", "PGSERVICE", ANY),
    ("options", "PGOPTIONS", ANY),
    ("application_name", "PGAPPNAME", ANY),
    ("connect_timeout", "PGCONNECT_TIMEOUT", ANY),
    ("tcp_user_timeout", "", ANY),
    ("keepalives", "", ANY),
    ("keepalives_idle", "", ANY),
    ("keepalives_interval", "", ANY),
    ("keepalives_count", "", ANY),
    ("target_session_attrs", "PGTARGETSESSIONATTRS", Some(&["any", "read-write", "primary"])),
    ("load_balance_hosts", "PGLOADBALANCEHOSTS", Some(&["disable", "random"])),
    ("channel_binding", "PGCHANNELBINDING", Some(&["disable", "prefer", "require"])),
    ("sslmode", "PGSSLMODE", Some(&["disable", "allow", "prefer", "require", "verify-ca", "verify-full"])),
    ("sslnegotiation", "PGSSLNEGOTIATION", Some(&["postgres", "direct"])),
    ("sslrootcert", "PGSSLROOTCERT", ANY),
    ("sslcert", "PGSSLCERT", ANY),
    ("sslkey", "PGSSLKEY", ANY),
    // These values ask for what hostctl does anyway.
    ("client_encoding", "", Some(&["UTF8", "utf8", "UTF-8", "utf-8", "auto"])),
    ("gssencmode", "PGGSSENCMODE", Some(&["disable", "prefer"])),
    ("requiressl", "PGREQUIRESSL", Some(&["0"])),
    ("sslcertmode", "PGSSLCERTMODE", Some(&["allow"])),
    ("sslcompression", "", Some(&["0"])),
    ("sslsni", "PGSSLSNI", Some(&["1"])),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION", Some(&["TLSv1", "TLSv1.1", "TLSv1.2"])),
    ("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION", Some(&["TLSv1.3"])),
    ("min_protocol_version", "PGMINPROTOCOLVERSION", Some(&["3.0"])),
    // To ignore these variables would skip a check of the server.
    ("require_auth", "PGREQUIREAUTH", UNSUPPORTED),
    ("requirepeer", "PGREQUIREPEER", UNSUPPORTED),
    ("sslcrl", "PGSSLCRL", UNSUPPORTED),
    ("sslcrldir", "PGSSLCRLDIR", UNSUPPORTED),
];

/// The values by name. All but the password are UTF-8. An empty one selects the default, whatever later sources say.
pub(super) struct Parameters(BTreeMap<&'static str, Vec<u8>>);

impl Parameters {
    pub(super) fn read(url: &str) -> Result<Self, DataError> {
        let mut all = Self(BTreeMap::new());
        // Within the URL, the last value counts.
        for (name, value) in split(url)?.into_iter().rev() {
            all.add(&name, percent_decode_str(&value).collect(), "the URL")?;
        }
        let service = all.get("service").map(str::to_owned);
        if let Some(service) = service.or_else(|| variable("PGSERVICE")) {
            all.add_service(&service)?;
        }
        for (name, variable, _) in KNOWN {
            if let Some(value) = env::var_os(variable).filter(|it| !it.is_empty()) {
                all.add(name, value.into_vec(), variable)?;
            }
        }
        Ok(all)
    }

    pub(super) fn bytes(&self, name: &str) -> Option<&[u8]> {
        let value = self.0.get(name)?;
        (!value.is_empty()).then_some(value)
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        str::from_utf8(self.bytes(name)?).ok()
    }

    /// A number, or `None` if it is not positive, which switches the setting off.
    pub(super) fn positive(&self, name: &str, default: i32) -> Result<Option<u32>, DataError> {
        let number = self.get(name).map_or(Ok(default), |it| it.trim().parse());
        let number = number.map_err(|_| {
            DataError::Usage(format!("write {name} as a whole number without a unit"))
        })?;
        Ok((number > 0).then_some(number.cast_unsigned()))
    }

    /// Sets a parameter unless it is set.
    fn add(&mut self, name: &str, value: Vec<u8>, source: &str) -> Result<(), DataError> {
        let refuse = |why: &str| Err(DataError::Usage(format!("{name} in {source} {why}")));
        let unsupported =
            "is not supported; remove it (docs/reference/postgresql.md lists the parameters)";
        let Some(&(name, _, values)) = KNOWN.iter().find(|it| it.0 == name) else {
            return refuse(unsupported);
        };
        if self.0.contains_key(name) {
            return Ok(());
        }
        match (str::from_utf8(&value), values) {
            (Err(_), _) if name != "password" => return refuse("must be UTF-8"),
            (_, Some([])) => return refuse(unsupported),
            (Ok(text), Some(values)) if !values.contains(&text) => {
                return refuse(&format!("must be one of: {}", values.join(", ")));
            }
            _ => {}
        }
        self.0.insert(name, value);
        Ok(())
    }

    fn add_service(&mut self, service: &str) -> Result<(), DataError> {
        let own = variable("PGSERVICEFILE").map(PathBuf::from);
        let shared = variable("PGSYSCONFDIR").map(|it| Path::new(&it).join("pg_service.conf"));
        let files = [
            own.or_else(|| in_home(".pg_service.conf")),
            shared.filter(|file| file.exists()),
        ];
        for file in files.into_iter().flatten() {
            let text = input::text_file(&file).map_err(|error| unusable(&file, error))?;
            let mut lines = (1..).zip(text.lines().map(str::trim_ascii));
            if !lines.any(|(_, line)| line.starts_with(&format!("[{service}]"))) {
                continue;
            }
            for (number, line) in lines.take_while(|(_, line)| !line.starts_with('[')) {
                let source = format!("line {number} of {}", file.display());
                match line.split_once('=') {
                    _ if line.is_empty() || line.starts_with('#') => {}
                    Some((name, value)) if name != "service" && !name.contains([' ', ':']) => {
                        self.add(name, value.into(), &source)?;
                    }
                    _ => {
                        return Err(DataError::Usage(format!(
                            "{source} must be NAME=VALUE without spaces around =, and cannot name another service"
                        )));
                    }
                }
            }
            return Ok(());
        }
        Err(DataError::Usage(format!(
            "the service {service} was not found; set PGSERVICEFILE to the file that defines it"
        )))
    }
}

/// The names and the percent-encoded values in a URL, in their order.
fn split(url: &str) -> Result<Vec<(String, String)>, DataError> {
    let malformed = || {
        DataError::Usage(
            "write --to as postgres://USER@HOST:PORT/DATABASE?NAME=VALUE&NAME=VALUE, with %40 for @, %2F for /, %3F for ? and \
             %26 for & in a password or a name, and only parameters that docs/reference/postgresql.md lists".into(),
        )
    };
    let (_, rest) = url.split_once("://").ok_or_else(malformed)?;
    let (address, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (login, place) = address.rsplit_once('@').unwrap_or(("", address));
    // A part of such a password would be taken for the host.
    if login.contains(['@', '/']) || (query.contains('@') && !place.contains('/')) {
        return Err(malformed());
    }
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let (servers, database) = place.split_once('/').unwrap_or((place, ""));
    let servers = servers.split(',').map(|it| match it.strip_prefix('[') {
        Some(ipv6) => ipv6
            .split_once("]:")
            .or(ipv6.strip_suffix(']').zip(Some(""))),
        None => Some(it.split_once(':').unwrap_or((it, ""))),
    });
    let (hosts, ports): (Vec<_>, Vec<_>) = servers.collect::<Option<_>>().ok_or_else(malformed)?;
    let (hosts, ports) = (hosts.join(","), ports.join(","));
    let mut pairs: Vec<(String, String)> = ["user", "password", "host", "port", "dbname"]
        .into_iter()
        .zip([user, password, &hosts, &ports, database])
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| (name.into(), value.into()))
        .collect();
    let mut may_be_password = query.contains('@');
    for pair in query.split_terminator('&') {
        let (name, value) = pair.split_once('=').ok_or_else(malformed)?;
        let name = percent_decode_str(name).decode_utf8_lossy();
        let (name, value) = match (&*name, value) {
            ("ssl", "true") => ("sslmode", "require"),
            ("keepalives_retries", _) => ("keepalives_count", value),
            pair => pair,
        };
        if may_be_password && !KNOWN.iter().any(|it| it.0 == name) {
            return Err(malformed());
        }
        may_be_password |= name == "password";
        pairs.push((name.into(), value.into()));
    }
    Ok(pairs)
}

fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

/// A file in the user's home directory, if it exists.
pub(super) fn in_home(name: &str) -> Option<PathBuf> {
    Some(env::home_dir()?.join(name)).filter(|file| file.exists())
}
