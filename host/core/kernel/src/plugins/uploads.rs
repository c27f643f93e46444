//! Components of plugins, and their uploads: in pieces, under the digest of the whole component.
//!
//! It must not know: what a component is, and which plugins use it.

use std::sync::Arc;

use hostd_protocol::cause::OverLimit;
use hostd_protocol::{
    Limits, Outcome, Rejection, RejectionCode, Reply, TimeNs, UPLOAD_CHUNK_BYTES,
};
use hostd_store::{Key, Layers, Revision, Span, Table, Writes, decode, encode, prefix_end};
use serde::{Deserialize, Serialize};

use crate::Fault;

/// An upload without progress for this long can be replaced by another one. Fixed by the cluster version.
const ABANDONED_NS: TimeNs = 60_000_000_000;

/// An upload's row in the state.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Upload {
    total: u64,
    received: u64,
    /// The steady clock when the last piece came.
    touched: TimeNs,
}

fn row_key(digest: &[u8; 32]) -> Key {
    Table::Upload.key(&[digest])
}

/// The bytes of the component with this digest, if the state has it.
pub fn component(layers: &Layers, digest: &[u8; 32]) -> Result<Option<Arc<[u8]>>, Fault> {
    let row = layers.get(&Table::Component.key(&[digest]))?;
    Ok(row.map(|row| row.value.into()))
}

/// Whether a new upload has to replace another one.
pub fn is_full(layers: &Layers, limits: &Limits, digest: &[u8; 32]) -> Result<bool, Fault> {
    if component(layers, digest)?.is_some() {
        return Ok(false);
    }
    let own = row_key(digest);
    let mut places = 0;
    for item in layers.table(Table::Upload)? {
        if item?.0 == own {
            return Ok(false);
        }
        places += 1;
    }
    Ok(places >= limits.uploads_max)
}

/// A part of a component.
pub(crate) struct Piece<'a> {
    /// Digest of the whole component.
    pub(crate) digest: [u8; 32],
    /// Size of the whole component, in bytes.
    pub(crate) total: u64,
    pub(crate) offset: u64,
    pub(crate) bytes: &'a [u8],
}

/// Adds a piece to an upload. The reply is the number of bytes received so far.
pub(crate) fn add(
    layers: &mut Layers,
    limits: &Limits,
    revision: Revision,
    steady: TimeNs,
    Piece {
        digest,
        total,
        offset,
        bytes,
    }: Piece<'_>,
) -> Result<Outcome, Fault> {
    let refuse = |code, message: String| Ok(Err(Rejection::new(code, message)));
    let limit = limits.component_bytes_max;
    if total > limit {
        return Ok(Err(OverLimit::Component(limit).into()));
    }
    if bytes.len() > UPLOAD_CHUNK_BYTES {
        let message = format!("a piece of an upload is larger than {UPLOAD_CHUNK_BYTES} bytes");
        return refuse(RejectionCode::TooLarge, message);
    }
    let received = |bytes: u64| Ok(Ok(Reply::Integer(bytes as i64)));
    if component(layers, &digest)?.is_some() {
        return received(total);
    }
    let mut writes = Writes::new();
    let mut upload = match layers.value(&row_key(&digest))? {
        Some(upload) => upload,
        None if offset > 0 => return received(0),
        None => {
            if let Err(rejection) = evict_if_full(layers, limits, steady, &mut writes)? {
                return Ok(Err(rejection));
            }
            Upload {
                total,
                received: 0,
                touched: 0,
            }
        }
    };
    if upload.total != total {
        let message = format!(
            "an upload with this digest has {} bytes, not {total}",
            upload.total
        );
        return refuse(RejectionCode::InvalidArgument, message);
    }
    if offset != upload.received {
        return received(upload.received);
    }
    if bytes.is_empty() || upload.received + bytes.len() as u64 > total {
        let message = "a piece of an upload is empty, or longer than the rest of the upload".into();
        return refuse(RejectionCode::InvalidArgument, message);
    }
    if layers.overlay_bytes() > limits.overlay_bytes_max {
        let message = "too much was changed since the last checkpoint; go on after the next one";
        return refuse(RejectionCode::NoSpace, message.into());
    }
    upload.received += bytes.len() as u64;
    upload.touched = steady;
    let mut outcome = received(upload.received);
    if upload.received == total {
        let mut whole = pieces(layers, &digest, &mut writes)?;
        whole.extend_from_slice(bytes);
        if *blake3::hash(&whole).as_bytes() == digest {
            writes.insert(Table::Component.key(&[&digest]), Some(whole.into()));
            writes.insert(row_key(&digest), Some(encode(&upload).into()));
        } else {
            writes.insert(row_key(&digest), None);
            outcome = refuse(
                RejectionCode::InvalidArgument,
                "the component does not have the digest under which it was uploaded; upload it again"
                    .into(),
            );
        }
    } else {
        let piece = Table::UploadPiece.key(&[&digest, &offset.to_be_bytes()]);
        writes.insert(piece, Some(bytes.into()));
        writes.insert(row_key(&digest), Some(encode(&upload).into()));
    }
    layers.merge(writes, revision)?;
    outcome
}

/// The pieces that are there, in order; `writes` removes them.
fn pieces(layers: &Layers, digest: &[u8; 32], writes: &mut Writes) -> Result<Vec<u8>, Fault> {
    let start = Table::UploadPiece.key(&[digest]);
    let end = prefix_end(&start);
    let mut whole = Vec::new();
    for item in layers.rows(Span::new(&start, &end))? {
        let (key, row) = item?;
        whole.extend_from_slice(&row.value);
        writes.insert(key, None);
    }
    Ok(whole)
}

/// Makes room for one more upload by removing the one without progress for the longest time.
fn evict_if_full(
    layers: &Layers,
    limits: &Limits,
    steady: TimeNs,
    writes: &mut Writes,
) -> Result<Result<(), Rejection>, Fault> {
    let mut uploads: Vec<(TimeNs, [u8; 32])> = Vec::new();
    for item in layers.table(Table::Upload)? {
        let (key, row) = item?;
        let upload: Upload = decode(&row.value)?;
        let digest = key[1..]
            .try_into()
            .map_err(|_| Fault::Corrupt("upload row".into()))?;
        uploads.push((upload.touched, digest));
    }
    if (uploads.len() as u64) < limits.uploads_max {
        return Ok(Ok(()));
    }
    let oldest = uploads
        .into_iter()
        .min()
        .filter(|(touched, _)| steady.saturating_sub(*touched) >= ABANDONED_NS);
    let Some((_, digest)) = oldest else {
        return Ok(Err(Rejection::new(
            RejectionCode::NoSpace,
            format!(
                "there are {} uploads already, which is the limit; try again in a minute",
                limits.uploads_max
            ),
        )));
    };
    pieces(layers, &digest, writes)?;
    writes.insert(row_key(&digest), None);
    writes.insert(Table::Component.key(&[&digest]), None);
    Ok(Ok(()))
}

/// Removes an upload, complete or not. A component that a plugin uses is not an upload any more, and stays.
pub(crate) fn discard(
    layers: &mut Layers,
    revision: Revision,
    digest: &[u8; 32],
) -> Result<Outcome, Fault> {
    let mut writes = Writes::new();
    if layers.get(&row_key(digest))?.is_some() {
        pieces(layers, digest, &mut writes)?;
        writes.insert(row_key(digest), None);
        writes.insert(Table::Component.key(&[digest]), None);
        layers.merge(writes, revision)?;
    }
    Ok(Ok(Reply::Ok))
}

/// Removes the record of an upload whose component a plugin uses. With `component`, removes the component, too.
pub(crate) fn end(
    layers: &mut Layers,
    revision: Revision,
    digest: &[u8; 32],
    component: bool,
) -> Result<(), Fault> {
    let mut writes = Writes::from([(row_key(digest), None)]);
    if component {
        writes.insert(Table::Component.key(&[digest]), None);
    }
    layers.merge(writes, revision)
}
