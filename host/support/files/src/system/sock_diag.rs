//! Asks Linux who owns the other end of a TCP connection within this machine. The messages are those of `sock_diag(7)`.

use std::io::{self, Read as _};
use std::net::{IpAddr, SocketAddr};
use std::sync::LazyLock;

use socket2::{Socket, Type};

const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const AF_NETLINK: i32 = 16;
const IPPROTO_TCP: u8 = 6;
const NETLINK_SOCK_DIAG: i32 = 4;
const NLM_F_REQUEST: u16 = 1;
const SOCK_DIAG_BY_FAMILY: u16 = 20;

/// Length of `nlmsghdr` and `inet_diag_req_v2`.
const REQUEST_BYTES: u32 = 72;

/// Length of `nlmsghdr` and `inet_diag_msg`, and where their fields begin. An error has its number at `ERROR`.
const REPLY_BYTES: usize = 88;
const KIND: usize = 4;
const ERROR: usize = 16;
const STATE: usize = 17;
const UID: usize = 80;
const INODE: usize = 84;

/// The states of a client that waits for answers: `ESTABLISHED`, and after it has closed its side `FIN_WAIT1` and `FIN_WAIT2`.
const CONNECTED: [u8; 3] = [1, 4, 5];

/// The user that the kernel reports for all who have no number in this user namespace.
static OVERFLOW_UID: LazyLock<u32> = LazyLock::new(|| {
    let text = std::fs::read_to_string("/proc/sys/kernel/overflowuid");
    text.ok()
        .and_then(|it| it.trim().parse().ok())
        .unwrap_or(65_534)
});

/// Whether this process's user or root has the socket at `peer` that is connected to `local`. The time that this takes does not
/// depend on the number of connections.
///
/// # Errors
/// The kernel cannot be asked, for example because a sandbox forbids `AF_NETLINK`.
pub fn is_own_peer(local: SocketAddr, peer: SocketAddr) -> io::Result<bool> {
    let own = rustix::process::geteuid().as_raw();
    Ok(owner(local, peer)?.is_some_and(|user| user != *OVERFLOW_UID && (user == own || user == 0)))
}

/// `None` if no process has such a socket.
fn owner(local: SocketAddr, peer: SocketAddr) -> io::Result<Option<u32>> {
    let mut kernel = Socket::new(
        AF_NETLINK.into(),
        Type::DGRAM,
        Some(NETLINK_SOCK_DIAG.into()),
    )?;
    // The reply is there when `send` returns.
    kernel.set_nonblocking(true)?;
    kernel.send(&request(peer, local))?;
    let mut reply = [0; REPLY_BYTES];
    let length = kernel.read(&mut reply)?;
    let field = |at: usize| u32::from_ne_bytes(std::array::from_fn(|byte| reply[at + byte]));
    if length < REPLY_BYTES || !reply[KIND..].starts_with(&SOCK_DIAG_BY_FAMILY.to_ne_bytes()) {
        let error = io::Error::from_raw_os_error(field(ERROR).cast_signed().wrapping_neg());
        return match error.kind() {
            io::ErrorKind::NotFound => Ok(None),
            _ => Err(error),
        };
    }
    // A socket that its process has closed has no inode, and may be reported as root's. If it is gone, the kernel reports any
    // socket that listens on its port.
    let is_open = field(INODE) != 0 && CONNECTED.contains(&reply[STATE]);
    Ok(is_open.then(|| field(UID)))
}

/// Asks for one socket. One of IPv6 that is connected to `::ffff:A` is found as one of IPv4.
fn request(source: SocketAddr, destination: SocketAddr) -> Vec<u8> {
    let octets = |address: SocketAddr| match address.ip().to_canonical() {
        IpAddr::V4(ip) => (u128::from(ip.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(ip) => ip.octets(),
    };
    let family = if source.ip().to_canonical().is_ipv4() {
        AF_INET
    } else {
        AF_INET6
    };
    let (sequence_and_sender, all_states) = ([0; 8], [0xff; 4]);
    let (any_interface, no_cookie) = ([0; 4], [0xff; 8]);
    [
        &REQUEST_BYTES.to_ne_bytes()[..],
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        &sequence_and_sender,
        &[family, IPPROTO_TCP, 0, 0],
        &all_states,
        &source.port().to_be_bytes(),
        &destination.port().to_be_bytes(),
        &octets(source),
        &octets(destination),
        &any_interface,
        &no_cookie,
    ]
    .concat()
}

#[cfg(test)]
mod tests {
    use std::net::{Shutdown, TcpListener, TcpStream};
    use std::os::unix::fs::fchown;

    use super::*;

    #[test]
    fn a_connection_has_an_owner_until_its_client_closes_it() {
        let own = Some(rustix::process::geteuid().as_raw());
        for (listen, dial) in [
            ("127.0.0.2:0", "127.0.0.2"),
            ("127.0.0.1:0", "::ffff:127.0.0.1"),
            ("[::ffff:127.0.0.1]:0", "127.0.0.1"),
            ("[::1]:0", "::1"),
        ] {
            let needs_ipv6 = listen.starts_with('[') || dial.contains(':');
            if needs_ipv6 && TcpListener::bind("[::1]:0").is_err() {
                continue;
            }
            let listener = TcpListener::bind(listen).unwrap();
            let local = listener.local_addr().unwrap();
            let client = TcpStream::connect((dial, local.port())).unwrap();
            let (_server, peer) = listener.accept().unwrap();
            assert_eq!(owner(local, peer).unwrap(), own, "{dial}");
            client.shutdown(Shutdown::Write).unwrap();
            assert_eq!(owner(local, peer).unwrap(), own, "{dial}");
            drop(client);
            assert_eq!(owner(local, peer).unwrap(), None, "{dial}");
        }
    }

    #[test]
    fn a_listener_does_not_stand_in_for_a_client_that_is_gone() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (local, peer) = (
            "127.0.0.1:1".parse().unwrap(),
            listener.local_addr().unwrap(),
        );
        assert_eq!(owner(local, peer).unwrap(), None);
        drop(listener);
        assert_eq!(owner(local, peer).unwrap(), None);
    }

    #[test]
    fn the_connection_of_another_user_is_not_own() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let local = listener.local_addr().unwrap();
        let client = TcpStream::connect(local).unwrap();
        let peer = client.local_addr().unwrap();
        assert!(is_own_peer(local, peer).unwrap());
        // Only root can give a socket away.
        if fchown(&client, Some(65_532), None).is_ok() {
            assert!(!is_own_peer(local, peer).unwrap());
        }
    }
}
