//! Finds out which protocol a connection uses. The gateway's source file is compiled into this crate, because the
//! gateway does not export it.

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "sniff",
    what: "a protocol is told once enough has come, what comes later changes nothing, and no line is \
           waited for without end",
    run,
    seeds,
    bytes_max: 512,
    inputs: 40_000,
};

use self::protocols::{Protocol, sniff};

#[path = "../../../../host/features/gateway/src/tcp/sniff.rs"]
#[allow(unreachable_pub)]
mod protocols;

#[path = "../../../../host/features/gateway/src/tcp/proxy_header.rs"]
mod proxy_header;

const LINE_BYTES_MAX: usize = 64;

/// How TCP cuts the bytes does not change what a header of the PROXY protocol says, nor where it ends.
fn proxy(bytes: &[u8]) {
    let first = (0..=bytes.len()).find_map(|end| Some((end, proxy_header::parse(&bytes[..end])?)));
    assert_eq!(first.map(|(_, header)| header), proxy_header::parse(bytes));
    if let Some((end, header @ proxy_header::ProxyHeader::Present { .. })) = first {
        assert_eq!(header.length(), end);
    }
}

fn run(bytes: &[u8]) {
    proxy(bytes);
    let told = (0..=bytes.len()).find_map(|length| {
        let protocol = sniff(&bytes[..length], LINE_BYTES_MAX)?;
        Some((length, protocol))
    });
    let Some((length, protocol)) = told else {
        assert!(
            bytes.len() <= LINE_BYTES_MAX,
            "the protocol of a long line is not known"
        );
        return;
    };
    assert!(
        length <= LINE_BYTES_MAX + 1,
        "the protocol was known only after {length} bytes"
    );
    assert_eq!(protocol == Protocol::Tls, bytes[0] == 0x16);
    // A command of the Redis protocol is never mistaken for another protocol.
    if bytes[0] == b'*' {
        assert_eq!(protocol, Protocol::Resp);
    }
    if protocol == Protocol::Http && length <= LINE_BYTES_MAX {
        let line = &bytes[..length];
        assert!(line.ends_with(b"\n"), "HTTP before the end of its line");
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let lines = [
        "GET / HTTP/1.1\r\n",
        "GET key\r\n",
        "PING\r\n",
        "PROXY TCP4 192.0.2.1 10.0.0.1 77 443\r\nPING\r\n",
        "\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0caaaabbbbccddPING\r\n",
        "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
        "*1\r\n$4\r\nPING\r\n",
        "\u{16}\u{3}\u{1}",
        "POST /v1/call/kv/set HTTP/1.0\n",
    ];
    let mut seeds: Vec<Vec<u8>> = lines.iter().map(|line| line.as_bytes().to_vec()).collect();
    seeds.push(format!("GET /{}", "x".repeat(100)).into_bytes());
    seeds
}
