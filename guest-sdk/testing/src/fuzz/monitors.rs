//! Runs an invariant again only for the rows whose verdict may have changed.

use std::sync::Arc;

use hostd_machine::{Catalogue, Monitor};
use hostd_protocol::invariants::Verdict;

use crate::Host;

#[derive(Clone, Default)]
pub(super) struct Monitors {
    /// The plugins for which they were made.
    plugins: Option<Arc<Catalogue>>,
    all: Vec<Monitor>,
}

impl Monitors {
    /// Notes what was written since the last time. Returns the monitors that have runs to repeat.
    pub(super) fn note(&mut self, host: &Host) -> Vec<&mut Monitor> {
        let (view, written) = host.follow();
        let plugins = view.shared_catalogue();
        if !(self.plugins.as_ref()).is_some_and(|it| Arc::ptr_eq(it, &plugins)) {
            let audit = view.audits().audit(&host.schema().name);
            self.all = audit.expect("the plugin is installed").monitors();
            self.plugins = Some(plugins);
        }
        let all = self.all.iter_mut();
        all.filter_map(|it| it.note(&written, host.now()).then_some(it))
            .collect()
    }

    /// Whether all invariants hold, and the fuel that it took to tell.
    pub(super) fn check(&mut self, host: &Host) -> (bool, u64) {
        let mut fuel = 0;
        for monitor in self.note(host) {
            let checked = monitor.check_at(&host.view(), host.now());
            let (checked, cost) = checked.expect("reading memory has no faults");
            fuel += cost;
            if checked.verdict() != Verdict::Holds {
                return (false, fuel);
            }
            monitor.settle();
        }
        (true, fuel)
    }
}
