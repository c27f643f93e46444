//! A server that runs already and speaks the Redis protocol.

use std::net::SocketAddr;
use std::str::FromStr;

use anyhow::{Context, Result, bail, ensure};

use super::resp::{Connection, RespReply};
use crate::accounts::{self, OPENING_BALANCE};
use crate::listener;

/// The commands that a peer must have.
const NEEDED: &str = "`open NAME BALANCE`, `transfer FROM TO AMOUNT` and `balance NAME`";

/// A server to compare with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Peer {
    /// The name in the tables. It is never freed, so that loads can be copied.
    pub(crate) name: &'static str,
    /// Where it listens; of a cluster, the leader.
    pub(crate) address: SocketAddr,
    /// The cluster's other nodes. They get no requests, but their CPU time counts.
    pub(crate) followers: &'static [SocketAddr],
}

impl FromStr for Peer {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let expected = "expected NAME=IP:PORT, such as valkey=127.0.0.1:6379; of a cluster, the \
                        leader and behind it, with commas, the others";
        let (name, addresses) = text.rsplit_once('=').ok_or(expected)?;
        let addresses: Result<Vec<SocketAddr>, _> = addresses.split(',').map(str::parse).collect();
        let addresses: &'static [SocketAddr] = addresses.map_err(|_| expected)?.leak();
        let (address, followers) = addresses.split_first().ok_or(expected)?;
        if name.is_empty() || name.contains(['|', '\n']) {
            return Err("NAME becomes a cell of a table".to_owned());
        }
        Ok(Self {
            name: name.to_owned().leak(),
            address: *address,
            followers,
        })
    }
}

impl Peer {
    /// Its processes, the leader's first. None if one of them cannot be found on this machine.
    pub(crate) fn pids(self) -> Vec<u32> {
        [self.address]
            .iter()
            .chain(self.followers)
            .map(|address| listener::pid(address.port()).filter(|_| address.ip().is_loopback()))
            .collect::<Option<_>>()
            .unwrap_or_default()
    }

    /// Checks that a transfer moves its amount, or says what to do. The sum of all balances alone would be right on a server
    /// that does nothing.
    pub(crate) async fn check(self) -> Result<()> {
        let (from, to) = (accounts::name(0), accounts::name(1));
        let balance = OPENING_BALANCE.to_string();
        let opening = i64::from(OPENING_BALANCE);
        let steps: [(&[&str], _); 4] = [
            (&["open", &from, &balance], None),
            (&["open", &to, &balance], None),
            (&["transfer", &from, &to, "1"], Some(opening - 1)),
            (&["balance", &to], Some(opening + 1)),
        ];
        for (command, expected) in steps {
            let words: Vec<&[u8]> = command.iter().map(|word| word.as_bytes()).collect();
            let answer = self.ask(&words).await?;
            if let Some(expected) = expected {
                ensure!(
                    answer.number() == Some(expected),
                    "{} answered `{}` with {answer:?} instead of {expected}; leave it out",
                    self.name,
                    command.join(" ")
                );
            }
        }
        Ok(())
    }

    /// Sends a command. An error says what to do.
    async fn ask(self, command: &[&[u8]]) -> Result<RespReply> {
        let Self { name, address, .. } = self;
        let mut connection = Connection::open(address).await.with_context(|| {
            format!("{name} does not listen on {address}; start it first, or correct --peer")
        })?;
        let answer = connection.ask(command).await.with_context(|| {
            format!("{name} at {address} must speak the Redis protocol, without TLS")
        })?;
        match answer {
            RespReply::Error(error) => bail!(self.refusal(&error)),
            answer => Ok(answer),
        }
    }

    /// What to do about an error.
    fn refusal(self, error: &str) -> String {
        let Self { name, address, .. } = self;
        let mut words = error.split(' ');
        let elsewhere = match words.next() {
            // MOVED SLOT ADDRESS, as of Redis Cluster, and uhaha's TRY ADDRESS.
            Some("MOVED" | "TRY") => words.next_back(),
            _ => None,
        };
        match elsewhere {
            Some(leader) => format!(
                "{name} at {address} sends clients elsewhere (`{error}`); name the leader: \
                 --peer '{name}={leader}'"
            ),
            None => format!(
                "{name} at {address} answered `{error}`; it must take {NEEDED} from a \
                 client that does not log in"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::resp::tests::saying;
    use super::*;

    #[test]
    fn a_peer_is_a_name_and_an_address() {
        let peer: Peer = "uhaha a=b, three nodes=127.0.0.1:1".parse().unwrap();
        assert_eq!(peer.name, "uhaha a=b, three nodes");
        assert_eq!(peer.address.port(), 1);
        let three: Peer = "it=127.0.0.1:1,127.0.0.1:2,127.0.0.1:3".parse().unwrap();
        assert_eq!((three.address.port(), three.followers.len()), (1, 2));
        for bad in [
            "x",
            "x=",
            "x=y",
            "x=127.0.0.1",
            "x=127.0.0.1:1,",
            "=127.0.0.1:1",
            "a|b=127.0.0.1:1",
        ] {
            assert!(bad.parse::<Peer>().is_err(), "{bad}");
        }
    }

    /// The check's message for a server at this address.
    async fn complaint(address: SocketAddr) -> String {
        let peer = Peer {
            name: "it",
            address,
            followers: &[],
        };
        format!("{:#}", peer.check().await.unwrap_err())
    }

    #[tokio::test]
    async fn an_unsuitable_server_is_refused_with_what_to_do() {
        for (answer, advice) in [
            ("-MOVED 0 127.0.0.1:7\r\n", "--peer 'it=127.0.0.1:7'"),
            ("-TRY 127.0.0.1:7\r\n", "--peer 'it=127.0.0.1:7'"),
            ("-NOAUTH log in\r\n", "does not log in"),
            ("+QUEUED\r\n", "leave it out"),
            (
                "HTTP/1.1 400 Bad Request\r\n",
                "must speak the Redis protocol",
            ),
            ("", "must speak the Redis protocol"),
        ] {
            let complaint = complaint(saying(answer).await).await;
            assert!(complaint.contains(advice), "{answer:?}: {complaint}");
        }
    }

    #[tokio::test]
    async fn a_server_without_transfers_is_refused() {
        for (answer, advice) in [
            ("-ERR unknown command\r\n", "`transfer FROM TO AMOUNT`"),
            (":1000000000\r\n", "instead of 999999999"),
        ] {
            let peer: Peer = format!("it={}", saying(answer).await).parse().unwrap();
            let complaint = peer.check().await.unwrap_err().to_string();
            assert!(complaint.contains(advice), "{answer:?}: {complaint}");
        }
    }

    #[tokio::test]
    async fn an_address_without_a_server_is_named() {
        let address = cluster_tests::free_address().unwrap();
        let complaint = complaint(address).await;
        assert!(complaint.contains("start it first"), "{complaint}");
    }
}
