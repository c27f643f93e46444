//! The settings of an endpoint for which [`Endpoint`] has no field, and their checks.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::endpoint::{check_url, is_credential};
use super::http::{check_header, is_among};
use super::{Endpoint, Rate, check_path, is_file_name, shown};

/// The header with a request's idempotency key, unless [`EndpointOptions::IDEMPOTENCY_HEADER`] names another.
const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// Headers with another meaning. Not all that look like credentials are: some services call the key a token.
const NOT_FOR_KEYS: [&str; 8] = [
    "accept",
    "accept-",
    "api-key",
    "authorization",
    "content-",
    "cookie",
    "user-agent",
    "x-api-key",
];

const VALUE_BYTES_MAX: usize = 4 << 10;

/// Further settings of an endpoint, under the names of their flags in `hostctl endpoint add`. They contain no secret.
///
/// They are encoded as names with texts, so a program can list options that are newer than itself. A cluster refuses those
/// that it does not know.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndpointOptions(BTreeMap<String, String>);

impl EndpointOptions {
    /// The file with the whole URLs: a line for each of [`Endpoint::urls`], which it continues with a path or a query.
    pub const SECRET_URL: &str = "secret-url";
    /// The name of the header with the idempotency key, in lowercase.
    pub const IDEMPOTENCY_HEADER: &str = "idempotency-header";
    /// Where the leader gets access tokens, by OAuth2's client credentials grant.
    pub const OAUTH_TOKEN_URL: &str = "oauth-token-url";
    /// The client's id at the token service.
    pub const OAUTH_CLIENT_ID: &str = "oauth-client-id";
    /// The file with the client's secret.
    pub const OAUTH_SECRET_FILE: &str = "oauth-secret-file";
    /// How id and secret are sent: `basic` in a header, which is the default, or `post` in the body.
    pub const OAUTH_AUTH: &str = "oauth-auth";
    /// The scopes of the token, separated by spaces.
    pub const OAUTH_SCOPE: &str = "oauth-scope";
    /// The audience of the token.
    pub const OAUTH_AUDIENCE: &str = "oauth-audience";
    /// The rate limit, such as `100/s`, `600/m` or `40/10s`.
    pub const RATE: &str = "rate";

    /// The value of an option, if it is set.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Names and values, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (&**name, &**value))
    }

    /// Whether no option is set.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The name of the header with the idempotency key.
    pub fn idempotency_header(&self) -> &str {
        self.get(Self::IDEMPOTENCY_HEADER)
            .unwrap_or(IDEMPOTENCY_KEY)
    }

    /// The rate limit, if a valid one is set.
    pub fn rate(&self) -> Option<Rate> {
        Rate::parse(self.get(Self::RATE)?)
    }

    /// Checks an endpoint with these options, as the cluster does before it takes them.
    ///
    /// # Errors
    /// What is wrong, with the flag of `hostctl endpoint add`. It quotes no value that may be a secret.
    pub fn check(&self, endpoint: &Endpoint) -> Result<(), String> {
        self.check_in(endpoint, u32::MAX)
    }

    /// As [`check`](Self::check), for a cluster of this version.
    ///
    /// # Errors
    /// Also if that version lacks an option.
    pub fn check_in(&self, endpoint: &Endpoint, cluster_version: u32) -> Result<(), String> {
        endpoint.check()?;
        for (name, value) in self.iter() {
            check_option(name, value, cluster_version)
                .map_err(|why| format!("--{}: {why}", shown(name)))?;
        }
        let headers = endpoint.headers.iter().chain(&endpoint.secret_headers);
        let mut headers: Vec<&str> = headers.map(|(name, _)| name.as_str()).collect();
        if self.iter().any(|(name, _)| name.starts_with("oauth-")) {
            for needed in [
                Self::OAUTH_TOKEN_URL,
                Self::OAUTH_CLIENT_ID,
                Self::OAUTH_SECRET_FILE,
            ] {
                self.get(needed)
                    .ok_or_else(|| format!("OAuth2 also needs --{needed}"))?;
            }
            if headers.contains(&"authorization") {
                return Err(
                    "OAuth2 sets the header 'authorization'; leave out its --secret-header".into(),
                );
            }
        }
        if endpoint.signing_secret.is_some() {
            headers.extend(["webhook-signature", "webhook-timestamp"]);
        }
        let plain = |name: &str| name.replace(['_', '.'], "-");
        if headers
            .iter()
            .any(|name| plain(name) == plain(self.idempotency_header()))
        {
            return Err("--idempotency-header names a header that another option sets; leave out one of them".into());
        }
        Ok(())
    }
}

impl<N: Into<String>, V: Into<String>> FromIterator<(N, V)> for EndpointOptions {
    fn from_iter<I: IntoIterator<Item = (N, V)>>(options: I) -> Self {
        let options = options.into_iter();
        Self(
            options
                .map(|(name, value)| (name.into(), value.into()))
                .collect(),
        )
    }
}

/// This decides the outcomes of log entries, so a further option needs a new cluster version.
fn check_option(name: &str, value: &str, cluster_version: u32) -> Result<(), String> {
    let is_printable = value.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    if !is_printable || !(1..=VALUE_BYTES_MAX).contains(&value.len()) {
        return Err(format!(
            "it needs 1 to {VALUE_BYTES_MAX} characters of printable ASCII"
        ));
    }
    let require = |holds: bool, why: &str| holds.then_some(()).ok_or_else(|| why.to_owned());
    match name {
        EndpointOptions::SECRET_URL | EndpointOptions::OAUTH_SECRET_FILE => require(
            is_file_name(value),
            "it takes the name of a file in each node's --endpoint-secrets directory, not a path or the secret itself",
        ),
        EndpointOptions::IDEMPOTENCY_HEADER if is_among(value, &NOT_FOR_KEYS) => Err(
            "this header has another meaning; name the one in which the service expects the key, such as PayPal-Request-Id".into(),
        ),
        EndpointOptions::IDEMPOTENCY_HEADER if value != IDEMPOTENCY_KEY => check_header(value, ""),
        EndpointOptions::OAUTH_TOKEN_URL => check_token_url(value),
        EndpointOptions::RATE if cluster_version >= crate::cluster_version::VERSION_RATE_LIMITS => {
            require(Rate::parse(value).is_some(), Rate::USAGE)
        }
        EndpointOptions::OAUTH_AUTH => {
            require(matches!(value, "basic" | "post"), "use basic or post")
        }
        EndpointOptions::IDEMPOTENCY_HEADER
        | EndpointOptions::OAUTH_CLIENT_ID
        | EndpointOptions::OAUTH_SCOPE
        | EndpointOptions::OAUTH_AUDIENCE => Ok(()),
        _ => Err("this cluster has no such option; check its name, or upgrade the nodes".into()),
    }
}

/// It can have a query (RFC 6749, section 3.2).
fn check_token_url(url: &str) -> Result<(), String> {
    if url.contains('#') {
        return Err("it cannot have a fragment; leave out the '#' and what follows".into());
    }
    let (base, query) = url.split_at(url.find('?').unwrap_or(url.len()));
    check_url(base)?;
    check_path(query).map_err(|why| format!("its query {why}"))?;
    let query = query.to_ascii_lowercase();
    let mut parameters = query.split(['?', '&']).filter_map(|it| it.split_once('='));
    if parameters.any(|(name, _)| is_credential(name) || matches!(name, "code" | "key" | "sig")) {
        return Err(
            "the secret in its query would be in the log and in snapshots; use --oauth-secret-file"
                .into(),
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_options_name_their_flag_and_show_no_secret() {
        let mut endpoint = Endpoint::new("api", vec!["https://example.org".into()]);
        let oauth = [
            ("oauth-token-url", "https://example.org/token?p=b2c"),
            ("oauth-client-id", "shop"),
            ("oauth-secret-file", "secret"),
        ];
        assert_eq!(EndpointOptions::from_iter(oauth).check(&endpoint), Ok(()));
        for wrong in [
            ("secret-url", "https://example.org/hunter2"),
            ("oauth-secret-file", "../hunter2"),
            ("oauth-token-url", "https://shop:hunter2@example.org"),
            ("oauth-token-url", "https://a?p=1&Client_Secret=hunter2"),
            ("oauth-token-url", "https://a?p=1#hunter2"),
            ("oauth-token-url", "https://a?p=1 hunter2"),
            ("oauth-auth", "hunter2"),
            ("oauth-scope", ""),
            ("idempotency-header", "host"),
            ("of-a-later-version", "hunter2"),
        ] {
            let options: EndpointOptions = oauth.into_iter().chain([wrong]).collect();
            let error = options.check(&endpoint).unwrap_err();
            assert!(
                error.contains(wrong.0) && !error.contains("hunter2"),
                "{error}"
            );
        }
        for (header, is_valid) in [
            ("authorization", false),
            ("content-type", false),
            ("x-client-token", true),
        ] {
            let options = EndpointOptions::from_iter([("idempotency-header", header)]);
            assert_eq!(options.check(&endpoint).is_ok(), is_valid, "{header}");
        }
        for missing in oauth {
            let options: EndpointOptions = oauth.into_iter().filter(|it| *it != missing).collect();
            assert!(options.check(&endpoint).unwrap_err().contains(missing.0));
        }
        endpoint.secret_headers = vec![("authorization".into(), "token".into())];
        assert!(EndpointOptions::from_iter(oauth).check(&endpoint).is_err());
    }
}
