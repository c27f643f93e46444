//! Finds the changes that matter for requests in the outbox, which are stored with a handler's name and its context.

use super::difference::{Difference, Encoding, differences};
use super::stored::misread;
use super::{Report, Severity, Upgrade};

impl Upgrade<'_> {
    /// Compares with the running version only: hostd does not note which version has made a request.
    pub(super) fn compare_handlers(&self, report: &mut Report) {
        if !self.has_requests {
            return;
        }
        let Some(running) = self.running else {
            let change =
                "were made before the plugin was removed, so hostd cannot check their handlers";
            return report.add(Severity::Unchecked, "requests".into(), change, "");
        };
        for old in &running.handlers {
            let place = format!("handler {}", old.name);
            let mut handlers = self.next.handlers.iter();
            let Some(new) = handlers.find(|new| new.name == old.name) else {
                let advice = "requests in the outbox that name it would fail; let them end first (`hostctl outbox list`), or \
                              keep the handler";
                report.add(Severity::Breaks, place, "is removed", advice);
                continue;
            };
            let place = format!("{place}, context");
            let (old, new) = ((running, &old.context), (self.next, &new.context));
            for (path, difference) in differences(old, new, Encoding::Packed) {
                let (severity, advice) = match misread(&difference, self.language) {
                    Some(first) => (
                        Severity::Misreads,
                        format!(
                            "requests in the outbox have stored it in the old way: {first}, or let them end first, or add \
                             a handler with another name"
                        ),
                    ),
                    None if difference == Difference::Unknown => {
                        (Severity::Unchecked, String::new())
                    }
                    None => (Severity::Safe, String::new()),
                };
                report.add_difference(severity, (&place, &path), &difference, &advice);
            }
        }
    }
}
