//! Addresses without a host, such as `:11001`. Go programs listen on all networks then. hostd stays on loopback, unless
//! `--advertise` says that others are meant to dial it.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use hostd_protocol::DEFAULT_ADDRESS;
use serde::de::Error as _;
use serde::{Deserialize as _, Deserializer};

use crate::values;

/// Stands for the missing host in `Options::listen`, whose type programs rely on. It is not `0.0.0.0`, which is never
/// taken for loopback.
const NO_HOST: IpAddr = IpAddr::V6(Ipv4Addr::UNSPECIFIED.to_ipv6_mapped());

/// Reads the value of `--listen`.
pub(super) fn listen(text: &str) -> Result<SocketAddr, String> {
    port_alone(text).map_or_else(|| values::listen(text), |port| Ok((NO_HOST, port).into()))
}

/// Reads `listen` in a configuration file.
pub(super) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<SocketAddr>, D::Error> {
    let text = String::deserialize(deserializer)?;
    listen(&text).map(Some).map_err(D::Error::custom)
}

/// The address to bind.
pub(super) fn to_bind(listen: Option<SocketAddr>, is_advertised: bool) -> SocketAddr {
    let Some(address) = listen else {
        return DEFAULT_ADDRESS.parse().expect("the default address is one");
    };
    let port = address.port();
    if address.ip() != NO_HOST {
        return address;
    }
    if is_advertised {
        return (Ipv4Addr::UNSPECIFIED, port).into();
    }
    tracing::info!(
        "--listen :{port} is reachable from this machine only. For other machines, write this machine's IP address before \
         the port, or add --advertise HOST"
    );
    (Ipv4Addr::LOCALHOST, port).into()
}

/// Reads the addresses of `--join`. `:PORT` is a node on this machine.
pub(super) fn members(texts: &[String]) -> Result<Vec<String>, String> {
    let parts = texts.iter().flat_map(|text| text.split([',', ' ']));
    let with_hosts = parts.map(|part| match port_alone(part) {
        Some(port) => format!("{}:{port}", Ipv4Addr::LOCALHOST),
        None => part.to_owned(),
    });
    values::addresses(&with_hosts.collect::<Vec<_>>())
}

fn port_alone(text: &str) -> Option<u16> {
    text.trim().strip_prefix(':')?.parse().ok()
}

#[cfg(test)]
mod tests {
    use crate::config::Formation;
    use crate::options::{Options, parse};

    #[test]
    fn a_port_alone_is_on_loopback() {
        let config = parse(&["-a", ":7002", "-j", ":7001, db1 :7003"]).unwrap();
        assert_eq!(config.listen.to_string(), "127.0.0.1:7002");
        let members = ["127.0.0.1:7001", "db1:11001", "127.0.0.1:7003"];
        assert_eq!(
            config.formation,
            Formation::Join(members.map(String::from).into())
        );
        let file: Options = toml::from_str("listen = \":7002\"").unwrap();
        assert_eq!(file.into_config().unwrap().listen, config.listen);
        let ipv6 = parse(&["-a", "::1"]).unwrap();
        assert_eq!(ipv6.listen.to_string(), "[::1]:11001");
    }

    #[test]
    fn only_an_advertised_node_listens_on_all_networks() {
        let config = parse(&["-a", ":7002", "--advertise", "db2"]).unwrap();
        assert_eq!(config.listen.to_string(), "0.0.0.0:7002");
        assert_eq!(config.advertise.as_deref(), Some("db2:7002"));
        assert!(parse(&["-a", "*:7002"]).is_err());
        assert!(parse(&["-a", ":7002", "--advertise", ":7002"]).is_err());
    }
}
