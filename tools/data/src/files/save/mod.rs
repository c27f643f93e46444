//! Writes tables, as they are at one revision, to files.

mod draft;
pub(super) mod writer;

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::Serialize;

use self::draft::Draft;
use self::writer::Writer;
use super::FileFormat;
use crate::DataError;
use crate::source::{Source, SourceTable};

/// Lines are written when they have so many bytes.
const BUFFER_BYTES: usize = 256 << 10;

/// An export to files.
pub struct Files<'a> {
    /// The file. Several tables in CSV or JSONL get one each, with the name of the table before the extension.
    pub to: &'a Path,
    /// The format of all files.
    pub format: FileFormat,
    /// Whether CSV begins with a byte order mark.
    pub bom: bool,
    /// Whether text in CSV that looks like a formula gets an apostrophe.
    pub apostrophes: bool,
    /// Whether secret fields are written.
    pub secrets: bool,
}

/// A table that was written.
#[derive(Serialize)]
pub struct Exported {
    /// The name of the table.
    pub table: String,
    /// The number of rows.
    pub rows: u64,
    /// The file that has them.
    pub file: PathBuf,
    /// The last id that the table has given out.
    pub sequence: Option<String>,
}

impl Files<'_> {
    /// No file gets its name before all are complete. Dropping the future removes the unfinished ones.
    pub async fn save(
        &self,
        source: &Source,
        tables: &[Arc<SourceTable>],
    ) -> Result<Vec<Exported>, DataError> {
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

    /// Gives one table to `write` as CSV or JSONL, and returns the number of rows.
    pub async fn lines(
        &self,
        source: &Source,
        table: &SourceTable,
        write: impl Fn(&[u8]) -> io::Result<()>,
    ) -> Result<u64, DataError> {
        let mut writer = Writer::new(table.layout(), &table.columns, self.secrets);
        writer.apostrophes = self.apostrophes;
        let mut out = Vec::from(if self.bom { "\u{feff}" } else { "" });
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
) -> Result<u64, DataError> {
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
