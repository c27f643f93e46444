//! `hostctl table undo`: gets the rows that a command has changed from the past, compares them with the present (`plan`),
//! writes the old ones back, and says what became of each (`report`).

mod plan;
mod report;

use hostd_client::Client;
use hostd_client::write::{
    DUPLICATE, PARTS_MAX, Part, Purpose, ROW_CHANGED, ROWS_MAX, has_code, refused_row,
};
use hostd_protocol::backup::Target;
use hostd_protocol::past::Period;
use hostd_protocol::{CallError, Rejection, Revision};

use self::plan::{Row, Verdict};
use crate::args::Global;
use crate::exit::Exit;
use crate::log::call_words;
use crate::progress::Progress;
use crate::source::Source;
use crate::{connect, past};

/// More bytes of rows than this are written in several commands.
const BYTES_MAX: usize = 16 << 20;

#[derive(Debug, clap::Args)]
#[command(mut_arg("archive", |it| it.help("Read the call from this archive, DIR or S3 URL [default: a node, then its archive]")))]
#[command(after_help = "\
Examples:
  hostctl history shop orders 42         find the call that changed a row
  hostctl table undo 2107-0 --dry-run
  hostctl table undo 2107-0

It puts back whole rows with their secrets, in all plugins that the call reached. Rows that were changed again since are \
listed and stay; the exit code is then 4. Other keys, timers and requests of the outbox are not undone. An undo can be \
repeated, and undone. It is for admins.")]
pub(crate) struct Undo {
    /// The call, as `hostctl history` and `hostctl log show` name it
    #[arg(value_parser = past::revision)]
    revision: Period,
    /// Show what would change, and write nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    source: past::Source,
}

pub(crate) async fn run(global: &Global, options: Undo) -> Result<(), Exit> {
    let client = connect::one_shot(global).await?;
    let done = undo(global, &client, options).await;
    client.close().await;
    done
}

async fn undo(global: &Global, client: &Client, options: Undo) -> Result<(), Exit> {
    let Some(Target::Before(revision)) = options.revision.since else {
        return Err(Exit::Usage("a revision looks like 2107-0".into()));
    };
    let cluster = client.identity().await?;
    let planned = past::with(global, options.source, async |past| {
        let mut effects = past.effects(&cluster, revision).await?;
        if effects.commands > 1 && options.revision.until != Some(Target::After(revision)) {
            let (index, count) = (revision.index, effects.commands);
            return Err(Exit::invalid(format!(
                "the entry {index} has {count} commands: name one, such as {revision}; `hostctl log show {index}` lists them"
            )));
        }
        if effects.rows.is_empty() && effects.others.is_empty() {
            return Err(Exit::invalid(format!(
                "{revision} ({}) has changed no row; `hostctl history` finds the call that has changed one",
                call_words(&effects.line.logged).trim_end()
            )));
        }
        let progress = Progress::start(&format!("comparing {} rows", effects.rows.len()));
        let source = Source::live(client, &format!("table undo {revision}"), true).await?;
        let rows = plan::rows(client, &source, &mut effects).await;
        source.close().await;
        drop(progress);
        let mut rows = rows?;
        plan::leave_rewritten(past, client, revision, &mut rows).await;
        Ok((effects, rows, source.dates()))
    });
    let (effects, mut rows, dates) = Box::pin(planned).await?;
    let (progress, mut revisions) = (Progress::start("putting back rows"), Vec::new());
    let batches = batches(&mut rows);
    let count = batches.len();
    for (number, batch) in batches.into_iter().enumerate() {
        progress.set(&format!(
            "putting back rows: part {} of {count}",
            number + 1
        ));
        let written = write(client, Purpose::Undo(revision), batch, options.dry_run).await;
        revisions.extend(written.inspect_err(|_| report::interrupted(&revisions))?);
    }
    drop(progress);
    let report = report::Report {
        revision,
        effects,
        rows,
        revisions,
        dates,
        dry_run: options.dry_run,
    };
    report.print(global.output)
}

/// The rows that are put back, for each command.
fn batches(rows: &mut [Row]) -> Vec<Vec<&mut Row>> {
    let mut rows: Vec<_> = rows
        .iter_mut()
        .filter(|it| it.verdict == Verdict::Undone)
        .collect();
    // Rows give up their unique values before others need them.
    rows.sort_by_key(|it| (it.change.old.is_some(), it.change.new.is_none()));
    let (mut batches, mut bytes, mut parts) = (Vec::<Vec<&mut Row>>::new(), 0, 0);
    for row in rows {
        let size = row.change.old.as_ref().unwrap_or(&row.change.key).len();
        let last = batches.last().and_then(|batch| batch.last());
        parts += usize::from(last.is_none_or(|last| !last.is_beside(row)));
        bytes += size;
        match batches.last_mut() {
            Some(batch)
                if bytes <= BYTES_MAX && parts <= PARTS_MAX && (batch.len() as u64) < ROWS_MAX =>
            {
                batch.push(row);
            }
            _ => {
                batches.push(vec![row]);
                (bytes, parts) = (size, 1);
            }
        }
    }
    batches
}

/// Writes all rows that the cluster does not refuse. One that stays can keep a unique value from another, so the check is
/// repeated until it passes.
async fn write(
    client: &Client,
    purpose: Purpose,
    mut rows: Vec<&mut Row>,
    dry_run: bool,
) -> Result<Option<Revision>, Exit> {
    while !rows.is_empty() {
        let mut refused = client.check_rows(purpose, parts(&rows)).await?.refused;
        if refused.is_empty() {
            if dry_run {
                break;
            }
            match client.write_rows(purpose, parts(&rows)).await {
                Err(CallError::Rejected(it))
                    if has_code(&it, ROW_CHANGED) || has_code(&it, DUPLICATE) =>
                {
                    let (number, message) = refused_row(&it.message).unwrap_or((0, &it.message));
                    refused.push((number, Rejection::new(it.code.clone(), message)));
                }
                written => return Ok(Some(written?.revision)),
            }
        }
        for (number, refusal) in refused {
            rows.get_mut(number as usize)
                .ok_or_else(past::unexpected)?
                .verdict = Verdict::Left(refusal.message);
        }
        rows.retain(|it| it.verdict == Verdict::Undone);
    }
    Ok(None)
}

fn parts(rows: &[&mut Row]) -> Vec<Part> {
    let part = |rows: &[&mut Row]| {
        let mut part = Part {
            plugin: rows[0].change.plugin.clone(),
            table: rows[0].change.table.clone(),
            row_type: rows[0].fingerprint,
            ..Part::default()
        };
        for row in rows {
            match &row.change.old {
                Some(old) => part.rows.put(old, row.expect),
                None => part.rows.delete(&row.change.key, row.expect),
            }
        }
        part
    };
    rows.chunk_by(|one, next| one.is_beside(next))
        .map(part)
        .collect()
}
