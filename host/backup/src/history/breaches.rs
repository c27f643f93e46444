//! Counts the replayed calls that break a plugin's ownership checks, for dry runs and for blame.

use hostd_machine::{Breach, Called};
use hostd_protocol::Revision;

use super::run::Run;
use super::secrets::has_secret_key;

/// What ownership checks have found in replayed calls.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Breaches {
    /// How many calls of end users and visitors were checked.
    pub calls: u64,
    /// How many of them broke a check.
    pub broken: u64,
    /// How many of the broken ones do the same with both versions of a dry run.
    pub shared: u64,
    /// For how many of the others a row could not be checked.
    pub unchecked: u64,
    /// Sorted by command and table.
    pub groups: Vec<BreachGroup>,
}

/// The calls of one command that break the checks of one table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BreachGroup {
    /// The command's name.
    pub command: String,
    /// The table's name.
    pub table: String,
    /// How many calls changed or showed a row that their caller may not.
    pub broken: u64,
    /// For how many other calls a row could not be checked.
    pub unchecked: u64,
    /// The first broken call, or else the first unchecked one.
    pub first: Revision,
    /// What that call did, for people.
    pub example: String,
}

impl Breaches {
    /// Counts a run that [is checked](is_checked), with these of its breaches. `is_shared` says that both versions do the same.
    pub(super) fn add(&mut self, run: &Run, mut breaches: Vec<&Breach>, is_shared: bool) {
        let is_broken = breaches.iter().any(|it| !it.is_unchecked());
        self.calls += 1;
        self.broken += u64::from(is_broken);
        self.shared += u64::from(is_broken && is_shared);
        self.unchecked += u64::from(!is_broken && !breaches.is_empty());
        breaches.sort_by_key(|it| (&it.table, it.is_unchecked()));
        breaches.dedup_by_key(|it| &it.table);
        for breach in breaches {
            let name = (&breach.command, &breach.table);
            let found = (self.groups).binary_search_by(|it| (&it.command, &it.table).cmp(&name));
            let position = found.unwrap_or_else(|position| {
                self.groups.insert(position, BreachGroup::default());
                position
            });
            let group = &mut self.groups[position];
            if group.broken == 0 && (group.unchecked == 0 || !breach.is_unchecked()) {
                *group = BreachGroup {
                    command: breach.command.clone(),
                    table: breach.table.clone(),
                    first: run.revision(),
                    example: without_secret_values(run, breach).to_string(),
                    ..*group
                };
            }
            group.unchecked += u64::from(breach.is_unchecked());
            group.broken += u64::from(!breach.is_unchecked());
        }
    }
}

/// Whether an end user or a visitor has called a command of this plugin.
pub(super) fn is_checked(run: &Run, plugin: &str) -> bool {
    let record = &run.record;
    record.plugin.as_deref() == Some(plugin)
        && matches!(record.called, Called::Command { .. })
        && record.has_checked_caller
}

/// A breach without a key or a message of the plugin that may contain a secret. The version that ran knows only its own
/// secrets, and a later one may have marked a field of the key.
pub(super) fn without_secret_values(run: &Run, breach: &Breach) -> Breach {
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
