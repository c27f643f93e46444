//! Arguments from HTTP clients: queries, paths and JSON. The gateway's source file is compiled into
//! this crate, because the gateway does not export these functions.

use std::fmt::Write as _;
use std::net::SocketAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hostd_gateway::Proxies;
use serde_bytes::ByteBuf;

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "http",
    what: "arguments from HTTP clients are refused, or do not change when they are encoded again",
    run,
    seeds,
    bytes_max: 4_096,
    inputs: 20_000,
};

#[path = "../../../../host/features/gateway/src/parse.rs"]
#[allow(dead_code, unreachable_pub)]
mod parse;

use self::parse::{CallQuery, arguments, path_decoded};

fn run(bytes: &[u8]) {
    let Some((kind, rest)) = bytes.split_first() else {
        return;
    };
    forwarded_for(rest);
    match kind % 3 {
        0 => query(rest),
        1 => path(rest),
        _ => json(rest),
    }
}

/// Nothing that a client writes into `X-Forwarded-For` changes its address, directly or through a proxy.
fn forwarded_for(sent: &[u8]) {
    let proxies = Proxies {
        trusted: vec!["10.0.0.0/8".parse().expect("it is a network")],
        ..Proxies::default()
    };
    let [proxy, client] =
        [[10, 0, 0, 1], [192, 0, 2, 1]].map(|ip: [u8; 4]| SocketAddr::from((ip, 0)));
    let found = |peer, lines: &[&[u8]]| proxies.client_address(peer, lines.iter().copied());
    let appended = [sent, b", 192.0.2.1"].concat();
    assert_eq!(found(client, &[sent]), client);
    assert_eq!(found(proxy, &[&appended[..]]), client);
    assert_eq!(found(proxy, &[sent, &b"192.0.2.1"[..]]), client);
    // A proxy that passes the header on unchanged has all of it parsed.
    let named = found(proxy, &[sent]);
    assert_eq!(found(proxy, &[named.to_string().as_bytes()]), named);
}

fn query(bytes: &[u8]) {
    let Ok(text) = str::from_utf8(bytes) else {
        return;
    };
    if let Ok(parsed) = CallQuery::parse(Some(text)) {
        let pairs: Vec<_> = parsed
            .arguments
            .iter()
            .map(|value| format!("arg={}", percent(value)))
            .collect();
        let again =
            CallQuery::parse(Some(&pairs.join("&"))).expect("arguments can be written again");
        assert_eq!(again.arguments, parsed.arguments);
    }
}

fn path(bytes: &[u8]) {
    assert_eq!(path_decoded(&percent(bytes)), bytes);
    if let Ok(text) = str::from_utf8(bytes) {
        assert!(path_decoded(text).len() <= text.len());
    }
}

fn json(bytes: &[u8]) {
    if let Ok(parsed) = arguments(bytes, "the body") {
        let items = parsed
            .iter()
            .map(|value| format!("{{\"base64\":\"{}\"}}", STANDARD.encode(value)));
        let text = format!("[{}]", items.collect::<Vec<_>>().join(","));
        let again: Vec<ByteBuf> =
            arguments(text.as_bytes(), "the body").expect("arguments can be written again");
        assert_eq!(again, parsed);
    }
}

fn percent(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "%{byte:02X}").expect("a string takes everything");
        text
    })
}

fn seeds() -> Vec<Vec<u8>> {
    let seed = |kind: u8, text: &str| [&[kind], text.as_bytes()].concat();
    vec![
        seed(0, "arg=a+b&arg=%ff%00&read=stale&timeout_ms=500"),
        seed(1, "a%2Fb/../c.d%"),
        seed(1, "unknown, [2001:db8::1]:77, ::ffff:10.0.0.3,10.0.0.2:80"),
        seed(2, r#"["a", 1, -2.5, true, {"base64": "/wA="}]"#),
    ]
}
