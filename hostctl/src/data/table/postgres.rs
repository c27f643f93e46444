//! `hostctl table export --to postgres://…`: copies a plugin's tables to PostgreSQL, once or until it is stopped.

use std::io;
use std::path::PathBuf;

use hostd_data::postgres::{self, Job, Loaded};
use serde_json::json;

use crate::args::{Format, Global};
use crate::connect;
use crate::data::source;
use crate::exit::{Exit, stop};
use crate::output::{self, progress::Terminal};
use crate::past::At;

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
    let options = postgres::Options {
        plugin: export.plugin,
        table: export.table,
        secrets: export.secrets,
        url: export.url,
        password_file: export.options.password_file.clone(),
        schema: export.options.schema.as_deref(),
    };
    let on_load = |loaded: &Loaded<'_>| report(global.output, loaded);
    let job = Job::new(options, &Terminal, &on_load)?;
    if !export.follow {
        let open =
            async |purpose: &str| source::open(global, export.at, purpose, export.secrets).await;
        return Box::pin(job.once(open)).await;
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
        () = stop::stopped()? => Ok(()),
        failed = Box::pin(job.follow(|| connect::builder(global))) => failed,
    }
}

fn report(format: Format, loaded: &Loaded<'_>) -> io::Result<()> {
    let Loaded {
        plugin,
        schema,
        revision,
        tables,
    } = loaded;
    if format == Format::Json {
        let tables = tables
            .iter()
            .map(|(table, rows)| json!({"table": table, "rows": rows}));
        return output::json(
            &json!({"plugin": plugin, "schema": schema, "revision": revision, "tables": tables.collect::<Vec<_>>()}),
        );
    }
    let rows = tables.iter().map(|(table, rows)| {
        vec![
            format!("{schema}.{table}"),
            rows.to_string(),
            revision.clone(),
        ]
    });
    output::table(&["TABLE", "ROWS", "REVISION"], rows.collect())
}
