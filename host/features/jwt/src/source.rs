//! Gets the text of the keys: from a file, from a URL, or by OpenID Connect Discovery 1.0. It must not know when.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hostd_protocol::text::{decode, one_line, shortened};
use serde::Deserialize;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::timeout;

use crate::keys::{DOCUMENT_BYTES_MAX, KeySet};
use crate::settings::{KeySource, check_url};

/// Gets the body at a URL, or says why not. It follows no redirect, and reads at most [`DOCUMENT_BYTES_MAX`].
pub type Fetch = Arc<dyn Fn(String) -> BoxFuture<'static, Result<Vec<u8>, String>> + Send + Sync>;

/// Time limit of one request.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";

/// The text of a key set, and its file or URL for messages.
pub(crate) struct Document {
    pub(crate) origin: String,
    pub(crate) text: String,
}

#[derive(Deserialize)]
struct Discovery {
    issuer: String,
    jwks_uri: String,
}

/// Checks a source without asking a server. The error has the flag of the wrong value.
pub(crate) fn check(issuer: &str, source: &KeySource) -> Result<(), (&'static str, String)> {
    let keys = |detail| ("--jwt-keys", detail);
    match source {
            KeySource::Discovery if issuer.ends_with(DISCOVERY_PATH) => {
                let detail = format!("write it without {DISCOVERY_PATH}, as the claim iss of the tokens");
                Err(("--jwt-issuer", detail))
            }
            KeySource::Discovery => check_url(issuer).map_err(|reason| {
                let detail = format!(
                    "the issuer {reason}. If it has no OIDC discovery, name its keys with --jwt-keys FILE|URL, or keys= in --jwt-provider"
                );
                ("--jwt-issuer", detail)
            }),
            KeySource::Url(url) => check_url(url).map_err(|reason| keys(format!("the URL {reason}"))),
            KeySource::File(path) => {
                let Document { origin, text } = read(path).map_err(keys)?;
                let checked = KeySet::parse(&text).and_then(|set| set.check());
                checked.map_err(|reason| keys(format!("{origin}: {reason}")))
            }
        }
}

/// The present keys. An error is a line for operators.
pub(crate) async fn load(
    issuer: &str,
    source: &KeySource,
    fetch: &Fetch,
) -> Result<Document, String> {
    match source {
        KeySource::Discovery => get(fetch, discover(issuer, fetch).await?).await,
        KeySource::Url(url) => get(fetch, url.clone()).await,
        // A simulator has one thread and must not get others.
        KeySource::File(path)
            if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread =>
        {
            read(path)
        }
        KeySource::File(path) => {
            let path = path.clone();
            let read = tokio::task::spawn_blocking(move || read(&path)).await;
            read.map_err(|error| error.to_string())?
        }
    }
}

/// The URL of the issuer's keys.
async fn discover(issuer: &str, fetch: &Fetch) -> Result<String, String> {
    let url = format!("{}{DISCOVERY_PATH}", issuer.trim_end_matches('/'));
    let Document { origin, text } = get(fetch, url).await?;
    let found: Discovery = serde_json::from_str(&text).map_err(|_| {
        format!("{origin}: it is not a discovery document with issuer and jwks_uri; check the issuer, or name its keys with --jwt-keys or keys=")
    })?;
    if found.issuer != issuer {
        return Err(format!(
            "{origin}: it names the issuer '{}', and --jwt-issuer or issuer= must be exactly that",
            shown(&found.issuer)
        ));
    }
    check_url(&found.jwks_uri).map_err(|reason| format!("{origin}: its jwks_uri {reason}"))?;
    // A provider elsewhere must not make the node ask the services of its own machine.
    if issuer.starts_with("https://") && !found.jwks_uri.starts_with("https://") {
        return Err(format!("{origin}: its jwks_uri must begin with https://"));
    }
    Ok(found.jwks_uri)
}

async fn get(fetch: &Fetch, url: String) -> Result<Document, String> {
    // A query can have an API key.
    let origin = shown(url.split('?').next().unwrap_or_default());
    let body = timeout(FETCH_TIMEOUT, fetch(url)).await;
    let body = body.unwrap_or_else(|_| Err(format!("no answer within {FETCH_TIMEOUT:?}")));
    document(origin, body)
}

fn read(path: &Path) -> Result<Document, String> {
    let bytes = hostd_files::read(path, DOCUMENT_BYTES_MAX).map_err(|error| error.to_string());
    document(path.display().to_string(), bytes)
}

fn document(origin: String, bytes: Result<Vec<u8>, String>) -> Result<Document, String> {
    match bytes.and_then(|bytes| decode(&bytes).map_err(|error| error.to_string())) {
        Ok(text) => Ok(Document { origin, text }),
        Err(reason) => Err(format!("{origin}: {reason}")),
    }
}

/// A provider's text, safe for the log.
fn shown(text: &str) -> String {
    shortened(&one_line(text), 200).into_owned()
}
