//! Metrics of regular audits. An invariant that was not checked has no sample, because 0 would read as "holds".

use std::collections::BTreeMap;
use std::fmt;

use super::page::Page;
use crate::invariants::regular::LastAudit;

pub(super) fn encode(audits: &BTreeMap<String, LastAudit>, page: &mut Page<'_>) -> fmt::Result {
    let each = || {
        audits.iter().flat_map(|(plugin, audit)| {
            let checked = audit.checked.iter();
            checked.map(move |it| {
                // A plugin chooses the name, and the encoder does not escape labels.
                let name = it.name.replace(['"', '\\', '\n'], "_");
                ([("plugin", plugin.clone()), ("invariant", name)], it)
            })
        })
    };
    page.gauges(
        "invariant_broken",
        "Runs of the invariant that failed in the last regular audit; it runs once, or once for each row",
        each().map(|(labels, it)| (labels, it.broken)),
    )?;
    page.gauges(
        "invariant_unknown",
        "Runs that could not end, as without enough fuel",
        each().map(|(labels, it)| (labels, it.unknown)),
    )?;
    page.gauges(
        "plugin_audit_age_seconds",
        "Age of the state that the last regular audit has checked",
        (audits.iter()).map(|(plugin, it)| ([("plugin", &**plugin)], it.begun.elapsed().as_secs())),
    )
}
