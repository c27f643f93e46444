//! Checks the address of a node.

use std::net::{IpAddr, Ipv6Addr};

/// Limits of a host name, from RFC 1035, section 2.3.4.
const NAME_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;

/// Checks that `HOST:PORT` has the form of an address that others can dial. A name is not looked up: it may not
/// resolve yet.
///
/// # Errors
/// A message that says what is wrong, and what to write.
pub fn check_address(address: &str) -> Result<(), String> {
    let checked = match address.rsplit_once(':') {
        _ if address.contains("://") => Err("it is a URL"),
        None => Err("it has no port"),
        Some((host, port)) => match port.parse::<u16>() {
            Ok(1..) => check_host(host),
            _ => Err("a port is a number from 1 to 65535"),
        },
    };
    checked.map_err(|why| {
        format!("{address:?} cannot be dialled: {why}; write HOST:PORT, such as db1:11001")
    })
}

fn check_host(host: &str) -> Result<(), &'static str> {
    let Some(ip) = ip(host) else {
        return check_name(host);
    };
    match ip.to_canonical() {
        ip if ip.is_unspecified() => Err("it stands for all networks, which is only for --listen"),
        ip if ip.is_multicast() => Err("it is a multicast address"),
        IpAddr::V4(ip) if ip.is_broadcast() => Err("it is the broadcast address"),
        _ => Ok(()),
    }
}

/// An IPv6 address may have brackets and a zone, as in `[fe80::1%2]`.
fn ip(host: &str) -> Option<IpAddr> {
    let inner = host
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'));
    let bare = inner.unwrap_or(host);
    let without_zone = match bare.split_once('%') {
        Some((ip, zone)) if zone.split('.').all(is_label) => ip,
        _ => bare,
    };
    let v6 = without_zone.parse::<Ipv6Addr>().map(IpAddr::V6);
    v6.or_else(|_| host.parse()).ok()
}

fn check_name(host: &str) -> Result<(), &'static str> {
    let name = host.strip_suffix('.').unwrap_or(host);
    // Resolvers take `11001` and `10.0.1` for short forms of IP addresses, which is not what a person means by them.
    let is_numeric = name
        .bytes()
        .all(|byte| byte.is_ascii_digit() || byte == b'.');
    if name.len() <= NAME_BYTES_MAX && name.split('.').all(is_label) && !is_numeric {
        return Ok(());
    }
    Err("its host is neither a name nor an IP address")
}

fn is_label(label: &str) -> bool {
    let is_allowed = |letter: char| letter.is_alphanumeric() || "-_".contains(letter);
    (1..=LABEL_BYTES_MAX).contains(&label.len()) && label.chars().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_ip_addresses_are_accepted() {
        for address in [
            "db1:1",
            "not-yet.invalid:65535",
            "hostd-0.hostd.default.svc.cluster.local.:11001",
            "compose_db_1:11001",
            "3f2a9c1b77de:11001",
            "10.0.0.1:11001",
            "[::1]:11001",
            "::1:11001",
            "[fe80::1%2]:11001",
            "fe80::1%eth0.7:11001",
        ] {
            assert_eq!(check_address(address), Ok(()), "{address}");
        }
    }

    #[test]
    fn an_address_that_cannot_be_dialled_is_refused_with_the_reason() {
        let long = format!("{}:1", "a".repeat(64));
        for (why, addresses) in [
            ("URL", &["http://db1:1"][..]),
            ("no port", &["", "db1"]),
            ("1 to 65535", &["db1:0", "db1:", "db1:65536", "[::1]"]),
            (
                "all networks",
                &["0.0.0.0:1", "[::]:1", "[::ffff:0.0.0.0]:1"],
            ),
            ("multicast", &["224.0.0.1:1", "[ff02::1]:1"]),
            ("broadcast", &["255.255.255.255:1"]),
            ("neither", &[":1", "a b:1", "a..b:1", "a:1:2", "[db1]:1"]),
            ("neither", &["11001:1", "10.0.1:1", "10.0.0.256:1", &long]),
            ("neither", &["%H:1", "[10.0.0.1]:1", "[::1%\n]:1", "a,b:1"]),
        ] {
            for address in addresses {
                let refused = check_address(address).unwrap_err();
                assert!(refused.contains(why), "{refused}");
            }
        }
    }
}
