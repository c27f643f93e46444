//! Loads a file into a table: checks the whole file, then checks its rows against the stored ones, and only then writes them.

mod check;
mod duplicates;
mod ids;
mod input;
mod orphans;
mod parents;
mod quota;
mod replace;
mod sequence;
mod spool;
mod sqlite;
mod sqlite_file;
#[cfg(test)]
mod tests;
mod upload;

use std::io;
use std::sync::Arc;

use hostd_client::Client;
use hostd_client::write::{Counts, Expect, Mark, Step};
use hostd_protocol::Revision;
use hostd_protocol::rows::read::KeyRange;

use self::check::{Check, Checked};
pub(crate) use self::input::Reader;
pub use self::input::{FileOptions, Input};
pub use self::replace::{ReplaceOptions, Replaced, Replacement};
pub(crate) use self::sqlite::{decimals_without_noise, read_query};
pub(crate) use self::sqlite_file::SqliteFile;
use self::upload::Upload;
use crate::source::{Source, SourceTable};
use crate::{DataError, Observer};

/// Where the rows of a file go, and how.
#[derive(Debug)]
pub struct Options {
    /// The plugin that has the table.
    pub plugin: String,
    /// The table that gets the rows.
    pub table: String,
    /// What happens to a row whose primary key the table has.
    pub existing: Existing,
    /// An id for the table's sequence, or the field whose highest value is that id.
    pub sequence: Option<String>,
    /// Whether the rows are only checked and counted.
    pub dry_run: bool,
    /// Whether an interrupted load of the same rows is continued.
    pub resume: bool,
    /// Whether rows that get new ids are added although they were imported before.
    pub again: bool,
}

/// What happens to a row whose primary key the table has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Existing {
    /// The file is refused.
    Refuse,
    /// The stored row gets the fields of the file.
    Update,
    /// The stored row stays.
    Skip,
}

/// What was written; in a dry run, what would be.
pub struct Loaded {
    /// The table that has the rows.
    pub table: Arc<SourceTable>,
    /// The numbers of rows, by what happened to them.
    pub counts: Counts,
    /// The revision of the last batch.
    pub revision: Option<Revision>,
    /// The revision by which it can be taken back as a whole, if the cluster keeps what it has overwritten.
    pub kept: Option<Revision>,
    /// Where the table's sequence stands now.
    pub sequence: Option<i64>,
}

/// Loads a file into a table. `interrupt` is called before the first write, and its future ends the writing.
pub async fn run<F: Future<Output = ()>>(
    client: &Client,
    input: &Input,
    options: Options,
    observer: &dyn Observer,
    interrupt: impl FnOnce() -> io::Result<F>,
) -> Result<Loaded, DataError> {
    let Options {
        plugin,
        table,
        existing,
        sequence,
        dry_run,
        resume,
        again,
    } = options;
    let purpose = format!("table import {plugin} {table} (check)");
    let source = Source::live(client, &purpose, false).await?;
    let read = async {
        let table = source.table(&plugin, &table)?;
        let checked = check_file(input, &table, existing, observer)?;
        let needs_trial = dry_run || may_conflict(&source, &table, &checked, existing).await;
        Ok::<_, DataError>((table, checked, needs_trial))
    };
    let read = read.await;
    source.close().await;
    let (table, Checked { spool, .. }, needs_trial) = read?;
    let last_id = sequence::last_id(sequence.as_deref(), &table, &spool)?;

    let upload = Upload {
        table: &table,
        unit: input.unit(),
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
    if resume {
        observer.note(&resumption(mark));
    }
    let start = (step.from, mark.filter(|_| !resume && !again));
    let numbered = ids::assign(client, &table, input, &spool, start, dry_run).await?;
    let spool = numbered.as_ref().unwrap_or(&spool);
    let upload = Upload { spool, ..upload };
    if needs_trial {
        let (mut counts, mut findings, mut advice) = upload
            .try_out(client, step, existing == Existing::Refuse, observer)
            .await?;
        if upload.refers_to_itself() {
            let source = Source::live(client, &purpose, false).await?;
            let checked = parents::check(&source, &upload, step.from, &mut findings).await;
            source.close().await;
            advice.extend(checked?);
        }
        if let Some(mark) = mark.filter(|it| !resume && (1..total).contains(&it.next.from)) {
            advice.push(format!("an import of these rows has stopped after {} of {total}; continue it with --resume", mark.next.from));
        }
        if findings.problems > 0 {
            return Err(check::refusal(input, findings, advice));
        }
        if dry_run {
            if existing != Existing::Skip || counts.inserted > 0 {
                let plugin = quota::plugin(client, &table.plugin).await?;
                quota::check(
                    &plugin,
                    &table.limits,
                    spool.size,
                    counts.inserted < total,
                    observer,
                )?;
            }
            counts += written.unwrap_or_default().counts;
            return Ok(Loaded {
                table,
                counts,
                revision: None,
                kept: None,
                sequence: None,
            });
        }
    }
    if step.from < total {
        written = Some(
            Box::pin(upload::write(
                client,
                &[upload],
                step,
                observer,
                interrupt()?,
            ))
            .await?,
        );
    } else {
        sequence::advance(client, &table, last_id).await?;
    }
    let sequence = sequence::read(client, &table).await;
    if sequence.is_err() {
        observer.warn("the sequence cannot be read now; `hostctl table export` shows it");
    }
    Ok(Loaded {
        table,
        counts: written.unwrap_or_default().counts,
        revision: written.map(|it| it.revision),
        kept: kept(client, step).await,
        sequence: sequence.unwrap_or_default(),
    })
}

async fn kept(client: &Client, step: Step) -> Option<Revision> {
    let mut all = client.kept_rows().await.ok()?.into_iter();
    let own = all.rfind(|it| (it.import.id, it.import.run) == (step.id, step.run));
    Some(own?.id)
}

fn resumption(mark: Option<Mark>) -> String {
    match mark {
        Some(mark) if mark.is_finished() => format!(
            "an import of these rows has finished at revision {}; to write them again, leave out --resume",
            mark.written.revision
        ),
        Some(Mark { next, .. }) => format!("resuming after {} of {} rows", next.from, next.total),
        None => "no import of these rows has begun; starting with the first row".into(),
    }
}

fn check_file(
    input: &Input,
    table: &SourceTable,
    existing: Existing,
    observer: &dyn Observer,
) -> Result<Checked, DataError> {
    let expect = match existing {
        Existing::Refuse => Expect::Absent,
        Existing::Update => Expect::Any,
        Existing::Skip => Expect::AbsentOrSkip,
    };
    let checked = Check::of(table, expect).run(input, observer)?;
    for warning in &checked.warnings {
        observer.warn(warning);
    }
    if checked.spool.rows == 0 {
        observer.warn("the file has no rows");
    }
    if let Some(omitted) = checked.omitted_names(&table.columns) {
        let effect = if input.options.reading.new_ids {
            "each gets its default or is absent"
        } else {
            "stored values stay"
        };
        observer.note(&format!("where the file lacks {omitted}, {effect}"));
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
    if checked.is_partial || !table.table().references.is_empty() {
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
