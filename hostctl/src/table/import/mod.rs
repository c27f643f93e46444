//! `hostctl table import`: checks a whole file, then checks its rows against the stored ones, and only then writes them.

mod check;
mod duplicates;
mod input;
mod read;
mod sequence;
mod spool;
mod sqlite;
#[cfg(test)]
mod tests;
mod upload;

use std::io;

use hostd_client::write::{Counts, Expect, Step};
use hostd_protocol::Revision;
use hostd_protocol::rows::read::KeyRange;

use self::check::{Check, Checked};
use self::input::{FileOptions, Input};
use self::upload::Upload;
use super::format;
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::source::{Source, SourceTable};
use crate::{connect, output};

const EXAMPLES: &str = "\
Examples:
  hostctl table import shop orders orders.csv --dry-run
  hostctl table import shop orders orders.csv --date-order dmy --timezone UTC
  hostctl table import shop orders orders.csv --resume
  hostctl table import shop orders prices.csv --existing update
  hostctl table import shop orders copy.txt --dialect postgres --columns id,sum
  hostctl table import shop orders shop.sqlite --existing skip

If the check finds a problem, nothing is written. No row is deleted, and a field that the file lacks keeps its stored value.";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Import {
    /// The plugin that has the table
    plugin: String,
    /// The table that gets the rows
    table: String,
    /// What to do if the table has a row with the same primary key
    #[arg(long, value_name = "ACTION", default_value = "refuse")]
    existing: Existing,
    /// Also move the table's sequence to this id, or to the highest value of this field
    #[arg(long, value_name = "N|FIELD")]
    sequence: Option<String>,
    /// Check and count the rows, and write nothing
    #[arg(long)]
    dry_run: bool,
    /// Continue an interrupted import of the same rows
    #[arg(long)]
    resume: bool,
    #[command(flatten)]
    file: FileOptions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Existing {
    Refuse,
    Update,
    Skip,
}

pub(super) async fn run(global: &Global, import: Import) -> Result<(), Exit> {
    let Import {
        plugin,
        table,
        existing,
        sequence,
        dry_run,
        resume,
        file,
    } = import;
    let input = Input::open(file)?;
    let client = connect::builder(global)?.connect().await?;
    let source = Source::live(
        &client,
        &format!("table import {plugin} {table} (check)"),
        false,
    )
    .await?;
    let read = async {
        let table = source.table(&plugin, &table)?;
        let checked = check_file(&input, &table, existing)?;
        let needs_trial = dry_run || may_conflict(&source, &table, &checked, existing).await;
        Ok::<_, Exit>((table, checked, needs_trial))
    };
    let read = read.await;
    source.close().await;
    let (table, Checked { spool, .. }, needs_trial) = read?;
    let last_id = sequence::last_id(sequence.as_deref(), &table, &spool)?;

    let upload = Upload {
        client: &client,
        table: &table,
        input: &input,
        spool: &spool,
        last_id,
    };
    let (id, total) = (upload.id(), spool.rows);
    let mark = client.import_mark(&table.plugin, id).await?;
    let anew = Step {
        id,
        run: mark.map_or(0, |it| it.next.run + 1),
        from: 0,
        total,
    };
    let resumed = mark.filter(|_| resume);
    let (step, mut written) = (
        resumed.map_or(anew, |it| it.next),
        resumed.filter(|it| !it.is_finished()).map(|it| it.written),
    );
    match resumed {
        Some(mark) if mark.is_finished() => output::note(&format!(
            "an import of these rows has finished at revision {}; to write them again, leave out --resume",
            mark.written.revision
        )),
        Some(_) => output::note(&format!("resuming after {} of {total} rows", step.from)),
        None if resume => {
            output::note("no import of these rows has begun; starting with the first row");
        }
        None => {}
    }
    if needs_trial {
        let (mut counts, findings, mut advice) =
            upload.try_out(step, existing == Existing::Refuse).await?;
        if let Some(mark) = mark.filter(|it| !resume && !it.is_finished()) {
            advice.push(format!("an import of these rows has stopped after {} of {total}; continue it with --resume", mark.next.from));
        }
        if findings.problems > 0 {
            return Err(check::refusal(&input, findings, advice));
        }
        if dry_run {
            counts += written.unwrap_or_default().counts;
            return Ok(report(global, &table, counts, None, None, true)?);
        }
    }
    if step.from < total {
        written = Some(Box::pin(upload.write(step)).await?);
    } else {
        sequence::advance(&client, &table, last_id).await?;
    }
    let sequence = sequence::read(&client, &table).await;
    if sequence.is_err() {
        output::warn("the sequence cannot be read now; `hostctl table export` shows it");
    }
    Ok(report(
        global,
        &table,
        written.unwrap_or_default().counts,
        written.map(|it| it.revision),
        sequence.unwrap_or_default(),
        false,
    )?)
}

fn check_file(input: &Input, table: &SourceTable, existing: Existing) -> Result<Checked, Exit> {
    let expect = match existing {
        Existing::Refuse => Expect::Absent,
        Existing::Update => Expect::Any,
        Existing::Skip => Expect::AbsentOrSkip,
    };
    let check = Check {
        layout: table.layout(),
        columns: &table.columns,
        limits: &table.limits,
        expect,
    };
    let checked = check.run(input)?;
    for warning in &checked.warnings {
        output::warn(warning);
    }
    if checked.spool.rows == 0 {
        output::warn("the file has no rows");
    }
    let omitted: Vec<_> = checked
        .omitted
        .iter()
        .map(|it| &*table.columns[*it].name)
        .collect();
    if !omitted.is_empty() {
        output::note(&format!(
            "where the file lacks {}, stored values stay",
            omitted.join(", ")
        ));
    }
    Ok(checked)
}

/// Whether stored rows can make a node refuse one of the file. A trial costs it almost as much as writing does.
async fn may_conflict(
    source: &Source,
    table: &SourceTable,
    checked: &Checked,
    existing: Existing,
) -> bool {
    if checked.is_partial {
        return true;
    }
    let mut scan = table.scan();
    scan.fields = Some(Vec::new());
    if !table.table().indexes.iter().any(|index| index.unique) {
        if existing != Existing::Refuse && checked.omitted.is_empty() {
            return false;
        }
        let [start, last] = checked.keys.clone();
        scan.ranges = vec![KeyRange {
            start,
            ..KeyRange::prefix(&last)
        }];
    }
    let mut batches = source.read(scan);
    loop {
        match batches.next().await {
            Ok(Some(batch)) if batch.count == 0 => {}
            // If the snapshot's node has failed, another does the trial.
            found => return !matches!(found, Ok(None)),
        }
    }
}

fn report(
    global: &Global,
    table: &SourceTable,
    counts: Counts,
    revision: Option<Revision>,
    sequence: Option<i64>,
    dry_run: bool,
) -> io::Result<()> {
    let Counts {
        inserted,
        updated,
        unchanged,
        skipped,
        ..
    } = counts;
    let (rows, plugin, table) = (
        inserted + updated + unchanged + skipped,
        &table.plugin,
        &table.name,
    );
    if global.output == Format::Json {
        return output::json(&serde_json::json!({
            "plugin": plugin, "table": table, "dry_run": dry_run, "revision": revision.map(|it| it.to_string()),
            "rows": rows, "inserted": inserted, "updated": updated, "unchanged": unchanged, "skipped": skipped,
            "sequence": sequence.map(|it| it.to_string()),
        }));
    }
    output::line(&format!(
        "{} {} into {plugin}.{table}: {inserted} inserted, {updated} updated, {unchanged} unchanged, {skipped} skipped{}",
        if dry_run { "would import" } else { "imported" },
        format::rows(rows),
        format::sequence(sequence)
    ))?;
    match revision {
        Some(revision) if inserted + updated > 0 => output::line(&format!(
            "last revision {revision}; `hostctl log show --command table-import` lists the batches, and \
             `hostctl table undo REVISION` takes one back"
        )),
        _ => Ok(()),
    }
}
