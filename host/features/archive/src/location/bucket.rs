//! Reads what follows `s3://`. No message quotes it: a key may have been pasted into it.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use hyper::Uri;
use object_store::path::Path;
use percent_encoding::percent_decode_str;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Bucket {
    pub(super) name: String,
    pub(super) prefix: Path,
    pub(super) endpoint: Option<Endpoint>,
    pub(super) region: Option<String>,
    /// Whether keys may be fetched for the role of the instance, the container or the web identity.
    pub(super) uses_role: bool,
}

/// The server of a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Endpoint {
    pub(super) url: String,
    pub(super) has_tls: bool,
    pub(super) is_loopback: bool,
}

pub(super) const SET_KEYS: &str = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";

/// Whether this can be the name of a bucket, a region or an error.
pub(super) fn is_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    text.starts_with(char::is_alphanumeric) && text.len() <= 255 && text.bytes().all(is_allowed)
}

impl FromStr for Bucket {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (path, options) = text.split_once('?').unwrap_or((text, ""));
        let (name, prefix) = path.split_once('/').unwrap_or((path, ""));
        if !is_name(name) {
            return Err(if path.contains('@') {
                format!("keys do not belong in the URL; {SET_KEYS}")
            } else {
                "s3:// is followed by a bucket's name; name a server with ?endpoint=URL".into()
            });
        }
        let mut bucket = Self {
            name: name.into(),
            prefix: Path::parse(prefix)
                .map_err(|_| "the prefix has `//`, `.`, `..` or a control character")?,
            ..Self::default()
        };
        for option in options.split_terminator('&') {
            let option = percent_decode_str(option).decode_utf8_lossy();
            match option.split_once('=') {
                Some(("endpoint", url)) => bucket.endpoint = Some(url.parse()?),
                Some(("region", name)) if is_name(name) => bucket.region = Some(name.into()),
                Some(("credentials", "role")) => bucket.uses_role = true,
                _ => {
                    return Err(format!(
                        "the URL's options are endpoint=URL, region=NAME and credentials=role; for keys, {SET_KEYS}"
                    ));
                }
            }
        }
        Ok(bucket)
    }
}

impl fmt::Display for Bucket {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = format!("{}/{}", self.name, self.prefix);
        write!(out, "s3://{}", path.trim_end_matches('/'))?;
        let options = [
            self.endpoint.as_ref().map(|it| ("endpoint", &*it.url)),
            self.region.as_deref().map(|region| ("region", region)),
            self.uses_role.then_some(("credentials", "role")),
        ];
        for ((name, value), mark) in options.into_iter().flatten().zip(['?', '&', '&']) {
            write!(out, "{mark}{name}={value}")?;
        }
        Ok(())
    }
}

impl FromStr for Endpoint {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str =
            "an endpoint is https://HOST[:PORT] or http://HOST[:PORT], without keys";
        let url = text.trim_end_matches('/');
        let uri: Uri = url.parse().map_err(|_| EXPECTED)?;
        let (Some(scheme @ ("http" | "https")), Some(host)) = (uri.scheme_str(), uri.host()) else {
            return Err(EXPECTED);
        };
        let has_port = uri.authority().is_some_and(|it| it.as_str() != host);
        if url.contains(['@', '?', '#', '&', '%'])
            || host.is_empty()
            || has_port != uri.port().is_some()
        {
            return Err(EXPECTED);
        }
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        Ok(Self {
            url: url.into(),
            has_tls: scheme == "https",
            is_loopback: host == "localhost" || address.is_ok_and(|it| it.is_loopback()),
        })
    }
}
