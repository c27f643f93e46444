//! What the features keep in memory beside the kernel's state. It is loaded from the rows whenever
//! that is.
//!
//! It must not know: commands.

use std::sync::Arc;

use hostd_kernel::state::State;
use hostd_protocol::Policy;
use hostd_protocol::cluster_version::{VERSION_CLIENT_RULES, VERSION_END_USERS};

use crate::erasure::Rounds;
use crate::outbox::OutboxVersion;
use crate::{Fault, access};

pub(crate) struct Features {
    pub(crate) policy: Arc<Policy>,
    pub(crate) erasure: Arc<Rounds>,
    /// A copy of its row.
    pub(crate) outbox: OutboxVersion,
}

impl Features {
    pub(crate) fn load(state: &State) -> Result<Self, Fault> {
        let mut features = Self {
            policy: Arc::new(access::rows::load(&state.layers)?),
            erasure: Arc::new(Rounds::load(&state.layers)?),
            outbox: OutboxVersion::load(&state.layers)?,
        };
        features.follow_cluster_version(state);
        Ok(features)
    }

    /// Tells the access rules what the cluster version in force has.
    pub(crate) fn follow_cluster_version(&mut self, state: &State) {
        let version = state.system.cluster_version();
        let flags = (
            version >= VERSION_END_USERS,
            version >= VERSION_CLIENT_RULES,
        );
        if (self.policy.has_end_users, self.policy.clients_need_rules) != flags {
            let policy = Arc::make_mut(&mut self.policy);
            (policy.has_end_users, policy.clients_need_rules) = flags;
        }
    }
}
