//! Compiles a new version of a plugin on every node before it is activated, in the background. This is not part of the
//! state: a node that was not asked compiles the version when it applies the entry that activates it.
//!
//! All nodes try a new file at the same time, each within its compiler's limits. If one of them fails, the file is refused: once it
//! is committed, that node could only stop.
//!
//! A compilation can take minutes, so no request waits for its end. After a short time the answer is
//! [`FailureCause::StillCompiling`], and the client asks again.
//!
//! This module must not know who wants a version, or why.

mod jobs;

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use hostd_machine::{CompileError, Plugin, PluginError};
use hostd_protocol::cause::FailureCause;
use hostd_protocol::{Failure, FailureCode, NodeId, hex};
use tokio::time::{Instant, timeout_at};

use self::jobs::{Compiled, Job, Prepared};
use crate::{
    cluster::Cluster,
    messages::{Destination, PeerRequest, Refusal},
    writes::WritePath,
};

/// How long a request waits for a compilation.
const REPORT_AFTER: Duration = Duration::from_millis(500);

/// The same for a request that contains the component, which has to be sent again.
const REPORT_AFTER_WITH_COMPONENT: Duration = Duration::from_secs(3);

/// How long to wait for the other nodes after that, once a quorum has answered. A node that is down costs both times.
const GRACE: Duration = Duration::from_millis(500);

/// With less time than this, a request cannot be repeated. A quorum is enough then, although other nodes still compile.
const LAST_ATTEMPT: Duration = Duration::from_secs(5);

/// Pause between two checks whether the component has arrived here.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// What the nodes have answered.
#[derive(Default)]
struct Tally {
    voters: Vec<NodeId>,
    ready: Vec<NodeId>,
    compiling: Vec<NodeId>,
    last_failure: Option<(NodeId, Failure)>,
}

impl Tally {
    fn votes(&self, nodes: &[NodeId]) -> usize {
        nodes.iter().filter(|id| self.voters.contains(id)).count()
    }

    fn is_quorum(&self, votes: usize) -> bool {
        votes > self.voters.len() / 2
    }

    /// Whether a quorum is ready, or will be.
    fn is_on_its_way(&self) -> bool {
        self.is_quorum(self.votes(&self.ready) + self.votes(&self.compiling))
    }

    /// A node that still compiles would apply nothing after the activation until it is done. So all are waited for, if
    /// there is time.
    fn result(mut self, has_time: bool) -> Result<(), Failure> {
        let ready = self.votes(&self.ready);
        if self.is_quorum(ready) && (self.compiling.is_empty() || !has_time) {
            return Ok(());
        }
        if self.is_on_its_way() {
            self.compiling.sort_unstable();
            return Err(still_compiling(&self.compiling));
        }
        let why = self.last_failure.map_or_else(String::new, |(id, failure)| {
            format!("; node {id}: {failure}")
        });
        let voters = self.voters.len();
        Err(Failure::new(
            FailureCode::NoQuorum,
            format!("{ready} of {voters} voters have the new version ready{why}"),
        ))
    }
}

/// Compiles plugins here, and has the other members compile them.
pub(crate) struct Compiler {
    cluster: Arc<Cluster>,
    writes: Arc<WritePath>,
    prepared: Prepared,
}

impl Compiler {
    pub(crate) fn new(cluster: &Arc<Cluster>, writes: &Arc<WritePath>) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(cluster),
            writes: Arc::clone(writes),
            prepared: Prepared::default(),
        })
    }

    /// Asks every node to validate and compile a component that was uploaded or is kept.
    #[hostd_planted::site("overrule-a-compiler")]
    pub(crate) async fn prepare(&self, digest: [u8; 32], deadline: Instant) -> Result<(), Failure> {
        let now = Instant::now();
        let left = deadline.saturating_duration_since(now);
        // The rest of the time is for the answers, and for the activation.
        let within = REPORT_AFTER.min(left / 2);
        let mut asked: FuturesUnordered<_> = self
            .cluster
            .nodes()
            .into_iter()
            .map(|(id, node)| async move {
                let response = if id == self.cluster.id() {
                    self.prepare_here(digest, now + within).await
                } else {
                    let request = PeerRequest::Prepare { digest, within };
                    self.cluster
                        .ask(Destination::Member(id, node), request, left)
                        .await
                        .map(drop)
                };
                (id, response.map_err(|refusal| refusal.failure))
            })
            .collect();
        let voters = self
            .cluster
            .members()
            .into_iter()
            .filter(|member| member.voter);
        let mut tally = Tally {
            voters: voters.map(|member| member.id).collect(),
            ..Tally::default()
        };
        let mut until = deadline;
        while let Ok(Some((id, response))) = timeout_at(until, asked.next()).await {
            match response {
                Ok(()) => tally.ready.push(id),
                Err(failure) if is_compiling(&failure) => tally.compiling.push(id),
                Err(failure)
                    if id == self.cluster.id() && failure.code == FailureCode::InvalidArgument =>
                {
                    return Err(failure);
                }
                // The activation would stop that node. With another version of hostd, it could also refuse what this one accepts.
                Err(failure) if is_refusal(&failure) => {
                    let message = format!("node {id}: {}", failure.message);
                    return Err(Failure::new(FailureCode::InvalidArgument, message));
                }
                Err(failure) => tally.last_failure = Some((id, failure)),
            }
            if tally.is_on_its_way() {
                let others = Instant::now().max(now + within) + GRACE.min(left / 4);
                until = until.min(others);
            }
        }
        let is_ready_here = tally.ready.contains(&self.cluster.id());
        tally.result(left > LAST_ATTEMPT)?;
        if is_ready_here {
            let plugin = self.compiled_plugin(digest).await?;
            if self
                .cluster
                .state()
                .latest()
                .needs_newer_cluster_version(&plugin)
            {
                let message = format!(
                    "this version needs cluster version {}, which the cluster reaches once all its nodes are upgraded; see `hostctl status`",
                    plugin.cluster_version_min()
                );
                return Err(Failure::new(FailureCode::InvalidArgument, message));
            }
            self.provide_zones(&plugin, deadline).await?;
        }
        Ok(())
    }

    /// Logs the time zones of this build, if this version is the first that needs any.
    pub(crate) async fn provide_zones(
        &self,
        plugin: &Plugin,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let command = self.cluster.state().latest().zones().needed_by(plugin);
        if let Some(command) = command.map_err(|fault| own(&fault.to_string()))? {
            // If they are refused, the activation says what is missing.
            drop(self.writes.write(command, deadline).await?);
        }
        Ok(())
    }

    /// Validates and compiles a component here, once it has arrived.
    pub(crate) async fn prepare_here(
        &self,
        digest: [u8; 32],
        deadline: Instant,
    ) -> Result<(), Refusal> {
        let prepared = async {
            let plugin = self.compile_stored(digest, deadline).await?;
            let view = self.cluster.state().latest();
            view.plugins()
                .check_address_space(&plugin)
                .map_err(|fault| Failure::new(FailureCode::NoSpace, fault.to_string()))
        };
        prepared.await.map_err(Refusal::untouched)
    }

    /// Validates and compiles a component that was not uploaded, only on this node.
    pub(crate) async fn compile(&self, component: &[u8]) -> Result<(), Failure> {
        let digest = *blake3::hash(component).as_bytes();
        let job = self.start_compiling(digest, component.into())?;
        let deadline = Instant::now() + REPORT_AFTER_WITH_COMPONENT;
        let compiled = self.compiled(&digest, job, deadline).await;
        compiled.map(drop).map_err(as_refusal)
    }

    /// The version that [`crate::Replica::prepare`] or [`crate::Replica::compile`] has compiled on this node.
    pub(crate) async fn compiled_plugin(&self, digest: [u8; 32]) -> Result<Arc<Plugin>, Failure> {
        let compiled = self.compile_stored(digest, Instant::now() + REPORT_AFTER);
        compiled.await.map_err(as_refusal)
    }

    /// Waits for the compilation of a component. If there is none, it begins one once the component has arrived.
    async fn compile_stored(&self, digest: [u8; 32], deadline: Instant) -> Compiled {
        let job = match self.prepared.find(&digest) {
            Some(job) => job,
            None => self.start_compiling(digest, self.arrived(&digest, deadline).await?)?,
        };
        self.compiled(&digest, job, deadline).await
    }

    /// Waits until this node has applied the upload of a component.
    async fn arrived(&self, digest: &[u8; 32], deadline: Instant) -> Result<Arc<[u8]>, Failure> {
        loop {
            let component = self.cluster.state().latest().component(digest);
            match component.map_err(|fault| own(&fault.to_string()))? {
                Some(component) => return Ok(component),
                None if Instant::now() + CHECK_INTERVAL < deadline => {
                    tokio::time::sleep(CHECK_INTERVAL).await;
                }
                None => {
                    let message = "this node does not have the component; upload it again";
                    return Err(Failure::new(FailureCode::Timeout, message));
                }
            }
        }
    }

    fn start_compiling(&self, digest: [u8; 32], component: Arc<[u8]>) -> Result<Job, Failure> {
        let engine = self.cluster.state().replay_source().engine();
        let is_new = !self.cluster.state().latest().plugins().keeps(&digest);
        let mode = self.cluster.config().mode.clone();
        self.prepared.start(digest, is_new, async move {
            tracing::info!(digest = hex(&digest), "preparing a version of a plugin");
            // The thread goes on if this future is dropped, and so must notice that.
            let wanted = Arc::new(());
            let watched = Arc::downgrade(&wanted);
            let compile = move || {
                if is_new {
                    engine.try_compile_until(&component, &|| watched.strong_count() == 0)
                } else {
                    engine.compile(&component)
                }
            };
            let compiled = mode.beside(compile).await;
            let compiled = compiled.ok_or_else(|| own("the thread that compiled has panicked"))?;
            compiled.map_err(|error| match error {
                CompileError::Plugin(error @ PluginError::Compiler(_)) => {
                    tracing::warn!(
                        error = error.to_string(),
                        "this node cannot compile a new file"
                    );
                    Failure::new(FailureCode::NoSpace, error.to_string())
                }
                CompileError::Plugin(error) => {
                    Failure::new(FailureCode::InvalidArgument, error.to_string())
                }
                CompileError::Fault(fault) => own(&fault.to_string()),
            })
        })
    }

    /// Waits for the result of a compilation.
    async fn compiled(&self, digest: &[u8; 32], mut job: Job, deadline: Instant) -> Compiled {
        let Ok(ended) = timeout_at(deadline, job.wait_for(Option::is_some)).await else {
            return Err(still_compiling(&[self.cluster.id()]));
        };
        let compiled = ended.ok().and_then(|compiled| compiled.clone());
        let compiled = compiled.unwrap_or_else(|| Err(own("this node stops")));
        if matches!(&compiled, Err(failure) if failure.code != FailureCode::InvalidArgument) {
            self.prepared.forget(digest);
        }
        compiled
    }
}

/// Whether a node has answered that it cannot run a component.
fn is_refusal(failure: &Failure) -> bool {
    [FailureCode::InvalidArgument, FailureCode::NoSpace].contains(&failure.code)
}

/// To a client, a failure of the compiler is a refusal of its component, which it must not send again.
fn as_refusal(failure: Failure) -> Failure {
    match failure.code {
        FailureCode::NoSpace => Failure::new(FailureCode::InvalidArgument, failure.message),
        _ => failure,
    }
}

fn still_compiling(nodes: &[NodeId]) -> Failure {
    let plural = if nodes.len() == 1 { "" } else { "s" };
    let nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    let nodes = nodes.join(", ");
    FailureCause::StillCompiling(&format!("node{plural} {nodes}")).into()
}

/// Whether a node has answered that it compiles.
fn is_compiling(failure: &Failure) -> bool {
    matches!(
        FailureCause::of(failure),
        Some(FailureCause::StillCompiling(_))
    )
}

/// An error that concerns only this node, at the moment.
fn own(why: &str) -> Failure {
    Failure::new(FailureCode::Overloaded, why)
}
