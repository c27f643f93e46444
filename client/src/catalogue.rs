//! The commands of the cluster's plugins. Commands that only read need no session. It must not know how the
//! descriptions are requested.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use hostd_protocol::{Access, PluginDescription, database};
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long the descriptions are used. In a new version of a plugin, a command may write that only
/// read before.
const FRESH_FOR: Duration = Duration::from_mins(1);

/// Cached descriptions of the plugins.
#[derive(Debug, Default)]
pub(crate) struct Catalogue {
    table: Mutex<Option<Arc<Table>>>,
    /// Held while the descriptions are requested.
    pub(crate) asking: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
pub(crate) struct Table {
    /// By the command's name: each plugin that has it.
    commands: HashMap<String, Vec<(String, Access)>>,
    learnt: Instant,
}

impl Catalogue {
    pub(crate) fn table(&self) -> Option<Arc<Table>> {
        self.table.lock().clone()
    }

    pub(crate) fn learn(&self, plugins: &[PluginDescription]) -> Arc<Table> {
        let mut commands: HashMap<_, Vec<_>> = HashMap::new();
        for plugin in plugins {
            for command in &plugin.commands {
                commands
                    .entry(command.name.clone())
                    .or_default()
                    .push((plugin.name.clone(), command.access));
            }
        }
        let table = Arc::new(Table {
            commands,
            learnt: Instant::now(),
        });
        *self.table.lock() = Some(table.clone());
        table
    }
}

impl Table {
    pub(crate) fn is_fresh(&self, now: Instant) -> bool {
        now < self.learnt + FRESH_FOR
    }

    /// Whether a command reads or writes; `plugin.command` names both. `None` if it is unknown, or
    /// if two plugins have it, one as a read and one as a write.
    pub(crate) fn access(&self, plugin: Option<&str>, command: &str) -> Option<Access> {
        let (plugin, command) = match (plugin, command.split_once('.')) {
            (None, Some((plugin, command))) => (Some(plugin), command),
            (plugin, _) => (plugin, command),
        };
        let plugin = plugin.map(|name| database::split(name).0);
        let plugin = plugin.filter(|plugin| !plugin.is_empty());
        let found = match self.commands.get(command) {
            Some(found) => found,
            None => self.commands.get(&command.to_ascii_lowercase())?,
        };
        let mut accesses = found
            .iter()
            .filter(|(name, _)| plugin.is_none_or(|plugin| plugin.eq_ignore_ascii_case(name)))
            .map(|(_, access)| *access);
        let first = accesses.next()?;
        accesses.all(|access| access == first).then_some(first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hostd_protocol::CommandDescription;

    fn plugin(name: &str, commands: &[(&str, Access)]) -> PluginDescription {
        PluginDescription {
            name: name.to_owned(),
            version: String::new(),
            summary: String::new(),
            state_version: 1,
            reads_state_versions: vec![],
            migrates_state_versions: Vec::new(),
            migrates_by_key: false,
            commands: commands
                .iter()
                .map(|(name, access)| CommandDescription {
                    name: (*name).to_owned(),
                    access: *access,
                    arguments: vec![],
                    summary: String::new(),
                    details: String::new(),
                    examples: vec![],
                })
                .collect(),
        }
    }

    #[test]
    fn a_command_counts_as_a_read_only_if_that_is_certain() {
        let catalogue = Catalogue::default();
        assert!(catalogue.table().is_none());
        let table = catalogue.learn(&[
            plugin("kv", &[("get", Access::Read), ("set", Access::Write)]),
            plugin("log", &[("get", Access::Write), ("tail", Access::Read)]),
        ]);
        assert_eq!(table.access(None, "tail"), Some(Access::Read));
        assert_eq!(table.access(None, "TAIL"), Some(Access::Read));
        assert_eq!(table.access(None, "set"), Some(Access::Write));
        assert_eq!(table.access(None, "get"), None);
        assert_eq!(table.access(Some("kv"), "get"), Some(Access::Read));
        assert_eq!(table.access(None, "kv.get"), Some(Access::Read));
        assert_eq!(table.access(None, "LOG.GET"), Some(Access::Write));
        assert_eq!(table.access(None, "nobody.get"), None);
        assert_eq!(table.access(Some("log"), "GET"), Some(Access::Write));
        assert_eq!(table.access(Some("log"), "set"), None);
        assert_eq!(table.access(None, "unheard"), None);
        assert!(table.is_fresh(Instant::now()));
        assert!(!table.is_fresh(Instant::now() + FRESH_FOR));
    }
}
