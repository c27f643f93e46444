//! The file whose rows are loaded, and the temporary files beside it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use super::sqlite;
use crate::DataError;
use crate::files::FileFormat;
use crate::files::read::{self, Rows, Stop};

/// Where a file is, and how to read it.
#[derive(Debug, Default)]
pub struct FileOptions {
    /// Its path, or `-` for standard input.
    pub file: PathBuf,
    /// Its format, unless its name or its content shows that.
    pub format: Option<FileFormat>,
    /// The table in an SQLite file, unless it has the name of the plugin's table.
    pub from_table: Option<String>,
    /// The directory for temporary files, in place of the system's.
    pub scratch: Option<PathBuf>,
    /// How its text is written.
    pub reading: read::Options,
}

/// An open file or a query, which can be read several times.
pub struct Input {
    pub(super) options: FileOptions,
    content: Content,
}

enum Content {
    File(File, FileFormat),
    Query(Reader),
}

/// Runs a query in an open database. Each run finds the same rows.
pub(crate) type Reader = Box<dyn Fn(&mut Rows<'_>) -> Result<(), Stop>>;

impl FileOptions {
    pub(super) fn name(&self) -> String {
        if self.is_standard_input() {
            "standard input".into()
        } else {
            self.file.display().to_string()
        }
    }

    fn is_standard_input(&self) -> bool {
        self.file == Path::new("-")
    }

    /// It has no name, so no rows stay behind however hostctl ends.
    pub(super) fn temporary(&self) -> io::Result<File> {
        let directory = self.scratch.clone().unwrap_or_else(std::env::temp_dir);
        tempfile::tempfile_in(&directory).map_err(|error| {
            let (directory, kind) = (directory.display(), error.kind());
            io::Error::other(format!(
                "cannot write to {directory}: {kind}; name another directory with --scratch"
            ))
        })
    }

    pub(super) fn failure(&self, error: &io::Error) -> DataError {
        DataError::Usage(match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                "there is no space for a temporary copy of the rows; name another directory with --scratch".into()
            }
            _ => format!("{}: {error}", self.name()),
        })
    }

    /// A pipe is copied, because the check may begin again.
    fn open(&self) -> io::Result<(File, FileFormat)> {
        let copy = |pipe: &mut dyn Read| {
            let mut file = self.temporary()?;
            io::copy(pipe, &mut file).map(|_| file)
        };
        let is_file = !self.is_standard_input() && self.file.is_file();
        let file = if is_file {
            File::open(&self.file)?
        } else if self.is_standard_input() {
            copy(&mut io::stdin())?
        } else {
            copy(&mut File::open(&self.file)?)?
        };
        let mut start = [0; 16];
        let length = file.read_at(&mut start, 0)?;
        let mut visible = start[..length].iter().filter(|it| it.is_ascii_graphic());
        let likely = match (visible.next(), visible.next()) {
            _ if start == *b"SQLite format 3\0" => FileFormat::Sqlite,
            _ if self.reading.need_csv() => FileFormat::Csv,
            (Some(b'{'), _) | (Some(b'['), Some(b'{')) => FileFormat::Jsonl,
            _ => FileFormat::Csv,
        };
        match self
            .format
            .or(FileFormat::of_name(&self.file))
            .unwrap_or(likely)
        {
            FileFormat::Sqlite if !is_file => {
                Err(io::Error::other("SQLite cannot read a pipe; name a file"))
            }
            FileFormat::Csv | FileFormat::Jsonl if self.from_table.is_some() => {
                Err(io::Error::other("--from-table is only for SQLite"))
            }
            FileFormat::Jsonl | FileFormat::Sqlite if self.reading.need_csv() => {
                Err(io::Error::other(
                    "--dialect, --columns, --quoted-null and --remove-apostrophes are not for JSON or SQLite",
                ))
            }
            format => Ok((file, format)),
        }
    }
}

impl Input {
    /// Opens the file and finds out its format. A pipe is read to its end.
    pub fn open(options: FileOptions) -> Result<Self, DataError> {
        let (file, format) = options.open().map_err(|error| options.failure(&error))?;
        Ok(Self {
            options,
            content: Content::File(file, format),
        })
    }

    /// The file of the options only names the rows in messages.
    pub(crate) fn of_query(options: FileOptions, reader: Reader) -> Self {
        Self {
            options,
            content: Content::Query(reader),
        }
    }

    /// What progress calls it.
    pub(super) fn subject(&self) -> String {
        match self.content {
            Content::File(..) => "the file".into(),
            Content::Query(_) => self.options.name(),
        }
    }

    /// What messages count.
    pub(super) fn unit(&self) -> &'static str {
        if matches!(
            self.content,
            Content::File(_, FileFormat::Sqlite) | Content::Query(_)
        ) {
            "row"
        } else {
            "line"
        }
    }

    /// Reads it from its start.
    pub(super) fn read(&self, table: &str, rows: &mut Rows<'_>) -> Result<(), Stop> {
        let FileOptions {
            file, from_table, ..
        } = &self.options;
        rows.unit = self.unit();
        match &self.content {
            Content::Query(reader) => {
                rows.column_problems = Some(BTreeMap::new());
                reader(rows)
            }
            Content::File(open, FileFormat::Csv) => read::csv::read(open, rows),
            Content::File(open, FileFormat::Jsonl) => read::jsonl::read(open, rows),
            Content::File(_, FileFormat::Sqlite) => {
                sqlite::read(file, from_table.as_deref().unwrap_or(table), rows)
            }
        }?;
        rows.refuse_unused_options();
        Ok(())
    }
}
