//! Decides whether this node serves clients at present. It must not know what they ask for.

use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use hostd_protocol::{CallError, Failure, FailureCode};
use hostd_replica::Replica;
use tokio::time::timeout;

use super::failure;
use crate::plugins::Installation;

/// How long a request is held while this node is about to become a member.
const JOIN_TIMEOUT: Duration = Duration::from_secs(3);

/// The clients that a node serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Serving {
    /// None: the cluster gets the access rules of `--policy` in a moment.
    Nobody,
    /// Only one that makes the cluster's first access rule.
    WhoMakesRules,
    Everybody,
}

/// Holds or refuses requests while this node must not answer them.
pub(crate) struct Gate {
    replica: Replica,
    /// A [`Serving`].
    serving: AtomicU8,
    pub(crate) installation: Installation,
}

impl Gate {
    pub(super) fn new(replica: Replica, serving: Serving, installation: Installation) -> Self {
        Self {
            replica,
            serving: AtomicU8::new(serving as u8),
            installation,
        }
    }

    /// Sets which clients this node serves from now on. Returns whether that changes anything.
    pub(crate) fn serve(&self, serving: Serving) -> bool {
        self.serving.swap(serving as u8, Ordering::AcqRel) != serving as u8
    }

    pub(crate) fn refuse_while_quarantined(&self) -> Result<(), Failure> {
        if self.replica.quarantined() {
            return Err(hostd_replica::quarantined());
        }
        Ok(())
    }

    pub(crate) fn serving(&self) -> Serving {
        match self.serving.load(Ordering::Acquire) {
            0 => Serving::Nobody,
            1 => Serving::WhoMakesRules,
            _ => Serving::Everybody,
        }
    }

    /// Waits up to three seconds until this node answers reads and writes, because a node that starts or joins becomes a member
    /// soon, or learns that it is none any more.
    pub(crate) async fn until_open(&self) -> Result<(), CallError> {
        if !self.replica.has_joined()
            || self.replica.check_served().is_err()
            || !self.replica.has_asked_for_removal()
        {
            let open = async {
                self.replica.until_asked_for_removal().await;
                if self.replica.has_joined() || self.replica.until_joined().await.is_ok() {
                    self.replica.until_served().await;
                }
            };
            // If this fails, the error below says why.
            drop(Box::pin(timeout(JOIN_TIMEOUT, open)).await);
        }
        self.refuse_while_closed()
    }

    /// A node serves clients before it has installed its `--plugin`s, and must not tell them that
    /// there is no such plugin. So a request that names a `plugin` comes here first. One that has
    /// not found a command, or catches up to find one, comes with `None`.
    pub(crate) async fn until_installed(&self, plugin: Option<&str>) -> Result<(), Failure> {
        let runs = |name: &str| {
            self.replica
                .views()
                .latest()
                .catalogue()
                .schema(name)
                .is_some()
        };
        // Boxed because only a starting node waits.
        match self.installation.tried() {
            Some(_) => Ok(()),
            None => Box::pin(self.installation.wait_for(plugin, runs)).await,
        }
    }

    /// Refuses reads and writes while this node is not a member, so that it has old data or none, while it has a cluster version
    /// that it does not serve, and while access rules are missing that the cluster must have.
    #[hostd_planted::site("serve-old-version", "serve-removed")]
    pub(crate) fn refuse_while_closed(&self) -> Result<(), CallError> {
        if !self.replica.has_joined() {
            return Err(failure(
                FailureCode::NoLeader,
                "this node is not a member of the cluster yet, so it answers no reads or writes: ask another \
                 node. The log of this node says what it waits for",
            ));
        }
        self.replica.check_not_removed()?;
        self.replica.check_served()?;
        self.refuse_while_unguarded()
    }

    /// Refuses everything while access rules are missing that the cluster must have.
    pub(crate) fn refuse_while_unguarded(&self) -> Result<(), CallError> {
        if self.serving() == Serving::Everybody {
            return Ok(());
        }
        if self.serving() == Serving::WhoMakesRules {
            return Err(failure(
                FailureCode::PermissionDenied,
                "this node was started with --policy, and the cluster has no access rules: make them with \
                 `hostctl policy allow --file FILE`",
            ));
        }
        Err(failure(
            FailureCode::NoLeader,
            "the cluster is being set up; try again in a moment",
        ))
    }
}
