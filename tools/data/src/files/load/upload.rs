//! Sends checked rows to the cluster, for a trial or to be written.

use std::collections::BTreeSet;

use futures_util::{StreamExt as _, stream};
use hostd_client::Client;
use hostd_client::bulk::Destination;
use hostd_client::write::{
    Changes, Counts, Keep, MISSING_REFERENCE, Part, Purpose, Step, Written, has_code, refused_row,
};
use hostd_protocol::cause::RejectionCause;
use hostd_schema::Invalid;

use super::spool::{Batch, Spool};
use crate::DataError;
use crate::Observer;
use crate::files::read::Findings;
use crate::source::SourceTable;

/// Batches of a trial that are under way at once.
const TRIALS: usize = 2;

pub(super) struct Upload<'a> {
    pub(super) table: &'a SourceTable,
    /// The word for a place in the file.
    pub(super) unit: &'static str,
    pub(super) spool: &'a Spool,
    /// The first batch moves the sequence there, so that the plugin gives out none of the file's ids meanwhile.
    pub(super) last_id: Option<i64>,
}

impl Upload<'_> {
    /// The name under which the cluster records the progress. It does not depend on the file's name or format.
    pub(super) fn id(&self) -> [u8; 16] {
        let (mut hash, mut id) = (self.spool.hash.clone(), [0; 16]);
        hash.update(format!("{} {}", self.table.plugin, self.table.name).as_bytes());
        hash.finalize_xof().fill(&mut id);
        id
    }

    /// Returns what would be written, what would be refused, and advice about that.
    pub(super) async fn try_out(
        &self,
        client: &Client,
        step: Step,
        only_inserts: bool,
        observer: &dyn Observer,
    ) -> Result<(Counts, Findings, Vec<String>), DataError> {
        let progress = observer.start("comparing with the table");
        let trials = stream::iter(self.spool.batches(step.from)).map(|batch| async move {
            let Batch { parts, lines } = batch?;
            let checked = client
                .check_rows(Purpose::Import(step), self.parts(parts))
                .await?;
            Ok::<_, DataError>((checked, lines))
        });
        let (mut trials, mut done) = (trials.buffered(TRIALS), step.from);
        let (mut counts, mut findings, mut advice) =
            (Counts::default(), Findings::default(), BTreeSet::new());
        let has_secrets = self
            .table
            .columns
            .iter()
            .any(|it| it.is_secret || it.has_secret);
        while let Some((checked, lines)) = trials.next().await.transpose()? {
            counts += checked.counts;
            for (row, rejection) in checked.refused {
                if self.refers_to_itself() && has_code(&rejection, MISSING_REFERENCE) {
                    continue;
                }
                let line = lines.get(row as usize).copied().unwrap_or_default();
                findings.problem(line, || {
                    format!("{} {line}: {}", self.unit, rejection.message)
                });
                let cause = RejectionCause::of(&rejection);
                let invalid = Invalid::of_write(&rejection.message);
                if only_inserts && matches!(cause, Some(RejectionCause::RowExists { .. })) {
                    advice.insert("for primary keys that the table has, use --existing update or --existing skip");
                } else if has_secrets && invalid.is_some_and(|it| it.is_missing()) {
                    advice.insert("a new row needs all required fields; an export has the secret ones only with --secrets");
                }
            }
            done += lines.len() as u64;
            progress.set(&format!(
                "comparing with the table: {done} of {} rows",
                step.total
            ));
        }
        Ok((
            counts,
            findings,
            advice.into_iter().map(String::from).collect(),
        ))
    }

    /// Whether a trial cannot judge its references.
    pub(super) fn refers_to_itself(&self) -> bool {
        let mut references = self.table.table().references.iter();
        references.any(|it| it.table == self.table.name)
    }

    fn parts(&self, parts: Vec<(Vec<usize>, Changes)>) -> Vec<Part> {
        let row_type = self.table.schema.row_type(self.table.table());
        let part = |(omitted, rows): (Vec<usize>, Changes)| Part {
            plugin: self.table.plugin.clone(),
            table: self.table.name.clone(),
            row_type,
            keep: Some(Keep {
                fields: omitted.iter().map(|it| *it as u16).collect(),
                nested_secrets: true,
            }),
            sequence: self.last_id,
            rows,
        };
        parts.into_iter().map(part).collect()
    }
}

/// Writes or stages the rows of some tables as one import, from a step on.
pub(super) async fn write(
    client: &Client,
    uploads: &[Upload<'_>],
    step: Step,
    observer: &dyn Observer,
    stopped: impl Future<Output = ()>,
) -> Result<Written, DataError> {
    // Each with the number of its first row.
    let mut numbered = uploads.iter().scan(0, |next, upload| {
        *next += upload.spool.rows;
        Some((*next - upload.spool.rows, upload))
    });
    let progress = observer.start("importing");
    let mut importer = client.importer(step);
    let send = async {
        for (first, upload) in numbered.clone() {
            for batch in upload.spool.batches(step.from.saturating_sub(first)) {
                importer.send(upload.parts(batch?.parts)).await?;
                progress.set(&format!(
                    "importing: {} of {} rows",
                    importer.done(),
                    step.total
                ));
            }
        }
        Ok(importer.finish().await?)
    };
    let ended = tokio::select! {
        ended = send => ended,
        () = stopped => Err(DataError::Failed("interrupted".into())),
    };
    drop(progress);
    ended.map_err(|error| {
        let verb = match step.destination() {
            Destination::Table => "imported",
            Destination::Staging => "staged",
        };
        let done = format!("{} of {} rows are {verb}", importer.done(), step.total);
        if let DataError::Call(error) = &error
            && let Some((row, cause)) = refused_row(error.message())
            && let Some((first, upload)) = numbered.find(|(first, it)| row < first + it.spool.rows)
            && let Some(line) = upload.spool.line_of(row - first)
        {
            let cause = format!("{} {line}: {cause}", upload.unit);
            if step.destination() == Destination::Staging {
                return DataError::invalid(format!("{cause}; no table was changed"));
            }
            return DataError::Incomplete(format!(
                "{cause}; {done}. Repair the table and add --resume, or repair the file and use --existing skip or update"
            ));
        }
        observer.note(&format!("at least {done}; the same command with --resume continues"));
        error
    })
}
