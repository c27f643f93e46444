//! Gathers from all members what the commands of plugins have used.
//!
//! It must not know how the counters are added up, and who may read them.

use futures_util::future::join_all;
use hostd_protocol::profile::{NodeProfile, Profiles};

use crate::messages::{Destination, PeerRequest, PeerResponse};
use crate::replica::{REQUEST_TIMEOUT, Replica};

impl Replica {
    /// The counters of each member. They must run cluster version 13.
    pub async fn profiles(&self) -> Profiles {
        let asked = self.nodes().into_iter().map(|(id, node)| async move {
            if id == self.id() {
                return (id, Some(self.own_profile()));
            }
            let member = Destination::Member(id, node);
            match self
                .ask(member, PeerRequest::Profile, 2 * REQUEST_TIMEOUT)
                .await
            {
                Ok(PeerResponse::Profile(profile)) => (id, Some(*profile)),
                _ => (id, None),
            }
        });
        join_all(asked).await.into_iter().collect()
    }

    pub(crate) fn own_profile(&self) -> NodeProfile {
        let view = self.views().latest();
        let plugins = view.catalogue().usage_metrics();
        let plugins = plugins.map(|(name, usage)| (name.to_owned(), usage.profile()));
        NodeProfile {
            boot: self.inner().boot,
            is_leader: self.is_leader(),
            plugins: plugins.collect(),
        }
    }
}
