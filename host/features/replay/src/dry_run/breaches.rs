//! Counts the replayed calls that break a plugin's ownership checks, for dry runs and for blame.

use hostd_machine::{Breach, Called};
use hostd_protocol::dry_run::{BreachGroup, Breaches};

use crate::log::run::Run;
use crate::log::secrets::has_secret_key;

/// Counts a run that [is checked](is_checked), with these of its breaches. `is_shared` says that both versions do the same.
pub(crate) fn count(all: &mut Breaches, run: &Run, mut breaches: Vec<&Breach>, is_shared: bool) {
    let is_broken = breaches.iter().any(|it| !it.is_unchecked());
    all.calls += 1;
    all.broken += u64::from(is_broken);
    all.shared += u64::from(is_broken && is_shared);
    all.unchecked += u64::from(!is_broken && !breaches.is_empty());
    breaches.sort_by_key(|it| (&it.table, it.is_unchecked()));
    breaches.dedup_by_key(|it| &it.table);
    for breach in breaches {
        let name = (&breach.command, &breach.table);
        let found = (all.groups).binary_search_by(|it| (&it.command, &it.table).cmp(&name));
        let position = found.unwrap_or_else(|position| {
            all.groups.insert(position, BreachGroup::default());
            position
        });
        let group = &mut all.groups[position];
        if group.broken == 0 && (group.unchecked == 0 || !breach.is_unchecked()) {
            (group.command, group.table) = (breach.command.clone(), breach.table.clone());
            group.first = run.revision();
            group.example = without_secret_values(run, breach).to_string();
        }
        group.unchecked += u64::from(breach.is_unchecked());
        group.broken += u64::from(!breach.is_unchecked());
    }
}

/// Whether an end user or a visitor has called a command of this plugin.
pub(crate) fn is_checked(run: &Run, plugin: &str) -> bool {
    let record = &run.record;
    record.plugin.as_deref() == Some(plugin)
        && matches!(record.called, Called::Command { .. })
        && record.has_checked_caller
}

/// A breach without a key or a message of the plugin that may contain a secret. The version that ran knows only its own
/// secrets, and a later one may have marked a field of the key.
pub(crate) fn without_secret_values(run: &Run, breach: &Breach) -> Breach {
    let plugin = run.record.plugin.as_deref().unwrap_or_default();
    let is_secret = run.has_secret()
        || run.plugins.schema(plugin).is_some_and(|schema| {
            schema
                .table(&breach.table)
                .is_some_and(|table| has_secret_key(schema, table))
        });
    let mut breach = breach.clone();
    breach.key.take_if(|_| is_secret);
    if is_secret || run.plugins.has_secrets(plugin) {
        breach.kind = breach.without_values().kind;
    }
    breach
}
