//! Decides by `HTTPS_PROXY` and `NO_PROXY` which connections go through a proxy. No error quotes a variable.
//!
//! hyper-util's matcher does not serve here: it connects directly if `HTTPS_PROXY` is invalid, and its `NO_PROXY` has no ports.

use std::net::IpAddr;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hyper::Uri;
use hyper::header::HeaderValue;
use ipnet::IpNet;
use percent_encoding::percent_decode_str;

const INVALID: &str = "HTTPS_PROXY must be http://HOST:PORT or http://USER:PASSWORD@HOST:PORT; correct it, or add the host to NO_PROXY";

/// A proxy that opens tunnels with `CONNECT`. It has no `Debug`.
pub(super) struct Proxy {
    /// Without user and password.
    pub(super) uri: Uri,
    pub(super) authorization: Option<HeaderValue>,
}

impl Proxy {
    fn parse(url: &str) -> Option<Self> {
        let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
        let (user, address) = rest.rsplit_once('@').unwrap_or(("", rest));
        let address = address.trim_end_matches('/');
        let uri: Uri = format!("http://{address}").parse().ok()?;
        // `Uri` takes a port that is no number for none.
        let is_address = uri.port().is_some() || uri.host() == Some(address);
        let mut authorization = None;
        if !user.is_empty() {
            let (name, password) = user.split_once(':').unwrap_or((user, ""));
            let pair: Vec<u8> = percent_decode_str(&format!("{name}:{password}")).collect();
            authorization = Some(
                format!("Basic {}", BASE64_STANDARD.encode(pair))
                    .parse()
                    .ok()?,
            );
        }
        (scheme.eq_ignore_ascii_case("http") && is_address).then_some(Self { uri, authorization })
    }
}

/// By default, all connections are direct.
#[derive(Default)]
pub(super) struct ProxyRules {
    /// An invalid variable fails the connections that it is meant for: they must not go round the proxy.
    proxy: Option<Result<Proxy, &'static str>>,
    /// `NO_PROXY`, in lowercase.
    exceptions: String,
}

impl ProxyRules {
    /// A variable in lowercase wins, as in curl.
    pub(super) fn read(variable: impl Fn(&str) -> Option<String>) -> Self {
        let first = |names: [&str; 2]| {
            let mut values = names.into_iter().filter_map(&variable);
            values.find(|value| !value.trim().is_empty())
        };
        let proxy = first(["https_proxy", "HTTPS_PROXY"]);
        let exceptions = first(["no_proxy", "NO_PROXY"]).unwrap_or_default();
        Self {
            proxy: proxy.map(|url| Proxy::parse(url.trim()).ok_or(INVALID)),
            exceptions: exceptions.to_ascii_lowercase(),
        }
    }

    /// `None` for a direct connection. Without TLS, a proxy's own answer could not be told from the service's, so
    /// `http://` is always direct.
    pub(super) fn proxy_for(&self, uri: &Uri) -> Result<Option<&Proxy>, &'static str> {
        let Some(proxy) = &self.proxy else {
            return Ok(None);
        };
        let host = bare(uri.host().unwrap_or_default()).to_ascii_lowercase();
        let port = uri.port_u16().unwrap_or(443);
        let local = ["localhost", "127.0.0.0/8", "::1", "0.0.0.0", "::"];
        let mut exceptions = self.exceptions.split([',', ' ', '\t', '\n']).chain(local);
        if uri.scheme_str() != Some("https") || exceptions.any(|it| covers(it, &host, port)) {
            return Ok(None);
        }
        proxy.as_ref().map(Some).map_err(|why| *why)
    }
}

/// A host without the brackets of IPv6, and without dots at its ends.
fn bare(host: &str) -> &str {
    host.trim_matches(['[', ']', '.'])
}

/// Whether an item of `NO_PROXY` covers a host. Names are not looked up.
fn covers(item: &str, host: &str, port: u16) -> bool {
    let item = match item.rsplit_once(':') {
        Some((name, only)) if name.ends_with(']') || !name.contains(':') => {
            if only.parse::<u16>() != Ok(port) {
                return false;
            }
            name
        }
        _ => item,
    };
    if item == "*" {
        return true;
    }
    if let Ok(address) = host.parse::<IpAddr>() {
        let address = address.to_canonical();
        let network = item.replace(['[', ']'], "").parse::<IpNet>();
        return bare(item).parse() == Ok(address) || network.is_ok_and(|it| it.contains(&address));
    }
    let before = host.strip_suffix(bare(item.trim_start_matches('*')));
    before.is_some_and(|before| before.is_empty() || before.ends_with('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_proxied(proxy: &str, exceptions: &str, url: &str) -> Result<bool, &'static str> {
        let rules = ProxyRules::read(|name| match name {
            "HTTPS_PROXY" => Some(proxy.into()),
            "no_proxy" => Some(exceptions.into()),
            _ => Some(String::new()),
        });
        rules
            .proxy_for(&url.parse().unwrap())
            .map(|it| it.is_some())
    }

    #[test]
    fn loopback_and_exceptions_are_not_proxied() {
        for (exceptions, direct, proxied) in [
            ("", "LocalHost.:8443", "localhost.test"),
            ("", "shop.localhost", "notlocalhost"),
            ("", "127.8.0.1", "127.0.0.1.test"),
            ("", "[::1]:8443", "[2001:db8::1]"),
            ("", "[::ffff:127.0.0.1]", "192.0.2.1"),
            ("a.test, B.test,", "x.b.test", "xb.test"),
            (".a.test", "a.test", "a.test.test"),
            ("*.a.test", "x.a.test", "test"),
            ("a.test:443", "a.test", "a.test:8443"),
            ("192.0.2.0/25,2.128", "192.0.2.127", "192.0.2.128"),
            ("2001:db8::/48", "[2001:db8::7]", "[2001:db8:1::7]"),
            ("[2001:db8::7]:443", "[2001:db8::7]", "[2001:db8::7]:1"),
        ] {
            let found = [direct, proxied]
                .map(|host| is_proxied("proxy:3128", exceptions, &format!("https://{host}")));
            assert_eq!(found, [Ok(false), Ok(true)], "{direct}, {proxied}");
        }
        assert_eq!(is_proxied("proxy", "*", "https://a.test"), Ok(false));
        assert_eq!(is_proxied("proxy", "", "http://a.test"), Ok(false));
        assert_eq!(is_proxied("", "", "https://a.test"), Ok(false));
    }

    #[test]
    fn an_invalid_proxy_fails_only_its_own_connections() {
        for proxy in [
            "socks5://proxy",
            "https://proxy",
            "http://",
            "user:password",
            "a b",
        ] {
            assert_eq!(
                is_proxied(proxy, "", "https://a.test"),
                Err(INVALID),
                "{proxy}"
            );
            assert_eq!(is_proxied(proxy, "a.test", "https://a.test"), Ok(false));
        }
    }
}
