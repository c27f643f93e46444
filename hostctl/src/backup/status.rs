//! `hostctl backup status`: what the members say of their archives, or what a listing of one shows.

use std::collections::{BTreeMap, BTreeSet};

use hostd_archive::Location;
use hostd_backup::ArchiveReader;
use hostd_past::source;
use hostd_protocol::NodeId;
use hostd_protocol::backup::{BackupStatus, MemberBackup};
use hostd_protocol::json::of_backups;

use super::timeline::{self, field, span};
use crate::args::{Format, Global};
use crate::connect;
use crate::exit::Exit;
use crate::output::progress::Terminal;
use crate::output::{self, Page, Table, size};

/// A longer lag is a failure, as for the alert `HostdBackupLagging`.
const LAG_MS_MAX: u64 = 60_000;

const COLUMNS: [&str; 7] = [
    ">ID",
    "ROLE",
    ">LAG",
    ">BACKLOG",
    ">UPLOADED",
    ">FAILURES",
    "ARCHIVE",
];

type Member = (NodeId, MemberBackup);

/// A member that runs with `--backup-to`.
type Writer<'a> = (NodeId, &'a BackupStatus);

pub(super) async fn of_cluster(global: &Global) -> Result<(), Exit> {
    let members = connect::with(global, async |client| Ok(client.backup_status().await?)).await?;
    let archives = archives(&members);
    if global.output == Format::Json {
        output::json(&of_backups(&members, humantime::format_rfc3339_nanos))?;
    } else {
        let mut page = Page::default();
        for writers in &archives {
            show_archive(&mut page, writers);
        }
        page.table(&Table::new(&COLUMNS, members.iter().map(row).collect()));
        page.print()?;
    }
    if archives.is_empty() {
        return Err(Exit::Incomplete(
            "no member that answers has a continuous backup; start each with --backup-to DIR|s3://BUCKET/PREFIX".into(),
        ));
    }
    for line in differences(&members) {
        output::warn(&line);
    }
    failure(&members).map_or(Ok(()), |it| Err(Exit::Incomplete(it)))
}

pub(super) fn of_archive(global: &Global, from: &Location) -> Result<(), Exit> {
    let source = source::open(from, &[], None)?;
    let progress = source::progress("listing", &source, &Terminal);
    let readers = source.timelines()?;
    drop(progress);
    let (mut page, mut objects, mut incomplete) = (Page::default(), Vec::new(), Vec::new());
    for reader in &readers {
        let problems = reader.problems();
        timeline::show(&mut page, reader, &problems);
        objects.push(timeline::to_json(reader, &problems));
        if !problems.is_empty() || reader.timeline().coverage().restorable.is_empty() {
            incomplete.push(reader.id());
        }
    }
    match global.output {
        Format::Json => output::json(&objects)?,
        Format::Text => page.print()?,
    }
    if readers.iter().any(ArchiveReader::is_forked) {
        return Err(Exit::Incomplete(timeline::FORKED.into()));
    }
    if incomplete.is_empty() {
        return Ok(());
    }
    Err(Exit::Incomplete(format!(
        "objects of timeline {} are missing; `hostctl backup verify {from}` checks the others",
        incomplete.join(" and ")
    )))
}

/// The line of `hostctl status` for a backup that fails or lags.
pub(crate) fn warning(members: &[Member]) -> Option<String> {
    Some(format!(
        "{}; see `hostctl backup status`",
        failure(members)?
    ))
}

fn failure(members: &[Member]) -> Option<String> {
    let (id, worst) = writers(members).max_by_key(|(_, it)| (it.error.is_some(), it.lag_ms))?;
    match &worst.error {
        Some(error) => Some(format!("the backup of node {id} fails: {error}")),
        None if writers(members)
            .flat_map(|(_, it)| &it.coverage)
            .flat_map(|it| &it.gaps)
            .any(|gap| !gap.is_recorded) =>
        {
            Some("objects of the archive are lost, which `hostctl backup verify` names".into())
        }
        None => (worst.lag_ms > LAG_MS_MAX).then(|| {
            format!(
                "the backup of node {id} lacks the writes of the last {}",
                span(worst.lag_ms)
            )
        }),
    }
}

fn writers(members: &[Member]) -> impl Iterator<Item = Writer<'_>> {
    members.iter().filter_map(|(id, backup)| match backup {
        MemberBackup::On(status) => Some((*id, &**status)),
        MemberBackup::Off | MemberBackup::Unreachable => None,
    })
}

/// The nodes of each archive, its uploader first. Equal locations prove nothing: a directory may be on each node's own disk.
fn archives(members: &[Member]) -> Vec<Vec<Writer<'_>>> {
    let mut archives = BTreeMap::<_, Vec<_>>::new();
    for (id, it) in writers(members) {
        // While a store fails, each of its nodes tries to upload.
        let fails = |id: &NodeId| writers(members).any(|it| it.0 == *id && it.1.error.is_some());
        let uploader = it.uploader.filter(|id| !fails(id));
        let nodes = archives.entry(uploader.ok_or(&it.location)).or_default();
        let place = if it.uploader == Some(id) {
            0
        } else {
            nodes.len()
        };
        nodes.insert(place, (id, it));
    }
    archives.into_values().collect()
}

/// Settings that differ between the members, so that a failover changes the backup.
fn differences(members: &[Member]) -> Vec<String> {
    let off = members.iter().filter(|(_, it)| *it == MemberBackup::Off);
    let off = off.map(|(id, _)| {
        format!("node {id} runs without --backup-to, so it cannot take over the backup")
    });
    let silent = members
        .iter()
        .filter(|(_, it)| *it == MemberBackup::Unreachable);
    let silent = silent.map(|(id, _)| {
        format!("node {id} does not answer. Its --backup-keep counts too, which `hostctl backup status ARCHIVE` includes")
    });
    let mut lines: Vec<_> = off.chain(silent).collect();
    let keys = |it: &BackupStatus| it.recipients.iter().cloned().collect::<BTreeSet<_>>();
    for writers in archives(members) {
        let (first, expected) = writers[0];
        for (id, it) in writers {
            let differ = format!("nodes {first} and {id} share an archive, but differ in");
            if keys(it) != keys(expected) {
                lines.push(format!(
                    "{differ} --backup-recipient: what node {id} uploads is {}",
                    encryption(it)
                ));
            }
            if it.keep_ms != expected.keep_ms {
                lines.push(format!(
                    "{differ} --backup-keep: {} and {}. The longer one counts",
                    span(expected.keep_ms),
                    span(it.keep_ms)
                ));
            }
        }
    }
    lines
}

fn show_archive(page: &mut Page, writers: &[Writer<'_>]) {
    let (_, it) = writers[0];
    let ids: Vec<_> = writers.iter().map(|(id, _)| id.to_string()).collect();
    let uploader = it
        .uploader
        .map_or("they are choosing an uploader".into(), |id| {
            format!("node {id} uploads")
        });
    field(page, "archive", &it.location);
    field(page, "nodes", &format!("{}; {uploader}", ids.join(", ")));
    field(page, "encryption", &encryption(it));
    let keep_ms = writers.iter().map(|(_, it)| it.keep_ms).max();
    field(page, "retention", &span(keep_ms.unwrap_or_default()));
    field(page, "lag", &span(it.lag_ms));
    match &it.coverage {
        Some(coverage) => timeline::show_coverage(page, coverage),
        None => field(page, "restorable", "unknown until the archive is listed"),
    }
    if let Some(bytes) = it.snapshot_bytes {
        field(
            page,
            "uploading",
            &format!("a snapshot, {} so far", size(bytes)),
        );
    }
    for (id, it) in writers {
        if let Some(error) = &it.error {
            field(page, "error", &format!("node {id}: {error}"));
        }
    }
    page.line("");
}

fn row((id, backup): &Member) -> Vec<String> {
    let mut row = vec![id.to_string()];
    match backup {
        MemberBackup::Unreachable => row.push("unreachable".into()),
        MemberBackup::Off => row.push("off".into()),
        MemberBackup::On(it) => row.extend([
            if it.uploader == Some(*id) {
                "uploader"
            } else {
                "standby"
            }
            .into(),
            span(it.lag_ms),
            size(it.backlog_bytes),
            size(it.uploaded_bytes),
            it.failures.to_string(),
            it.location.clone(),
        ]),
    }
    row.resize(COLUMNS.len(), "-".into());
    row
}

fn encryption(status: &BackupStatus) -> String {
    match &status.recipients[..] {
        [] => "not encrypted".into(),
        keys => format!("encrypted for {}", keys.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: NodeId, uploader: NodeId, recipients: &[&str], lag_ms: u64) -> Member {
        let status = BackupStatus {
            uploader: Some(uploader),
            recipients: recipients.iter().map(ToString::to_string).collect(),
            lag_ms,
            ..BackupStatus::default()
        };
        (id, MemberBackup::On(Box::new(status)))
    }

    #[test]
    fn a_lag_of_more_than_a_minute_is_a_failure() {
        assert_eq!(
            failure(&[(1, MemberBackup::Off), member(2, 2, &[], 60_000)]),
            None
        );
        assert_eq!(
            failure(&[member(1, 1, &[], 61_500), member(2, 2, &[], 0)]).unwrap(),
            "the backup of node 1 lacks the writes of the last 1m 1s"
        );
    }

    #[test]
    fn recipients_are_compared_within_an_archive_in_any_order() {
        let members = [
            member(1, 2, &[], 0),
            member(2, 2, &["a", "b"], 0),
            member(3, 2, &["b", "a"], 0),
            member(4, 4, &["c"], 0),
        ];
        assert_eq!(
            differences(&members),
            [
                "nodes 2 and 1 share an archive, but differ in --backup-recipient: what node 1 uploads is not encrypted"
            ]
        );
    }
}
