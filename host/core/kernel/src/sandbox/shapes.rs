//! The shapes in which a version of a plugin stores rows: one for each table and each kind of jobs.

use hostd_schema::Schema;
use hostd_store::Value;

/// How a version stores one table or one kind of jobs. The state keeps it, so its JSON is part of the cluster version.
#[derive(Clone)]
pub struct Shape {
    /// The prefix of the rows.
    pub prefix: Vec<u8>,
    /// The same for all versions that store these rows in the same way.
    pub digest: [u8; 16],
    /// A schema that has only this table or kind of jobs, and the version.
    pub(crate) json: Value,
}

impl Shape {
    pub(super) fn all_of(schema: &Schema) -> Vec<Self> {
        let json = |part: &Schema| serde_json::to_vec(part).expect("a schema is JSON");
        let shapes = schema.stored_parts().filter_map(|mut part| {
            let mut digest = [0; 16];
            digest.copy_from_slice(&blake3::hash(&json(&part)).as_bytes()[..16]);
            part.version.clone_from(&schema.version);
            Some(Self {
                prefix: Self::prefix_of(&part)?,
                digest,
                json: json(&part).into(),
            })
        });
        shapes.collect()
    }

    /// The prefix of the rows that a shape's schema describes.
    pub(crate) fn prefix_of(part: &Schema) -> Option<Vec<u8>> {
        let table = part.tables.first().map(hostd_schema::Table::prefix);
        table.or_else(|| part.jobs.first().map(hostd_schema::Job::prefix))
    }
}
