//! The example `embed` works: a node that is started again does not give out the same tickets.
//! A node that starts does not deny having the plugins of its configuration.
#![allow(missing_docs)]

#[allow(dead_code)]
#[path = "../examples/embed.rs"]
mod embed;

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use hostd::{Node, NodeConfig};
use hostd_protocol::Reply;

fn ticket_plugin(directory: &Path) -> PathBuf {
    let manifest = concat!(env!("CARGO_MANIFEST_DIR"), "/../../plugins/ticket");
    hostd_plugin_build::build(manifest, &hostd_plugin_build::Options::default())
        .unwrap()
        .write(directory)
        .unwrap()
}

fn tickets(values: impl IntoIterator<Item = i64>) -> Vec<Reply> {
    values.into_iter().map(Reply::Integer).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_embedded_node_continues_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let plugin = ticket_plugin(directory.path());
    let first = embed::take_tickets(directory.path(), plugin.clone(), 3)
        .await
        .unwrap();
    assert_eq!(first, tickets(1..=3));
    let second = embed::take_tickets(directory.path(), plugin, 2)
        .await
        .unwrap();
    assert_eq!(second, tickets(4..=5));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_during_the_start_waits_for_its_plugin() {
    let directory = tempfile::tempdir().unwrap();
    let mut config = NodeConfig::new(directory.path());
    config.plugins.files.push(ticket_plugin(directory.path()));
    let address = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    config.listen = address;
    // A starting node holds connections, so this call arrives just when it begins to serve.
    let client = std::thread::spawn(move || {
        let call = || -> std::io::Result<String> {
            let (mut stream, mut reply) = (TcpStream::connect(address)?, String::new());
            stream.write_all(b"*1\r\n$6\r\nticket\r\n")?;
            BufReader::new(stream).read_line(&mut reply)?;
            Ok(reply)
        };
        let begun = Instant::now();
        loop {
            let reply = call().unwrap_or_default();
            if reply.starts_with(':')
                || reply.contains("unknown")
                || begun.elapsed() > Duration::from_mins(2)
            {
                return reply;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
    });
    let node = Node::builder(config).start().await.unwrap();
    assert_eq!(client.join().unwrap(), ":1\r\n");
    node.shutdown().await;
}
