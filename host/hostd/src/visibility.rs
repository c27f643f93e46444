//! Decides from whom a node hides what its cluster consists of: members, commands and schemas.
//!
//! Anybody may be an end user or a visitor, and client libraries work without these. So both need the right `observe`.
//!
//! It must not know the frontends.

use hostd_gateway::Caller;
use hostd_machine::View;
use hostd_machine::policy::{Action, allows, subject_of};

use crate::config::{DEFAULT_IDENTITY, NodeConfig};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Visibility {
    /// Clients without a credential are the visitors of a site. At other nodes they are the operator's own programs, such
    /// as clients of Redis Cluster, which need the members.
    /// A plugin that logs users in has the same effect.
    serves_site: bool,
    /// With `--auth`, a caller without a credential has given that password.
    has_password: bool,
}

impl Visibility {
    pub(crate) fn new(config: &NodeConfig) -> Self {
        let serves_site = !config.access.all_jwt_providers().is_empty()
            || !config.web.public_urls.is_empty()
            || config.web.site_listen.is_some()
            || !config.web.sites.hosts.is_empty()
            || !config.web.trusted_proxies.is_empty();
        Self {
            serves_site,
            has_password: config.access.auth.is_some(),
        }
    }

    pub(crate) fn may_list(self, view: &View, caller: &Caller) -> bool {
        let policy = view.policy();
        let is_visitor = !self.has_password
            && (self.serves_site || view.logins().has_issuer())
            && caller.credential.is_none()
            && &*caller.identity == DEFAULT_IDENTITY;
        let is_end_user = subject_of(policy, &caller.identity).is_some();
        !(is_visitor || is_end_user) || allows(policy, &caller.identity, Action::Observe)
    }
}
