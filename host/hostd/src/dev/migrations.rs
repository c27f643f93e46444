//! Prints how far migrations are, and how they end. They go on after an upgrade is answered.

use std::collections::BTreeMap;
use std::time::Instant;

use hostd_machine::View;
use hostd_protocol::text::one_line;

use super::print::say;
use crate::starting::PROGRESS_EVERY;

/// The plugins that migrate, each with the time of its last line.
#[derive(Default)]
pub(super) struct Migrations(BTreeMap<String, Instant>);

impl Migrations {
    /// Notes a migration, which may end before the next report.
    pub(super) fn begun(&mut self, plugin: String) {
        self.0.insert(plugin, Instant::now());
    }

    pub(super) fn report(&mut self, view: &View) {
        for plugin in view.plugins().list() {
            let name = &plugin.name;
            if let Some(migration) = &plugin.migration {
                let told = self.0.entry(name.clone()).or_insert_with(Instant::now);
                if told.elapsed() >= PROGRESS_EVERY {
                    *told = Instant::now();
                    let (done, all) = (migration.keys, plugin.keys);
                    say(
                        &if view.plugins().awaited_verdicts().any(|it| it.0 == name) {
                            format!("still migrating {name}: checking its invariants")
                        } else {
                            format!("still migrating {name}: {done} of {all} keys")
                        },
                    );
                }
            } else if self.0.remove(name).is_some() {
                let version = plugin.description.map(|it| it.version).unwrap_or_default();
                say(&one_line(&match plugin.failed {
                    Some(_) => format!(
                        "the migration failed, and {name} {version} continues with its data; `hostctl plugin show {name}` says why"
                    ),
                    None => format!("the migration has ended: {name} {version} runs"),
                }));
            }
        }
    }
}
