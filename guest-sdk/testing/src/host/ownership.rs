//! The calls of a test that have reached another user's rows.

use hostd_machine::{Breach, OwnershipChecks, Query, View};

use super::{Host, IN_MEMORY};

impl Host {
    /// What the plugins' ownership checks have found since the last time this was asked: in the writes, reads and requests of end
    /// users and visitors.
    pub fn breaches(&mut self) -> Vec<Breach> {
        std::mem::take(&mut self.breaches)
    }

    /// Replaces the checks for the next calls. With `None`, nothing is checked.
    #[doc(hidden)]
    pub fn set_ownership_checks(&mut self, checks: Option<OwnershipChecks>) {
        self.checks.clone_from(&checks);
        self.machine_mut().check_ownership(checks);
    }

    pub(super) fn breaches_of(&self, view: &View, read: Query<'_>) -> Vec<Breach> {
        let check = |checks| view.ownership().query_breaches(self.now(), read, checks);
        (self.checks.as_ref()).map_or_else(Vec::new, |it| check(it).expect(IN_MEMORY))
    }
}
