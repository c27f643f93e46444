//! Reads the issuers of end users, for `hostd` and `hostd dev`.

use std::collections::BTreeMap;

use hostd_jwt::{KeySource, Provider, Settings};
use serde::{Deserialize, Deserializer};

use super::error::ConfigError;

/// Reads and checks `--jwt-issuer`, `--jwt-audience`, `--jwt-keys` and `--jwt-claim`.
pub(crate) fn issuer(
    issuer: Option<String>,
    audience: Option<String>,
    keys: Option<String>,
    claims: Vec<String>,
) -> Result<Option<Settings>, ConfigError> {
    let Some(issuer) = issuer else {
        let flag = match (audience, keys) {
            (Some(_), _) => "--jwt-audience",
            (_, Some(_)) => "--jwt-keys",
            _ if claims.is_empty() => return Ok(None),
            _ => "--jwt-claim",
        };
        let detail = "needs --jwt-issuer, the claim iss of the tokens, such as https://login.example.com. It does not apply \
             to a --jwt-provider, which has its own audience=, keys= and claim=";
        return Err(ConfigError::flag(flag, detail));
    };
    let Some(audience) = audience else {
        let detail = "needs --jwt-audience, the claim aud of the tokens. Without it, the issuer's tokens for any other \
                      application would be accepted. For tokens without aud, use --jwt-provider issuer=ISSUER,client=CLIENT";
        return Err(ConfigError::flag("--jwt-issuer", detail));
    };
    let keys = key_source(keys);
    let settings = Settings {
        issuer,
        audience,
        keys,
        claims,
    };
    settings.check()?;
    Ok(Some(settings))
}

fn key_source(keys: Option<String>) -> KeySource {
    match keys {
        None => KeySource::Discovery,
        Some(url) if url.contains("://") => KeySource::Url(url),
        Some(path) => KeySource::File(path.into()),
    }
}

/// One `--jwt-provider`, as it was written.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(untagged)]
pub(crate) enum ProviderOption {
    /// `KEY=VALUE,KEY=VALUE`
    Text(String),
    /// A table of the configuration file.
    Table(BTreeMap<String, OneOrMany<String>>),
}

/// A list of the configuration file, which needs no brackets for one item.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(
    untagged,
    expecting = "each value of a provider is a text in quotes, or a list of them"
)]
pub(crate) enum OneOrMany<T> {
    One(T),
    Many(Vec<T>),
}

impl<T> OneOrMany<T> {
    fn into_vec(self) -> Vec<T> {
        match self {
            Self::One(one) => vec![one],
            Self::Many(many) => many,
        }
    }
}

impl From<String> for ProviderOption {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl ProviderOption {
    /// Reads the key `jwt-provider` of the configuration file.
    pub(crate) fn list<'de, D: Deserializer<'de>>(file: D) -> Result<Vec<Self>, D::Error> {
        OneOrMany::deserialize(file).map(OneOrMany::into_vec)
    }

    /// The values of each key. No error quotes a value: the URL of keys can have a secret.
    fn into_values(self) -> Result<BTreeMap<String, Vec<String>>, String> {
        let mut values = BTreeMap::<String, Vec<String>>::new();
        match self {
            Self::Table(table) => {
                values.extend(table.into_iter().map(|(key, it)| (key, it.into_vec())));
            }
            Self::Text(text) => {
                for pair in text.split(',') {
                    let (key, value) = pair.split_once('=').ok_or(
                        "write KEY=VALUE,KEY=VALUE, and repeat a key for a list: issuer=https://login.example.com,audience=a,audience=b",
                    )?;
                    let list = values.entry(key.trim().to_owned()).or_default();
                    list.push(value.trim().to_owned());
                }
            }
        }
        Ok(values)
    }

    fn into_provider(self) -> Result<Provider, String> {
        let mut values = self.into_values()?;
        let [name, issuer, audiences, clients, keys, claims] =
            PROVIDER_KEYS.map(|key| values.remove(key).unwrap_or_default());
        if let Some(key) = values.keys().next() {
            let (key, known) = (key.escape_debug(), PROVIDER_KEYS.join(", "));
            return Err(format!("'{key}' is none of its keys: {known}"));
        }
        let single = |key: &str, mut values: Vec<String>| match values.len() {
            0 | 1 => Ok(values.pop()),
            _ => Err(format!(
                "{key} is given twice; repeat --jwt-provider for each provider, or put ';' between them"
            )),
        };
        let issuer = single("issuer", issuer)?;
        let mut provider =
            Provider::new(issuer.ok_or("needs issuer=ISSUER, the claim iss of the tokens")?);
        provider.name = single("name", name)?;
        provider.keys = key_source(single("keys", keys)?);
        (provider.audiences, provider.clients, provider.claims) = (audiences, clients, claims);
        Ok(provider)
    }
}

pub(super) const PROVIDER_FLAG: &str = "--jwt-provider";
pub(crate) const PROVIDER_KEYS: [&str; 6] =
    ["name", "issuer", "audience", "client", "keys", "claim"];

/// Advice for an option that is given several values, if `--jwt-provider` takes them.
pub(crate) fn advice_for_several(option: &str) -> Option<&'static str> {
    matches!(option, "jwt-issuer" | "jwt-audience" | "jwt-keys").then_some(
        "for several issuers or audiences, give each issuer a --jwt-provider (jwt-provider in a file), such as \
         issuer=ISSUER,audience=A,audience=B",
    )
}

/// Reads `--jwt-provider`.
pub(crate) fn providers(options: Vec<ProviderOption>) -> Result<Vec<Provider>, ConfigError> {
    let all: Result<_, String> = options
        .into_iter()
        .map(ProviderOption::into_provider)
        .collect();
    all.map_err(|detail| ConfigError::flag(PROVIDER_FLAG, detail))
}
