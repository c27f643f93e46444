//! The host names of sites, as `--site-host` gives them. It must not know connections, or what a site has.

use std::net::IpAddr;
use std::str::FromStr;

use hostd_protocol::database;
use hyper::Request;
use hyper::header::HOST;
use thiserror::Error;

use crate::audience::Audience;

/// How a node tells the requests for its sites.
#[derive(Clone, Debug, Default)]
pub struct Sites {
    /// The values of `--site-host`.
    pub hosts: Vec<SiteHost>,
    /// Whether any page on this machine may be a site's own. The proxy of a dev server can hide the name that the browser uses.
    pub trusts_local_pages: bool,
    /// Whether the errors of sites keep their advice for operators, because the only visitor is the developer.
    pub shows_advice: bool,
}

/// A host name, and the plugin whose site it has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteHost {
    name: String,
    /// `None` for the only site.
    pub(crate) plugin: Option<String>,
}

/// A text is not a [`SiteHost`].
#[derive(Debug, Error, PartialEq, Eq)]
#[error(
    "write a host name without a scheme, a port or a wildcard, such as blog.example.com or blog=blog.example.com"
)]
pub struct InvalidSiteHost;

impl FromStr for SiteHost {
    type Err = InvalidSiteHost;

    fn from_str(text: &str) -> Result<Self, InvalidSiteHost> {
        let text = text.to_ascii_lowercase();
        let (plugin, name) = text
            .split_once('=')
            .map_or((None, &*text), |(plugin, name)| (Some(plugin), name));
        let is_label = |it: &str| {
            !it.is_empty()
                && it
                    .bytes()
                    .all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it))
        };
        if !name.split('.').chain(plugin).all(is_label) {
            return Err(InvalidSiteHost);
        }
        Ok(Self {
            name: name.to_owned(),
            plugin: plugin.map(str::to_owned),
        })
    }
}

impl Sites {
    /// Who reads the errors of a request to a site, or else to the node's own origin.
    pub(crate) fn audience(&self, is_site: bool) -> Audience {
        if is_site && !self.shows_advice {
            Audience::Visitors
        } else {
            Audience::Operators
        }
    }

    /// The site whose host name a request has.
    pub(crate) fn find<B>(&self, request: &Request<B>) -> Option<&SiteHost> {
        self.hosts.first()?;
        self.named(host_of(request))
    }

    /// `host` may have a port, and the dot at the end of an absolute name.
    pub(crate) fn named(&self, host: &str) -> Option<&SiteHost> {
        let name = without_port(host).trim_end_matches('.');
        self.hosts
            .iter()
            .find(|it| it.name.eq_ignore_ascii_case(name))
    }
}

/// The host that a request names, with its port; empty if it names none.
pub(crate) fn host_of<B>(request: &Request<B>) -> &str {
    let header = || request.headers().get(HOST)?.to_str().ok();
    let authority = request
        .uri()
        .authority()
        .map(hyper::http::uri::Authority::as_str);
    authority.or_else(header).unwrap_or_default()
}

pub(crate) fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|digit| digit.is_ascii_digit()) => name,
        _ => host,
    }
}

/// Whether a host, perhaps with a port, is the client's own machine (RFC 6761, section 6.3).
pub(crate) fn is_loopback(host: &str) -> bool {
    let name = without_port(host);
    let address = name.trim_start_matches('[').trim_end_matches(']').parse();
    address.is_ok_and(|it: IpAddr| it.is_loopback())
        || name
            .rsplit('.')
            .next()
            .is_some_and(|it| it.eq_ignore_ascii_case("localhost"))
}

/// Whether a client's name for a plugin, perhaps with a database, means the plugin of a site.
pub(crate) fn is_own_plugin(own: &str, named: &str) -> bool {
    database::split(named).0.eq_ignore_ascii_case(own)
}
