//! Reads the current state key by key, for watchers that start with it.

use std::sync::Arc;

use hostd_protocol::PresentKey;

use super::View;
use crate::Fault;
use crate::store::{Span, prefix_end, space_prefix};

/// Where the next page begins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PresentCursor {
    /// How many parts have been read.
    done: usize,
    /// The last row that was read of the next part.
    after: Option<Vec<u8>>,
}

impl PresentCursor {
    /// After the last key.
    pub const END: Self = Self {
        done: usize::MAX,
        after: None,
    };
}

/// A page of keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PresentPage {
    /// The keys.
    pub keys: Vec<PresentKey>,
    /// Where the next page begins; `None` after the last one.
    pub next: Option<PresentCursor>,
}

impl View {
    /// The plugin's name as this cluster has it, if the plugin is installed.
    pub fn watched_plugin(&self, name: &str) -> Option<Arc<str>> {
        self.catalogue()
            .get(&name.to_ascii_lowercase())
            .map(|installed| Arc::clone(&installed.name))
    }

    /// Whether a plugin shows any of its keys.
    pub fn shows_keys(&self, plugin: &str) -> bool {
        self.catalogue()
            .get(plugin)
            .is_some_and(|known| known.shows())
    }

    /// The next keys that begin with `prefix`, of one plugin or of all, up to about `bytes_max`.
    pub fn present(
        &self,
        plugin: Option<&str>,
        prefix: &[u8],
        cursor: &PresentCursor,
        bytes_max: usize,
    ) -> Result<PresentPage, Fault> {
        let parts = self
            .catalogue()
            .installed()
            .filter(|installed| plugin.is_none_or(|plugin| *installed.name == *plugin))
            .flat_map(|installed| {
                let parts = installed.plugin.watched().iter();
                parts.filter_map(move |part| Some((installed, part, part.state_prefix(prefix)?)))
            });
        let mut keys = Vec::new();
        let mut bytes = 0;
        for (number, (installed, part, state_prefix)) in parts.enumerate().skip(cursor.done) {
            let space = space_prefix(installed.record.space);
            let whole = [&space[..], &state_prefix].concat();
            let start = match &cursor.after {
                Some(after) if number == cursor.done => [&space[..], after, &[0]].concat(),
                _ => whole.clone(),
            };
            let end = prefix_end(&whole);
            for item in self.layers.rows(Span::new(&start, &end))? {
                let (row_key, row) = item?;
                let state_key = &row_key[space.len()..];
                if let Some(key) = part.show_key(state_key) {
                    let value = part.show_value(&row.value);
                    bytes += key.len() + value.len();
                    keys.push(PresentKey {
                        plugin: Arc::clone(&installed.name),
                        key: key.into(),
                        value,
                        revision: row.revision,
                    });
                }
                if bytes >= bytes_max {
                    let next = PresentCursor {
                        done: number,
                        after: Some(state_key.to_vec()),
                    };
                    let next = Some(next);
                    return Ok(PresentPage { keys, next });
                }
            }
        }
        Ok(PresentPage { keys, next: None })
    }
}
