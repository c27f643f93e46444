//! `hostctl data`: lists the tables of a plugin, and prints their rows.

use std::io;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hostd_client::Client;
use hostd_data::Cuts;
use hostd_past::{Past, revision_of, source};
use hostd_protocol::past::Moment;
use hostd_protocol::rows::sizes::TableSize;
use hostd_protocol::text::one_line;
use hostd_protocol::{TablePage, TableQuery};
use hostd_schema::{Dates, ForeignKey, Index, OnDelete, Schema, Type, parse_duration};
use serde_json::{Value, json};

use crate::args::{Format, Global, Read};
use crate::connect;
use crate::exit::Exit;
use crate::output::{self, Page, Table};
use crate::past::{self, At};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl data shop                            its tables, indexes and sizes
  hostctl data shop orders                     the first 100 rows
  hostctl data shop orders --key 42            the row with this primary key
  hostctl data shop orders --reverse --limit 5
  hostctl data shop orders --index by_customer --key ada --from -1h
  hostctl data shop orders --at '10m ago'      as they were then
  hostctl data shop orders --before 1200-3     just before that command

Secret fields are never shown. A watchable table can be read by those who may watch the keys TABLE/, or with --key \
TABLE/KEY. Other tables, and \
indexes with a secret field, are for admins. So are the sizes, which count keys and values before compression; they are left out with --read stale and \
for the past.

The past is for admins too. It comes from a node as far as its log reaches, and otherwise from the cluster's archive. \
Bounds such as -1h then count from that moment.

The JSON is {\"rows\", \"next\"}; next is the cursor for --after, or null after the last row. Rows of the past also \
have \"at\", with revision and time.")]
pub(crate) struct Arguments {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    at: At,
}

#[derive(Debug, clap::Args)]
struct Selection {
    /// Name of the plugin; PLUGIN@N for its database N
    plugin: String,

    /// The table whose rows to print [default: list the tables]
    table: Option<String>,

    /// Select and sort by this index instead of the primary key
    #[arg(long, value_name = "NAME", requires = "table")]
    index: Option<String>,

    /// Only rows whose leading fields of the key or index have these values
    #[arg(long = "key", value_name = "PART", num_args = 1.., allow_negative_numbers = true, requires = "table")]
    parts: Vec<String>,

    /// Only rows whose next field is at least this
    #[arg(
        long,
        value_name = "VALUE",
        allow_hyphen_values = true,
        requires = "table"
    )]
    from: Option<String>,

    /// Only rows whose next field is less than this
    #[arg(
        long,
        value_name = "VALUE",
        allow_hyphen_values = true,
        requires = "table"
    )]
    to: Option<String>,

    /// Begin with the last row
    #[arg(long, requires = "table")]
    reverse: bool,

    /// The most rows to print
    #[arg(long, value_name = "N", default_value_t = 100, requires = "table", value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,

    /// Continue where the same command has ended before
    #[arg(long, value_name = "CURSOR", requires = "table")]
    after: Option<String>,

    /// Print large values whole, as -o json does
    #[arg(long, requires = "table")]
    full: bool,

    /// How fresh the rows must be
    #[arg(long, value_enum, value_name = "HOW", default_value = "linearizable", conflicts_with_all = ["at", "before"])]
    read: Read,
}

pub(crate) async fn run(global: &Global, arguments: Arguments) -> Result<(), Exit> {
    let Arguments { selection, at } = arguments;
    if let Some((target, source)) = at.chosen() {
        let then = async |past: &mut Past| {
            let moment = past.moment(target).await?;
            let schema = hostd_past::schema(&moment, &selection.plugin)?;
            let page = async |query| Ok(past.rows(&moment, query).await?);
            show(global.output, selection, &schema, Some(&moment), page).await
        };
        return past::with(global, source, then).await;
    }
    let now = async |client: &Client| {
        let schema = client
            .schema(&selection.plugin, selection.read.into())
            .await?;
        let is_list = selection.table.is_none() && !schema.tables.is_empty();
        if is_list && matches!(selection.read, Read::Linearizable) {
            let sizes = sizes(client, &selection.plugin).await?;
            return Ok(print_tables(&schema, &sizes, global.output)?);
        }
        let page = async |query| Ok(client.rows(query).await?);
        show(global.output, selection, &schema, None, page).await
    };
    connect::with(global, now).await
}

async fn show(
    format: Format,
    arguments: Selection,
    schema: &Schema,
    at: Option<&Moment>,
    page: impl AsyncFnMut(TableQuery) -> Result<TablePage, Exit>,
) -> Result<(), Exit> {
    let Some(table) = arguments.table else {
        return Ok(print_tables(schema, &[], format)?);
    };
    let columns = columns(schema, &table);
    let mut query = TableQuery {
        plugin: arguments.plugin,
        table,
        index: arguments.index,
        key: arguments.parts,
        from: arguments.from,
        to: arguments.to,
        reverse: arguments.reverse,
        limit: arguments.limit,
        after: arguments.after,
        consistency: arguments.read.into(),
    };
    let now = at.map_or_else(SystemTime::now, |at| {
        UNIX_EPOCH + Duration::from_nanos(at.point.date)
    });
    date_relative_times(schema, &mut query, now);
    let (rows, next) = read(page, query).await?;
    match format {
        Format::Json => {
            let mut document = json!({ "rows": null, "next": next });
            document["rows"] = rows.into();
            if let Some(at) = at {
                document["at"] =
                    json!({ "revision": revision_of(at), "time": source::date(at.point.date) });
            }
            output::json(&document)?;
        }
        Format::Text if rows.is_empty() => output::note("no rows"),
        Format::Text => {
            let mut cuts = Cuts::unless(arguments.full);
            rows_page(columns, &rows, &mut cuts).print()?;
            if let Some(note) = cuts.note() {
                output::note(&note);
            }
        }
    }
    if let Some(next) = next {
        // A time such as "10m ago" is another moment when the command is repeated.
        let at = at.map_or_else(String::new, |at| format!("--at {} ", revision_of(at)));
        output::note(&format!(
            "there are more rows: repeat the command with {at}--after {next}"
        ));
    }
    Ok(())
}

/// Replaces times such as `now` and `-1h` by dates. This is done here, so that all pages have the same bounds.
fn date_relative_times(schema: &Schema, query: &mut TableQuery, now: SystemTime) {
    let Some(table) = schema.table(&query.table) else {
        return;
    };
    let Type::Record(fields) = schema.resolve(&table.row) else {
        return;
    };
    let mut indexes = table.indexes.iter();
    let index = indexes.find(|index| Some(&index.name) == query.index.as_ref());
    let sorted_by = index.map_or(&table.key, |index| &index.fields);
    let type_at = |position: usize| {
        let field = fields
            .iter()
            .find(|field| Some(&field.name) == sorted_by.get(position));
        field.map(|field| match schema.resolve(&field.ty) {
            Type::Option(inner) => schema.resolve(inner),
            ty => ty,
        })
    };
    let next = query.key.len();
    let bounds = query
        .from
        .iter_mut()
        .chain(&mut query.to)
        .map(|bound| (next, bound));
    for (position, text) in query.key.iter_mut().enumerate().chain(bounds) {
        if let Some(date) = type_at(position).and_then(|ty| absolute(ty, text, now)) {
            *text = date;
        }
    }
}

/// A time, timestamp or date as the node reads it, if the text is `now` or a duration before or after it.
fn absolute(ty: &Type, text: &str, now: SystemTime) -> Option<String> {
    let nanos = |duration: Duration| duration.as_nanos().cast_signed();
    let now = nanos(now.duration_since(UNIX_EPOCH).ok()?);
    let unix_ns = match text.strip_prefix('-') {
        Some(ago) => now - nanos(parse_duration(ago)?),
        None if text == "now" => now,
        // It is a duration too, but means the epoch.
        None if text == "0" => return None,
        None => now + nanos(parse_duration(text)?),
    };
    let stored = match ty {
        // No time is before 1970, so this bound selects the same rows.
        Type::Time => unix_ns.max(0),
        Type::Timestamp => unix_ns,
        Type::Date => unix_ns.div_euclid(nanos(Duration::from_hours(24))),
        _ => return None,
    };
    let json = Schema::default().value_json(ty, &stored.to_le_bytes(), Dates::default());
    json.ok().as_ref().map(cell)
}

/// Reads pages until there are as many rows as the query's limit. Returns them, and the cursor after them.
async fn read(
    mut page: impl AsyncFnMut(TableQuery) -> Result<TablePage, Exit>,
    mut query: TableQuery,
) -> Result<(Vec<Value>, Option<String>), Exit> {
    let mut rows = Vec::new();
    loop {
        let page = page(query.clone()).await?;
        for row in &page.rows {
            rows.push(serde_json::from_str(row).map_err(io::Error::from)?);
            query.limit = query.limit.saturating_sub(1);
        }
        if page.next.is_none() || query.limit == 0 {
            return Ok((rows, page.next));
        }
        query.after = page.next;
    }
}

/// Empty for a client that is no admin.
async fn sizes(client: &Client, plugin: &str) -> Result<Vec<TableSize>, Exit> {
    let mut is_first = true;
    loop {
        match client.table_sizes(plugin).await {
            Ok(sizes) if sizes.iter().all(TableSize::is_counted) => return Ok(sizes),
            // The node waits a second before such an answer.
            Ok(_) if std::mem::take(&mut is_first) => {
                output::note("the node counts the rows, which it does once after its start");
            }
            Ok(_) => {}
            Err(error) if error.code() == "permission_denied" => {
                return Ok(Vec::new());
            }
            Err(error) => return Err(error.into()),
        }
    }
}

fn print_tables(schema: &Schema, sizes: &[TableSize], format: Format) -> io::Result<()> {
    let figures = |name: &str| {
        let size = sizes.iter().find(|size| size.table == name)?;
        Some([size.rows?.count, size.rows?.bytes, size.index_bytes()?])
    };
    if format == Format::Json {
        let tables = schema.tables.iter().map(|table| {
            let mut shown = json!({ "name": table.name, "key": table.key, "indexes": table.indexes, "watchable": table.watchable });
            if !table.references.is_empty() {
                shown["references"] = json!(table.references);
            }
            let names = ["rows", "bytes", "index_bytes"];
            for (figure, name) in figures(&table.name).into_iter().flatten().zip(names) {
                shown[name] = figure.into();
            }
            shown
        });
        return output::json(&tables.collect::<Vec<_>>());
    }
    if schema.tables.is_empty() {
        output::note(&format!(
            "{} declares no tables; its commands read its data: `hostctl commands` lists them",
            schema.name
        ));
        return Ok(());
    }
    let has_references = schema.tables.iter().any(|it| !it.references.is_empty());
    let rows = schema.tables.iter().map(|table| {
        let indexes: Vec<String> = table
            .indexes
            .iter()
            .map(|it| index_words(schema, table, it))
            .collect();
        let mut cells = vec![
            table.name.clone(),
            table.key.join(", "),
            if table.watchable { "yes" } else { "no" }.to_owned(),
            if indexes.is_empty() {
                "-".to_owned()
            } else {
                indexes.join(", ")
            },
        ];
        if !sizes.is_empty() {
            let shown = figures(&table.name).map(|[rows, bytes, index_bytes]| {
                [
                    rows.to_string(),
                    output::size(bytes),
                    output::size(index_bytes),
                ]
            });
            cells.extend(shown.unwrap_or_default());
        }
        if has_references {
            let words = table.references.iter().map(reference_words);
            let words = words.reduce(|all, one| format!("{all}; {one}"));
            cells.push(words.unwrap_or_else(|| "-".to_owned()));
        }
        cells
    });
    let mut header = vec!["TABLE", "KEY", "WATCHABLE", "INDEXES"];
    if !sizes.is_empty() {
        header.extend(["ROWS", "SIZE", "INDEX SIZE"]);
    }
    header.extend(has_references.then_some("REFERENCES"));
    output::table(&header, rows.collect())
}

fn reference_words(reference: &ForeignKey) -> String {
    match reference.on_delete {
        OnDelete::Refuse => reference.to_string(),
        OnDelete::Cascade => format!("{reference} (cascade)"),
        OnDelete::Absent => format!("{reference} (absent)"),
    }
}

fn index_words(schema: &Schema, table: &hostd_schema::Table, index: &Index) -> String {
    let unique = if index.unique { "unique " } else { "" };
    let totals = match &index.totals {
        None => String::new(),
        Some(totals) if totals.sums.is_empty() => " counts".to_owned(),
        Some(totals) => format!(" sums({})", totals.sums.join(", ")),
    };
    let fields = schema.index_text(table, index);
    format!("{unique}{}{fields}{totals}", index.name)
}

/// The fields of a table that are not secret, in their declared order.
fn columns(schema: &Schema, table: &str) -> Vec<String> {
    let row = schema.table(table).map(|table| schema.resolve(&table.row));
    let Some(Type::Record(fields)) = row else {
        return Vec::new();
    };
    let shown = fields.iter().filter(|field| !field.secret);
    shown.map(|field| field.name.clone()).collect()
}

fn rows_page(mut columns: Vec<String>, rows: &[Value], cuts: &mut Cuts) -> Page {
    // The plugin may have been upgraded since its schema was read.
    for name in rows
        .iter()
        .filter_map(Value::as_object)
        .flat_map(|row| row.keys())
    {
        if !columns.contains(name) {
            columns.push(name.clone());
        }
    }
    // A table's header is static, and this is the last thing that the process does.
    let header = |name: &String| &*String::leak(one_line(name).to_uppercase());
    let header: Vec<&'static str> = columns.iter().map(header).collect();
    let cells = |row: &Value| {
        let whole = columns.iter().map(|name| cell(&row[name]));
        whole.map(|value| cuts.shorten(&value)).collect()
    };
    let mut page = Page::default();
    page.whole_table(&Table::new(&header, rows.iter().map(cells).collect()));
    page
}

fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => text.clone(),
        value => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_relative_bound_has_the_type_of_its_field() {
        let hour_ago = |ty| absolute(&ty, "-1h", UNIX_EPOCH);
        assert_eq!(hour_ago(Type::Timestamp).unwrap(), "1969-12-31T23:00:00Z");
        assert_eq!(hour_ago(Type::Date).unwrap(), "1969-12-31");
        assert_eq!(hour_ago(Type::Time).unwrap(), "1970-01-01T00:00:00Z");
        assert_eq!(hour_ago(Type::Duration), None);
    }

    #[test]
    fn a_row_is_one_line_in_the_order_of_the_fields() {
        let rows = [
            json!({"id": "1", "customer": "a\nb\u{1b}[31m", "email": null, "seats": [7]}),
            json!({"id": "2", "customer": "bob", "email": "b@c", "seats": []}),
        ];
        let columns = ["id", "customer", "email"].map(String::from).to_vec();
        assert_eq!(
            rows_page(columns, &rows, &mut Cuts::default()).text(),
            "ID  CUSTOMER        EMAIL  SEATS\n\
             1   a\\nb\\u{1b}[31m  -      [7]\n\
             2   bob             b@c    []\n"
        );
    }
}
