//! A URL at which clients reach a node, as `--public-url` names it.

use std::fmt;
use std::str::FromStr;

use thiserror::Error;

use crate::origin::Origin;

/// First segments of the node's routes. A proxy may strip the prefix or not, so one that begins like a route is ambiguous.
pub(super) const ROUTES: [&str; 8] = [
    "cluster",
    "dashboard",
    "keys",
    "livez",
    "metrics",
    "openapi.json",
    "readyz",
    "v1",
];

/// An origin, and perhaps a path prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicUrl {
    origin: Origin,
    prefix: String,
}

/// A text is not a [`PublicUrl`].
#[derive(Debug, Error, PartialEq, Eq)]
#[error("{0}")]
pub struct InvalidPublicUrl(&'static str);

const MALFORMED: InvalidPublicUrl = InvalidPublicUrl(
    "write http:// or https://, a host, and perhaps a port and a path of letters, digits and -._~, such as \
     https://example.com/shop",
);

impl PublicUrl {
    pub(crate) fn origin(&self) -> &Origin {
        &self.origin
    }

    /// The path without a slash at its end, such as `/shop`. It may be empty.
    pub(crate) fn prefix(&self) -> &str {
        &self.prefix
    }
}

impl FromStr for PublicUrl {
    type Err = InvalidPublicUrl;

    fn from_str(text: &str) -> Result<Self, InvalidPublicUrl> {
        let text = text.strip_suffix('/').unwrap_or(text);
        let path = text.match_indices('/').nth(2);
        let (origin, prefix) = text.split_at(path.map_or(text.len(), |(at, _)| at));
        let origin = origin.parse().map_err(|_| MALFORMED)?;
        let is_unreserved = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
        let is_plain =
            |part: &str| !matches!(part, "" | "." | "..") && part.bytes().all(is_unreserved);
        let mut segments = prefix.split('/').skip(1);
        if !segments.clone().all(is_plain) {
            return Err(MALFORMED);
        }
        if segments.next().is_some_and(|first| ROUTES.contains(&first)) {
            return Err(InvalidPublicUrl(
                "the path begins like one of the node's own routes; choose another prefix, such as /hostd",
            ));
        }
        let prefix = prefix.to_owned();
        Ok(Self { origin, prefix })
    }
}

impl fmt::Display for PublicUrl {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}{}", self.origin, self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_public_url_is_an_origin_and_a_plain_path() {
        let parse = |text: &str| text.parse::<PublicUrl>().map(|url| url.to_string());
        assert_eq!(
            parse("HTTPS://A.test:443/Shop/v1/").unwrap(),
            "https://a.test/Shop/v1"
        );
        assert_eq!(parse("http://[::1]:80/").unwrap(), "http://[::1]");
        assert!(parse("a.test/shop").is_err() && parse("https://ann@a.test").is_err());
        for path in [
            "//", "//b", "/a/..", "/a?b", "/#a", "/{a}", "/v1", "/keys/a",
        ] {
            assert!(parse(&format!("https://a.test{path}")).is_err(), "{path}");
        }
    }
}
