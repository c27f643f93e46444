//! `hostctl table export --to postgres://…`: keeps a copy of a plugin's tables in PostgreSQL. It must not know files' formats.
//!
//! | file | its job |
//! |---|---|
//! | `parameters`, `pgpass` | the URL, the variables and the files of `psql` |
//! | `server`, `tls` | the connection |
//! | `table` | names, types and values as PostgreSQL has them |
//! | `target` | which tables are the export's, and at which revision; applies changes |
//! | `load`, `alter` | brings all rows and columns to the state of a read snapshot, in one transaction |
//! | `feed` | reads the changes, and keeps those that come during a load |

mod alter;
mod feed;
mod load;
mod parameters;
mod pgpass;
mod server;
mod stop;
mod table;
mod target;
mod tls;

use std::path::PathBuf;
use std::time::Duration;

use hostd_client::Client;
use hostd_protocol::rows::feed::{FeedPosition, FeedQuery};
use serde_json::json;
use tokio::time::sleep;

use self::feed::Feed;
use self::server::Server;
use self::stop::{Outage, Stop};
use self::table::Table;
use self::target::{Kept, Target};
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::past::At;
use crate::source::Source;
use crate::{connect, output};

/// Time between two queries of a follower that is current.
const POLL: Duration = Duration::from_millis(100);

/// The options for PostgreSQL.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub(super) struct Options {
    /// PostgreSQL schema for the tables [default: the plugin's name]
    #[arg(long, value_name = "NAME")]
    schema: Option<String>,
    /// File with the password for PostgreSQL [default: PGPASSWORD, then ~/.pgpass]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
}

impl Options {
    pub(super) fn is_given(&self) -> bool {
        self.schema.is_some() || self.password_file.is_some()
    }
}

/// What to export, and where to.
pub(super) struct Export<'a> {
    pub(super) plugin: &'a str,
    pub(super) table: Option<&'a str>,
    pub(super) url: &'a str,
    pub(super) follow: bool,
    pub(super) secrets: bool,
    pub(super) at: At,
    pub(super) options: &'a Options,
}

pub(super) fn is_url(text: &str) -> bool {
    text.starts_with("postgres://") || text.starts_with("postgresql://")
}

pub(super) async fn export(global: &Global, export: Export<'_>) -> Result<(), Exit> {
    let plugin = export.plugin.to_ascii_lowercase();
    let job = Job {
        global,
        server: Server::new(export.url, export.options.password_file.clone())?,
        schema: table::name(export.options.schema.as_ref().unwrap_or(&plugin)),
        plugin: &plugin,
        table: export.table,
        secrets: export.secrets,
    };
    if !export.follow {
        return Ok(Box::pin(job.once(export.at)).await?);
    }
    if export.at.is_past() {
        return Err(Exit::Usage(
            "--follow is for the present of a running cluster; leave it out to export the past"
                .into(),
        ));
    }
    output::never_wait()?;
    // PostgreSQL rolls back what is not committed.
    tokio::select! {
        () = crate::stop::stopped()? => Ok(()),
        failed = Box::pin(job.follow()) => failed,
    }
}

struct Job<'a> {
    global: &'a Global,
    server: Server,
    /// The name of the schema in PostgreSQL.
    schema: String,
    plugin: &'a str,
    table: Option<&'a str>,
    secrets: bool,
}

impl Job<'_> {
    async fn once(&self, at: At) -> Result<(), Stop> {
        let mut target = self.connect().await?;
        target.lock().await?;
        let source = Source::open(self.global, at, &self.purpose(), self.secrets).await?;
        let loaded = async {
            self.load(
                &mut target,
                &source,
                &self.tables(&source)?,
                &Kept::default(),
            )
            .await
        }
        .await;
        source.close().await;
        loaded
    }

    /// Ends only with an error that needs the operator.
    async fn follow(&self) -> Result<(), Exit> {
        let (mut outage, mut is_stale) = (Outage::default(), false);
        let client = loop {
            match connect::builder(self.global)?.connect().await {
                Ok(client) => break client,
                Err(error) => outage.wait(error.into()).await?,
            }
        };
        loop {
            let followed = self.follow_connected(&client, &mut outage, &mut is_stale);
            let Err(stop) = followed.await;
            outage.wait(stop).await?;
        }
    }

    /// Follows as long as one connection to PostgreSQL lasts.
    async fn follow_connected(
        &self,
        client: &Client,
        outage: &mut Outage,
        is_stale: &mut bool,
    ) -> Result<std::convert::Infallible, Stop> {
        let mut target = self.connect().await?;
        while let Err(stop) = target.lock().await {
            if target.client.is_closed() {
                return Err(stop);
            }
            outage.wait(stop).await?;
        }
        loop {
            match self
                .follow_tables(client, &mut target, outage, is_stale)
                .await
            {
                Err(Stop::Reload(why)) => {
                    output::note(&format!("{why}: loading all rows again"));
                    *is_stale = true;
                }
                Err(Stop::Reshaped(why)) => {
                    output::note(&format!("{why}: loading the tables that differ"));
                }
                failed => return failed,
            }
            target.roll_back().await?;
        }
    }

    /// Loads the tables unless the feed can continue from their revision, and applies changes from there.
    async fn follow_tables(
        &self,
        client: &Client,
        target: &mut Target,
        outage: &mut Outage,
        is_stale: &mut bool,
    ) -> Result<std::convert::Infallible, Stop> {
        let source = Source::live(client, &self.purpose(), self.secrets).await?;
        let begun = async {
            let (tables, contents) = (self.tables(&source)?, source.contents());
            let kept = if *is_stale {
                Kept::default()
            } else {
                target.kept(&tables, &contents.cluster).await?
            };
            target.next_index = kept.next_index.unwrap_or(contents.until.index);
            let query = FeedQuery {
                cluster: contents.cluster.clone(),
                plugin: self.plugin.into(),
                table: self.table.map(str::to_owned),
                secrets: self.secrets,
                from: FeedPosition::before(target.next_index),
                component: None,
            };
            if !kept.is_all && !kept.names.is_empty() {
                // Fails before the load, if the feed does not reach back to the kept tables.
                client.feed(query.clone()).await?;
                (target.next_index, target.is_in_transaction) = (contents.until.index, true);
            }
            let mut feed = Feed::new(client, query, &tables, source.dates());
            let backlog = if kept.is_all {
                None
            } else {
                feed.keep_during(self.load(target, &source, &tables, &kept))
                    .await?
            };
            Ok::<_, Stop>((tables, feed, backlog))
        }
        .await;
        source.close().await;
        let (tables, mut feed, mut backlog) = begun?;
        (*outage, *is_stale) = (Outage::default(), false);
        let revision = target.next_index.saturating_sub(1);
        output::note(&format!(
            "following {} from revision {revision}",
            self.plugin
        ));

        while let Some(mut pages) = backlog {
            let apply = async {
                while let Some(page) = pages.next()? {
                    target.apply(&tables, &page).await?;
                }
                Ok(())
            };
            backlog = feed.keep_during(apply).await?;
        }
        loop {
            let page = feed.next().await?;
            target.apply(&tables, &page).await?;
            if page.is_last {
                sleep(POLL).await;
            }
        }
    }

    async fn connect(&self) -> Result<Target, Stop> {
        let client = Box::pin(self.server.connect()).await?;
        Ok(Target::new(client, &self.schema, self.plugin, self.table))
    }

    fn purpose(&self) -> String {
        let table = self
            .table
            .map(|name| format!(" {name}"))
            .unwrap_or_default();
        format!("table export {}{table} to {}", self.plugin, self.server)
    }

    fn tables(&self, source: &Source) -> Result<Vec<Table>, Exit> {
        let tables = match self.table {
            Some(name) => vec![source.table(self.plugin, name)?],
            None => source.tables(self.plugin)?,
        };
        if tables.is_empty() {
            return Err(Exit::invalid(format!(
                "{} has no tables; `hostctl plugin list` shows the other plugins",
                self.plugin
            )));
        }
        let table = |it| Table::new(it, &self.schema, self.secrets, source.dates());
        Ok(tables.into_iter().map(table).collect())
    }

    /// Loads the tables that are not kept, and prints the result.
    async fn load(
        &self,
        target: &mut Target,
        source: &Source,
        tables: &[Table],
        kept: &Kept,
    ) -> Result<(), Stop> {
        let counts = load::load(target, source, tables, kept).await?;
        for note in tables.iter().flat_map(|table| &table.notes) {
            output::note(note);
        }
        let (schema, revision, loaded) = (&self.schema, source.revision(), counts.into_iter());
        match self.global.output {
            Format::Json => {
                let loaded = loaded.map(|(table, rows)| json!({"table": table.name, "rows": rows}));
                output::json(
                    &json!({"plugin": self.plugin, "schema": schema, "revision": revision, "tables": loaded.collect::<Vec<_>>()}),
                )?;
            }
            Format::Text => {
                let row = |(table, rows): (&Table, u64)| {
                    vec![
                        format!("{schema}.{}", table.name),
                        rows.to_string(),
                        revision.clone(),
                    ]
                };
                output::table(&["TABLE", "ROWS", "REVISION"], loaded.map(row).collect())?;
            }
        }
        Ok(())
    }
}
