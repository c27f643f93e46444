//! Reads values as people write them: switches, addresses, sizes, lists. It must not know which options have them.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use hostd_protocol::{DEFAULT_ADDRESS, text};
use hostd_replica::Timing;

/// Reads a switch of the environment or the configuration file. Empty means off, as for a variable that is not set.
pub(crate) fn switch(text: &str) -> Result<bool, String> {
    match text.trim().to_ascii_lowercase().as_str() {
        "1" | "true" | "yes" | "on" | "y" | "t" => Ok(true),
        "" | "0" | "false" | "no" | "off" | "n" | "f" => Ok(false),
        _ => Err("write true or false".to_owned()),
    }
}

/// Reads an election timeout; the default if there is none.
pub(crate) fn election_timeout(text: Option<&str>) -> Result<Duration, String> {
    let Some(text) = text.map(str::trim) else {
        return Ok(Timing::ELECTION_TIMEOUT);
    };
    let allowed = Timing::ELECTION_TIMEOUT..=Duration::from_mins(1);
    let timeout = hostd_schema::parse_duration(text);
    timeout
        .filter(|timeout| allowed.contains(timeout))
        .ok_or_else(|| format!("{text:?} is not a duration from 1s to 60s; write 2s or 1500ms"))
}

/// Reads an address to listen on. The port can be missing, and so can the IP address, for all networks.
pub(crate) fn listen(text: &str) -> Result<SocketAddr, String> {
    let text = text.trim();
    if let Ok(address) = text.parse() {
        return Ok(address);
    }
    if let Ok(ip) = without_brackets(text).parse::<IpAddr>() {
        return Ok(SocketAddr::new(ip, default_port()));
    }
    let (host, port) = text.rsplit_once(':').unwrap_or((text, ""));
    let ip = match host.to_ascii_lowercase().as_str() {
        "localhost" => Some(Ipv4Addr::LOCALHOST),
        "" | "*" if !text.is_empty() => Some(Ipv4Addr::UNSPECIFIED),
        _ => None,
    };
    let port = match port {
        "" if !text.contains(':') => Some(default_port()),
        port => port.parse().ok(),
    };
    match (ip, port) {
        (Some(ip), Some(port)) => Ok(SocketAddr::from((ip, port))),
        _ => Err(format!(
            "{text:?} is not an IP address of this machine with a port, such as {DEFAULT_ADDRESS}; a name belongs to --advertise"
        )),
    }
}

/// Reads the address of another node, or of this one for others: `HOST:PORT`. If the port is missing, it is `port`.
pub(crate) fn address(text: &str, port: u16) -> Result<String, String> {
    let text = text.trim();
    let bad = |reason: &str| Err(format!("{text:?} {reason}; write HOST:PORT"));
    if text.contains("://") {
        return bad("is a URL");
    }
    // Without brackets, the end of an IPv6 address looks like a port.
    if let Ok(ip) = without_brackets(text).parse::<IpAddr>() {
        return Ok(SocketAddr::new(ip, port).to_string());
    }
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) => (host, port.parse::<u16>().ok()),
        None => (text, Some(port)),
    };
    let is_host = !host.is_empty()
        && host
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_.:[]%".contains(&byte));
    match port {
        Some(port) if port > 0 && is_host => Ok(format!("{host}:{port}")),
        _ => bad("is not an address"),
    }
}

/// Splits addresses at commas and spaces.
pub(crate) fn addresses<'a>(
    texts: impl IntoIterator<Item = &'a String>,
) -> Result<Vec<String>, String> {
    let separator = |letter: char| letter == ',' || letter.is_whitespace();
    let parts = texts.into_iter().flat_map(|text| text.split(separator));
    let mut found = Vec::new();
    for part in parts.filter(|part| !part.is_empty()) {
        let part = address(part, default_port())?;
        if !found.contains(&part) {
            found.push(part);
        }
    }
    Ok(found)
}

/// Reads a size in bytes, as [`text::size`].
pub(crate) fn size(text: &str) -> Result<usize, String> {
    usize::try_from(text::size(text)?).map_err(|error| error.to_string())
}

/// Values of the configuration file, which has types where the command line has text.
pub(crate) mod de {
    use clap::ValueEnum;
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer};

    /// A list of texts, or a single one.
    pub(crate) fn list<'de, D: Deserializer<'de>, T: From<String>>(
        deserializer: D,
    ) -> Result<Vec<T>, D::Error> {
        #[derive(Deserialize)]
        #[serde(
            untagged,
            expecting = "write a text in quotes, or a list of them: [\"a\", \"b\"]"
        )]
        enum Texts {
            One(String),
            Several(Vec<String>),
        }
        let texts = match Texts::deserialize(deserializer)? {
            Texts::One(text) => vec![text],
            Texts::Several(texts) => texts,
        };
        let texts = texts.into_iter().filter(|text| !text.is_empty());
        Ok(texts.map(T::from).collect())
    }

    /// One of a flag's possible values, in upper or lower case.
    pub(crate) fn choice<'de, D: Deserializer<'de>, T: ValueEnum>(
        deserializer: D,
    ) -> Result<Option<T>, D::Error> {
        let text = String::deserialize(deserializer)?;
        T::from_str(&text, true).map(Some).map_err(|_| {
            let values = T::value_variants().iter().filter_map(T::to_possible_value);
            let names: Vec<String> = values.map(|value| value.get_name().to_owned()).collect();
            D::Error::custom(format!("{text:?} is none of these: {}", names.join(", ")))
        })
    }

    /// A text, or a number.
    pub(crate) fn text<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<String>, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged, expecting = "write a number, or a text in quotes")]
        enum Value {
            Text(String),
            Number(u64),
        }
        Ok(Some(match Value::deserialize(deserializer)? {
            Value::Text(text) => text,
            Value::Number(number) => number.to_string(),
        }))
    }
}

fn default_port() -> u16 {
    let default: SocketAddr = DEFAULT_ADDRESS.parse().expect("it is an address");
    default.port()
}

fn without_brackets(text: &str) -> &str {
    let inner = text
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    inner.unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn switches_are_read_as_people_write_them() {
        for on in ["1", "true", "True", "YES", " on ", "y"] {
            assert_eq!(switch(on), Ok(true), "{on:?}");
        }
        for off in ["", "0", "false", "No", "off"] {
            assert_eq!(switch(off), Ok(false), "{off:?}");
        }
        assert!(switch("maybe").is_err() && switch("2").is_err());
    }

    #[test]
    fn an_address_to_listen_on_needs_neither_ip_nor_port() {
        for (text, address) in [
            ("10.0.0.1:7000", "10.0.0.1:7000"),
            ("10.0.0.1", "10.0.0.1:11001"),
            ("0.0.0.0", "0.0.0.0:11001"),
            ("localhost", "127.0.0.1:11001"),
            ("localhost:7000", "127.0.0.1:7000"),
            (":7000", "0.0.0.0:7000"),
            ("*:7000", "0.0.0.0:7000"),
            ("[::1]:7000", "[::1]:7000"),
            ("::1", "[::1]:11001"),
            ("[::]", "[::]:11001"),
            (" 127.0.0.1:0\n", "127.0.0.1:0"),
        ] {
            assert_eq!(listen(text), Ok(address.parse().unwrap()), "{text:?}");
        }
        for bad in [
            "",
            "db1",
            "db1:7000",
            "7000",
            "127.0.0.1:",
            "127.0.0.1:x",
            "127.0.0.1:99999",
        ] {
            assert!(listen(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn an_address_of_a_node_needs_no_port() {
        for (text, read) in [
            ("db1:7000", "db1:7000"),
            ("db1.example.org", "db1.example.org:11001"),
            ("10.0.0.1", "10.0.0.1:11001"),
            ("::1", "[::1]:11001"),
            ("[::1]:7000", "[::1]:7000"),
        ] {
            assert_eq!(address(text, 11001).as_deref(), Ok(read), "{text:?}");
        }
        for bad in [
            "",
            ":7000",
            "db1:",
            "db1:0",
            "db1:x",
            "http://db1:7000",
            "a b",
            "\"db1:7000\"",
        ] {
            assert!(address(bad, 11001).is_err(), "{bad:?}");
        }
        let list = ["a:1, b:2".to_owned(), String::new(), "b:2 c:3,".to_owned()];
        assert_eq!(addresses(&list).unwrap(), ["a:1", "b:2", "c:3"]);
    }
}
