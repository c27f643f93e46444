//! Checks the settings of an endpoint.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use super::http::{HEADER_BYTES_MAX, HEADERS_MAX, RESPONSE_BYTES_MAX, check_header, header_bytes};
use super::path::check_path;
use super::{Endpoint, shown};

/// Endpoints that a cluster can have.
pub const ENDPOINTS_MAX: usize = 256;

/// URLs of one endpoint.
pub const URLS_MAX: usize = 16;

/// Size of [`Endpoint::ca`].
pub const CA_BYTES_MAX: usize = 32 << 10;

/// The highest [`Endpoint::concurrency`].
pub const CONCURRENCY_MAX: u32 = 4_096;

const URL_BYTES_MAX: usize = 1 << 10;
const PLUGINS_MAX: usize = 64;
const HOUR_MS: u64 = 3_600_000;

/// Parts of the names of headers that usually carry a credential.
const CREDENTIALS: [&str; 7] = [
    "api-key",
    "apikey",
    "authorization",
    "cookie",
    "password",
    "secret",
    "token",
];

pub(super) fn is_credential(name: &str) -> bool {
    let name = name.replace('_', "-");
    CREDENTIALS.iter().any(|part| name.contains(part))
}

impl Endpoint {
    /// Checks all settings, as the cluster does before it takes them.
    ///
    /// # Errors
    /// What is wrong, with the flag of `hostctl endpoint add`. It quotes no URL and no header's value.
    pub fn check(&self) -> Result<(), String> {
        check_name("an endpoint", &self.name)?;
        if !(1..=URLS_MAX).contains(&self.urls.len()) {
            return Err(format!("an endpoint needs 1 to {URLS_MAX} URLs"));
        }
        self.urls.iter().try_for_each(|url| check_url(url))?;
        if self.plugins.len() > PLUGINS_MAX {
            return Err(format!("an endpoint can be for {PLUGINS_MAX} plugins"));
        }
        let mut plugins = self.plugins.iter();
        plugins.try_for_each(|name| check_name("a plugin", name))?;
        self.check_headers()?;
        self.check_files()?;
        self.check_numbers()
    }

    fn check_headers(&self) -> Result<(), String> {
        let all = || self.headers.iter().chain(&self.secret_headers);
        if all().count() > HEADERS_MAX || all().map(header_bytes).sum::<usize>() > HEADER_BYTES_MAX
        {
            return Err(format!(
                "an endpoint can have {HEADERS_MAX} headers, of {HEADER_BYTES_MAX} bytes together"
            ));
        }
        let mut names = BTreeSet::new();
        for (name, value) in all() {
            check_header(name, value)?;
            if !names.insert(name) {
                return Err(format!("the header '{}' is given twice", shown(name)));
            }
        }
        match self.headers.iter().find(|(name, _)| is_credential(name)) {
            None => Ok(()),
            Some((name, _)) => Err(format!(
                "the value of the header '{0}' would be in the log and in snapshots; put it into a file in \
                 each node's --endpoint-secrets directory, and use --secret-header {0}=FILE",
                shown(name)
            )),
        }
    }

    fn check_files(&self) -> Result<(), String> {
        let headers = self.secret_headers.iter();
        let mut files = headers
            .map(|(_, file)| ("--secret-header", Some(file)))
            .chain([
                ("--sign-with", self.signing_secret.as_ref()),
                ("--client-certificate", self.client_certificate.as_ref()),
            ]);
        // The name is not quoted: it may be the secret itself.
        if let Some((flag, _)) = files.find(|(_, file)| file.is_some_and(|it| !is_file_name(it))) {
            return Err(format!(
                "{flag} takes the name of a file in each node's --endpoint-secrets directory: letters, digits, \
                 '-', '_' and '.', but no '/' and no '.' at the start"
            ));
        }
        match &self.ca {
            Some(ca) if ca.len() > CA_BYTES_MAX => Err(format!(
                "--ca can have {CA_BYTES_MAX} bytes; give only the CAs of this endpoint"
            )),
            Some(ca) if ca.contains("PRIVATE KEY") => Err(
                "--ca has a private key, which would be in the log; give only certificates".into(),
            ),
            Some(ca) if !ca.contains("-----BEGIN CERTIFICATE-----") => {
                Err("--ca has no certificate in PEM".into())
            }
            _ => Ok(()),
        }
    }

    fn check_numbers(&self) -> Result<(), String> {
        let concurrency = 1..=CONCURRENCY_MAX.into();
        within("--concurrency", self.concurrency.into(), concurrency, "")?;
        within("--attempt-timeout", self.timeout_ms, 1..=HOUR_MS, " ms")?;
        let attempts = self.attempts_max.unwrap_or(1).into();
        within("--attempts", attempts, 1..=u32::MAX.into(), "")?;
        let year = 0..=366 * 24 * HOUR_MS;
        within("--retry-for", self.retry_for_ms, year, " ms")?;
        let day = 1..=24 * HOUR_MS;
        within("--max-backoff", self.backoff_ms_max, day, " ms")?;
        let response = 0..=RESPONSE_BYTES_MAX as u64;
        within(
            "--max-response",
            self.response_bytes_max,
            response,
            " bytes",
        )?;
        within("--max-backlog", self.backlog_max, 1..=1 << 40, "")?;
        let bytes = self.backlog_bytes_max;
        within("--max-backlog-size", bytes, 1..=1 << 50, " bytes")
    }
}

/// Whether this names a file in a directory, and nothing outside of it.
pub fn is_file_name(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=255).contains(&name.len()) && !name.starts_with('.') && name.bytes().all(is_plain)
}

/// The scheme, host and port of a URL. Some services have a secret in the path.
pub fn origin(url: &str) -> &str {
    let third_slash = url.match_indices('/').nth(2);
    third_slash.map_or(url, |(at, _)| &url[..at])
}

fn check_name(what: &str, name: &str) -> Result<(), String> {
    let is_plain = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_');
    let begins_well = name.starts_with(|first: char| first.is_ascii_lowercase());
    if begins_well && name.len() <= 64 && name.bytes().all(is_plain) {
        return Ok(());
    }
    Err(format!(
        "'{}' cannot be the name of {what}: use up to 64 lowercase letters, digits, '-' and '_', and begin \
         with a letter",
        shown(name)
    ))
}

pub(super) fn check_url(url: &str) -> Result<(), String> {
    if url.len() > URL_BYTES_MAX {
        return Err(format!("a URL can have {URL_BYTES_MAX} bytes"));
    }
    let rest = url.strip_prefix("https://");
    let Some(rest) = rest.or_else(|| url.strip_prefix("http://")) else {
        return Err("a URL must begin with https:// or http://".into());
    };
    if rest.contains(['?', '#']) {
        return Err("an endpoint's URL cannot have a query or a fragment".into());
    }
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    if authority.contains('@') {
        return Err(
            "a URL cannot have a user or a password; use --secret-header authorization=FILE".into(),
        );
    }
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !authority.ends_with(']') => (host, Some(port)),
        _ => (authority, None),
    };
    if !is_host(host) {
        return Err("a URL needs a host name in ASCII, or an IP address (IPv6 in brackets)".into());
    }
    if !port.is_none_or(is_port) {
        return Err("a URL's port must be a number from 1 to 65535".into());
    }
    check_path(path).map_err(|why| format!("a URL's path {why}"))
}

fn is_host(host: &str) -> bool {
    if let Some(address) = host.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
        let is_allowed = |byte: u8| byte.is_ascii_hexdigit() || b":.".contains(&byte);
        return address.matches(':').count() >= 2 && address.bytes().all(is_allowed);
    }
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let mut labels = host.strip_suffix('.').unwrap_or(host).split('.');
    labels.all(|label| !label.is_empty() && label.bytes().all(is_allowed))
}

fn is_port(port: &str) -> bool {
    !port.starts_with('+') && port.parse::<u16>().is_ok_and(|port| port > 0)
}

fn within(flag: &str, value: u64, range: RangeInclusive<u64>, unit: &str) -> Result<(), String> {
    if range.contains(&value) {
        return Ok(());
    }
    let (min, max) = range.into_inner();
    Err(format!(
        "{flag} must be between {min} and {max}{unit}, not {value}"
    ))
}
