//! What the machine's own rows say: join tokens, uploads, versions of keys.

use hostd_kernel::plugins::uploads;
use hostd_protocol::{NodeId, Rejection, SeenKey, TimeNs, TokenInfo};
use hostd_store::space_prefix;

use super::View;
use crate::Fault;
use crate::access::tokens;

impl View {
    /// Whether a token could be used at this time, or why not. This keeps requests without a valid token out of the log;
    /// the command that is logged for the others decides.
    pub fn check_token(
        &self,
        now: TimeNs,
        id: &str,
        digest: [u8; 32],
        node: NodeId,
    ) -> Result<Result<(), Rejection>, Fault> {
        tokens::check(&self.layers, now, id, digest, node)
    }

    /// The tokens that are valid at this time, by id, with the dates on which they expire.
    pub fn tokens(&self, now: TimeNs) -> Result<Vec<TokenInfo>, Fault> {
        let valid = tokens::valid(&self.layers, now)?;
        let dated = valid.map(|(id, node, expires)| TokenInfo {
            id,
            node,
            expires: self.date(expires),
        });
        Ok(dated.collect())
    }

    /// Whether a new upload will be refused: all upload slots are taken, unless one of the uploads was abandoned.
    ///
    /// # Errors
    /// When the state cannot be read.
    pub fn has_too_many_uploads(&self, digest: &[u8; 32]) -> Result<bool, Fault> {
        uploads::is_full(&self.layers, &self.limits, digest)
    }

    /// The current version of a key, for [`Command::Transaction`](hostd_protocol::Command::Transaction). `None` if no
    /// plugin shows such keys: then changes cannot be noticed.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn see(&self, database: u32, key: &[u8]) -> Result<Option<SeenKey>, Fault> {
        if self.catalogue.state_keys(database, key).next().is_none() {
            return Ok(None);
        }
        let mut written = Vec::new();
        for (installed, own) in self.catalogue.state_keys(database, key) {
            let space = space_prefix(installed.databases[database as usize].space_of(&own));
            let row_key = [&space[..], &own].concat();
            written.extend(self.layers.revision(&row_key)?);
        }
        Ok(Some(SeenKey {
            key: key.to_vec().into(),
            written,
            at: self.position.map_or(0, |position| position.index),
        }))
    }
}
