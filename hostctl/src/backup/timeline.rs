//! Shows what a timeline can restore, as text and as JSON.

use std::time::Duration;

use hostd_backup::ArchiveReader;
use hostd_past::source::date;
use hostd_protocol::backup::Coverage;
use hostd_protocol::json::of_coverage;
use serde_json::{Value, json};

use crate::output::{self, Page};

/// The error for a timeline with several branches.
pub(super) const FORKED: &str = "copies of one cluster have uploaded to the same timeline. Stop the copy, and give the real \
    cluster a new --backup-to. To verify or restore one of the histories, name it with --timeline";

pub(super) fn field(page: &mut Page, name: &str, text: &str) {
    page.wrapped(&format!("{name:12}"), text);
}

pub(super) fn to_json(reader: &ArchiveReader, problems: &[String]) -> Value {
    let parent = reader.timeline().parent();
    json!({
        "timeline": reader.id(),
        "keep_ms": keep_ms(reader),
        "parent": parent.map(|(timeline, index)| json!({ "timeline": timeline, "index": index })),
        "coverage": of_coverage(&reader.timeline().coverage(), humantime::format_rfc3339_nanos),
        "problems": problems,
    })
}

pub(super) fn show(page: &mut Page, reader: &ArchiveReader, problems: &[String]) {
    if !page.text().is_empty() {
        page.line("");
    }
    field(page, "timeline", reader.id());
    if let Some((parent, index)) = reader.timeline().parent() {
        field(page, "parent", &format!("{parent}, at revision {index}"));
    }
    if let Some(ms) = keep_ms(reader) {
        field(page, "retention", &span(ms));
    }
    show_coverage(page, &reader.timeline().coverage());
    for problem in problems {
        field(page, "problem", problem);
    }
}

pub(super) fn show_coverage(page: &mut Page, coverage: &Coverage) {
    let size = output::size(coverage.bytes);
    field(
        page,
        "size",
        &format!("{size} in {} objects", coverage.objects),
    );
    if let Some(it) = coverage.snapshot {
        field(
            page,
            "snapshot",
            &format!("{}, revision {}", date(it.date), it.index),
        );
    }
    if coverage.restorable.is_empty() {
        field(page, "restorable", "nothing");
    }
    let ranges = coverage.restorable.iter().map(|it| {
        let dates = [Some(it.first.date), Some(it.last.date)];
        (
            it.first.index,
            it.last.index,
            "restorable",
            dates,
            String::new(),
        )
    });
    let gaps = coverage.gaps.iter().map(|it| {
        let why = if it.is_recorded {
            "they were never uploaded"
        } else {
            "objects are lost"
        };
        let note = match it.checkpoints {
            0 => format!(": {why}"),
            count => format!(": {why}; checkpoints that can still be restored: {count}"),
        };
        (it.first, it.last, "gap", [it.from, it.until], note)
    });
    let mut periods: Vec<_> = ranges.chain(gaps).collect();
    periods.sort();
    for (first, last, name, [from, until], note) in periods {
        let from = from.map_or("the beginning".into(), date);
        let until = until.map_or("the end".into(), date);
        field(page, name, &format!("{from} to {until}"));
        field(page, "", &format!("revisions {first} to {last}{note}"));
    }
}

/// The longest retention period that a node has recorded.
fn keep_ms(reader: &ArchiveReader) -> Option<u64> {
    reader.timeline().retentions().map(|(_, ms)| ms).max()
}

/// Whole days stay days: humantime's month has 30.44 of them.
pub(super) fn span(ms: u64) -> String {
    const DAY_MS: u64 = 86_400_000;
    match ms {
        0..1000 => format!("{ms}ms"),
        _ if ms.is_multiple_of(DAY_MS) => format!("{}d", ms / DAY_MS),
        _ => humantime::format_duration(Duration::from_secs(ms / 1000)).to_string(),
    }
}
