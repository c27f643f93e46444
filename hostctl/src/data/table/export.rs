//! `hostctl table export`: writes tables, as they are at one revision, to files or to PostgreSQL.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hostd_data::files::FileFormat;
use hostd_data::files::save::{Exported, Files};
use hostd_data::postgres::{self, Job, Loaded};
use hostd_data::source::{Source, SourceTable};
use serde_json::json;

use super::file_formats;
use crate::args::{Format, Global};
use crate::exit::{Exit, stop};
use crate::files::Destination;
use crate::output::{self, progress::Terminal};
use crate::{connect, data, past};

const EXAMPLES: &str = "\
Examples:
  hostctl table export shop orders --to orders.csv
  hostctl table export shop --to shop.sqlite   all tables in one file
  hostctl table export shop --to shop.jsonl    shop.TABLE.jsonl for each table
  hostctl table export shop orders --to - --format jsonl --at '10m ago'
  hostctl table export shop --to postgres://feed@db1/reports --follow";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Export {
    /// The plugin that has the tables
    plugin: String,
    /// Only this table [default: all]
    table: Option<String>,
    /// FILE.csv, FILE.jsonl, FILE.sqlite, - for standard output, or postgres://USER@HOST/DATABASE
    #[arg(long, value_name = "FILE|URL")]
    to: String,
    /// The format of the file [default: by its name; csv for -]
    #[arg(long, value_parser = file_formats())]
    format: Option<FileFormat>,
    /// Begin CSV with a byte order mark, by which Excel recognises UTF-8
    #[arg(long)]
    bom: bool,
    /// In CSV, put no apostrophe before text that a spreadsheet would run as a formula
    #[arg(long)]
    no_apostrophes: bool,
    /// Include secret fields
    #[arg(long)]
    secrets: bool,
    /// Keep PostgreSQL up to date until stopped
    #[arg(long)]
    follow: bool,
    /// PostgreSQL schema for the tables [default: the plugin's name]
    #[arg(long, value_name = "NAME")]
    schema: Option<String>,
    /// File with the password for PostgreSQL [default: PGPASSWORD, then ~/.pgpass]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    #[command(flatten)]
    at: past::At,
}

pub(super) async fn run(global: &Global, export: Export) -> Result<(), Exit> {
    let to = &export.to;
    let usage = |message: &str| Err(Exit::Usage(message.into()));
    let is_for_csv = export.bom || export.no_apostrophes;
    if to.starts_with("postgres://") || to.starts_with("postgresql://") {
        if export.format.is_some() || is_for_csv {
            return usage("--format, --bom and --no-apostrophes are only for files");
        }
        return Box::pin(to_postgres(global, export)).await;
    }
    if export.follow || export.schema.is_some() || export.password_file.is_some() {
        return usage(
            "--follow and the options of PostgreSQL need --to postgres://USER@HOST/DATABASE",
        );
    }
    let (plugin, table, secrets) = (export.plugin, export.table, export.secrets);
    let destination = Destination(to.into());
    let is_piped = destination.is_stream();
    let named = export.format.or(FileFormat::of_name(Path::new(to)));
    let format = named.or(is_piped.then_some(FileFormat::Csv));
    let Some(format) = format.filter(|_| !to.contains("://")) else {
        return usage(
            "--to must be FILE.csv, FILE.jsonl, FILE.sqlite or a postgres:// URL; a file with another name needs --format",
        );
    };
    if destination.is_standard() && format == FileFormat::Csv {
        Exit::refuse_json(global.output, "CSV without --format jsonl")?;
    }
    if is_for_csv && format != FileFormat::Csv {
        return usage("--bom and --no-apostrophes are only for CSV");
    }
    let files = Files {
        to: Path::new(to),
        format,
        bom: export.bom,
        apostrophes: !export.no_apostrophes,
        secrets,
    };
    let purpose = format!(
        "table export {plugin} {}",
        table.as_deref().unwrap_or_default()
    );
    let source = data::open(global, export.at, purpose.trim_end(), secrets).await?;
    let work = async {
        let tables = match &table {
            Some(name) => vec![source.table(&plugin, name)?],
            None => source.tables(&plugin)?,
        };
        if tables.is_empty() {
            return Err(Exit::Usage(format!("the plugin {plugin} has no tables")));
        }
        if is_piped {
            let printed = print(global, &files, &source, &tables);
            return printed.await.map(|()| tables);
        }
        // Dropping the work removes its unfinished files.
        let stopped = stop::stopped()?;
        let progress = source.progress(&Terminal, "exporting");
        let saved = tokio::select! {
            saved = files.save(&source, &tables) => saved.map_err(Exit::from),
            () = stopped => Err(Exit::Failed("interrupted; no file was changed".into())),
        };
        drop(progress);
        match saved {
            Err(Exit::Io(error)) => Err(Exit::Failed(format!("cannot export to {to}: {error}"))),
            saved => {
                report(global, &plugin, &source.revision(), &saved?)?;
                Ok(tables)
            }
        }
    };
    let done = Box::pin(work).await;
    source.close().await;
    let tables = done?;
    if !secrets {
        note_secrets(&tables);
    }
    Ok(())
}

async fn print(
    global: &Global,
    files: &Files<'_>,
    source: &Source,
    tables: &[Arc<SourceTable>],
) -> Result<(), Exit> {
    let ([table], FileFormat::Csv | FileFormat::Jsonl) = (tables, files.format) else {
        return Err(Exit::Usage(
            "standard output or a pipe takes one table, as csv or jsonl: name a table, or a file"
                .into(),
        ));
    };
    let _progress = (!output::values_are_seen()).then(|| source.progress(&Terminal, "exporting"));
    let destination = Destination(files.to.into());
    if !destination.is_standard()
        && let Some(stream) = destination.open_stream(global, "a table")?
    {
        let write = |lines: &[u8]| (&stream).write_all(lines);
        files.lines(source, table, write).await?;
        return Ok(());
    }
    output::end_when_closed();
    files.lines(source, table, output::values).await?;
    Ok(())
}

fn note_secrets(tables: &[Arc<SourceTable>]) {
    let mut names = Vec::new();
    for table in tables {
        for column in table
            .columns
            .iter()
            .filter(|it| it.is_secret || it.has_secret)
        {
            let part = if column.is_secret { "" } else { "parts of " };
            names.push(format!("{part}{}.{}", table.name, column.name));
        }
    }
    if !names.is_empty() {
        output::note(&format!(
            "secret fields are left out: {}; --secrets includes them",
            names.join(", ")
        ));
    }
}

fn report(global: &Global, plugin: &str, revision: &str, tables: &[Exported]) -> io::Result<()> {
    if global.output == Format::Json {
        return output::json(&json!({"plugin": plugin, "revision": revision, "tables": tables}));
    }
    tables.iter().try_for_each(|it| {
        let (table, sequence) = (&it.table, super::sequence(it.sequence.as_ref()));
        let (rows, file) = (super::rows(it.rows), it.file.display());
        output::line(&format!(
            "exported {rows} of {plugin}.{table} at revision {revision} to {file}{sequence}"
        ))
    })
}

/// Copies the tables once, or until it is stopped.
async fn to_postgres(global: &Global, export: Export) -> Result<(), Exit> {
    let options = postgres::Options {
        plugin: &export.plugin,
        table: export.table.as_deref(),
        secrets: export.secrets,
        url: &export.to,
        password_file: export.password_file.clone(),
        schema: export.schema.as_deref(),
    };
    let on_load = |loaded: &Loaded<'_>| report_load(global.output, loaded);
    let job = Job::new(options, &Terminal, &on_load)?;
    if !export.follow {
        let open =
            async |purpose: &str| data::open(global, export.at, purpose, export.secrets).await;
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

fn report_load(format: Format, loaded: &Loaded<'_>) -> io::Result<()> {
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
