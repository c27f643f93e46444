//! Where a plugin may send its client. A client follows a redirect with its login, so none leads to the node's own routes
//! or to another plugin.

use percent_encoding::percent_decode_str;

use crate::Route;

const LEAVES: &str = "its Location could lead to hostd's own routes or to another plugin; name the plugin's routes relatively, as in ../files/7";

/// Checks a redirect. Returns the DNS name in it, if the redirect is allowed only because that is taken for another site.
pub(super) fn check<'a>(
    plugin: &str,
    route: &Route,
    status: u16,
    location: &'a str,
) -> Result<Option<&'a str>, &'static str> {
    // Only in these cases does the client go on with a GET (Fetch, section 4.4).
    if !matches!(
        (route.method.as_str(), status),
        ("GET", _) | ("POST", 301 | 302) | (_, 303)
    ) {
        return Err(
            "with this status the client would repeat its request elsewhere; redirect with 303",
        );
    }
    // Parsers of URLs disagree about these.
    if location.contains(['\\', ' ', '\t']) {
        return Err("its Location has a space or a backslash; percent-encode it");
    }
    let mut target = location.split(['?', '#']).next().unwrap_or_default();
    if let Some((scheme, rest)) = target.split_once(':').filter(|it| is_scheme(it.0)) {
        let is_http = matches!(scheme.to_ascii_lowercase().as_str(), "http" | "https");
        if is_http && !rest.starts_with("//") {
            return Err("its Location lacks the // before the host");
        }
        target = rest;
    }
    let (host, path) = match target.strip_prefix("//") {
        Some(rest) => rest.split_at(rest.find('/').unwrap_or(rest.len())),
        None => ("", target),
    };
    // Some proxies decode a path before they resolve its dots.
    let decoded = percent_decode_str(path).decode_utf8_lossy();
    let segments: Vec<_> = decoded.split('/').collect();
    let is_relative = !path.starts_with('/');
    let depth = if is_relative {
        route.segments().skip(1).count()
    } else {
        0
    };
    if segments.iter().filter(|segment| **segment == "..").count() > depth {
        return Err(LEAVES);
    }
    if is_relative || !has_node_route(plugin, &segments) {
        return Ok(None);
    }
    is_site(host).then_some(Some(host)).ok_or(LEAVES)
}

fn is_scheme(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
}

/// Whether a path is one of a node, after any prefix that a proxy may remove.
fn has_node_route(plugin: &str, segments: &[&str]) -> bool {
    (0..segments.len()).any(|at| match segments[at..] {
        ["v1" | "keys" | "cluster", _, ..] | ["metrics" | "openapi.json"] => true,
        ["app", name, ..] => name != plugin,
        _ => false,
    })
}

/// Whether a host is a public DNS name in its plain spelling, without a port.
fn is_site(host: &str) -> bool {
    host.chars()
        .all(|c| c.is_ascii_alphanumeric() || "-.".contains(c))
        && host.rsplit_once('.').is_some_and(|(_, top)| {
            top.starts_with(|c: char| c.is_ascii_alphabetic())
                && !top.eq_ignore_ascii_case("localhost")
        })
}
