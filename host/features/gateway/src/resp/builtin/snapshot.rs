//! RAFT SNAPSHOT: takes, lists and reads snapshots of this node.

use hostd_protocol::cause::FailureCause;
use hostd_protocol::{
    CallError, Request, Response, SNAPSHOT_PIECE_BYTES_MAX, SnapshotInfo, SnapshotRequest,
};

use super::{Invocation, Node, Step, number, subcommand, unexpected, unknown_subcommand};
use crate::Service;
use crate::resp::wire::encode::Value;
use crate::resp::wire::errors::line;

/// How long a snapshot may make no progress.
const STALL_MS: u32 = 60_000;

/// Bytes of one answer. A client reads a larger snapshot in ranges.
const READ_BYTES_MAX: u64 = 64 << 20;

pub(super) fn snapshot<'a, S: Service>(
    invocation: &Invocation<'_, 'a, S>,
    arguments: &[Vec<u8>],
) -> Step<'a> {
    let Some(node) = invocation.node() else {
        return super::not_logged_in();
    };
    let (wanted, rest) = subcommand(arguments);
    let text = |word: &[u8]| String::from_utf8_lossy(word).into_owned();
    match (wanted.as_str(), rest) {
        ("now", []) => later(async move { now(&node).await }),
        ("list", []) => later(async move { list(&node).await }),
        ("file", [id]) => {
            let id = text(id);
            later(async move { file(&node, &id).await })
        }
        ("read", [id]) => {
            let id = text(id);
            later(async move { read(&node, id, 0, u64::MAX).await })
        }
        ("read", [id, range, start, end]) if range.eq_ignore_ascii_case(b"range") => {
            let (Some(start), Some(end)) = (number(start), number(end)) else {
                let message = "invalid argument: start and end must be numbers of bytes";
                return Step::Now(Value::error(message));
            };
            let id = text(id);
            later(async move { read(&node, id, start, end).await })
        }
        (wanted, _) => Step::Now(unknown_subcommand("raft", wanted)),
    }
}

/// An error is an answer too.
fn later<'a>(result: impl Future<Output = Result<Value, Value>> + Send + 'a) -> Step<'a> {
    Step::Later(Box::pin(async {
        result.await.unwrap_or_else(|error| error)
    }))
}

async fn now<S: Service>(node: &Node<'_, S>) -> Result<Value, Value> {
    let request = SnapshotRequest::Take {
        alone: false,
        stall_ms: STALL_MS,
    };
    let taken = kept(node, request).await?;
    let newest = taken.last().ok_or_else(unexpected)?;
    Ok(described(newest))
}

async fn list<S: Service>(node: &Node<'_, S>) -> Result<Value, Value> {
    let kept = kept(node, SnapshotRequest::List).await?;
    Ok(Value::Array(kept.iter().map(described).collect()))
}

async fn file<S: Service>(node: &Node<'_, S>, id: &str) -> Result<Value, Value> {
    let kept = kept(node, SnapshotRequest::List).await?;
    let found = kept.into_iter().find(|snapshot| snapshot.id == id);
    let found = found.ok_or_else(|| Value::error("no such snapshot; see RAFT SNAPSHOT LIST"))?;
    Ok(Value::from(found.file))
}

/// From `start` up to `end`, or to the end of the file.
async fn read<S: Service>(
    node: &Node<'_, S>,
    id: String,
    start: u64,
    end: u64,
) -> Result<Value, Value> {
    let mut bytes = Vec::new();
    let mut from = start;
    while from < end {
        let to = end.min(from.saturating_add(SNAPSHOT_PIECE_BYTES_MAX));
        let request = SnapshotRequest::Read {
            id: id.clone(),
            from,
            to,
        };
        let Response::SnapshotPiece(piece) = node.ask(Request::Snapshot(request)).await? else {
            return Err(unexpected());
        };
        bytes.extend_from_slice(&piece);
        if bytes.len() as u64 > READ_BYTES_MAX {
            return Err(Value::error(format!(
                "too_large the limit of one answer is {READ_BYTES_MAX} bytes; read the snapshot in parts with RANGE start end"
            )));
        }
        from += piece.len() as u64;
        if (piece.len() as u64) < SNAPSHOT_PIECE_BYTES_MAX {
            break;
        }
    }
    Ok(Value::Bulk(bytes))
}

async fn kept<S: Service>(
    node: &Node<'_, S>,
    request: SnapshotRequest,
) -> Result<Vec<SnapshotInfo>, Value> {
    let answer = node
        .shared
        .service
        .handle(&node.caller, Request::Snapshot(request));
    match answer.await.map_err(|error| as_in_uhaha(&error))? {
        Response::Snapshots(snapshots) => Ok(snapshots),
        _ => Err(unexpected()),
    }
}

/// Scripts look for two of the errors by their text, which must follow `ERR` directly.
fn as_in_uhaha(error: &CallError) -> Value {
    match FailureCause::of_call(error) {
        Some(FailureCause::SnapshotInProgress | FailureCause::NothingNewToSnapshot) => {
            Value::error(error.message())
        }
        _ => Value::Error(line(error, false)),
    }
}

fn described(snapshot: &SnapshotInfo) -> Value {
    Value::sorted([
        ("id", snapshot.id.clone()),
        ("size", snapshot.size_bytes.to_string()),
        ("timestamp", snapshot.time.to_string()),
    ])
}
