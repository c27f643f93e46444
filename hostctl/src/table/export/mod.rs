//! `hostctl table export`: writes tables, as they are at one revision, to files or to PostgreSQL.

mod draft;
pub(super) mod writer;

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::Serialize;

use self::draft::Draft;
use self::writer::Writer;
use super::format::{self, FileFormat};
use super::postgres;
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::source::{Source, SourceTable};
use crate::{output, past, stop};

const EXAMPLES: &str = "\
Examples:
  hostctl table export shop orders --to orders.csv
  hostctl table export shop --to shop.sqlite   all tables in one file
  hostctl table export shop --to shop.jsonl    shop.TABLE.jsonl for each table
  hostctl table export shop orders --to - --format jsonl --at '10m ago'
  hostctl table export shop --to postgres://feed@db1/reports --follow";

/// Lines are written when they have so many bytes.
const BUFFER_BYTES: usize = 256 << 10;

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
    #[arg(long)]
    format: Option<FileFormat>,
    #[command(flatten)]
    csv: CsvOptions,
    /// Include secret fields
    #[arg(long)]
    secrets: bool,
    /// Keep PostgreSQL up to date until stopped
    #[arg(long)]
    follow: bool,
    #[command(flatten)]
    postgres: postgres::Options,
    #[command(flatten)]
    at: past::At,
}

#[derive(Clone, Copy, Debug, clap::Args)]
#[group(skip)]
struct CsvOptions {
    /// Begin CSV with a byte order mark, by which Excel recognises UTF-8
    #[arg(long)]
    bom: bool,
    /// In CSV, put no apostrophe before text that a spreadsheet would run as a formula
    #[arg(long)]
    no_apostrophes: bool,
}

/// An export to files.
struct Files<'a> {
    to: &'a Path,
    format: FileFormat,
    csv: CsvOptions,
    secrets: bool,
}

#[derive(Serialize)]
struct Exported {
    table: String,
    rows: u64,
    file: PathBuf,
    sequence: Option<String>,
}

pub(super) async fn run(global: &Global, export: Export) -> Result<(), Exit> {
    let Export {
        plugin,
        table,
        to,
        format,
        csv,
        secrets,
        follow,
        postgres: options,
        at,
    } = export;
    let usage = |message: &str| Err(Exit::Usage(message.into()));
    let is_for_csv = csv.bom || csv.no_apostrophes;
    if postgres::is_url(&to) {
        if format.is_some() || is_for_csv {
            return usage("--format, --bom and --no-apostrophes are only for files");
        }
        let export = postgres::Export {
            plugin: &plugin,
            table: table.as_deref(),
            url: &to,
            follow,
            secrets,
            at,
            options: &options,
        };
        return Box::pin(postgres::export(global, export)).await;
    }
    if follow || options.is_given() {
        return usage(
            "--follow and the options of PostgreSQL need --to postgres://USER@HOST/DATABASE",
        );
    }
    let is_piped = to == "-";
    let format = format
        .or(FileFormat::of_name(Path::new(&to)))
        .or(is_piped.then_some(FileFormat::Csv));
    let Some(format) = format.filter(|_| !to.contains("://")) else {
        return usage(
            "--to must be FILE.csv, FILE.jsonl, FILE.sqlite or a postgres:// URL; a file with another name needs --format",
        );
    };
    if is_for_csv && format != FileFormat::Csv {
        return usage("--bom and --no-apostrophes are only for CSV");
    }
    let files = Files {
        to: Path::new(&to),
        format,
        csv,
        secrets,
    };
    let purpose = format!(
        "table export {plugin} {}",
        table.as_deref().unwrap_or_default()
    );
    let source = Source::open(global, at, purpose.trim_end(), secrets).await?;
    let work = async {
        let tables = match &table {
            Some(name) => vec![source.table(&plugin, name)?],
            None => source.tables(&plugin)?,
        };
        if tables.is_empty() {
            return Err(Exit::Usage(format!("the plugin {plugin} has no tables")));
        }
        if is_piped {
            return files.print(&source, &tables).await.map(|()| tables);
        }
        // Dropping the work removes its unfinished files.
        let stopped = stop::stopped()?;
        let saved = tokio::select! {
            saved = files.save(&source, &tables) => saved,
            () = stopped => Err(Exit::Failed("interrupted; no file was changed".into())),
        };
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

impl Files<'_> {
    async fn print(&self, source: &Source, tables: &[Arc<SourceTable>]) -> Result<(), Exit> {
        let ([table], FileFormat::Csv | FileFormat::Jsonl) = (tables, self.format) else {
            return Err(Exit::Usage(
                "standard output takes one table, as csv or jsonl: name a table, or a file".into(),
            ));
        };
        let _progress = (!output::values_are_seen()).then(|| source.progress("exporting"));
        self.lines(source, table, output::values).await.map(drop)
    }

    /// No file gets its name before all are complete.
    async fn save(
        &self,
        source: &Source,
        tables: &[Arc<SourceTable>],
    ) -> Result<Vec<Exported>, Exit> {
        let _progress = source.progress("exporting");
        let (mut drafts, mut exported, mut database) = (Vec::new(), Vec::new(), None);
        if self.format == FileFormat::Sqlite {
            drafts.push(Draft::new(self.to)?);
            database = Some(drafts[0].database(|name| tables.iter().any(|it| it.name == name))?);
        }
        for table in tables {
            let mut file = self.to.to_owned();
            let rows = if let Some(database) = &database {
                let mut writer = Writer::new(table.layout(), &table.columns, self.secrets);
                let mut insert = writer.create(database)?;
                each_row(source, table, |row| writer.sqlite(row, &mut insert)).await?
            } else {
                if tables.len() > 1 {
                    let ending = self.to.extension().unwrap_or_default().display();
                    file.set_extension(format!("{}.{ending}", table.name).trim_end_matches('.'));
                }
                let draft = Draft::new(&file)?;
                let rows = self
                    .lines(source, table, |lines| draft.file.as_file().write_all(lines))
                    .await?;
                drafts.push(draft);
                rows
            };
            exported.push(Exported {
                table: table.name.clone(),
                rows,
                file,
                sequence: table.sequence.map(|it| it.to_string()),
            });
        }
        if let Some(database) = database {
            database.execute_batch("COMMIT").map_err(io::Error::other)?;
        }
        drafts.into_iter().try_for_each(Draft::publish)?;
        Ok(exported)
    }

    async fn lines(
        &self,
        source: &Source,
        table: &SourceTable,
        write: impl Fn(&[u8]) -> io::Result<()>,
    ) -> Result<u64, Exit> {
        let mut writer = Writer::new(table.layout(), &table.columns, self.secrets);
        writer.apostrophes = !self.csv.no_apostrophes;
        let mut out = Vec::from(if self.csv.bom { "\u{feff}" } else { "" });
        let push = if self.format == FileFormat::Csv {
            writer.csv_header(&mut out);
            Writer::csv
        } else {
            Writer::jsonl
        };
        let visit = |row: &[u8]| {
            if out.len() >= BUFFER_BYTES {
                write(&out)?;
                out.clear();
            }
            push(&mut writer, row, &mut out)
        };
        let rows = each_row(source, table, visit).await?;
        write(&out)?;
        Ok(rows)
    }
}

async fn each_row(
    source: &Source,
    table: &SourceTable,
    mut visit: impl FnMut(&[u8]) -> io::Result<()>,
) -> Result<u64, Exit> {
    let (mut batches, mut count) = (source.read(table.scan()), 0);
    while let Some(batch) = batches.next().await? {
        for row in batch.rows() {
            visit(row.value)?;
            count += 1;
        }
        // A signal is seen also if the next batch is always ready.
        tokio::task::yield_now().await;
    }
    Ok(count)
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
        return output::json(
            &serde_json::json!({"plugin": plugin, "revision": revision, "tables": tables}),
        );
    }
    tables.iter().try_for_each(
        |Exported {
             table,
             rows,
             file,
             sequence,
         }| {
            let sequence = format::sequence(sequence.as_ref());
            let (rows, file) = (format::rows(*rows), file.display());
            output::line(&format!(
                "exported {rows} of {plugin}.{table} at revision {revision} to {file}{sequence}"
            ))
        },
    )
}
