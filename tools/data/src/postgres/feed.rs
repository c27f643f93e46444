//! Reads the feed of changed rows, from whichever node answers.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, Write as _};
use std::sync::Arc;
use std::time::Duration;

use hostd_client::Client;
use hostd_protocol::codec;
use hostd_protocol::rows::feed::{FeedPage, FeedQuery};
use hostd_schema::{Dates, Schema};
use tokio::time::sleep;

use super::stop::{Outage, Stop};
use super::table::{Table, shape};
use super::target::Kept;
use crate::{DataError, Observer};

/// Time between two queries while PostgreSQL is busy.
const BACKLOG_POLL: Duration = Duration::from_millis(250);

/// The size at which a backlog stops growing.
const BACKLOG_BYTES_MAX: u64 = 4 << 30;

pub(super) struct Feed<'a> {
    client: &'a Client,
    query: FeedQuery,
    /// Those of the tables in PostgreSQL.
    shapes: BTreeSet<String>,
    schema: Arc<Schema>,
    dates: Dates,
    observer: &'static dyn Observer,
}

impl<'a> Feed<'a> {
    /// The feed for at least one table.
    pub(super) fn new(
        client: &'a Client,
        query: FeedQuery,
        tables: &[Table],
        dates: Dates,
    ) -> Self {
        Self {
            client,
            query,
            shapes: tables.iter().map(|table| table.shape.clone()).collect(),
            schema: Arc::clone(&tables[0].source.schema),
            dates,
            observer: tables[0].observer,
        }
    }

    /// The next page. The position moves only if one is returned.
    pub(super) async fn next(&mut self) -> Result<FeedPage, Stop> {
        let mut outage = Outage::default();
        let mut page = loop {
            match self.client.feed(self.query.clone()).await {
                Ok(page) => break page,
                Err(error) => outage.wait(error.into(), self.observer).await?,
            }
        };
        if let Some((component, json)) = page.schema.take() {
            self.schema = Arc::new(serde_json::from_str(&json).map_err(io::Error::other)?);
            self.check(self.dates, "the plugin's tables have changed")?;
            self.query.component = Some(component);
        }
        if let Some(correction) = page.time_correction_ns.filter(|it| *it != self.dates.0) {
            self.check(Dates(correction), "the cluster's dates were corrected")?;
            self.dates = Dates(correction);
        }
        self.query.from = page.next;
        Ok(page)
    }

    /// Fails if the same rows are now other ones in PostgreSQL.
    fn check(&self, dates: Dates, why: &str) -> Result<(), Stop> {
        let FeedQuery { table, secrets, .. } = &self.query;
        let tables = self.schema.tables.iter();
        let wanted = tables.filter(|it| table.as_ref().is_none_or(|name| *name == it.name));
        let shapes: BTreeSet<_> = wanted
            .map(|it| shape(&self.schema, it, *secrets, dates))
            .collect();
        if shapes == self.shapes {
            Ok(())
        } else {
            Err(Stop::Reshaped(why.into()))
        }
    }

    /// Goes on reading while PostgreSQL does long work, because nodes keep only the newest changes. Returns those pages.
    pub(super) async fn keep_during(
        &mut self,
        work: impl Future<Output = Result<(), Stop>>,
    ) -> Result<Option<Backlog>, Stop> {
        let mut backlog = None;
        tokio::select! {
            done = work => done?,
            Err(error) = self.fill(&mut backlog) => {
                return Err(DataError::Failed(format!("the changes during the load cannot be kept: {error}; set TMPDIR to a directory with space")).into());
            }
        }
        if let Some(backlog) = &mut backlog {
            backlog.file.rewind()?;
        }
        Ok(backlog)
    }

    /// An error of the feed only ends this: the work is still useful, and the next query gets the error again.
    async fn fill(&mut self, backlog: &mut Option<Backlog>) -> io::Result<()> {
        sleep(BACKLOG_POLL).await;
        while let Ok(page) = self.next().await {
            let backlog = match backlog {
                Some(backlog) => backlog,
                None => backlog.insert(Backlog {
                    file: tempfile::tempfile()?,
                    pages: 0,
                }),
            };
            if backlog.push(&page)? > BACKLOG_BYTES_MAX {
                break;
            }
            if page.is_last {
                sleep(BACKLOG_POLL).await;
            }
        }
        Ok(())
    }
}

/// Takes the tables out of `kept` whose rows were replaced since the query's position. Fails before anything is loaded, if the
/// feed does not reach back that far.
pub(super) async fn forget_replaced(
    client: &Client,
    query: &FeedQuery,
    tables: &[Table],
    kept: &mut Kept,
) -> Result<(), Stop> {
    let is_replaced = |table| async {
        match client
            .feed(FeedQuery {
                table,
                ..query.clone()
            })
            .await
            .map_err(Stop::from)
        {
            Err(Stop::Reshaped(_)) => Ok(true),
            other => other.map(|_| false),
        }
    };
    if kept.names.is_empty() || !is_replaced(query.table.clone()).await? {
        return Ok(());
    }
    kept.is_all = false;
    for table in tables {
        if kept.names.contains(&table.name) && is_replaced(Some(table.source.name.clone())).await? {
            kept.names.remove(&table.name);
        }
    }
    Ok(())
}

/// Pages in a file without a name, each after its length.
pub(super) struct Backlog {
    file: File,
    pages: u64,
}

impl Backlog {
    /// Returns the size of the file.
    fn push(&mut self, page: &FeedPage) -> io::Result<u64> {
        let bytes = codec::encode(page);
        self.file.write_all(&bytes.len().to_le_bytes())?;
        self.file.write_all(&bytes)?;
        self.pages += 1;
        self.file.stream_position()
    }

    pub(super) fn next(&mut self) -> io::Result<Option<FeedPage>> {
        if self.pages == 0 {
            return Ok(None);
        }
        self.pages -= 1;
        let mut length = [0; size_of::<usize>()];
        self.file.read_exact(&mut length)?;
        let mut bytes = vec![0; usize::from_le_bytes(length)];
        self.file.read_exact(&mut bytes)?;
        codec::decode(&bytes).map(Some).map_err(io::Error::other)
    }
}
