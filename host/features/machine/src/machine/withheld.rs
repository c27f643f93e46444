//! Decides which replies a retry does not get, because they may have a secret.

use hostd_protocol::cluster_version::{VERSION_GUARDS, VERSION_STRICT};
use hostd_protocol::{Once, Rejection, RejectionCode, Reply};

use super::Machine;
use super::call::Call;
use super::commit::Committed;
use crate::access::policy;
use crate::logins::reply_is_not_kept;

impl Machine {
    /// What a retry gets, if the reply may have a new secret. Visitors share their request ids, so anybody who guesses one could
    /// fetch its reply. Before cluster version 17, the sessions of a plugin that is not strict kept it.
    #[inline]
    pub(super) fn in_place_of_reply(
        &self,
        call: &Call<'_>,
        once: &Once,
        committed: &Committed,
    ) -> Option<Rejection> {
        /// A UUID without its dashes has this length. Fixed by the cluster version.
        const RANDOM_KEY_BYTES: usize = 32;
        let can_be_guessed = || match once {
            Once::Key(key) | Once::KeyAttempt(key) => key.len() < RANDOM_KEY_BYTES,
            _ if self.cluster_version() >= VERSION_GUARDS => true,
            _ => (self
                .kernel
                .state
                .catalogue
                .locate(call.plugin, call.command))
            .is_ok_and(|(target, _)| target.spec.schema().is_strict()),
        };
        if committed.has_made_login {
            return Some(reply_is_not_kept());
        }
        let may_have_secret = committed.has_drawn_secret
            && !matches!(committed.outcome, Err(_) | Ok(Reply::Ok | Reply::Nil))
            && self.cluster_version() >= VERSION_STRICT
            && policy::is_visitor(&self.features.policy, call.principal)
            && can_be_guessed();
        let message =
            "this command ran before, and a visitor's reply that may have a new secret is not kept";
        may_have_secret.then(|| Rejection::new(RejectionCode::ReplyForgotten, message))
    }
}
