//! `hostctl table import`: loads the rows of a file into a table, or those of a database into all tables.

use std::io;
use std::path::PathBuf;

use clap::builder::PossibleValue;
use encoding_rs::Encoding;
use hostd_client::write::Counts;
use hostd_data::database::{self, Database, Location};
use hostd_data::files::FileFormat;
use hostd_data::files::load::{self, Existing, Input, Loaded};
use hostd_data::files::read::{
    self, ColumnOption, DateOrder, Decimal, Dialect, QuotedNull, Spelling, options,
};

use super::audit::Audit;
use super::{bulk, file_formats};
use crate::args::{Choice, Format, Global};
use crate::connect;
use crate::exit::{Exit, stop};
use crate::files::Source;
use crate::output::{self, progress::Terminal};

const EXAMPLES: &str = "\
Examples:
  hostctl table import shop orders orders.csv --dry-run
  hostctl table import shop orders orders.csv --date-order dmy --timezone UTC
  hostctl table import shop orders orders.csv --resume
  hostctl table import shop orders orders.csv --replace
  hostctl table import shop orders prices.csv --existing update
  hostctl table import shop orders copy.txt --dialect postgres --columns id,sum
  hostctl table import shop orders shop.sqlite --existing skip
  hostctl table import shop postgres://ada@db1/shop --ignore users.photo
  hostctl table import shop shop.sqlite --read logins.expires:unix-time=s

If the check finds a problem, nothing is written. Without --replace, no row is deleted, and a field that the file lacks keeps its stored value.";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Load {
    /// The plugin that has the table
    plugin: String,
    /// The table that gets the rows of FILE; or FILE.sqlite or postgres://USER@HOST/DATABASE, to load all its tables
    #[arg(value_name = "TABLE|DATABASE")]
    table: String,
    /// What to do if the table has a row with the same primary key
    #[arg(long, value_name = "ACTION", default_value = "refuse", value_parser = actions(), requires = "file")]
    existing: Existing,
    /// Replace all stored rows, at one revision
    #[arg(long, conflicts_with = "existing")]
    replace: bool,
    /// Also move the table's sequence to this id, or to the highest value of this field
    #[arg(long, value_name = "N|FIELD", requires = "file")]
    sequence: Option<String>,
    /// Check and count the rows, and write nothing
    #[arg(long)]
    dry_run: bool,
    /// Continue an interrupted import of the same rows
    #[arg(long)]
    resume: bool,
    /// With --new-ids: add the rows although they were imported before
    #[arg(long, requires = "new_ids", conflicts_with = "resume")]
    again: bool,
    #[command(flatten)]
    audit: Audit,
    /// The schema in PostgreSQL [default: the first of the search path]
    #[arg(long, value_name = "NAME", conflicts_with = "file")]
    schema: Option<String>,
    /// File with the password for PostgreSQL [default: PGPASSWORD, then ~/.pgpass]
    #[arg(long, value_name = "FILE", conflicts_with = "file")]
    password_file: Option<PathBuf>,
    /// Leave out the rows that this table of PostgreSQL has through tables that inherit from it
    #[arg(long, value_name = "TABLE", conflicts_with = "file")]
    without_children: Vec<String>,
    #[command(flatten)]
    file: FileOptions,
}

#[derive(Debug, clap::Args)]
#[group(skip)]
struct FileOptions {
    /// CSV, a text dump of PostgreSQL or MySQL, JSONL or SQLite; - for standard input
    file: Option<Source>,
    /// The format of the file [default: by its name or content]
    #[arg(long, value_parser = file_formats(), requires = "file")]
    format: Option<FileFormat>,
    /// The table in an SQLite file [default: TABLE]
    #[arg(long, value_name = "NAME", requires = "file")]
    from_table: Option<String>,
    /// Directory with space for a temporary copy of the rows [default: TMPDIR, or /tmp]
    #[arg(long, value_name = "DIR")]
    scratch: Option<PathBuf>,
    #[command(flatten)]
    reading: ReadOptions,
}

#[derive(Debug, clap::Args)]
#[group(skip)]
#[command(next_help_heading = "How the file is written")]
struct ReadOptions {
    /// How cells are quoted and escaped [default: csv, unless a value suggests another]
    #[arg(long, value_name = "NAME", value_parser = dialects())]
    dialect: Option<Dialect>,
    /// The names of the columns, for a file without a header
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    columns: Vec<String>,
    /// Read this column into that field; in a database, TABLE=NAME or TABLE.COLUMN=FIELD
    #[arg(long, value_name = "COLUMN=FIELD", value_parser = options::renaming)]
    rename: Vec<(String, String)>,
    /// Leave out the column with this name or number; in a database, TABLE or TABLE.COLUMN
    #[arg(long, value_name = "COLUMN")]
    ignore: Vec<String>,
    /// Leave out the lines with these numbers, such as totals
    #[arg(long, value_name = "LINE", value_delimiter = ',')]
    ignore_line: Vec<u64>,
    /// Such as windows-1252 or shift_jis [default: UTF-8, or UTF-16 with a byte order mark]
    #[arg(long, value_name = "NAME", value_parser = options::encoding)]
    encoding: Option<&'static Encoding>,
    /// The character between cells, or tab [default: as in the header]
    #[arg(long, value_name = "CHARACTER", value_parser = options::delimiter)]
    delimiter: Option<u8>,
    /// The decimal mark [default: as the file's numbers show]
    #[arg(long, value_name = "MARK", value_parser = decimal_marks())]
    decimal: Option<Decimal>,
    /// The order in dates such as 01/02/2025 [default: as the column's dates show]
    #[arg(long, value_name = "ORDER", value_parser = Choice::of(options::DATE_ORDERS))]
    date_order: Option<DateOrder>,
    /// Years with two digits are among the hundred that begin with this one
    #[arg(long, value_name = "YEAR")]
    years_from: Option<u16>,
    /// The zone of timestamps that have none: UTC, a name such as Europe/Berlin, or an offset such as +01:00
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true, value_parser = options::zone)]
    timezone: Option<read::Zone>,
    /// Numbers in columns of times count this unit since 1970: s, ms, us or ns
    #[arg(long, value_name = "UNIT", value_parser = options::time_unit)]
    unix_time: Option<i128>,
    /// The rows have no primary key, and get ids from the table's sequence
    #[arg(long, requires = "file")]
    new_ids: bool,
    /// A cell with this text and no quotes is absent, such as NULL or n/a
    #[arg(long, value_name = "TEXT")]
    null: Vec<String>,
    /// What "" means, and the text of --null in quotes [default: as the file's absent values show]
    #[arg(long, value_name = "MEANING", value_parser = Choice::of(options::QUOTED_NULLS))]
    quoted_null: Option<QuotedNull>,
    /// How bytes are written [default: as the column's values show]
    #[arg(long, value_name = "FORM", value_parser = Choice::of(options::SPELLINGS))]
    bytes: Option<Spelling>,
    /// Remove spaces around text that has no quotes
    #[arg(long)]
    trim: bool,
    /// Keep the apostrophe in '=, '+, '- and '@, which an export adds against formulas
    #[arg(long)]
    keep_apostrophes: bool,
    /// Remove that apostrophe, also if another program has saved the export
    #[arg(long, conflicts_with = "keep_apostrophes")]
    remove_apostrophes: bool,
    /// Give one column (in a database, TABLE.COLUMN) its own decimal, date-order, years-from, timezone, unix-time, null, quoted-null,
    /// bytes, trim or option for apostrophes. Also round=DECIMALS, duration=UNIT, and pointer=follow or keep for large objects
    #[arg(long, value_name = "COLUMN:OPTION=VALUE")]
    read: Vec<ColumnOption>,
}

fn actions() -> Choice<Existing> {
    Choice::of([
        ("refuse", Existing::Refuse),
        ("update", Existing::Update),
        ("skip", Existing::Skip),
    ])
}

fn dialects() -> Choice<Dialect> {
    let all = [
        (
            "csv",
            Dialect::Csv,
            "Quotes, and no escapes with backslashes",
        ),
        (
            "plain",
            Dialect::Plain,
            "Neither quotes nor escapes, as from sqlite3 without options",
        ),
        ("postgres", Dialect::Postgres, "COPY in its text format"),
        ("mysql", Dialect::Mysql, "SELECT INTO OUTFILE"),
        (
            "mysql-quoted",
            Dialect::MysqlQuoted,
            "SELECT INTO OUTFILE with ENCLOSED BY '\"'",
        ),
        ("mysql-batch", Dialect::MysqlBatch, "mysql --batch"),
    ];
    Choice::of(all.map(|(name, dialect, help)| (PossibleValue::new(name).help(help), dialect)))
}

fn decimal_marks() -> Choice<Decimal> {
    Choice::of([
        (PossibleValue::new("point").alias("."), Decimal::Point),
        (PossibleValue::new("comma").alias(","), Decimal::Comma),
    ])
}

impl From<FileOptions> for load::FileOptions {
    fn from(given: FileOptions) -> Self {
        let reading = given.reading;
        Self {
            file: given.file.unwrap_or_default().0,
            format: given.format,
            from_table: given.from_table,
            scratch: given.scratch,
            reading: read::Options {
                dialect: reading.dialect,
                columns: reading.columns,
                rename: reading.rename,
                ignore: reading.ignore,
                ignore_line: reading.ignore_line,
                encoding: reading.encoding,
                delimiter: reading.delimiter,
                decimal: reading.decimal,
                date_order: reading.date_order,
                years_from: reading.years_from,
                timezone: reading.timezone,
                unix_time: reading.unix_time,
                new_ids: reading.new_ids,
                null: reading.null,
                quoted_null: reading.quoted_null,
                bytes: reading.bytes,
                trim: reading.trim,
                keep_apostrophes: reading.keep_apostrophes,
                remove_apostrophes: reading.remove_apostrophes,
                per_column: reading.read,
                ..read::Options::default()
            },
        }
    }
}

pub(super) async fn run(global: &Global, given: Load) -> Result<(), Exit> {
    if given.replace && given.file.reading.new_ids {
        return Err(Exit::Usage("--replace needs rows with ids; run `hostctl table truncate` first, then import with --new-ids alone".into()));
    }
    let Some(source @ Source(file)) = &given.file.file else {
        return Box::pin(whole_database(global, given)).await;
    };
    // The library reads it.
    source.standard()?;
    // No message may quote a URL, which can have a password.
    if given.table.contains("://") || file.to_string_lossy().contains("://") && !file.exists() {
        return Err(Exit::Usage("only a postgres:// URL can be imported, with all its tables together; leave out TABLE, and use --ignore for the others".into()));
    }
    let input = Input::open(given.file.into())?;
    let client = connect::builder(global)?.connect().await?;
    if given.replace {
        let mut replacement = load::Replacement::begin(&client, &given.plugin, &Terminal).await?;
        if replacement.add(&given.table, &input, given.sequence.as_deref())? == 0 {
            return Err(Exit::invalid(
                "the file has no rows; `hostctl table truncate` empties a table",
            ));
        }
        let options = load::ReplaceOptions {
            only_if_empty: false,
            dry_run: given.dry_run,
            resume: given.resume,
        };
        let replaced = replacement.finish(options, stop::stopped).await?;
        bulk::report(global, &given.plugin, &replaced, &[])?;
        bulk::audit_swap(given.audit, &client, &given.plugin, &replaced).await;
        return Ok(());
    }
    let options = load::Options {
        plugin: given.plugin,
        table: given.table,
        existing: given.existing,
        sequence: given.sequence,
        dry_run: given.dry_run,
        resume: given.resume,
        again: given.again,
    };
    let loaded = load::run(&client, &input, options, &Terminal, stop::stopped).await?;
    let (plugin, kept) = (loaded.table.plugin.clone(), loaded.kept);
    let has_written =
        loaded.revision.is_some() && loaded.counts.inserted + loaded.counts.updated > 0;
    report(global, loaded, given.dry_run)?;
    if has_written {
        let way_back = kept.map(|it| format!("revert {plugin} {it}"));
        given.audit.after(&client, &plugin, way_back).await;
    }
    Ok(())
}

async fn whole_database(global: &Global, given: Load) -> Result<(), Exit> {
    let address = PathBuf::from(given.table);
    if !database::is_url(&address) && !address.exists() {
        return Err(Exit::Usage("there is no such file; after the plugin, name TABLE and FILE, or FILE.sqlite, or a postgres:// URL".into()));
    }
    let location = Location {
        address,
        schema: given.schema,
        password_file: given.password_file,
    };
    let old = Database::open(location, &Terminal).await?;
    let client = connect::builder(global)?.connect().await?;
    let mut replacement = load::Replacement::begin(&client, &given.plugin, &Terminal).await?;
    let load::FileOptions {
        reading, scratch, ..
    } = given.file.into();
    let compared = database::stage(
        old,
        &mut replacement,
        reading,
        &given.without_children,
        scratch.as_deref(),
        &Terminal,
    )
    .await?;
    let options = load::ReplaceOptions {
        only_if_empty: !given.replace,
        dry_run: given.dry_run,
        resume: given.resume,
    };
    let replaced = replacement.finish(options, stop::stopped).await?;
    bulk::report(global, &given.plugin, &replaced, &compared)?;
    bulk::audit_swap(given.audit, &client, &given.plugin, &replaced).await;
    Ok(())
}

fn report(global: &Global, loaded: Loaded, dry_run: bool) -> io::Result<()> {
    let Loaded {
        table,
        counts,
        revision,
        kept,
        sequence,
    } = loaded;
    let Counts {
        inserted,
        updated,
        unchanged,
        skipped,
        ..
    } = counts;
    let (rows, plugin, table) = (
        inserted + updated + unchanged + skipped,
        &table.plugin,
        &table.name,
    );
    if global.output == Format::Json {
        return output::json(&serde_json::json!({
            "plugin": plugin, "table": table, "dry_run": dry_run, "revision": revision.map(|it| it.to_string()),
            "rows": rows, "inserted": inserted, "updated": updated, "unchanged": unchanged, "skipped": skipped,
            "sequence": sequence.map(|it| it.to_string()), "kept": kept.map(|it| it.to_string()),
        }));
    }
    output::line(&format!(
        "{} {} into {plugin}.{table}: {inserted} inserted, {updated} updated, {unchanged} unchanged, {skipped} skipped{}",
        if dry_run { "would import" } else { "imported" },
        super::rows(rows),
        super::sequence(sequence)
    ))?;
    match (revision, kept) {
        (Some(revision), Some(kept)) => output::line(&format!(
            "last revision {revision}; {}",
            bulk::way_back(plugin, kept)
        )),
        (Some(revision), None) if inserted + updated > 0 => output::line(&format!(
            "last revision {revision}; `hostctl log show --command table-import` lists the batches, and \
             `hostctl table undo REVISION` takes one back"
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Words {
        #[command(flatten)]
        file: FileOptions,
    }

    #[test]
    fn options_reach_the_reader() {
        let words = "import rows.txt --dialect mysql-quoted --columns id,name --rename a=b --ignore-line 3,7 --decimal , \
                     --date-order mdy --timezone -05:00 --quoted-null absent --bytes hex --trim";
        let options = load::FileOptions::from(Words::parse_from(words.split(' ')).file);
        let expected = read::Options {
            dialect: Some(Dialect::MysqlQuoted),
            columns: vec!["id".into(), "name".into()],
            rename: vec![("a".into(), "b".into())],
            ignore_line: vec![3, 7],
            decimal: Some(Decimal::Comma),
            date_order: Some(DateOrder::Mdy),
            timezone: Some(read::Zone::Fixed(-18_000)),
            quoted_null: Some(QuotedNull::Absent),
            bytes: Some(Spelling::Hex),
            trim: true,
            ..read::Options::default()
        };
        assert_eq!(format!("{:?}", options.reading), format!("{expected:?}"));
    }
}
