//! Makes the URL of an attempt from the endpoint's, which can have a secret part, and the plugin's path.

use hostd_protocol::outbox::check_path;
use hostd_protocol::text::entries;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str};

/// All but the unreserved characters of RFC 3986.
pub(crate) const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// The URLs in the file of `--secret-url`. It has no `Debug`.
pub(crate) struct SecretUrls {
    /// In the order of the endpoint's URLs.
    pub(crate) whole: Vec<String>,
    /// The paths and the values of parameters that only the file has.
    pub(crate) parts: Vec<String>,
}

impl SecretUrls {
    /// Each line must continue its `public` URL, so that listings show where requests go.
    pub(crate) fn parse(text: &str, public: &[String]) -> Result<Self, String> {
        let whole: Vec<String> = entries(text).map(|(line, _)| line.to_owned()).collect();
        if whole.len() != public.len() {
            return Err("it needs one line for each URL of the endpoint".into());
        }
        let mut parts = Vec::new();
        for (line, public) in whole.iter().zip(public) {
            let rest = line.strip_prefix(public.trim_end_matches('/'));
            let rest = rest.ok_or(
                "it needs the whole URL, which begins with the one in `hostctl endpoint list`",
            )?;
            check_path(rest).map_err(|why| format!("what follows the endpoint's URL {why}"))?;
            let (path, query) = split(rest, '?');
            let values = query
                .split('&')
                .map(|it| it.split_once('=').map_or(it, |(_, value)| value));
            for part in values.chain([path.trim_matches('/')]) {
                parts.push(part.to_owned());
                parts.push(percent_decode_str(part).decode_utf8_lossy().into_owned());
            }
        }
        parts.dedup();
        Ok(Self { whole, parts })
    }
}

/// Appends a plugin's path to that of `base`. The parameters of `base` take the place of the plugin's with the same names.
pub(crate) fn join(base: &str, path: &str) -> String {
    let (mut base, fixed) = split(base, '?');
    if path.starts_with('/') {
        base = base.trim_end_matches('/');
    }
    if fixed.is_empty() {
        return [base, path].concat();
    }
    let (path, query) = split(path, '?');
    let taken: Vec<String> = fixed.split('&').map(name).collect();
    let added = query
        .split('&')
        .filter(|it| !it.is_empty() && !taken.contains(&name(it)));
    let parameters: Vec<&str> = std::iter::once(fixed).chain(added).collect();
    format!("{base}{path}?{}", parameters.join("&"))
}

/// A parameter's name as servers compare it. ASP.NET ignores case.
fn name(parameter: &str) -> String {
    let name = percent_decode_str(split(parameter, '=').0);
    name.decode_utf8_lossy().to_lowercase()
}

fn split(text: &str, separator: char) -> (&str, &str) {
    text.split_once(separator).unwrap_or((text, ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plugin_adds_to_path_and_query_and_replaces_nothing() {
        for (base, path, joined) in [
            ("https://a/b/", "?x&&y", "https://a/b/?x&&y"),
            (
                "https://a/b?sp=%2Frun&sig=s==",
                "",
                "https://a/b?sp=%2Frun&sig=s==",
            ),
            ("https://a/b/?sig=s/", "/c?x=1", "https://a/b/c?sig=s/&x=1"),
            (
                "https://a?sig=s",
                "?SIG=1&%73ig=2&sig&sign=3",
                "https://a?sig=s&sign=3",
            ),
        ] {
            assert_eq!(join(base, path), joined);
        }
    }

    #[test]
    fn a_secret_url_must_continue_the_public_one() {
        let error = |text| SecretUrls::parse(text, &["https://a/".into()]).err();
        assert_eq!(error(" https://a/hunter2?b=c\r\n\r\n"), None);
        for text in [
            "",
            "/hunter2",
            "http://a/hunter2",
            "https://a.b/hunter2",
            "https://a@b/hunter2",
            "https://a/hunter2#c",
            "https://a/hunter2\nhttps://a/hunter2",
        ] {
            assert!(!error(text).expect(text).contains("hunter2"));
        }
    }
}
