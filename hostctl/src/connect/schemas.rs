//! Asks a cluster for the schemas of its plugins.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hostd_client::Client;
use hostd_protocol::{Consistency, database};
use hostd_schema::Schema;

/// How long a schema is used before it is read again. A watch is not told of an upgrade that keeps the rows.
const CACHED_FOR: Duration = Duration::from_secs(5);

/// Schemas for a command that runs for a long time, by plugin. Cloning is cheap.
#[derive(Clone, Default)]
pub(crate) struct Cache(BTreeMap<String, (Instant, Option<Arc<Schema>>)>);

impl Cache {
    /// The schema of a plugin, whose name may be followed by a database.
    pub(crate) fn get(&self, plugin: &str) -> Option<&Schema> {
        self.0.get(database::split(plugin).0)?.1.as_deref()
    }

    /// Reads a plugin's schema, unless that was tried a moment ago. If it cannot be read, the one before stays.
    pub(crate) async fn refresh(&mut self, client: &Client, plugin: &str) {
        let plugin = database::split(plugin).0;
        let cached = self.0.get(plugin);
        if cached.is_some_and(|(tried, _)| tried.elapsed() < CACHED_FOR) {
            return;
        }
        let schema = client.schema(plugin, Consistency::Stale).await.ok();
        let schema = schema.map(Arc::new).or_else(|| cached?.1.clone());
        self.0.insert(plugin.to_owned(), (Instant::now(), schema));
    }

    /// Forgets the schema of a plugin whose state was replaced.
    pub(crate) fn forget(&mut self, plugin: &str) {
        self.0.remove(database::split(plugin).0);
    }
}

/// Prints the warnings about a plugin that was just activated. It runs, so a schema that cannot be read is no error.
pub(crate) async fn warn(client: &Client, plugin: &str) {
    let schema = client.schema(plugin, Consistency::Linearizable).await;
    for warning in schema.iter().flat_map(Schema::warnings) {
        crate::output::warn(&warning);
    }
}
