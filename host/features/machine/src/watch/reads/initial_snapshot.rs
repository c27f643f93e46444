//! Reads the current state key by key, for watchers that start with it.

use std::borrow::Cow;
use std::sync::Arc;

use hostd_protocol::PresentKey;
use hostd_store::{Span, Writes, prefix_end, space_prefix};

use super::WatchesReader;
use crate::Fault;
use crate::watch::InPieces;
use crate::watch::pieces::is_omitted;

/// Where the next page begins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InitialSnapshotCursor {
    /// How many parts have been read.
    done: usize,
    /// The last row that was read of the next part.
    after: Option<Vec<u8>>,
}

impl InitialSnapshotCursor {
    /// After the last key.
    pub const END: Self = Self {
        done: usize::MAX,
        after: None,
    };
}

/// A page of keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InitialSnapshotPage {
    /// The keys.
    pub keys: Vec<PresentKey>,
    /// Where the next page begins; `None` after the last one.
    pub next: Option<InitialSnapshotCursor>,
}

impl WatchesReader<'_> {
    /// How many databases of a plugin clients can choose from, if the plugin is installed.
    pub fn database_count(&self, plugin: &str) -> Option<u32> {
        Some(self.view.catalogue().get(plugin)?.database_count())
    }

    /// Whether a plugin shows any of its keys.
    pub fn shows_keys(&self, plugin: &str) -> bool {
        self.view
            .catalogue()
            .get(plugin)
            .is_some_and(|known| known.shows())
    }

    /// The next keys that begin with `prefix`, of one plugin and database or of all, up to about `bytes_max`.
    pub fn initial_snapshot(
        &self,
        plugin: Option<&str>,
        database: Option<u32>,
        prefix: &[u8],
        cursor: &InitialSnapshotCursor,
        bytes_max: usize,
    ) -> Result<InitialSnapshotPage, Fault> {
        let parts = self
            .view
            .catalogue()
            .installed()
            .filter(|installed| plugin.is_none_or(|plugin| *installed.name == *plugin))
            .flat_map(|installed| (0..installed.database_count()).map(move |one| (installed, one)))
            .filter(|(_, one)| database.is_none_or(|database| database == *one))
            .flat_map(|(installed, database)| {
                let parts = installed.plugin.watched().iter();
                let of = (installed, database as usize);
                parts.filter_map(move |part| Some((of, part, part.state_prefix(prefix)?)))
            });
        let mut keys = Vec::new();
        let mut bytes = 0;
        for (number, (of, part, state_prefix)) in parts.enumerate().skip(cursor.done) {
            let (installed, database) = of;
            let start = match &cursor.after {
                Some(after) if number == cursor.done => [&after[..], &[0]].concat(),
                _ => state_prefix.clone(),
            };
            let has_end = state_prefix.iter().any(|byte| *byte < u8::MAX);
            let end = has_end.then(|| prefix_end(&state_prefix));
            let ranges = installed.databases[database].ranges(
                installed.plugin.layouts(),
                &start,
                end.as_deref(),
            );
            let scans = ranges
                .iter()
                .map(|(start, end)| self.view.layers.rows(Span::new(start, end)));
            for item in scans.collect::<Result<Vec<_>, _>>()?.into_iter().flatten() {
                let (row_key, row) = item?;
                let state_key = &row_key[space_prefix(0).len()..];
                let key = part.show_key(state_key);
                // Rows that are passed over count too, so that a page takes a bounded time.
                bytes += key.as_ref().map_or(state_key.len(), |key| key.len());
                if let Some(key) = key.filter(|key| key.starts_with(prefix)) {
                    let value: Option<Arc<[u8]>> =
                        match InPieces::of(installed, &part.prefix, &row.value) {
                            Some(pieces) => Some(
                                pieces
                                    .locate(database)
                                    .join(&self.view.layers, &Writes::new())?
                                    .into(),
                            ),
                            None => match part.show_value(&row.value, self.view.schema_dates()) {
                                shown
                                    if is_omitted(installed, &part.prefix, &row.value, &shown) =>
                                {
                                    None
                                }
                                Cow::Borrowed(all) if all.len() == row.value.len() => {
                                    Some(row.value.clone().into())
                                }
                                shown => Some(shown.into()),
                            },
                        };
                    bytes += value.as_deref().map_or(0, <[u8]>::len);
                    keys.push(PresentKey {
                        plugin: Arc::clone(&installed.names[database]),
                        key: key.into(),
                        value,
                        revision: row.revision,
                    });
                }
                if bytes >= bytes_max {
                    let next = InitialSnapshotCursor {
                        done: number,
                        after: Some(state_key.to_vec()),
                    };
                    let next = Some(next);
                    return Ok(InitialSnapshotPage { keys, next });
                }
            }
        }
        Ok(InitialSnapshotPage { keys, next: None })
    }
}
