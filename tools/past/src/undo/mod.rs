//! Undoes a command: [`find`] gets the rows that it has changed from the past, [`Plan::new`] compares them with the present
//! (`plan`, `rewritten`, `revived`), and [`Writer`] puts the old ones back.

mod plan;
mod revived;
mod rewritten;

use std::ops::RangeInclusive;

use hostd_client::Client;
use hostd_client::write::{
    DUPLICATE, PARTS_MAX, Part, Purpose, ROW_CHANGED, ROWS_MAX, has_code, refused_row,
};
use hostd_data::source::Source;
use hostd_data::{DataError, Observer};
use hostd_protocol::backup::Target;
use hostd_protocol::past::{Effects, Period};
use hostd_protocol::{CallError, Rejection, Revision};
use hostd_schema::Dates;

pub use self::plan::{Row, Verdict};
use crate::Past;

/// More bytes of rows than this need several commands.
const BYTES_MAX: usize = 16 << 20;

/// What becomes of each row that a command has changed.
pub struct Plan {
    /// The command that is undone.
    pub revision: Revision,
    /// Its call, and what it has changed besides rows.
    pub effects: Effects,
    /// The rows, each with its verdict.
    pub rows: Vec<Row>,
    /// How times in these rows are shown.
    pub dates: Dates,
}

impl Plan {
    /// Compares the result of [`find`] with the present rows.
    pub async fn new(
        past: &mut Past,
        client: &Client,
        commands: RangeInclusive<Revision>,
        mut effects: Effects,
    ) -> Result<Self, DataError> {
        let (revision, count) = (*commands.start(), effects.rows.len());
        let progress = past.observer.start(&format!("comparing {count} rows"));
        let source = Source::live(client, &format!("table undo {revision}"), true).await?;
        let rows = plan::rows(client, &source, &mut effects).await;
        source.close().await;
        drop(progress);
        let mut rows = rows?;
        rewritten::leave(past, client, &commands, &mut rows).await;
        revived::leave(past, client, *commands.end(), source.dates(), &mut rows).await;
        Ok(Self {
            revision,
            effects,
            rows,
            dates: source.dates(),
        })
    }
}

/// The commands that are undone, and what they have changed together.
pub async fn find(
    past: &mut Past,
    client: &Client,
    named: Period,
    is_partial: bool,
) -> Result<(RangeInclusive<Revision>, Effects), DataError> {
    let Some(Target::Before(revision)) = named.since else {
        return Err(DataError::Usage("a revision looks like 2107-0".into()));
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
        return Err(DataError::invalid(format!(
            "the entry {index} has {count} commands: name one, such as {revision}; `hostctl log show {index}` lists them"
        )));
    }
    if first != revision {
        past.observer.note(&format!(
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

/// Writes the rows of a plan, and changes the verdicts of those that the cluster refuses.
pub struct Writer<'a> {
    /// The cluster.
    pub client: &'a Client,
    /// Is told the progress.
    pub observer: &'a dyn Observer,
    /// Only check the rows.
    pub dry_run: bool,
    /// The commands that have taken effect, also after an error.
    pub revisions: Vec<Revision>,
}

impl Writer<'_> {
    /// Puts back all rows in one command, or none.
    pub async fn whole(&mut self, plan: &mut Plan) -> Result<(), DataError> {
        let rows = &mut plan.rows;
        let _progress = self.observer.start("putting back rows");
        plan::leave_deleted(rows);
        if plan.effects.others.is_empty()
            && !rows.iter().any(|it| matches!(it.verdict, Verdict::Left(_)))
            && let [batch] = &mut batches(rows)[..]
            && self.attempt(plan.revision, batch).await?
        {
            return Ok(());
        }
        for row in rows.iter_mut().filter(|it| it.verdict == Verdict::Undone) {
            row.verdict = Verdict::Withheld;
        }
        Ok(())
    }

    /// Puts back all rows that the cluster does not refuse. One that stays can keep a unique value from another, so a batch
    /// is tried until it passes.
    pub async fn partial(&mut self, plan: &mut Plan) -> Result<(), DataError> {
        let progress = self.observer.start("putting back rows");
        let batches = batches(&mut plan.rows);
        let count = batches.len();
        for (number, mut batch) in (1..).zip(batches) {
            progress.set(&format!("putting back rows: part {number} of {count}"));
            while !batch.is_empty() && !self.attempt(plan.revision, &mut batch).await? {
                batch.retain(|it| it.verdict == Verdict::Undone);
            }
        }
        Ok(())
    }

    /// Whether the rows are accepted. If not, nothing is written, and the verdict of at least one row says why.
    ///
    /// The check names all rows that are refused. The write itself is refused too if a row has changed after the check.
    async fn attempt(
        &mut self,
        undone: Revision,
        rows: &mut [&mut Row],
    ) -> Result<bool, DataError> {
        let (client, purpose) = (self.client, Purpose::Undo(undone));
        let mut refused = client.check_rows(purpose, parts(rows)).await?.refused;
        if refused.is_empty() {
            if self.dry_run {
                return Ok(true);
            }
            match client.write_rows(purpose, parts(rows)).await {
                Err(CallError::Rejected(it))
                    if has_code(&it, ROW_CHANGED) || has_code(&it, DUPLICATE) =>
                {
                    let (number, message) = refused_row(&it.message).unwrap_or((0, &it.message));
                    refused.push((number, Rejection::new(it.code.clone(), message)));
                }
                written => {
                    self.revisions.push(written?.revision);
                    return Ok(true);
                }
            }
        }
        for (number, refusal) in refused {
            rows.get_mut(number as usize)
                .ok_or_else(DataError::unexpected)?
                .verdict = Verdict::Left(refusal.message);
        }
        Ok(false)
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
