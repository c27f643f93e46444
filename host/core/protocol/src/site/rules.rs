//! How a site answers, beyond its files: its fallback page, redirects, headers and content types.
//!
//! A rule names its paths by a pattern: a path that may have one `*`, which stands for any text.

use serde::{Deserialize, Serialize};

use super::{RESERVED, below, is_path};

/// Rules of a site. A request for a page is compared with each.
const RULES_MAX: usize = 2_000;

/// Length of a pattern, of a redirect's target and of a header's value.
const TEXT_BYTES_MAX: usize = 4 << 10;

/// Size of all headers together, because one answer can get them all.
const HEADER_BYTES_MAX: usize = 32 << 10;

/// In a redirect's target, what the `*` of its pattern has matched.
pub const SPLAT: &str = ":splat";

/// Headers that belong to the connection, the body's form or the login.
const FIXED_HEADERS: &str = "accept-ranges connection content-encoding content-length content-range date etag keep-alive \
                             location proxy-connection set-cookie te trailer transfer-encoding upgrade";

/// All but the fallback are in the order of their declaration, each after its pattern.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rules {
    /// The file and the status for a navigation to a path without a file.
    pub fallback: Option<(String, u16)>,
    /// Targets with their statuses. The first that matches counts.
    pub redirects: Vec<(String, String, u16)>,
    /// Names in lowercase with their values. For each name, the last that matches counts.
    pub headers: Vec<(String, String, String)>,
    /// Content types. The last that matches counts, and a deploy stores it in the [`File`](super::File).
    pub types: Vec<(String, String)>,
}

impl Rules {
    /// Checks each rule, and their limits. `api` is the path of the site's routes.
    pub fn check(&self, api: &str) -> Result<(), String> {
        let header_bytes: usize = self.headers.iter().map(|it| it.1.len() + it.2.len()).sum();
        if self.redirects.len() + self.headers.len() + self.types.len() > RULES_MAX
            || header_bytes > HEADER_BYTES_MAX
        {
            return Err(format!(
                "a site has at most {RULES_MAX} redirects, headers and types, and 32 KiB of headers; use patterns with `*`"
            ));
        }
        if let Some((page, status)) = &self.fallback
            && !(is_path(page, |it| !it.is_control()) && matches!(status, 200 | 404))
        {
            return Err(
                "`fallback` must be a file such as \"/200.html\", with the status 200 or 404"
                    .into(),
            );
        }
        for (pattern, target, status) in &self.redirects {
            check_pattern(pattern, api)?;
            check_redirect(pattern, target, *status)?;
        }
        for (pattern, name, value) in &self.headers {
            check_pattern(pattern, api)?;
            check_header_name(name)?;
            check_value(value)?;
        }
        for (pattern, value) in &self.types {
            check_pattern(pattern, api)?;
            check_value(value)?;
            if !value.contains('/') {
                return Err("a content type is written as \"application/json\"".into());
            }
        }
        Ok(())
    }

    /// The declared type of the file with this path.
    pub fn content_type(&self, path: &str) -> Option<&str> {
        let found = self.types.iter().rfind(|it| splat(&it.0, path).is_some());
        found.map(|it| it.1.as_str())
    }
}

/// What the `*` of a pattern stands for in a decoded path, if the pattern matches. `/a` also matches `/a/`, and `/a/*` also `/a`.
pub fn splat<'a>(pattern: &str, path: &'a str) -> Option<&'a str> {
    let Some((start, end)) = pattern.split_once('*') else {
        return (path == pattern || path.strip_suffix('/') == Some(pattern)).then_some("");
    };
    if end.is_empty() && start.strip_suffix('/') == Some(path) {
        return Some("");
    }
    path.strip_prefix(start)?.strip_suffix(end)
}

fn check_pattern(pattern: &str, api: &str) -> Result<(), String> {
    if !pattern.starts_with('/')
        || pattern.len() > TEXT_BYTES_MAX
        || pattern.matches('*').count() > 1
        || pattern.contains("/:")
        || pattern.contains(|it: char| it.is_control() || "?#%".contains(it))
    {
        return Err(
            "a pattern is a path with at most one `*`, such as \"/blog/*\". It has no host, query, `:name` or percent-encoding"
                .into(),
        );
    }
    let mut taken = RESERVED.into_iter().chain([api]);
    match taken.find(|it| below(pattern, it).is_some()) {
        Some(taken) => Err(format!(
            "{taken} is the API's, and rules are only for pages"
        )),
        None => Ok(()),
    }
}

fn check_redirect(pattern: &str, target: &str, status: u16) -> Result<(), &'static str> {
    let is_local = target.starts_with('/') && !target.starts_with("//");
    let remote = (target.strip_prefix("https://")).or_else(|| target.strip_prefix("http://"));
    let host = remote.and_then(|it| it.split(['/', '?', '#']).next());
    let is_encoded = target
        .bytes()
        .all(|it| it.is_ascii_graphic() && it != b'\\');
    let path = target.split(['?', '#']).next().unwrap_or_default();
    Err(if !matches!(status, 301 | 302 | 303 | 307 | 308) {
        "a redirect has the status 301, 302, 303, 307 or 308; to serve a page for all other paths, use `fallback`"
    } else if !(is_local || host.is_some_and(|it| !it.is_empty()))
        || !is_encoded
        || target.len() > TEXT_BYTES_MAX
    {
        "a redirect leads to a path such as \"/new\" or to a URL with https://, and its other characters are percent-encoded"
    } else if host.is_some_and(|it| it.contains(SPLAT)) {
        "`:splat` would let a visitor choose the host; put a slash before it"
    } else if target.matches(SPLAT).count() > pattern.matches('*').count() {
        "a redirect can have `:splat` once, if its pattern has a `*`"
    } else if is_local && splat(pattern, &path.replace(SPLAT, "x")).is_some() {
        "the redirect matches its own target, so it would never end; narrow its pattern"
    } else {
        return Ok(());
    })
}

fn check_header_name(name: &str) -> Result<(), String> {
    let is_allowed = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'-';
    if !(1..=128).contains(&name.len()) || !name.bytes().all(is_allowed) {
        Err("the name of a header has 1 to 128 letters, digits and dashes".into())
    } else if name == "content-type" {
        Err("set the content type in [site.types]".into())
    } else if FIXED_HEADERS.split(' ').any(|it| it == name) {
        Err(format!("a site cannot set the header {name}; leave it out"))
    } else {
        Ok(())
    }
}

fn check_value(value: &str) -> Result<(), &'static str> {
    if value.len() > TEXT_BYTES_MAX || !value.bytes().all(|it| matches!(it, b' '..=b'~')) {
        return Err("a header's value is one line of ASCII, with at most 4 KiB");
    }
    Ok(())
}
