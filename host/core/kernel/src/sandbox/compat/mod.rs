//! What only old logs and installed plugins need. `schema` reads the schemas of plugins that are older than some of today's
//! properties.

mod schema;

use hostd_protocol::cluster_version::VERSION_TABLES;
use hostd_schema::Schema;

pub(super) use self::schema::{index_problem, without_ignored};
use super::PluginError;

/// The text with which a cluster refuses a plugin that needs a newer version. `imports` is the version that the plugin's imports
/// need.
///
/// It is a replicated outcome, so it is the text of the release with that cluster version. Such a node reads the schema only if it
/// knows all imports.
pub(super) fn refusal_as_too_new(
    schema: &Schema,
    imports: u32,
    cluster_version: u32,
) -> &'static str {
    let knows_imports = imports <= cluster_version;
    let blames_schema = match imports {
        VERSION_TABLES.. => knows_imports,
        // With imports from before version 13, a schema that needs version 13 or 14 is blamed in any case.
        _ => knows_imports || schema.needs_version_14() || schema.needs_version_13(),
    };
    if blames_schema {
        PluginError::UNUSABLE_SCHEMA
    } else {
        PluginError::UNKNOWN_IMPORT
    }
}
