//! The cluster forgets a session while one of its writes has no answer.

use std::sync::{Arc, Mutex};

use hostd_client::{Client, Reply};

use super::{CALLERS, NODES, WAIT_TIMEOUT, scene};
use crate::faults::partition;
use crate::net::client_address;
use crate::node::Death;
use crate::operations::session_limits;
use crate::process::Process;

/// A follower passes a write on, and the leader's answer is lost. The follower repeats the write at the next leader, while
/// the client has sent it only once.
#[test]
fn a_write_that_a_node_repeats_in_an_expired_session_takes_effect_once() {
    scene(21, |scene| {
        scene.ask(async |client| {
            let set = session_limits::set(&client, "session_idle_ns_max", Some(1_000_000_000));
            set.await.unwrap();
        });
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
            let second = client.call("kv.incr", ["count"]).await;
            told.lock().unwrap().push(second);
        });
        let answered = |count| answers.lock().unwrap().len() == count;
        assert!(scene.world.run_until(10_000, |_| answered(1)).unwrap());
        let (from, to) = (partition::host(leader), partition::host(follower));
        partition::set(&mut scene.world, &[from], &[to], true);
        write.send(()).unwrap();
        scene.pass(1_100);
        scene.world.switch_off(leader, Death::Process);
        assert!(scene.world.run_until(40_000, |_| answered(2)).unwrap());
        let second = answers.lock().unwrap().pop().unwrap();
        let count = scene.call("kv.get", &["count"]);
        assert_eq!(count, Reply::Bytes(b"2".to_vec()), "{second:?}");
        assert_eq!(second.unwrap_err().code(), "session_expired");
    });
}
