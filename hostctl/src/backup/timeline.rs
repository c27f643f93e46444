//! Shows what a timeline can restore, as text and as JSON.

use hostd_protocol::backup::Coverage;
use hostd_protocol::json::of_coverage;
use hostd_replica::ArchiveReader;
use serde_json::{Value, json};

use super::source::date;
use crate::output::{self, Page};

pub(super) fn field(page: &mut Page, name: &str, text: &str) {
    page.wrapped(&format!("{name:12}"), text);
}

pub(super) fn to_json(reader: &ArchiveReader, problems: &[String]) -> Value {
    let parent = reader.timeline().parent();
    json!({
        "timeline": reader.cluster(),
        "parent": parent.map(|(timeline, index)| json!({ "timeline": timeline, "index": index })),
        "coverage": of_coverage(&reader.timeline().coverage(), humantime::format_rfc3339_nanos),
        "problems": problems,
    })
}

pub(super) fn show(page: &mut Page, reader: &ArchiveReader, problems: &[String]) {
    if !page.text().is_empty() {
        page.line("");
    }
    field(page, "timeline", reader.cluster());
    if let Some((parent, index)) = reader.timeline().parent() {
        field(page, "parent", &format!("{parent}, at revision {index}"));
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
