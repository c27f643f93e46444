//! A checkout does not wait behind a billing run, however the run is written.

use hostd_machine::Engine;

use super::*;
use crate::common::{Log, integer};

const PAYMENTS: &str = "payments";

fn billing(cluster_version: u32) -> Cluster {
    let log = Log::bootstrapped(Vec::new()).with_cluster_version(cluster_version);
    let (mut rig, time) = (Rig::new(), 2_000_000);
    rig.follow(&log);
    let mut cluster = Cluster { rig, log, time };
    cluster
        .upgrade(&component("tests/fixtures/billing"))
        .unwrap();
    let endpoint = Endpoint {
        plugins: ["billing".to_owned()].into(),
        ..endpoint(PAYMENTS)
    };
    cluster.one(set(endpoint)).unwrap();
    cluster
}

/// Calls a command, and fires all timers that follow from it.
fn run(cluster: &mut Cluster, line: &str) {
    cluster.call(line).unwrap();
    while integer(&cluster.one(Command::Wake)) > 0 {}
}

/// The bodies and ids of the requests in each flow.
fn flows(cluster: &Cluster) -> Vec<Vec<(String, RequestId)>> {
    let view = view(&cluster.rig);
    let flows = view
        .outbox()
        .grown_flows(PAYMENTS, 0)
        .unwrap()
        .into_iter()
        .map(|flow| {
            let requests = view
                .outbox()
                .flow_requests(PAYMENTS, flow, 0, usize::MAX)
                .unwrap();
            let requests = requests.into_iter().map(|(_, ready)| {
                let body = view
                    .outbox()
                    .request(PAYMENTS, ready.id)
                    .unwrap()
                    .unwrap()
                    .body;
                (String::from_utf8(body.into_vec()).unwrap(), ready.id)
            });
            requests.collect::<Vec<_>>()
        });
    flows.filter(|flow| !flow.is_empty()).collect()
}

/// The number of requests before this one in its flow, and its id. `None` unless it is ready.
fn find(cluster: &Cluster, body: &str) -> Option<(usize, RequestId)> {
    let all = flows(cluster).into_iter();
    let all = all.flat_map(|flow| flow.into_iter().enumerate());
    let found = all.filter(|(_, (other, _))| other == body);
    found.map(|(ahead, (_, id))| (ahead, id)).min()
}

fn ahead(cluster: &Cluster, body: &str) -> Option<usize> {
    find(cluster, body).map(|(ahead, _)| ahead)
}

fn answer_id(cluster: &mut Cluster, id: RequestId) {
    let Command::Respond(mut delivery) = respond(id, 200) else {
        unreachable!();
    };
    delivery.endpoint = PAYMENTS.into();
    cluster.one(Command::Respond(delivery)).unwrap();
}

fn answer(cluster: &mut Cluster, body: &str) {
    let (_, id) = find(cluster, body).expect("it is ready");
    answer_id(cluster, id);
}

/// Answers what is in the flows until they are empty, which must end all requests.
fn assert_all_are_sent(cluster: &mut Cluster) {
    while let Some(flow) = flows(cluster).pop() {
        for (_, id) in flow {
            answer_id(cluster, id);
        }
    }
    assert_eq!(status(&cluster.rig).pending, 0);
    assert_eq!(
        view(&cluster.rig)
            .outbox()
            .grown_flows(PAYMENTS, 0)
            .unwrap(),
        [0]
    );
}

#[test]
fn a_checkout_passes_a_command_a_job_and_timers() {
    let mut cluster = billing(14);
    for kind in ["bill", "job", "timers"] {
        run(&mut cluster, &format!("{kind} {kind} 100"));
    }
    run(&mut cluster, "checkout paid ada");
    assert_eq!(status(&cluster.rig).pending, 301);
    assert_eq!(ahead(&cluster, "paid"), Some(0));
    // Two for the command, two for the job, and one for all timers.
    assert_eq!(flows(&cluster).len(), 6);
    assert_all_are_sent(&mut cluster);
}

#[test]
fn a_small_run_passes_a_large_one_of_the_same_command_or_job() {
    for kind in ["bill", "job"] {
        let mut cluster = billing(14);
        run(&mut cluster, &format!("{kind} large 100"));
        run(&mut cluster, &format!("{kind} small 1"));
        assert_eq!(ahead(&cluster, "small/0"), Some(16), "{kind}");
    }
}

#[test]
fn the_requests_of_a_handler_belong_to_the_command_that_began_the_chain() {
    let mut cluster = billing(14);
    run(&mut cluster, "fetch 100");
    answer(&mut cluster, "fetch");
    run(&mut cluster, "lookup");
    answer(&mut cluster, "lookup");
    assert_eq!(ahead(&cluster, "of-1/0"), Some(0));
}

#[test]
fn a_checkout_waits_for_its_ordering_key_but_not_for_the_rest_of_the_run() {
    let mut cluster = billing(14);
    run(&mut cluster, "ordered may 100");
    run(&mut cluster, "ordered june 100");
    run(&mut cluster, "checkout paid 99");
    for earlier in ["may/99", "june/99"] {
        assert_eq!(ahead(&cluster, "paid"), None);
        assert_eq!(ahead(&cluster, earlier), Some(0), "{earlier}");
        answer(&mut cluster, earlier);
    }
    assert_eq!(ahead(&cluster, "paid"), Some(0));
    assert_all_are_sent(&mut cluster);
}

#[test]
fn requests_from_before_version_14_are_one_flow_that_new_ones_pass() {
    let mut cluster = billing(13);
    run(&mut cluster, "ordered may 50");
    run(&mut cluster, "ordered june 50");
    run(&mut cluster, "checkout old ada");
    assert_eq!(ahead(&cluster, "old"), Some(50));
    let engine = Engine::identity();
    cluster.one(Command::Engine { engine }).unwrap();
    run(&mut cluster, "checkout new bob");
    run(&mut cluster, "checkout ordered 49");
    assert_eq!(ahead(&cluster, "new"), Some(0));
    assert_eq!(ahead(&cluster, "may/49"), Some(1));
    assert_eq!(ahead(&cluster, "old"), Some(50));
    assert_all_are_sent(&mut cluster);
}
