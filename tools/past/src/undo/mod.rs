//! `hostctl table undo`: gets the rows that a command has changed from the past, compares them with the present (`plan`,
//! `rewritten`), writes the old ones back in one atomic command, and says what became of each (`report`).

mod plan;
mod report;
mod rewritten;

use std::ops::RangeInclusive;

use hostd_client::Client;
use hostd_client::write::{
    DUPLICATE, PARTS_MAX, Part, Purpose, ROW_CHANGED, ROWS_MAX, has_code, refused_row,
};
use hostd_data::source::Source;
use hostd_protocol::backup::Target;
use hostd_protocol::cluster_version::VERSION_TRANSACTION_EFFECTS;
use hostd_protocol::past::{Effects, Period};
use hostd_protocol::{CallError, Rejection, Revision};

use self::plan::{Row, Verdict};
use crate::args::Global;
use crate::exit::Exit;
use crate::output::progress::Progress;
use crate::past::log::call_words;
use crate::past::{self, Past};
use crate::{connect, output};

/// More bytes of rows than this need several commands.
const BYTES_MAX: usize = 16 << 20;

#[derive(Debug, clap::Args)]
#[command(mut_arg("archive", |it| it.help("Read the call from this archive, DIR or S3 URL [default: a node, then its archive]")))]
#[command(after_help = "\
Examples:
  hostctl history shop orders 42         find the call that changed a row
  hostctl table undo 2107-0 --dry-run
  hostctl table undo 2107-0

It puts back whole rows with their secrets, in all plugins that the call reached. A call of a transaction is undone with \
all of its other calls. If a row was written again since, or the call has also changed other keys, timers or the outbox, \
nothing is written and the exit code is 4. An undo can be repeated, and undone. It is for admins.")]
pub(crate) struct Undo {
    /// The call, as `hostctl history` and `hostctl log show` name it
    #[arg(value_parser = past::revision)]
    revision: Period,
    /// Show what would change, and write nothing
    #[arg(long)]
    dry_run: bool,
    /// Put back the rows that can be, even if the rest of the call or transaction stays
    #[arg(long)]
    partial: bool,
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
    let planned = past::with(global, options.source, async |past| {
        let (commands, mut effects) = find(past, client, options.revision, options.partial).await?;
        let revision = *commands.start();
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
        rewritten::leave(past, client, &commands, &mut rows).await;
        Ok((revision, effects, rows, source.dates()))
    });
    let (revision, effects, mut rows, dates) = Box::pin(planned).await?;
    let writer = Writer {
        client,
        purpose: Purpose::Undo(revision),
        dry_run: options.dry_run,
    };
    let revisions = if options.partial {
        writer.partial(&mut rows).await?
    } else {
        Vec::from_iter(writer.whole(&effects, &mut rows).await?)
    };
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

/// The commands that are undone, and what they have changed together.
async fn find(
    past: &mut Past,
    client: &Client,
    named: Period,
    is_partial: bool,
) -> Result<(RangeInclusive<Revision>, Effects), Exit> {
    let Some(Target::Before(revision)) = named.since else {
        return Err(Exit::Usage("a revision looks like 2107-0".into()));
    };
    let cluster = client.identity().await?;
    let mut effects = past.effects(&cluster, revision).await?;
    let (index, count) = (revision.index, effects.commands);
    let transaction = if count > 1 {
        past.transaction(revision).await?
    } else {
        None
    };
    let (first, last) = transaction
        .filter(|it| !is_partial || *it.start() == revision)
        .map_or((revision, revision), RangeInclusive::into_inner);
    if named.until != Some(Target::After(revision)) && last.position + 1 < count {
        return Err(Exit::invalid(format!(
            "the entry {index} has {count} commands: name one, such as {revision}; `hostctl log show {index}` lists them"
        )));
    }
    if first != last {
        let engine = client.node_status().await?.engine;
        if engine.is_none_or(|it| it.rules < VERSION_TRANSACTION_EFFECTS) {
            return Err(Exit::invalid(format!(
                "{first} to {last} are a transaction, whose undo needs cluster version {VERSION_TRANSACTION_EFFECTS}; upgrade \
                 all nodes, or undo single calls with --partial"
            )));
        }
    }
    if first != revision {
        output::note(&format!(
            "{revision} belongs to the transaction {first}, which is undone as a whole"
        ));
        effects = past.effects(&cluster, first).await?;
    }
    Ok((first..=last, effects))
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

struct Writer<'a> {
    client: &'a Client,
    purpose: Purpose,
    dry_run: bool,
}

enum Attempt {
    /// With the command's revision, unless it is a dry run.
    Accepted(Option<Revision>),
    /// Nothing is written, and the verdict of at least one row says why.
    Refused,
}

impl Writer<'_> {
    /// Puts back all rows in one command, or none.
    async fn whole(&self, effects: &Effects, rows: &mut [Row]) -> Result<Option<Revision>, Exit> {
        let _progress = Progress::start("putting back rows");
        plan::leave_deleted(rows);
        if effects.others.is_empty()
            && !rows.iter().any(|it| matches!(it.verdict, Verdict::Left(_)))
            && let [batch] = &mut batches(rows)[..]
            && let Attempt::Accepted(revision) = self.attempt(batch).await?
        {
            return Ok(revision);
        }
        for row in rows.iter_mut().filter(|it| it.verdict == Verdict::Undone) {
            row.verdict = Verdict::Withheld;
        }
        Ok(None)
    }

    /// Puts back all rows that the cluster does not refuse. One that stays can keep a unique value from another, so a batch
    /// is tried until it passes.
    async fn partial(&self, rows: &mut [Row]) -> Result<Vec<Revision>, Exit> {
        let (progress, mut revisions) = (Progress::start("putting back rows"), Vec::new());
        let batches = batches(rows);
        let count = batches.len();
        for (number, mut batch) in (1..).zip(batches) {
            progress.set(&format!("putting back rows: part {number} of {count}"));
            while !batch.is_empty() {
                let attempt = self.attempt(&mut batch).await;
                if let Attempt::Accepted(revision) =
                    attempt.inspect_err(|_| report::interrupted(&revisions))?
                {
                    revisions.extend(revision);
                    break;
                }
                batch.retain(|it| it.verdict == Verdict::Undone);
            }
        }
        Ok(revisions)
    }

    /// The check names all rows that are refused. The write itself is refused too if a row has changed after the check.
    async fn attempt(&self, rows: &mut [&mut Row]) -> Result<Attempt, Exit> {
        let (client, purpose) = (self.client, self.purpose);
        let mut refused = client.check_rows(purpose, parts(rows)).await?.refused;
        if refused.is_empty() {
            if self.dry_run {
                return Ok(Attempt::Accepted(None));
            }
            match client.write_rows(purpose, parts(rows)).await {
                Err(CallError::Rejected(it))
                    if has_code(&it, ROW_CHANGED) || has_code(&it, DUPLICATE) =>
                {
                    let (number, message) = refused_row(&it.message).unwrap_or((0, &it.message));
                    refused.push((number, Rejection::new(it.code.clone(), message)));
                }
                written => return Ok(Attempt::Accepted(Some(written?.revision))),
            }
        }
        for (number, refusal) in refused {
            rows.get_mut(number as usize)
                .ok_or_else(past::unexpected)?
                .verdict = Verdict::Left(refusal.message);
        }
        Ok(Attempt::Refused)
    }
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
