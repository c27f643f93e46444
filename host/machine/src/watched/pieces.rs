//! Joins the pieces of a watched value, as the plugin's schema declares them.

use hostd_schema::{Pieces, Reference};

use crate::Fault;
use crate::catalogue::Installed;
use crate::store::{Layers, Writes, space_prefix};

/// A value that a watched row refers to.
pub(crate) struct InPieces<'a> {
    installed: &'a Installed,
    declared: &'a Pieces,
    reference: Reference,
}

impl<'a> InPieces<'a> {
    /// `None` unless `value`, in the watched part with the prefix `part`, refers to a value of at most `value_bytes_max`.
    pub(crate) fn of(installed: &'a Installed, part: &[u8], value: &[u8]) -> Option<Self> {
        let mut all = installed.plugin.schema().pieces.iter();
        let declared = all.find(|pieces| pieces.part == part)?;
        let reference = declared.reference(value)?;
        (reference.length <= installed.limits.value_bytes_max).then_some(Self {
            installed,
            declared,
            reference,
        })
    }

    /// Whether the row's last write has changed only a part of the value.
    pub(crate) fn is_edited(&self) -> bool {
        self.reference.is_edited
    }

    /// The value in a database, as a command that made `writes` sees it.
    pub(crate) fn join(
        &self,
        database: usize,
        layers: &Layers,
        writes: &Writes,
    ) -> Result<Vec<u8>, Fault> {
        let space = space_prefix(self.installed.databases[database].space);
        let piece_bytes = self.declared.piece_bytes as usize;
        let mut value = vec![0; self.reference.length as usize];
        for (number, target) in value.chunks_mut(piece_bytes).enumerate() {
            let offset = (number * piece_bytes) as u64;
            let key = [&space[..], &self.declared.key(self.reference.id, offset)].concat();
            let Some(piece) = layers.get_with(writes, &key)? else {
                continue;
            };
            // No fuel pays for these reads, so a plugin that breaks its declaration must not make them larger.
            let Some(target) = target.get_mut(..piece.len()) else {
                break;
            };
            target.copy_from_slice(&piece);
        }
        Ok(value)
    }
}
