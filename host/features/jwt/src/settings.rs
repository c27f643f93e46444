//! Whose tokens a node accepts, and where their keys are.

use std::net::IpAddr;
use std::path::PathBuf;

use hyper::Uri;
use thiserror::Error;

/// The short form of a [provider](crate::Provider) that has one audience and no name. All nodes of a cluster need the same settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The claim `iss` of every token, character for character.
    pub issuer: String,
    /// What the claim `aud` must be or contain.
    pub audience: String,
    /// Where the issuer's public keys are.
    pub keys: KeySource,
    /// The claims that plugins see.
    pub claims: Vec<String>,
}

/// Where public keys come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeySource {
    /// From the URL that the issuer names in its `/.well-known/openid-configuration`.
    Discovery,
    /// A JSON Web Key Set at this URL.
    Url(String),
    /// A JSON Web Key Set in this file.
    File(PathBuf),
}

/// A setting that is wrong.
#[derive(Debug, Error)]
#[error("{flag}: {detail}")]
pub struct SettingsError {
    /// Its flag.
    pub flag: &'static str,
    /// What is wrong, and what to do.
    pub detail: String,
}

impl Settings {
    /// Keys by discovery, and no claims.
    pub fn new(issuer: impl Into<String>, audience: impl Into<String>) -> Self {
        Self {
            issuer: issuer.into(),
            audience: audience.into(),
            keys: KeySource::Discovery,
            claims: Vec::new(),
        }
    }
}

/// Checks that nobody on the network can replace the keys from this URL. The error does not quote it.
pub(crate) fn check_url(url: &str) -> Result<(), &'static str> {
    let uri: Uri = url.parse().map_err(|_| "is not a URL")?;
    let (Some(scheme), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
        return Err("is not a URL that begins with https://");
    };
    if authority.as_str().contains('@') {
        return Err("must not have a user name or password");
    }
    let host = authority.host().trim_matches(['[', ']']);
    let is_loopback = host.eq_ignore_ascii_case("localhost")
        || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    match scheme {
        "https" if url.starts_with("https://") => Ok(()),
        "http" if is_loopback => Ok(()),
        _ => Err("must begin with https://; http:// is only for localhost"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_come_over_https_or_from_this_machine() {
        for url in [
            "https://login.example/keys?tenant=1",
            "http://localhost:8080",
            "http://127.0.0.1/",
            "http://[::1]:1/keys",
        ] {
            assert_eq!(check_url(url), Ok(()), "{url}");
        }
        for url in [
            "http://login.example",
            "http://localhost.example",
            "http://localhost@login.example",
            "https://ann:word@login.example",
            "ftp://localhost",
            "login.example",
            "",
        ] {
            assert!(check_url(url).is_err(), "{url}");
        }
    }
}
