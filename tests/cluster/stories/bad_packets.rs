//! Random packets at a node's port.

use std::net::UdpSocket;

use anyhow::{Result, ensure};
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};

use crate::support::{Load, story};

/// Random bytes, the same in every run.
fn garbage(seed: u64, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    SplitMix64::seed_from_u64(seed).fill_bytes(&mut bytes);
    bytes
}

fn throw(address: &str) -> Result<()> {
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    for round in 0..2_000u64 {
        let mut packet = garbage(round + 1, (round as usize * 7) % 1_400);
        if round % 2 == 0 && !packet.is_empty() {
            // Looks like the long header of QUIC version 1 (RFC 9000, section 17.2).
            packet[0] |= 0xc0;
            for (byte, version) in packet.iter_mut().skip(1).zip([0, 0, 0, 1]) {
                *byte = version;
            }
        }
        // If a buffer is full, the packet may be dropped.
        let _ = socket.send_to(&packet, address);
    }
    Ok(())
}

#[test]
fn random_packets_at_the_quic_port_do_not_disturb_clients() {
    story(3, |cluster| {
        let load = Load::start(cluster)?;
        for address in cluster.addresses() {
            throw(&address)?;
        }
        load.wait_for_more(200)?;
        let record = load.stop()?;
        for id in cluster.ids() {
            ensure!(cluster.node(id)?.exit_code().is_none(), "node {id} ended");
        }
        cluster.wait_voters(3)?;
        record.check(cluster)
    });
}
