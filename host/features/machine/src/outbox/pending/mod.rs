//! A plugin's requests that are still in the outbox, as its invariants see them.
//!
//! Except for `imports`, it must not know: the code of plugins.

pub(crate) mod imports;

use std::collections::HashMap;

use hostd_protocol::outbox::RequestId;
use hostd_store::{Layers, Table, decode};
use parking_lot::Mutex;

use super::rows::{self, Failed, Request};
use crate::Fault;

/// The requests of one plugin in one state.
pub(crate) struct Pending {
    name: String,
    id: u32,
    /// By [`digest`]. It is made once, since an invariant may ask for each of a million rows.
    counts: Mutex<Option<HashMap<blake3::Hash, u32>>>,
}

impl Pending {
    pub(crate) fn new(name: &str, id: u32) -> Self {
        Self {
            name: name.to_owned(),
            id,
            counts: Mutex::default(),
        }
    }

    /// Visits each request with its endpoint, also those that have failed. That of another plugin is `None`.
    fn visit<E: From<Fault>>(
        &self,
        layers: &Layers,
        mut visit: impl FnMut(&str, RequestId, Option<Request>) -> Result<(), E>,
    ) -> Result<(), E> {
        for (table, has_failed) in [(Table::Request, false), (Table::FailedRequest, true)] {
            for item in layers.table(table)? {
                let (key, row) = item?;
                let (endpoint, id) = rows::endpoint_and_number(&key)?;
                let request: Request = if has_failed {
                    decode::<Failed>(&row.value)?.request
                } else {
                    decode(&row.value)?
                };
                let is_own = request.plugin == self.name && self.id < request.plugins_below;
                visit(endpoint, id, is_own.then_some(request))?;
            }
        }
        Ok(())
    }

    fn count(&self, layers: &Layers, wanted: blake3::Hash) -> Result<u32, Fault> {
        let mut known = self.counts.lock();
        if known.is_none() {
            let mut counts = HashMap::new();
            self.visit::<Fault>(layers, |_, _, request| {
                if let Some(it) = request {
                    let digest = digest(it.database, &it.handler, &it.context);
                    *counts.entry(digest).or_default() += 1;
                }
                Ok(())
            })?;
            *known = Some(counts);
        }
        let count = known.as_ref().and_then(|counts| counts.get(&wanted));
        Ok(count.copied().unwrap_or(0))
    }
}

/// Stands for a handler with a context, which can have 64 KiB.
fn digest(database: u32, handler: &str, context: &[u8]) -> blake3::Hash {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&database.to_le_bytes());
    hasher.update(&handler.len().to_le_bytes());
    hasher.update(handler.as_bytes()).update(context).finalize()
}
