//! Asks a cluster for the schemas of its plugins, unless its nodes are too old: they would end the connection.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hostd_client::Client;
use hostd_protocol::operation::SCHEMAS;
use hostd_protocol::{CallError, Consistency, Failure, FailureCode, NodeStatus, database};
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
        let schema = fetch(client, plugin, Consistency::Stale).await.ok();
        let schema = schema.map(Arc::new).or_else(|| cached?.1.clone());
        self.0.insert(plugin.to_owned(), (Instant::now(), schema));
    }

    /// Forgets the schema of a plugin whose state was replaced.
    pub(crate) fn forget(&mut self, plugin: &str) {
        self.0.remove(database::split(plugin).0);
    }
}

/// Whether all nodes know requests about schemas; `None` if this client may not see their status.
pub(crate) async fn are_supported(client: &Client) -> Result<Option<bool>, CallError> {
    let follows = |node: &NodeStatus| {
        let engine = node.engine.as_ref();
        engine.is_some_and(|engine| engine.rules >= SCHEMAS.version)
    };
    match client.node_status().await {
        // A node that is joining knows no version yet, and the request waits for it.
        Ok(node) if follows(&node) || node.engine.is_none() => Ok(Some(true)),
        // The node that answers may be behind the others.
        Ok(_) => Ok(Some(client.status().await?.iter().any(follows))),
        Err(error) if error.code() == "permission_denied" => Ok(None),
        Err(error) => Err(error),
    }
}

/// Prints the warnings about a plugin that was just activated. It runs, so a schema that cannot be read is no error.
pub(crate) async fn warn(client: &Client, plugin: &str) {
    let schema = client.schema(plugin, Consistency::Linearizable).await;
    for warning in schema.iter().flat_map(Schema::warnings) {
        crate::output::warn(&warning);
    }
}

/// The schema of a running plugin.
pub(crate) async fn fetch(
    client: &Client,
    plugin: &str,
    consistency: Consistency,
) -> Result<Schema, CallError> {
    let supported = are_supported(client).await?;
    if supported == Some(false) {
        return Err(SCHEMAS.unsupported().into());
    }
    match client.schema(plugin, consistency).await {
        Err(error) if supported.is_none() && error.code() == "timeout" => {
            let message = "the node did not answer; perhaps it runs an older hostd that knows no schemas and tables. An admin \
                           sees the versions with `hostctl status`";
            Err(Failure::new(FailureCode::Timeout, message).into())
        }
        schema => schema,
    }
}
