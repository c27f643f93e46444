//! Compiles a new version of a plugin on every node before it is activated, in the background. This is not part of the
//! state: a node that was not asked compiles the version when it applies the entry that activates it.
//!
//! This module must not know who wants a version, or why.

use std::{sync::Arc, time::Duration};

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use hostd_machine::CompileError;
use hostd_protocol::{Failure, FailureCode, NodeId};
use tokio::time::{Instant, timeout_at};

use crate::{
    messages::{Ask, Destination, Refusal},
    replica::Replica,
};

/// How long to wait for the other nodes once a quorum is ready.
const GRACE: Duration = Duration::from_secs(1);

/// Pause between two checks whether the component has arrived here.
const LOOK: Duration = Duration::from_millis(10);

impl Replica {
    /// Asks every node to validate and compile a component that was uploaded or is kept. Waits until a quorum has done
    /// so.
    ///
    /// # Errors
    /// `invalid_argument` with what is wrong with the component.
    #[inline(never)]
    pub fn prepare(
        &self,
        digest: [u8; 32],
        deadline: Instant,
    ) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            let voters: Vec<NodeId> = self
                .members()
                .into_iter()
                .filter(|member| member.voter)
                .map(|member| member.id)
                .collect();
            let mut asked: FuturesUnordered<_> = self
                .nodes()
                .into_iter()
                .map(|(id, node)| async move {
                    let within = deadline.saturating_duration_since(Instant::now());
                    let told = if id == self.id() {
                        self.prepare_here(digest, deadline).await
                    } else {
                        let ask = Ask::Prepare { digest, within };
                        self.ask(Destination::Member(id, node), ask, within)
                            .await
                            .map(drop)
                    };
                    (id, told)
                })
                .collect();
            let mut ready = 0;
            let mut patience = deadline;
            let mut last = None;
            loop {
                let Ok(next) = timeout_at(patience, asked.next()).await else {
                    break;
                };
                let Some((id, told)) = next else { break };
                match told {
                    Ok(()) if voters.contains(&id) => {
                        ready += 1;
                        if ready == voters.len() / 2 + 1 {
                            patience = deadline.min(Instant::now() + GRACE);
                        }
                    }
                    Ok(()) => {}
                    // If this node refuses the component, so does every other. An error of another node may only
                    // concern that node.
                    Err(refusal)
                        if id == self.id()
                            && refusal.failure.code == FailureCode::InvalidArgument =>
                    {
                        return Err(refusal.failure);
                    }
                    Err(refusal) => last = Some((id, refusal.failure)),
                }
            }
            if ready > voters.len() / 2 {
                return Ok(());
            }
            let why = last.map_or_else(String::new, |(id, failure)| {
                format!("; node {id}: {failure}")
            });
            Err(Failure::new(
                FailureCode::NoQuorum,
                format!(
                    "{ready} of {} voters have the new version ready{why}",
                    voters.len()
                ),
            ))
        })
    }

    /// Validates and compiles a component here, once it has arrived.
    pub(crate) async fn prepare_here(
        &self,
        digest: [u8; 32],
        deadline: Instant,
    ) -> Result<(), Refusal> {
        let view = loop {
            let view = self.views().latest();
            match view.component(&digest) {
                Ok(Some(_)) => break view,
                Ok(None) if Instant::now() + LOOK < deadline => tokio::time::sleep(LOOK).await,
                Ok(None) => {
                    return Err(Refusal::untouched(Failure::new(
                        FailureCode::Timeout,
                        "this node does not have the component; upload it again",
                    )));
                }
                Err(fault) => return Err(own(&fault.to_string())),
            }
        };
        let Ok(_turn) = timeout_at(deadline, self.inner().prepared.turn.lock()).await else {
            return Err(own("it is busy compiling other versions"));
        };
        // The compiling thread keeps the result: if the connection of the node that asked breaks, its next attempt
        // finds it.
        let prepared = Arc::clone(&self.inner().prepared);
        let compile = move || {
            let compiled = view.compile(&digest);
            if let Ok(Some(plugin)) = &compiled {
                prepared.keep(Arc::clone(plugin));
            }
            compiled
        };
        let compiled = self.inner().config.mode.beside(compile).await;
        match compiled.ok_or_else(|| own("the thread that compiled has panicked"))? {
            Ok(Some(plugin)) if self.views().latest().lacks_rules_for(&plugin) => {
                let message = format!(
                    "this version needs rules {}, which the cluster follows once all its nodes are upgraded; see `hostctl status`",
                    plugin.rules_min()
                );
                Err(Refusal::untouched(Failure::new(
                    FailureCode::InvalidArgument,
                    message,
                )))
            }
            Ok(Some(_)) => Ok(()),
            Ok(None) => Err(own("the component was removed meanwhile")),
            Err(CompileError::Plugin(error)) => Err(Refusal::untouched(Failure::new(
                FailureCode::InvalidArgument,
                error.to_string(),
            ))),
            Err(CompileError::Fault(fault)) => Err(own(&fault.to_string())),
        }
    }
}

/// An error that concerns only this node, at the moment.
fn own(why: &str) -> Refusal {
    Refusal::untouched(Failure::new(FailureCode::Overloaded, why))
}
