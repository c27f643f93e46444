//! Joins the pieces of a watched value, as the plugin's schema declares them.

use std::ops::Bound;

use hostd_kernel::plugins::catalogue::Installed;
use hostd_schema::{Pieces, Reference};
use hostd_store::{Layers, Writes, space_prefix};

use crate::Fault;

/// A value that a watched row refers to.
pub(crate) struct InPieces<'a> {
    installed: &'a Installed,
    declared: &'a Pieces,
    reference: Reference,
}

impl<'a> InPieces<'a> {
    /// `None` unless `value`, in the watched part with the prefix `part`, refers to a value of at most `value_bytes_max`.
    pub(crate) fn of(installed: &'a Installed, part: &[u8], value: &[u8]) -> Option<Self> {
        let declared = declared(installed, part)?;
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

    /// Where its pieces are in a database.
    pub(crate) fn locate(&self, database: usize) -> Location {
        let first = self.declared.key(self.reference.id, 0);
        let space = space_prefix(self.installed.databases[database].space_of(&first));
        Location {
            prefix: [&space[..], &first[..first.len() - size_of::<u64>()]].concat(),
            piece_bytes: self.declared.piece_bytes as usize,
            length: self.reference.length as usize,
        }
    }
}

/// Whether a value only stands for other rows, so that the bytes `shown` of it are not its content. That holds for a reference, and
/// for a value that ends like one and shows nothing, such as a collection of kv.
pub(super) fn is_omitted(installed: &Installed, part: &[u8], value: &[u8], shown: &[u8]) -> bool {
    declared(installed, part).is_some_and(|pieces| {
        let ends_alike = value.last().is_some_and(|last| pieces.last.contains(last));
        ends_alike && (shown.is_empty() || pieces.reference(value).is_some())
    })
}

fn declared<'a>(installed: &'a Installed, part: &[u8]) -> Option<&'a Pieces> {
    let mut all = installed.plugin.schema().pieces.iter();
    all.find(|pieces| pieces.part == part)
}

/// The rows of a value's pieces.
pub(crate) struct Location {
    /// Their keys, without the offset at the end.
    prefix: Vec<u8>,
    piece_bytes: usize,
    /// Length of the value, in bytes.
    pub(super) length: usize,
}

impl Location {
    /// Whether a command writes any of the pieces.
    pub(super) fn is_written(&self, writes: &Writes) -> bool {
        let mut after =
            writes.range::<[u8], _>((Bound::Included(&self.prefix[..]), Bound::Unbounded));
        after
            .next()
            .is_some_and(|(key, _)| key.starts_with(&self.prefix))
    }

    /// The value, as a command that made `writes` sees it.
    pub(crate) fn join(&self, layers: &Layers, writes: &Writes) -> Result<Vec<u8>, Fault> {
        let piece_bytes = self.piece_bytes;
        let mut value = vec![0; self.length];
        for (number, target) in value.chunks_mut(piece_bytes).enumerate() {
            let offset = (number * piece_bytes) as u64;
            let key = [&self.prefix[..], &offset.to_be_bytes()].concat();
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
