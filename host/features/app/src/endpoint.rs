//! `[endpoints.NAME]`, whose keys are the options of `hostctl endpoint add`, and the checks that both share.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use hostd_protocol::outbox::{self, EndpointOptions, Header};

use crate::error::{Error, Place};
use crate::secret::{self, Secret};
use crate::tree::{DEV, Node};

/// The keys that lead to a service, or that log in to it.
pub(crate) const KEYS_OF_SERVICE: [&str; 12] = [
    "url",
    "secret-header",
    "sign-with",
    "ca",
    "client-certificate",
    EndpointOptions::SECRET_URL,
    EndpointOptions::OAUTH_TOKEN_URL,
    EndpointOptions::OAUTH_CLIENT_ID,
    EndpointOptions::OAUTH_SECRET_FILE,
    EndpointOptions::OAUTH_AUTH,
    EndpointOptions::OAUTH_SCOPE,
    EndpointOptions::OAUTH_AUDIENCE,
];

const OTHER_KEYS: [&str; 12] = [
    "plugin",
    "header",
    EndpointOptions::IDEMPOTENCY_HEADER,
    EndpointOptions::RATE,
    "concurrency",
    "attempt-timeout",
    "attempts",
    "retry-for",
    "max-backoff",
    "max-response",
    "max-backlog",
    "max-backlog-size",
];

/// Stands for a URL that is not known. The domain never resolves (RFC 6761).
const NO_URL: &str = "https://unset.invalid";

/// What the secret follows in the URLs of well-known webhooks.
const BEFORE_SECRETS: [&str; 6] = [
    "//hooks.slack.com/services/",
    "//hooks.slack.com/triggers/",
    "//discord.com/api/webhooks/",
    ".webhook.office.com/webhookb2/",
    "//api.telegram.org/bot",
    "//hooks.zapier.com/hooks/catch/",
];

/// A declared endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The name that plugins use.
    pub name: String,
    /// Where it is declared.
    pub place: Place,
    /// All settings but `ca` and a URL from a variable or a file.
    settings: outbox::Endpoint,
    options: EndpointOptions,
    pub(crate) hidden_url: Option<Secret>,
    ca: Option<(PathBuf, Place)>,
}

impl Endpoint {
    pub(crate) fn parse(node: &Node, environment: Option<&str>) -> Result<Self, Error> {
        node.check_keys(&[KEYS_OF_SERVICE, OTHER_KEYS].concat())?;
        let mut endpoint = Self {
            name: node.key.clone(),
            place: node.place.clone(),
            settings: outbox::Endpoint::new(&node.key, vec![NO_URL.to_owned()]),
            options: EndpointOptions::default(),
            hidden_url: None,
            ca: None,
        };
        // A check after each key finds the line of the first wrong one.
        check(&endpoint.settings, &endpoint.options).map_err(|why| refusal(&node.place, &why))?;
        for entry in node.entries()? {
            endpoint.set(entry)?;
            let checked = check(&endpoint.settings, &EndpointOptions::default());
            checked.map_err(|why| refusal(&entry.place, &why))?;
        }
        check(&endpoint.settings, &endpoint.options).map_err(|why| {
            let named = why
                .strip_prefix("--")
                .and_then(|it| it.split([':', ' ']).next());
            let entry = named.and_then(|key| node.get(key));
            refusal(&entry.unwrap_or(node).place, &why)
        })?;
        if node.get("url").is_none() && environment != Some(DEV) {
            return Err(node.lacks("url", environment));
        }
        if endpoint.settings.plugins.is_empty() {
            return Err(node.lacks("plugin", environment));
        }
        Ok(endpoint)
    }

    fn set(&mut self, node: &Node) -> Result<(), Error> {
        let settings = &mut self.settings;
        let count = || u32::try_from(node.size()?).map_err(|_| node.error("is too large"));
        match node.key.as_str() {
            "url" if node.entries().is_ok() => self.hidden_url = Some(Secret::parse(node)?),
            "url" => settings.urls = node.texts()?,
            "plugin" => settings.plugins = node.texts()?.into_iter().collect(),
            "header" => settings.headers = headers(node)?,
            "secret-header" => settings.secret_headers = headers(node)?,
            "sign-with" => {
                let file = file_on_nodes(node)?;
                check_signing_file(&file).map_err(|why| refusal(&node.place, &why))?;
                settings.signing_secret = Some(file);
            }
            "client-certificate" => settings.client_certificate = Some(file_on_nodes(node)?),
            "ca" => {
                self.ca = Some((
                    node.place.directory().join(node.text()?),
                    node.place.clone(),
                ));
            }
            "concurrency" => settings.concurrency = count()?,
            "attempts" => settings.attempts_max = Some(count()?),
            "attempt-timeout" => settings.timeout_ms = milliseconds(node)?,
            "retry-for" => settings.retry_for_ms = milliseconds(node)?,
            "max-backoff" => settings.backoff_ms_max = milliseconds(node)?,
            "max-response" => settings.response_bytes_max = node.size()?,
            "max-backlog" => settings.backlog_max = node.size()?,
            "max-backlog-size" => settings.backlog_bytes_max = node.size()?,
            key => {
                let value = option(node)?;
                self.options = self.options.iter().chain([(key, &*value)]).collect();
            }
        }
        if settings.urls.iter().any(|url| has_secret_path(url)) {
            return Err(node.error(SECRET_PATH));
        }
        Ok(())
    }

    /// Whether it has a URL. Only in the environment `dev` can it lack one, and then nothing must be sent.
    pub fn has_url(&self) -> bool {
        self.has_hidden_url() || self.settings.urls != [NO_URL]
    }

    /// Whether its URL comes from a variable or a file, and so must not be printed.
    pub fn has_hidden_url(&self) -> bool {
        self.hidden_url.is_some()
    }

    /// The checked settings for a cluster. A hidden URL is read now, and `read_ca` makes PEM of the file that `ca` names.
    pub fn resolve(
        &self,
        read_ca: impl FnOnce(&Path) -> Result<String, String>,
    ) -> Result<(outbox::Endpoint, EndpointOptions), Error> {
        let mut settings = self.settings.clone();
        if let Some(url) = &self.hidden_url {
            settings.urls = vec![url.read()?];
            let checked = check(&settings, &self.options);
            checked.map_err(|why| url.error(&format!("is no valid URL: {}", with_keys(&why))))?;
            if has_secret_path(&settings.urls[0]) {
                return Err(url.error(SECRET_PATH));
            }
        }
        if let Some((path, place)) = &self.ca {
            settings.ca = Some(read_ca(path).map_err(|why| refusal(place, &why))?);
            settings.check().map_err(|why| refusal(place, &why))?;
        }
        Ok((settings, self.options.clone()))
    }

    /// The settings for a test, which sends nothing: no variable and no file is read.
    pub fn unresolved(&self) -> (&outbox::Endpoint, &EndpointOptions) {
        (&self.settings, &self.options)
    }
}

const SECRET_PATH: &str =
    "seems to have a secret, which would be in the cluster's log; use `secret-url`";

/// Reads a CA that is in PEM already, for [`Endpoint::resolve`].
pub fn read_pem(path: &Path) -> Result<String, String> {
    secret::read_text(path).map_err(|error| format!("{}: {error}", path.display()))
}

/// Neither the order of scopes nor the case of the header matters.
fn option(node: &Node) -> Result<String, Error> {
    Ok(match node.key.as_str() {
        EndpointOptions::SECRET_URL | EndpointOptions::OAUTH_SECRET_FILE => file_on_nodes(node)?,
        EndpointOptions::IDEMPOTENCY_HEADER => node.text()?.to_ascii_lowercase(),
        EndpointOptions::OAUTH_SCOPE => {
            let mut scopes = node.texts()?;
            scopes.sort();
            scopes.join(" ")
        }
        _ => node.text()?.to_owned(),
    })
}

fn headers(node: &Node) -> Result<Vec<Header>, Error> {
    let mut headers = Vec::new();
    for entry in node.entries()? {
        let value = match node.key.as_str() {
            "header" => entry.text()?.trim().to_owned(),
            _ => file_on_nodes(entry)?,
        };
        headers.push((entry.key.to_ascii_lowercase(), value));
    }
    headers.sort();
    Ok(headers)
}

fn file_on_nodes(node: &Node) -> Result<String, Error> {
    let name = node.text().map(str::to_owned);
    name.map_err(|_| {
        node.error(
            "takes the name of a file in each node's --endpoint-secrets directory, in quotes",
        )
    })
}

fn milliseconds(node: &Node) -> Result<u64, Error> {
    let time = node.text().ok().and_then(hostd_schema::parse_duration);
    let time = time.filter(|time| time.subsec_nanos() % 1_000_000 == 0);
    let ms = time.and_then(|time| u64::try_from(time.as_millis()).ok());
    ms.ok_or_else(|| {
        node.error("must be a time in whole milliseconds, such as \"500ms\", \"10s\" or \"1m\"")
    })
}

fn refusal(place: &Place, why: &str) -> Error {
    place.error(with_keys(why))
}

/// The checks name flags, and the file has keys.
fn with_keys(message: &str) -> String {
    let keys = KEYS_OF_SERVICE.iter().chain(&OTHER_KEYS);
    keys.fold(message.to_owned(), |text, key| {
        text.replace(&format!("--{key}"), key)
    })
}

/// Checks an endpoint as the cluster does, with advice for a URL that has a query.
///
/// # Errors
/// What is wrong, with the flag of `hostctl endpoint add`. It quotes no value that may be a secret.
pub fn check(endpoint: &outbox::Endpoint, options: &EndpointOptions) -> Result<(), String> {
    if endpoint.urls.iter().any(|url| url.contains('?')) {
        let message = "a URL's query often has a secret, so the cluster stores none: give the URL without it, put the whole URL \
                       into a file in each node's --endpoint-secrets directory, and add --secret-url FILE";
        return Err(message.to_owned());
    }
    options.check(endpoint)
}

/// Refuses a signing secret in the place of its file's name.
pub fn check_signing_file(name: &str) -> Result<(), String> {
    if name.starts_with("whsec_") {
        let message = "--sign-with takes the name of a file, not the secret: put the secret into a file in the directory of \
                       `hostd --endpoint-secrets`, on every node";
        return Err(message.to_owned());
    }
    Ok(())
}

/// A URL by which secrets would leave the node's machine without TLS.
pub fn exposes_secrets<'a>(
    endpoint: &'a outbox::Endpoint,
    options: &'a EndpointOptions,
) -> Option<&'a str> {
    let token_url = options.get(EndpointOptions::OAUTH_TOKEN_URL);
    let has_secrets = !endpoint.secret_headers.is_empty()
        || token_url.is_some()
        || options.get(EndpointOptions::SECRET_URL).is_some();
    let mut urls = endpoint.urls.iter().map(String::as_str).chain(token_url);
    urls.find(|url| has_secrets && is_plain_and_remote(url))
}

/// Whether this is the URL of a well-known webhook, with its secret.
pub fn has_secret_path(url: &str) -> bool {
    BEFORE_SECRETS
        .iter()
        .any(|start| url.contains(start) && !url.ends_with(start))
}

fn is_plain_and_remote(url: &str) -> bool {
    let Some(rest) = url.strip_prefix("http://") else {
        return false;
    };
    let host = match rest.strip_prefix('[') {
        Some(bracketed) => bracketed.split(']').next(),
        None => rest.split([':', '/', '?']).next(),
    };
    let host = host.unwrap_or_default();
    host != "localhost" && !host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_is_safe_only_on_loopback() {
        for (url, exposed) in [
            ("https://example.org", false),
            ("http://localhost:8080/a", false),
            ("http://127.0.0.1", false),
            ("http://[::1]:80", false),
            ("http://example.org/localhost", true),
            ("http://127.0.0.1.example.org", true),
            ("http://[2001:db8::1]", true),
        ] {
            assert_eq!(is_plain_and_remote(url), exposed, "{url}");
        }
    }
}
