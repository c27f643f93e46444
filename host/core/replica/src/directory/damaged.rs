//! Decides about a directory whose files cannot be opened, so that no replica runs. It must not know what the damage is.

use std::{collections::BTreeSet, path::Path, time::Duration};

use hostd_protocol::NodeId;
use tokio::time::sleep;

use super::{
    AWAITS_MAJORITY, Flags, LONG_PAUSE, PAUSE, Unfit,
    probes::Prober,
    verdict::{Defect, Directory, Operator, Verdict, decide},
};
use crate::{
    advice,
    files::{LogDisk, once_free},
    membership::Complaints,
    messages::{Hello, Inquiry},
    peers::Peers,
    raft::log_store::LogReader,
    tasks::saved_terms,
    types::Node,
};

/// Waits until a majority serves without the node `id`, and has the writes in its `directory` as far as those can be read.
/// `on_dispute` is called if it lacks some.
///
/// # Errors
/// The directory seems to be a copy.
pub async fn until_replaceable(
    peers: &dyn Peers,
    (id, address, directory): (NodeId, &str, &Path),
    flags: Flags<'_>,
    within: Duration,
    on_dispute: &(dyn Fn() + Sync),
) -> Result<(), Unfit> {
    let mut own = Directory {
        id,
        address: address.to_owned(),
        was: Node {
            address: address.to_owned(),
            ..Node::default()
        },
        defect: Some(Defect::Unusable),
        operator: Operator {
            recovers: flags.recover,
            ..Operator::default()
        },
        ..Directory::default()
    };
    let disk = once_free(|| LogDisk::look(directory)).await.ok();
    let read = tokio::task::spawn_blocking(move || LogReader::of_stopped(disk?, id, 0).ok());
    let saved = saved_terms::read(directory);
    own.history = match read.await.ok().flatten() {
        Some(log) => {
            let mut history = log.history();
            history.prepend(&saved);
            history
        }
        None => saved,
    };
    own.last_log = own.history.last_index();
    let mut prober = Prober {
        peers,
        own: Hello::of_probe(id, address, 0),
        within,
        named: flags.named,
        known: BTreeSet::new(),
    };
    let (mut complaints, mut inquiry) = (Complaints::new(), Inquiry::default());
    loop {
        let answers = prober.round(inquiry).await.0;
        match decide(&own, &answers) {
            Verdict::Replace => return Ok(()),
            Verdict::Elsewhere => return Err(Unfit::Refused(advice::elsewhere(id))),
            Verdict::Disputed if !inquiry.is_disputed => {
                let from = answers.iter().filter_map(|it| own.contradiction(it)).min();
                let reason = advice::damaged_and_disputed(from.unwrap_or(0));
                tracing::error!("{reason}");
                on_dispute();
                inquiry.is_disputed = true;
            }
            _ if inquiry.is_disputed => sleep(LONG_PAUSE).await,
            _ => {
                complaints.complain("recovering", AWAITS_MAJORITY);
                sleep(PAUSE).await;
            }
        }
    }
}
