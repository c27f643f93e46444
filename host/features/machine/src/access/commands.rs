//! Changes the access rules.

use std::sync::Arc;

use hostd_kernel::time::Moment;
use hostd_protocol::operation::{CERTIFICATES, EXACT_RULES, ISSUERS};
use hostd_protocol::{Outcome, Policy, PolicyChange, Reply, TimeNs};

use super::policy::{self, Action};
use super::rows;
use crate::machine::Machine;

impl Machine {
    /// Turns the rights that clients have without rules into rules, for the cluster version that
    /// needs those.
    pub(crate) fn keep_rights(&mut self, moment: &Moment<'_>) {
        let mut policy = Policy::clone(&self.features.policy);
        policy::keep_rights(&mut policy, self.date(moment));
        self.set_policy(moment, policy);
    }

    pub(crate) fn change_policy(
        &mut self,
        moment: &Moment<'_>,
        principal: &str,
        change: PolicyChange,
    ) -> Outcome {
        if change.is_about_certificates() {
            self.require(CERTIFICATES)?;
        }
        if change.has_exact_rules() {
            self.require(EXACT_RULES)?;
        }
        let is_issuer = matches!(change, PolicyChange::AddIssuer { .. });
        if is_issuer {
            self.require(ISSUERS)?;
        }
        // No client can have the empty name.
        if !(is_issuer && principal.is_empty()) {
            self.judge(principal, Action::Administer)?;
        }
        if let PolicyChange::PutUser { name, .. } = &change {
            policy::check_not_reserved(name, self.cluster_version())?;
        }
        let (mut policy, date) = (Policy::clone(&self.features.policy), self.date(moment));
        let changed = policy::change(&mut policy, self.cluster_version(), principal, change, date)?;
        self.set_policy(moment, policy);
        let lines = changed.iter().map(|line| Reply::Text(line.to_string()));
        Ok(Reply::Array(lines.collect()))
    }

    fn set_policy(&mut self, moment: &Moment<'_>, policy: Policy) {
        let before = Arc::clone(&self.features.policy);
        if policy != *before {
            rows::save(
                &policy,
                &before,
                &mut self.kernel.state.layers,
                moment.revision,
            );
            self.features.policy = Arc::new(policy);
        }
    }

    /// The date of an entry, to compare with those of certificates.
    fn date(&self, moment: &Moment<'_>) -> TimeNs {
        let correction = self.kernel.state.system.dates.correction_at(moment.now);
        moment.now.saturating_add_signed(correction)
    }
}
