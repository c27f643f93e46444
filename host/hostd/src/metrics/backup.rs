//! Metrics of the continuous backup. What is not known has no sample, because 0 would read as "no lag" or "no gap".

use std::fmt;

use hostd_protocol::NodeId;
use hostd_protocol::backup::{BackupStatus, Coverage, Point};

use super::page::Page;

pub(super) fn encode(
    node: NodeId,
    status: Option<&BackupStatus>,
    page: &mut Page<'_>,
) -> fmt::Result {
    page.gauge(
        "backup_enabled",
        "Whether this node runs with --backup-to",
        status.is_some().into(),
    )?;
    page.optional_gauge(
        "backup_is_uploader",
        "Whether this node uploads to its archive",
        status.map(|it| u64::from(it.uploader == Some(node))),
    )?;
    page.optional_gauge(
        "backup_lag_seconds",
        "Age of the oldest entry that cannot be restored yet; 0 if all can",
        status.map(|it| it.lag_ms as f64 / 1e3),
    )?;
    page.optional_gauge(
        "backup_backlog_bytes",
        "Size of the log and the changed rows that this node keeps until they are archived",
        status.map(|it| it.backlog_bytes),
    )?;
    page.optional_counter(
        "backup_uploaded_bytes",
        "Bytes that this node has uploaded",
        status.map(|it| it.uploaded_bytes),
    )?;
    page.optional_counter(
        "backup_failures",
        "Failed attempts to write, list or prune the archive",
        status.map(|it| it.failures),
    )?;
    page.optional_gauge(
        "backup_failing",
        "Whether a part of the backup fails now",
        status.map(|it| u64::from(it.error.is_some())),
    )?;
    archive(status.and_then(|it| it.coverage.as_ref()), page)
}

fn archive(coverage: Option<&Coverage>, page: &mut Page<'_>) -> fmt::Result {
    let since_1970 = |point: Point| point.date as f64 / 1e9;
    let ranges = coverage.map_or(&[][..], |it| &it.restorable);
    page.optional_gauge(
        "backup_oldest_restorable_timestamp_seconds",
        "The oldest moment that can be restored, in seconds since 1970",
        ranges.first().map(|range| since_1970(range.first)),
    )?;
    page.optional_gauge(
        "backup_newest_restorable_timestamp_seconds",
        "The newest entry that can be restored, in seconds since 1970",
        ranges.last().map(|range| since_1970(range.last)),
    )?;
    page.optional_gauge(
        "backup_last_snapshot_timestamp_seconds",
        "The newest complete snapshot in the archive, in seconds since 1970",
        coverage.and_then(|it| it.snapshot).map(since_1970),
    )?;
    page.optional_gauge(
        "backup_gaps",
        "Ranges of entries that the archive cannot restore",
        coverage.map(|it| it.gaps.len() as u64),
    )?;
    page.optional_gauge(
        "backup_archive_bytes",
        "Size of this cluster's objects in the archive",
        coverage.map(|it| it.bytes),
    )
}
