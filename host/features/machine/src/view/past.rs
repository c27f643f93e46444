//! What admins read of a state of the past. The access rules of that time do not count, and the secrets of today do.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use hostd_kernel::data::settings::{self, Stored};
use hostd_kernel::plugins::catalogue::Catalogue;
use hostd_kernel::time::dates::Dates;
use hostd_protocol::past::Secrets;
use hostd_protocol::{Revision, TimeNs};
use hostd_schema::{COUNTER_TAG, INDEX_TAG, ROW_TAG, SEQUENCE_TAG};
use hostd_store::{ReadSet, Span};

use super::View;
use crate::Fault;

impl View {
    /// The same state with more secrets, another correction of dates, and a clock that shows at least `time`.
    pub fn in_retrospect(&self, secrets: &Secrets, correction: i64, time: TimeNs) -> Self {
        Self {
            catalogue: Arc::new(self.catalogue.hiding(secrets)),
            dates: Dates::fixed(correction),
            time: time.max(self.time),
            engine: Arc::clone(&self.engine),
            failed: self.failed.clone(),
            backoffs: self.backoffs.clone(),
            layers: self.layers.snapshot(),
            limits: Arc::clone(&self.limits),
            policy: Arc::clone(&self.policy),
            kept: Arc::clone(&self.kept),
            erasure: Arc::clone(&self.erasure),
            migrations: Arc::clone(&self.migrations),
            usage: self.usage.clone(),
            sizes: self.sizes.clone(),
            cluster: self.cluster.clone(),
            runs: self.runs.clone(),
            queries: AtomicU64::new(0),
            entropy: self.engine.next_entropy(),
            logs: None,
            ..*self
        }
    }

    /// Whether a query with these reads can have a secret that its reply does not mark: it has read a secret setting, or a
    /// value outside of the tables of a plugin that declares a secret. No schema says which bytes of such a value are secret.
    pub fn has_read_secret(&self, reads: ReadSet) -> Result<bool, Fault> {
        let ranges = reads.into_ranges();
        let was_read = |key: &[u8]| {
            ranges
                .iter()
                .any(|(start, end)| (&start[..]..&end[..]).contains(&key))
        };
        let mut databases = Vec::new();
        for installed in self.catalogue.installed() {
            for setting in installed.plugin.settings.all() {
                let key = settings::key(&installed.name, &setting.name);
                if was_read(&key)
                    && (!self.catalogue.shows_setting(&installed.name, &setting.name)
                        || self
                            .layers
                            .value::<Stored>(&key)?
                            .is_some_and(|it| it.is_secret))
                {
                    return Ok(true);
                }
            }
            if self.catalogue.has_secrets(&installed.name) {
                databases.extend(installed.databases.iter());
            }
        }
        if databases.is_empty() {
            return Ok(false);
        }
        let is_typed =
            |key: &[u8]| matches!(key, [ROW_TAG | INDEX_TAG | COUNTER_TAG | SEQUENCE_TAG, ..]);
        for (start, end) in &ranges {
            for row in self.layers.rows(Span::new(start, end))? {
                let (key, _) = row?;
                if databases
                    .iter()
                    .filter_map(|it| it.own_key(&key))
                    .any(|it| !is_typed(it))
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// The plugins, to be kept without the rows.
    pub fn shared_catalogue(&self) -> Arc<Catalogue> {
        Arc::clone(&self.catalogue)
    }

    /// The revision and the value of the row at a [stored key](Catalogue::stored_key).
    pub fn stored(&self, key: &[u8]) -> Result<Option<(Revision, Vec<u8>)>, Fault> {
        let row = self.layers.get(key)?;
        Ok(row.map(|row| (row.revision, row.value.to_vec())))
    }
}
