//! The status of the continuous backup. `format` must keep nanoseconds, or a restore refuses the first moment of a range.

use std::fmt::Display;
use std::time::SystemTime;

use serde_json::{Value, json};

use super::operations::date;
use crate::NodeId;
use crate::backup::{Coverage, MemberBackup, Point};

/// An array with an object for each member. Those that have the same `uploader` share an archive.
pub fn of_backups<D: Display>(
    members: &[(NodeId, MemberBackup)],
    format: fn(SystemTime) -> D,
) -> Value {
    let members = members.iter().map(|(id, backup)| match backup {
        MemberBackup::Unreachable => json!({ "id": id, "role": "unreachable" }),
        MemberBackup::Off => json!({ "id": id, "role": "off" }),
        MemberBackup::On(it) => json!({
            "id": id,
            "role": if it.uploader == Some(*id) { "uploader" } else { "standby" },
            "location": it.location,
            "recipients": it.recipients,
            "keep_ms": it.keep_ms,
            "uploader": it.uploader,
            "lag_ms": it.lag_ms,
            "backlog_bytes": it.backlog_bytes,
            "uploaded_bytes": it.uploaded_bytes,
            "failures": it.failures,
            "snapshot_bytes": it.snapshot_bytes,
            "error": it.error,
            "coverage": it.coverage.as_ref().map(|it| of_coverage(it, format)),
        }),
    });
    members.collect()
}

/// What an archive can restore.
pub fn of_coverage<D: Display>(coverage: &Coverage, format: fn(SystemTime) -> D) -> Value {
    let time = |time| date(time, format);
    let point = |it: Point| json!({ "index": it.index, "time": time(it.date) });
    let ranges = coverage.restorable.iter();
    let ranges = ranges.map(|it| json!({ "first": point(it.first), "last": point(it.last) }));
    let gaps = coverage.gaps.iter().map(|it| {
        json!({
            "first": it.first,
            "last": it.last,
            "from": it.from.map(time),
            "until": it.until.map(time),
            "checkpoints": it.checkpoints,
            "recorded": it.is_recorded,
        })
    });
    json!({
        "restorable": ranges.collect::<Value>(),
        "gaps": gaps.collect::<Value>(),
        "snapshot": coverage.snapshot.map(point),
        "objects": coverage.objects,
        "bytes": coverage.bytes,
    })
}
