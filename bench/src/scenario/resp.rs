//! Compares systems with redis-benchmark: Redis, any peer, one hostd node, and the leader of three. etcd gets a similar load
//! over its own protocol.

use crate::case::{Case, Contender};
use crate::shape::Shape;
use crate::system::peer::Peer;
use crate::system::{REDIS_CLIENTS, Work};

/// Many clients that each wait, many that pipeline, and one alone.
const SHAPES: [Shape; 3] = [
    Shape::new(REDIS_CLIENTS, 1),
    Shape::new(REDIS_CLIENTS, 16),
    Shape::SINGLE,
];

/// One client with a pipeline. Its writes alone show what the reads between them cost.
const ONE_PIPELINE: Shape = Shape::new(1, 16);

/// The loads.
pub(crate) fn cases(peers: &[Peer]) -> Vec<Case> {
    let contenders: Vec<Contender> = [Contender::Redis]
        .into_iter()
        .chain(peers.iter().copied().map(Contender::Peer))
        .chain([
            Contender::Etcd,
            Contender::HostdRespAlone,
            Contender::HostdResp,
        ])
        .collect();
    let loads = SHAPES
        .into_iter()
        .flat_map(|shape| [(Work::Set, shape), (Work::Get, shape)])
        .chain([(Work::Set, ONE_PIPELINE), (Work::Pairs, ONE_PIPELINE)]);
    loads
        .flat_map(|(work, shape)| {
            contenders
                .iter()
                .map(move |contender| Case::new(work, shape, *contender))
        })
        // etcd has no pipelines of writes and reads.
        .filter(|case| (case.work, case.contender) != (Work::Pairs, Contender::Etcd))
        .collect()
}
