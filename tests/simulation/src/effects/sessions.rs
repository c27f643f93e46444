//! The leader is lost while writes of a session have no answer.

use std::sync::{Arc, Mutex};

use futures_util::future::join_all;
use hostd_client::{CallError, Client, Reply};

use super::{CALLERS, NODES, Scene, WAIT_TIMEOUT, scene};
use crate::faults::partition;
use crate::net::client_address;
use crate::node::Death;
use crate::operations::session_limits;
use crate::process::Process;

/// Increments `count` once, and then so many times at once. A follower passes these writes on, and the leader's answer is lost.
/// The follower repeats them at the next leader, while the client has sent them only once. Returns their answers.
fn write_through_failover(scene: &mut Scene, writes: usize) -> Vec<Result<Reply, CallError>> {
    let (leader, follower) = (scene.leader(), scene.follower());
    let address = client_address(CALLERS + 2);
    let others = (1..=NODES).filter(|id| *id != follower);
    let others: Vec<_> = others.map(partition::host).collect();
    partition::set(&mut scene.world, &[address.ip()], &others, true);
    let dialing = scene.world.dialing().clone();
    let (write, written) = tokio::sync::oneshot::channel();
    let answers = Arc::new(Mutex::new(Vec::new()));
    let told = Arc::clone(&answers);
    scene.world.clients.spawn(async move {
        let socket = dialing.net.bind(address, Process::new());
        let client = Client::builder()
            .servers(dialing.servers)
            .credentials(dialing.credentials)
            .endpoint(hostd_quic::bind_abstract(Arc::new(socket), None).unwrap())
            .patience(WAIT_TIMEOUT)
            .timeout(WAIT_TIMEOUT);
        let client = client.connect().await.unwrap();
        let first = client.call("kv.incr", ["count"]).await;
        told.lock().unwrap().push(first);
        written.await.unwrap();
        let mut calls = Vec::new();
        for _ in 0..writes {
            calls.push(client.call("kv.incr", ["count"]));
        }
        let later = join_all(calls).await;
        told.lock().unwrap().extend(later);
    });
    let answered = |count| answers.lock().unwrap().len() == count;
    assert!(scene.world.run_until(10_000, |_| answered(1)).unwrap());
    let (from, to) = (partition::host(leader), partition::host(follower));
    partition::set(&mut scene.world, &[from], &[to], true);
    write.send(()).unwrap();
    scene.pass(1_100);
    scene.world.switch_off(leader, Death::Process);
    assert!(
        scene
            .world
            .run_until(40_000, |_| answered(1 + writes))
            .unwrap()
    );
    answers.lock().unwrap().split_off(1)
}

#[test]
fn each_write_of_a_batch_that_a_node_repeats_takes_effect_once() {
    scene(21, |scene| {
        let answers = write_through_failover(scene, 8);
        for count in 2..=9 {
            assert!(answers.contains(&Ok(Reply::Integer(count))), "{answers:?}");
        }
        assert_eq!(
            scene.call("kv.get", &["count"]),
            Reply::Bytes(b"9".to_vec())
        );
    });
}

#[test]
fn a_write_that_a_node_repeats_in_an_expired_session_takes_effect_once() {
    scene(21, |scene| {
        scene.ask(async |client| {
            let set = session_limits::set(&client, "session_idle_ns_max", Some(1_000_000_000));
            set.await.unwrap();
        });
        let second = write_through_failover(scene, 1).remove(0);
        let count = scene.call("kv.get", &["count"]);
        assert_eq!(count, Reply::Bytes(b"2".to_vec()), "{second:?}");
        assert_eq!(second.unwrap_err().code(), "session_expired");
    });
}
