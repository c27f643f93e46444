//! Keeps a copy of a plugin's tables in PostgreSQL. It must not know files' formats.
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

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use hostd_client::{Builder, Client};
use hostd_protocol::rows::feed::{FeedPosition, FeedQuery};
use tokio::time::sleep;

use self::feed::Feed;
pub(crate) use self::server::Server;
use self::stop::{Outage, Stop};
use self::table::Table;
use self::target::{Kept, Target};
use crate::source::Source;
use crate::{DataError, Observer};

/// Time between two queries of a follower that is current.
const POLL: Duration = Duration::from_millis(100);

/// What is copied, and where to.
pub struct Options<'a> {
    /// The plugin that has the tables, perhaps with a database.
    pub plugin: &'a str,
    /// One table, or `None` for all.
    pub table: Option<&'a str>,
    /// Whether secret fields are copied.
    pub secrets: bool,
    /// The server, as `psql` takes it.
    pub url: &'a str,
    /// The file with its password.
    pub password_file: Option<PathBuf>,
    /// The schema in PostgreSQL, unless it has the name of the plugin.
    pub schema: Option<&'a str>,
}

/// The result of a load.
pub struct Loaded<'a> {
    /// The plugin, in lower case.
    pub plugin: &'a str,
    /// The schema in PostgreSQL.
    pub schema: &'a str,
    /// The revision of the rows.
    pub revision: String,
    /// The tables that were loaded, with their numbers of rows.
    pub tables: Vec<(&'a str, u64)>,
}

/// The copy of one plugin's tables.
pub struct Job<'a> {
    server: Server,
    /// The name of the schema in PostgreSQL.
    schema: String,
    plugin: String,
    table: Option<&'a str>,
    secrets: bool,
    observer: &'static dyn Observer,
    on_load: &'a dyn Fn(&Loaded<'_>) -> io::Result<()>,
}

impl<'a> Job<'a> {
    /// Checks the URL, and does not connect yet. `on_load` gets the result of each load.
    pub fn new(
        options: Options<'a>,
        observer: &'static dyn Observer,
        on_load: &'a dyn Fn(&Loaded<'_>) -> io::Result<()>,
    ) -> Result<Self, DataError> {
        let plugin = options.plugin.to_ascii_lowercase();
        Ok(Self {
            server: Server::new(options.url, options.password_file, observer)?,
            schema: table::name(options.schema.unwrap_or(&plugin)),
            plugin,
            table: options.table,
            secrets: options.secrets,
            observer,
            on_load,
        })
    }

    /// Copies one state. `open` gets the purpose for the audit log, and is called when no other export writes the tables.
    pub async fn once<E: From<DataError>>(
        &self,
        open: impl AsyncFnOnce(&str) -> Result<Source, E>,
    ) -> Result<(), E> {
        let mut target = self.connect().await.map_err(DataError::from)?;
        target.lock().await.map_err(DataError::from)?;
        let source = open(&self.purpose()).await?;
        let loaded = async {
            let tables = self.tables(&source)?;
            self.load(&mut target, &source, &tables, &Kept::default())
                .await
        }
        .await;
        source.close().await;
        Ok(loaded.map_err(DataError::from)?)
    }

    /// Keeps the copy up to date, and ends only with an error that needs the operator. `cluster` is called for each attempt
    /// to connect.
    pub async fn follow<E: From<DataError>>(
        &self,
        cluster: impl Fn() -> Result<Builder, E>,
    ) -> Result<(), E> {
        let (mut outage, mut is_stale) = (Outage::default(), false);
        let client = loop {
            match cluster()?.connect().await {
                Ok(client) => break client,
                Err(error) => outage
                    .wait(error.into(), self.observer)
                    .await
                    .map_err(DataError::from)?,
            }
        };
        loop {
            let followed = self.follow_connected(&client, &mut outage, &mut is_stale);
            let Err(stop) = followed.await;
            outage
                .wait(stop, self.observer)
                .await
                .map_err(DataError::from)?;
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
            outage.wait(stop, self.observer).await?;
        }
        loop {
            match self
                .follow_tables(client, &mut target, outage, is_stale)
                .await
            {
                Err(Stop::Reload(why)) => {
                    self.observer
                        .note(&format!("{why}: loading all rows again"));
                    *is_stale = true;
                }
                Err(Stop::Reshaped(why)) => {
                    self.observer
                        .note(&format!("{why}: loading the tables that differ"));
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
            let mut kept = if *is_stale {
                Kept::default()
            } else {
                target.kept(&tables, &contents.cluster).await?
            };
            target.next_index = kept.next_index.unwrap_or(contents.until.index);
            let mut query = FeedQuery {
                cluster: contents.cluster.clone(),
                plugin: self.plugin.clone(),
                table: self.table.map(str::to_owned),
                secrets: self.secrets,
                from: FeedPosition::before(target.next_index),
                component: None,
            };
            feed::forget_replaced(client, &query, &tables, &mut kept).await?;
            if kept.names.is_empty() {
                target.next_index = contents.until.index;
                query.from = FeedPosition::before(target.next_index);
            } else if !kept.is_all {
                query.from.written_before = contents.until.index;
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
        self.observer.note(&format!(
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
        Ok(Target::new(client, &self.schema, &self.plugin, self.table))
    }

    fn purpose(&self) -> String {
        let table = self
            .table
            .map(|name| format!(" {name}"))
            .unwrap_or_default();
        format!("table export {}{table} to {}", self.plugin, self.server)
    }

    fn tables(&self, source: &Source) -> Result<Vec<Table>, DataError> {
        let tables = match self.table {
            Some(name) => vec![source.table(&self.plugin, name)?],
            None => source.tables(&self.plugin)?,
        };
        if tables.is_empty() {
            return Err(DataError::invalid(format!(
                "{} has no tables; `hostctl plugin list` shows the other plugins",
                self.plugin
            )));
        }
        let table = |it| {
            Table::new(
                it,
                &self.schema,
                self.secrets,
                source.dates(),
                self.observer,
            )
        };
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
        let counts = load::load(target, source, tables, kept, self.observer).await?;
        for note in tables.iter().flat_map(|table| &table.notes) {
            self.observer.note(note);
        }
        Ok((self.on_load)(&Loaded {
            plugin: &self.plugin,
            schema: &self.schema,
            revision: source.revision(),
            tables: counts
                .iter()
                .map(|(table, rows)| (&*table.name, *rows))
                .collect(),
        })?)
    }
}
