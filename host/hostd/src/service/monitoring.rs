//! Gathers the metrics of this node, and the checks of `/readyz`. It must not know how they are
//! shown.

use hostd_gateway::Check;
use hostd_outbox::Outbox;
use hostd_pki::CurrentCredentials;
use hostd_replica::MeasureDiskSpace;

use super::core::Core;
use super::live::LiveQueries;
use crate::end_users::EndUsers;
use crate::invariants::regular::RegularAudits;
use crate::passwords::Passwords;
use crate::readiness::Readiness;
use crate::{health, metrics};

/// The parts of a node that metrics and checks look at. Cloning is cheap.
#[derive(Clone)]
pub(crate) struct Monitoring {
    pub(crate) readiness: Readiness,
    pub(crate) regular_audits: RegularAudits,
    pub(super) credentials: CurrentCredentials,
    pub(super) end_users: EndUsers,
    pub(super) room: MeasureDiskSpace,
    pub(super) outbox: Outbox,
    /// The budget of `--memory`.
    pub(super) memory_bytes: usize,
}

impl Monitoring {
    pub(super) fn metrics(&self, core: &Core, live: &LiveQueries, passwords: &Passwords) -> String {
        metrics::render(metrics::Sources {
            status: core.replica.own_status(),
            replica: core.replica.clone(),
            view: core.views.latest(),
            calls: core.calls.clone(),
            outbox: self.outbox.clone(),
            live: live.counts(),
            shed: core.tracer.shed.total(),
            passwords: passwords.counts(),
            audits: self.regular_audits.clone(),
            memory_bytes: self.memory_bytes,
            jwt: self.end_users.key_status(),
            credentials: self.credentials.clone(),
            room: (self.room)(),
        })
    }

    pub(super) fn checks(&self, core: &Core) -> Vec<Check> {
        let mut checks = health::checks(&core.replica, &self.credentials);
        checks.extend(health::jwt_keys(&self.end_users.key_status()));
        if let problem @ Some(_) = self.readiness.problem() {
            let name = "started";
            checks.push(Check { name, problem });
        }
        if let Some(names) = core.gate.installation.tried()
            && let problem @ Some(_) = crate::plugins::not_running(&core.views.latest(), names)
        {
            let name = "plugins";
            checks.push(Check { name, problem });
        }
        if let Err(closed) = core.gate.refuse_while_unguarded() {
            checks.push(Check {
                name: "policy",
                problem: Some(closed.message().to_owned()),
            });
        }
        checks
    }
}
