//! Replaces all rows of some tables at one revision: checks the new rows, stages them, and has the cluster swap them in.

use std::io;
use std::sync::Arc;

use hostd_client::Client;
use hostd_client::bulk::{Action, Kept, Kind, NOT_EMPTY, Staged, first_step};
use hostd_client::write::{Expect, Step, rejection};
use hostd_protocol::{CallError, Revision, codec};

use super::check::{Check, Checked};
use super::input::Input;
use super::spool::Spool;
use super::upload::{self, Upload};
use super::{orphans, quota, sequence};
use crate::source::{Source, SourceTable};
use crate::{DataError, Observer};

/// New rows for some tables of a plugin. Nothing is written before [`Self::finish`].
pub struct Replacement<'a> {
    client: &'a Client,
    observer: &'a dyn Observer,
    plugin: String,
    /// It is closed, and only knows the tables.
    source: Source,
    tables: Vec<Arc<SourceTable>>,
    added: Vec<Added>,
}

struct Added {
    table: Arc<SourceTable>,
    /// With the word for a place in their file; `None` for a table that is emptied.
    rows: Option<(Spool, &'static str)>,
    last_id: Option<i64>,
}

/// How tables are replaced.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReplaceOptions {
    /// Whether the tables must have no rows, also at the swap.
    pub only_if_empty: bool,
    /// Whether the rows are only checked and counted.
    pub dry_run: bool,
    /// Whether an interrupted staging of the same rows is continued.
    pub resume: bool,
}

/// What was replaced; in a dry run, what would be.
#[derive(Debug)]
pub struct Replaced {
    /// Each table with its new number of rows.
    pub tables: Vec<(String, u64)>,
    /// The revision of the swap, by which it can be taken back; `None` in a dry run.
    pub revision: Option<Revision>,
}

impl<'a> Replacement<'a> {
    /// Reads which tables the plugin has.
    pub async fn begin(
        client: &'a Client,
        plugin: &str,
        observer: &'a dyn Observer,
    ) -> Result<Self, DataError> {
        let source = open(client, plugin).await?;
        source.close().await;
        let tables = source.tables(plugin)?;
        Ok(Self {
            client,
            observer,
            plugin: tables.first().map_or(plugin, |it| &it.plugin).into(),
            source,
            tables,
            added: Vec::new(),
        })
    }

    /// All tables of the plugin.
    pub fn tables(&self) -> &[Arc<SourceTable>] {
        &self.tables
    }

    /// Checks the new rows of a table, and returns their number. `sequence` is an id, or the field with the highest one.
    pub fn add(
        &mut self,
        table: &str,
        input: &Input,
        sequence: Option<&str>,
    ) -> Result<u64, DataError> {
        let table = self.source.table(&self.plugin, table)?;
        let checked = Check::of(&table, Expect::Absent).run(input, self.observer)?;
        for warning in &checked.warnings {
            self.observer.warn(warning);
        }
        if checked.is_partial {
            return Err(DataError::invalid(format!(
                "some rows for {} lack a required field, and a replacement keeps no stored value; an export has the \
                 secret fields only with --secrets",
                table.name
            )));
        }
        let mut never_given = checked
            .never_given
            .iter()
            .flatten()
            .map(|it| &table.columns[*it]);
        if let Some(secret) = never_given.find(|it| it.is_secret && table.rows != Some(0)) {
            return Err(DataError::invalid(format!(
                "no row for {} has the secret field {}, so a replacement would erase it everywhere; export with --secrets. \
                 To erase it, give it as null in a row: in CSV as NULL, with --null NULL",
                table.name, secret.name
            )));
        }
        if let Some(omitted) = checked.omitted_names(&table.columns) {
            self.observer.warn(&format!(
                "the rows for {} lack {omitted}: each gets its default or is absent, whatever is stored now",
                table.name
            ));
        }
        let Checked { spool, .. } = checked;
        let (count, last_id) = (spool.rows, sequence::last_id(sequence, &table, &spool)?);
        self.added.push(Added {
            table,
            rows: Some((spool, input.unit())),
            last_id,
        });
        Ok(count)
    }

    /// Adds a table that gets no rows.
    pub fn add_empty(&mut self, table: &str) -> Result<(), DataError> {
        self.added.push(Added {
            table: self.source.table(&self.plugin, table)?,
            rows: None,
            last_id: None,
        });
        Ok(())
    }

    /// Replaces the added tables. `interrupt` is called before the first write, and its future ends the work.
    pub async fn finish<F: Future<Output = ()>>(
        self,
        options: ReplaceOptions,
        interrupt: impl FnOnce() -> io::Result<F>,
    ) -> Result<Replaced, DataError> {
        let counted = |it: &Added| {
            let rows = it.rows.as_ref().map_or(0, |(spool, _)| spool.rows);
            (it.table.name.clone(), rows)
        };
        let mut replaced = Replaced {
            tables: self.added.iter().map(counted).collect(),
            revision: None,
        };
        if options.only_if_empty {
            let source = open(self.client, &self.plugin).await?;
            let checked = self.check_empty(&source).await;
            source.close().await;
            checked?;
        }
        if options.dry_run {
            Box::pin(self.try_out(options.only_if_empty)).await?;
            return Ok(replaced);
        }
        let mut stopped = Box::pin(interrupt()?);
        let total = replaced.tables.iter().map(|it| it.1).sum();
        let (id, step) = self.staging(total, options.resume).await?;
        let swapped = Box::pin(async {
            let uploads = self.uploads();
            upload::write(self.client, &uploads, step, self.observer, &mut stopped).await?;
            tokio::select! {
                swapped = self.swap(id, options.only_if_empty) => Ok(swapped?),
                () = stopped => Err(DataError::Failed("interrupted".into())),
            }
        });
        match swapped.await {
            Ok(revision) => replaced.revision = Some(revision),
            Err(error) => {
                self.give_up(id, total, &error).await;
                return Err(error);
            }
        }
        Ok(replaced)
    }

    /// Checks what the cluster would check during the staging and before the swap.
    async fn try_out(&self, only_if_empty: bool) -> Result<(), DataError> {
        let Some(Added { table, .. }) = self.added.first() else {
            return Ok(());
        };
        // A cluster that cannot swap tables refuses this question.
        self.client.kept_rows().await?;
        let plugin = quota::plugin(self.client, &self.plugin).await?;
        if plugin.migration.is_some() {
            let message = format!(
                "'{}' is being upgraded; try again when that is done",
                plugin.name
            );
            return Err(DataError::Call(rejection("migrating", message).into()));
        }
        let size = self.uploads().iter().map(|it| it.spool.size).sum();
        quota::check(&plugin, &table.limits, size, !only_if_empty, self.observer)?;
        let _progress = self.observer.start("checking references");
        let new = self
            .added
            .iter()
            .map(|it| (&*it.table.name, it.rows.as_ref().map(|rows| &rows.0)));
        let source = open(self.client, &self.plugin).await?;
        let checked = orphans::check(&source, &self.tables, &new.collect()).await;
        source.close().await;
        checked
    }

    async fn check_empty(&self, source: &Source) -> Result<(), DataError> {
        for Added { table, .. } in &self.added {
            let mut scan = table.scan();
            scan.batch_rows = 1;
            let mut batches = source.read(scan);
            while let Some(batch) = batches.next().await? {
                if batch.count > 0 {
                    let name = &table.name;
                    let message = format!("the table '{name}' has rows; --replace replaces them");
                    return Err(DataError::Call(rejection(NOT_EMPTY, message).into()));
                }
            }
        }
        Ok(())
    }

    fn uploads(&self) -> Vec<Upload<'_>> {
        let uploads = self.added.iter().filter_map(|added| {
            let (spool, unit) = added.rows.as_ref()?;
            Some(Upload {
                table: &added.table,
                unit,
                spool,
                last_id: None,
            })
        });
        uploads.collect()
    }

    /// Begins a staging or finds the interrupted one, and returns it with the place of its next batch.
    async fn staging(&self, total: u64, resume: bool) -> Result<(Revision, Step), DataError> {
        let staged = |it: &Added| Staged {
            table: it.table.name.clone(),
            sequence: it.last_id,
        };
        let tables: Vec<_> = self.added.iter().map(staged).collect();
        let (mut hash, mut content) = (blake3::Hasher::new(), [0; 16]);
        let rows: Vec<_> = self.uploads().iter().map(Upload::id).collect();
        hash.update(&codec::encode(&(&self.plugin, &tables, rows)));
        hash.finalize_xof().fill(&mut content);
        if resume {
            let is_own = |it: &Kept| it.import.id == content;
            match self.client.kept_rows().await?.into_iter().rfind(is_own) {
                Some(kept) if kept.kind == Kind::Staged => {
                    let done = kept.import.from;
                    self.observer
                        .note(&format!("resuming after {done} of {total} rows"));
                    return Ok((kept.id, kept.next_step()));
                }
                Some(kept) => {
                    return Err(DataError::invalid(format!(
                        "these rows were swapped in at revision {}; to do that again, leave out --resume",
                        kept.id
                    )));
                }
                None => self
                    .observer
                    .note("none of these rows are staged; starting with the first row"),
            }
        }
        let begin = Action::Begin {
            tables,
            content,
            total,
        };
        let begun = self.client.change_tables(&self.plugin, begin, drop).await?;
        Ok((begun.revision, first_step(begun.revision, total)))
    }

    async fn swap(&self, id: Revision, only_if_empty: bool) -> Result<Revision, CallError> {
        let progress = self.observer.start("checking references");
        let swap = Action::Swap { id, only_if_empty };
        let swapped = self.client.change_tables(&self.plugin, swap, |step| {
            progress.set(&format!("checking references: {} rows", step.rows));
        });
        Ok(swapped.await?.revision)
    }

    /// Says what is left of a staging. One without rows is not worth resuming.
    async fn give_up(&self, id: Revision, total: u64, error: &DataError) {
        let plugin = &self.plugin;
        if total > 0 {
            self.observer.note(&format!(
                "staged rows stay for --resume; `hostctl table discard {plugin} {id}` deletes them"
            ));
        } else if matches!(error, DataError::Call(CallError::Rejected(_))) {
            // If this fails, the staging expires.
            let discard = Action::Discard(id);
            let _ = self.client.change_tables(plugin, discard, drop).await;
        }
    }
}

async fn open(client: &Client, plugin: &str) -> Result<Source, DataError> {
    Source::live(client, &format!("table replace {plugin} (check)"), false).await
}
