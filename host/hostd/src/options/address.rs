//! Addresses without a host, such as `:11001`. Go programs listen on all networks then. hostd stays on loopback, unless
//! `--advertise` says that others are meant to dial it.

use std::net::{Ipv4Addr, SocketAddr};

use hostd_protocol::DEFAULT_ADDRESS;
use serde::de::IntoDeserializer as _;
use serde::{Deserialize as _, Deserializer};

use crate::values;

/// The value of `--listen`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listen {
    /// An IP address and a port.
    Address(SocketAddr),
    /// `:PORT`
    Port(u16),
}

impl Default for Listen {
    fn default() -> Self {
        Self::Address(DEFAULT_ADDRESS.parse().expect("the default address is one"))
    }
}

impl Listen {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        match port_alone(text) {
            Some(port) => Ok(Self::Port(port)),
            None => values::listen(text).map(Self::Address),
        }
    }

    pub(super) fn deserialize_some<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Self>, D::Error> {
        let text = String::deserialize(deserializer)?;
        match port_alone(&text) {
            Some(port) => Ok(Some(Self::Port(port))),
            None => values::de::listen(text.into_deserializer()).map(|ip| ip.map(Self::Address)),
        }
    }

    /// The address to bind.
    pub(super) fn resolve(self, is_advertised: bool) -> SocketAddr {
        match self {
            Self::Address(address) => address,
            Self::Port(port) if is_advertised => (Ipv4Addr::UNSPECIFIED, port).into(),
            Self::Port(port) => {
                tracing::info!(
                    "--listen :{port} is reachable from this machine only. For other machines, write this machine's IP address \
                     before the port, or add --advertise HOST"
                );
                (Ipv4Addr::LOCALHOST, port).into()
            }
        }
    }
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
