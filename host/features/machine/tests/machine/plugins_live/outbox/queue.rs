//! Compares the queue with a plain list, under random commands, checkpoints and restarts.

use std::collections::{BTreeMap, BTreeSet};

use hostd_protocol::outbox::RequestState;
use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};

use super::*;
use crate::common::integer;

/// Ordering keys, of which one begins with another, and none.
const KEYS: [&str; 4] = ["a", "ab", "b", "-"];

#[derive(Default)]
struct Model {
    /// In the order in which they were queued, with their ordering keys.
    pending: Vec<(RequestId, &'static str)>,
    failed: BTreeMap<RequestId, &'static str>,
}

impl Model {
    fn ready(&self) -> BTreeSet<RequestId> {
        let mut keys = BTreeSet::new();
        let ready = self
            .pending
            .iter()
            .filter(|(_, key)| *key == "-" || keys.insert(*key));
        ready.map(|(id, _)| *id).collect()
    }

    fn take_pending(&mut self, id: RequestId) -> Option<&'static str> {
        let at = self.pending.iter().position(|(one, _)| *one == id)?;
        Some(self.pending.remove(at).1)
    }

    /// Some of the requests, and 0, which is none.
    fn ids(&self) -> Vec<RequestId> {
        let pending = self.pending.iter().map(|(id, _)| id);
        pending
            .chain(self.failed.keys())
            .chain(&[0])
            .copied()
            .collect()
    }

    fn assert_matches(&self, rig: &Rig) {
        let expected = self.ready();
        assert_eq!(ready(rig).len(), expected.len());
        assert_eq!(BTreeSet::from_iter(ready(rig)), expected);
        let state = |id| {
            if expected.contains(&id) {
                RequestState::Ready
            } else {
                RequestState::Waiting
            }
        };
        let mut pending: Vec<_> = self
            .pending
            .iter()
            .map(|(id, _)| (*id, state(*id)))
            .collect();
        pending.sort_by_key(|(id, _)| *id);
        let states: Vec<_> = listed(rig, false)
            .iter()
            .map(|one| (one.id, one.state))
            .collect();
        assert_eq!(states, pending);
        assert!(
            listed(rig, true)
                .iter()
                .map(|one| &one.id)
                .eq(self.failed.keys())
        );
        let (status, counts) = (
            status(rig),
            (pending.len() as u64, self.failed.len() as u64),
        );
        assert_eq!((status.pending, status.failed), counts);
        assert_eq!(status.bytes == 0, counts == (0, 0));
        let own = view(rig).outbox().plugin_backlogs("mails").unwrap();
        assert_eq!(
            own.first().map_or((0, 0), |own| (own.pending, own.failed)),
            counts
        );
    }
}

fn step(cluster: &mut Cluster, model: &mut Model, pick: &mut impl FnMut(usize) -> usize) {
    let ids = model.ids();
    let mut some: Vec<_> = (0..3).map(|_| ids[pick(ids.len())]).collect();
    let mut seen = BTreeSet::new();
    some.retain(|id| seen.insert(*id));
    let known = some.iter().filter(|id| **id != 0).count() as i64;
    match pick(20) {
        0..8 => {
            let key = KEYS[pick(KEYS.len())];
            cluster.call(&format!("post api {key} -")).unwrap();
            model
                .pending
                .push((view(&cluster.rig).outbox().version().ready, key));
        }
        8..16 => {
            for id in some {
                let (status, is_ready) = ([200, 200, 404, 0][pick(4)], model.ready().contains(&id));
                assert_eq!(
                    integer(&cluster.one(respond(id, status))),
                    i64::from(is_ready)
                );
                let key = is_ready.then(|| model.take_pending(id)).flatten();
                model
                    .failed
                    .extend(key.filter(|_| status != 200).map(|key| (id, key)));
            }
        }
        16..18 => {
            assert_eq!(integer(&cluster.one(retry(&some))), known);
            model
                .pending
                .extend(some.iter().filter_map(|id| model.failed.remove_entry(id)));
        }
        18 => {
            assert_eq!(integer(&cluster.one(drop_requests(&some))), known);
            for id in some {
                model.take_pending(id).or_else(|| model.failed.remove(&id));
            }
        }
        _ => cluster.checkpoint(),
    }
}

#[test]
fn requests_with_one_ordering_key_become_ready_in_turn_and_no_reader_has_to_go_back() {
    let mut random = Xoshiro256PlusPlus::seed_from_u64(35);
    let mut pick = |count: usize| random.next_u32() as usize % count;
    let (mut cluster, mut model, mut follower) = (cluster(), Model::default(), Rig::new());
    // What a leader knows that reads only behind its last number.
    let (mut read, mut known) = (0, BTreeSet::new());
    for number in 0..600 {
        step(&mut cluster, &mut model, &mut pick);
        model.assert_matches(&cluster.rig);
        let newest = view(&cluster.rig);
        for flow in newest.outbox().grown_flows("api", read).unwrap() {
            let requests = newest
                .outbox()
                .flow_requests("api", flow, read + 1, usize::MAX);
            known.extend(requests.unwrap().iter().map(|(_, request)| request.id));
        }
        read = newest.outbox().version().ready;
        known.retain(|id| model.ready().contains(id));
        assert_eq!(known, model.ready(), "step {number}");
        if number % 150 == 149 {
            follower.follow(&cluster.log);
            follower = follower.restart();
        }
    }
    cluster.checkpoint();
    follower.follow(&cluster.log);
    assert_eq!(follower.digest(), cluster.rig.digest());
    let copy = cluster.rig.clone_by_snapshot();
    model.assert_matches(&copy);
    assert_eq!(
        view(&copy).outbox().version(),
        view(&cluster.rig).outbox().version()
    );
}
