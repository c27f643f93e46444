//! Sets up SQLite with the tables that a query names, and runs it.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Mutex};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hostd_protocol::text::shortened;
use hostd_schema::{Cell, Column};
use rusqlite::config::DbConfig;
use rusqlite::functions::FunctionFlags;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use rusqlite::types::ValueRef;
use rusqlite::{Connection, Error, ErrorCode};
use serde_json::Value;
use tokio::runtime::Handle;

use super::print::Printer;
use super::query::Query;
use super::table::{Report, Shared};
use super::values::{self, Kind};
use super::{analysis, exact, math, sqlite, sum};
use crate::DataError;
use crate::quoted;
use crate::source::Source;

/// SQLite attaches no more databases.
const ATTACHED_MAX: usize = 10;

/// A sort has 32 MiB for each thread, and then files that only this user can read and that have no names.
const SETTINGS: &str = "PRAGMA temp_store = FILE; PRAGMA cache_size = -32768; PRAGMA threads = 2";

const LISTING: &str = "`hostctl sql --tables` lists the tables and their columns";

/// The name of a table that several plugins have is a view of a missing table, whose name is the rest of this sentence.
const AMBIGUOUS: &str = "several plugins have this table; write ";

pub(super) struct Session {
    pub(super) connection: Connection,
    pub(super) shared: Arc<Shared>,
}

impl Session {
    pub(super) fn new(
        source: Source,
        runtime: Handle,
        mut query: Query,
        secrets: bool,
    ) -> Result<Self, DataError> {
        let mut report = Report::default();
        let statements = declare(&source, &mut query, &mut report);
        let shared = Arc::new(Shared {
            source,
            runtime,
            query,
            secrets,
            report: Mutex::new(report),
        });
        let connect = || {
            let connection = Connection::open_in_memory()?;
            connection.execute_batch(SETTINGS)?;
            // Otherwise a misspelt name in double quotes is text.
            connection.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, false)?;
            sqlite::register(&connection, &shared)?;
            add_functions(&connection)?;
            math::register(&connection)?;
            exact::register(&connection, exact::Enums::of(&shared.source))?;
            sum::register(&connection)?;
            connection.execute_batch(&statements.join(";"))?;
            Ok(connection)
        };
        let connection = connect().map_err(|error| explain(&shared, error))?;
        Ok(Self { connection, shared })
    }

    pub(super) fn run(
        mut self,
        printer: &mut Printer<impl FnMut(&[u8]) -> io::Result<()>>,
    ) -> Result<Report, DataError> {
        let (query, failed) = (&self.shared.query, |error| explain(&self.shared, error));
        let first = query.outline().to_ascii_lowercase();
        let is_listing = [".", "\\", "show ", "describe ", "pragma "]
            .iter()
            .any(|it| first.starts_with(it));
        if is_listing || query.has(&["sqlite_master", "sqlite_schema", "pragma_table_info"]) {
            return Err(DataError::invalid(format!(
                "this is not a query of a plugin's table; {LISTING}"
            )));
        }
        if [
            "insert", "update", "delete", "replace", "drop", "create", "alter",
        ]
        .iter()
        .any(|it| first.starts_with(it))
        {
            return Err(read_only());
        }
        self.shared.report().error.take().map_or(Ok(()), Err)?;
        self.connection
            .authorizer(Some(authorize))
            .map_err(failed)?;
        let mut statement = self.connection.prepare(&query.text()).map_err(failed)?;
        // VACUUM asks no authorizer.
        if !statement.readonly() || statement.column_count() == 0 {
            return Err(read_only());
        }
        let analysis = analysis::run(&self.shared, statement.column_count())?;
        let kinds: Vec<_> = statement
            .columns()
            .map(|it| it.decl_type().and_then(Kind::declared_as))
            .collect();
        let names: Vec<_> = statement
            .column_names()
            .map(|it| query.as_typed(it))
            .collect();
        if let Some(rewritten) = &analysis.rewritten {
            statement = self.connection.prepare(rewritten).map_err(failed)?;
        }
        printer.begin(names.iter().map(String::as_str));
        let mut rows = statement.query([]).map_err(failed)?;
        while let Some(row) = rows.next().map_err(failed)? {
            let mut cells = Vec::with_capacity(kinds.len());
            for (column, kind) in kinds.iter().enumerate() {
                let (value, ty) = (
                    row.get_ref(column).map_err(failed)?,
                    analysis.types.get(column),
                );
                let cell = ty.and_then(|ty| exact::decode(value, ty.as_ref()?.scale()));
                let cell = cell.unwrap_or_else(|| values::from_sql(value, *kind));
                let is_huge =
                    matches!(cell, Cell::Float(number) if number.abs() >= i64::MAX as f64);
                if is_huge
                    && kind.is_none()
                    && self.shared.report().has_big_integers
                    && !query.has(&["real"])
                {
                    return Err(DataError::invalid(
                        "SQLite rounds results with integers from 2^63 on; write CAST(column AS REAL) to accept that",
                    ));
                }
                cells.push(cell);
            }
            printer.row(&cells)?;
        }
        Ok(std::mem::take(&mut self.shared.report()))
    }
}

/// The statements that create the tables which a query names. The query is rewritten to fit.
fn declare(source: &Source, query: &mut Query, report: &mut Report) -> Vec<String> {
    let (mut statements, mut attached, mut columns) =
        (Vec::new(), BTreeSet::new(), Vec::<&Column>::new());
    let mut tables: Vec<_> = source.all_tables().iter().enumerate().collect();
    // `shop.order-lines` must not be taken for `shop.order`.
    tables.sort_by_key(|(_, table)| Reverse(table.name.len()));
    for (number, table) in tables {
        let (plugin, name) = (&*table.plugin, &*table.name);
        let whole = format!("{plugin}.{name}");
        // In an attached database, the table keeps its own name for `orders.id`.
        let is_attached = !["main", "temp"].contains(&plugin)
            && !name.starts_with("sqlite_")
            && (attached.len() < ATTACHED_MAX || attached.contains(plugin));
        let qualified = if is_attached {
            format!("{}.{}", quoted(plugin), quoted(name))
        } else {
            quoted(&whole)
        };
        let mut names = BTreeSet::from_iter(query.has(&[&whole]).then(|| quoted(&whole)));
        if query.replace_table(&whole, &qualified)
            | query.replace_table(&format!("{plugin}@0.{name}"), &qualified)
        {
            if is_attached && attached.insert(plugin) {
                statements.push(format!("ATTACH ':memory:' AS {}", quoted(plugin)));
            }
            names.insert(qualified);
        }
        if !plugin.contains('@') && !name.starts_with("sqlite_") && query.has(&[name]) {
            let namesakes = source
                .all_tables()
                .iter()
                .filter(|it| it.name == name && !it.plugin.contains('@'));
            let namesakes: Vec<_> = namesakes
                .map(|it| format!("{}.{name}", it.plugin))
                .collect();
            if namesakes.len() == 1 {
                names.insert(quoted(name));
            } else {
                let missing = quoted(&format!("{AMBIGUOUS}{}", namesakes.join(" or ")));
                statements.push(format!(
                    "CREATE VIEW IF NOT EXISTS {} AS SELECT * FROM {missing}",
                    quoted(name)
                ));
            }
        }
        for name in names {
            statements.push(format!("CREATE VIRTUAL TABLE {name} USING hostd({number})"));
            columns.extend(&table.columns);
        }
    }
    // SQLite does not tell a table which values of a list are literals.
    report.error = query.listed_texts().into_iter().find_map(|(name, text)| {
        let named = columns
            .iter()
            .filter(|it| it.name.eq_ignore_ascii_case(name));
        let mut kinds = named.map(|it| Kind::of(it));
        let kind = kinds.next().filter(|first| kinds.all(|it| it == *first))?;
        Some(kind.refusal(name, kind.misfit(ValueRef::Text(text.as_bytes()), true)?))
    });
    for (name, text) in query.listed_texts() {
        let warnings: Option<Vec<_>> = columns
            .iter()
            .filter(|it| it.name.eq_ignore_ascii_case(name))
            .map(|it| values::never_equal(it, ValueRef::Text(text.as_bytes())))
            .collect();
        report.notes.extend(warnings.unwrap_or_default());
    }
    if query.has_big_integers() {
        report.has_big_integers = true;
        let note = "warning: the query has an integer beyond ±2^63: one that fits a u64 is compared and printed exactly, but arithmetic and CAST change it";
        report.notes.insert(note.into());
    }
    query.keep_big_integers();
    let (instants, others): (Vec<_>, Vec<_>) = columns
        .into_iter()
        .partition(|it| Kind::of(it).collation() == values::INSTANT);
    if instants.iter().any(|it| query.has(&[&it.name])) {
        query.compare_instants(
            |name| instants.iter().any(|it| it.name.eq_ignore_ascii_case(name)),
            |name| others.iter().any(|it| it.name.eq_ignore_ascii_case(name)),
        );
    }
    statements
}

fn authorize(context: AuthContext<'_>) -> Authorization {
    match context.action {
        AuthAction::Function {
            function_name: "load_extension" | "fts3_tokenizer",
        } => Authorization::Deny,
        AuthAction::Select
        | AuthAction::Read { .. }
        | AuthAction::Function { .. }
        | AuthAction::Recursive => Authorization::Allow,
        _ => Authorization::Deny,
    }
}

fn add_functions(connection: &Connection) -> rusqlite::Result<()> {
    let flags = || FunctionFlags::SQLITE_UTF8 | FunctionFlags::SQLITE_DETERMINISTIC;
    let wrong = |usage: &str| Error::UserFunctionError(usage.into());
    connection.create_scalar_function("duration", 1, flags(), move |call| {
        let nanos =
            |text: String| i64::try_from(hostd_schema::parse_duration(&text)?.as_nanos()).ok();
        let text: Option<String> = call.get(0)?;
        text.map(|it| nanos(it).ok_or_else(|| wrong("duration() takes text such as '1h30m'")))
            .transpose()
    })?;
    connection.create_scalar_function("unbase64", 1, flags(), move |call| {
        let text: Option<String> = call.get(0)?;
        text.map(|it| {
            STANDARD
                .decode(it)
                .map_err(|_| wrong("unbase64() takes base64 with padding"))
        })
        .transpose()
    })?;
    connection.create_scalar_function("match", 2, flags(), move |call| {
        let (item, list) = (call.get_raw(0), call.get_raw(1));
        if [item, list].contains(&ValueRef::Null) {
            return Ok(None);
        }
        let list = values::text_of(list).and_then(|it| serde_json::from_str::<Vec<Value>>(it).ok());
        let (list, item) = list
            .zip(values::item_text(item))
            .ok_or_else(|| wrong("write LIST MATCH ITEM, with text or an integer"))?;
        let number = serde_json::from_str::<i64>(&item).ok();
        Ok(Some(list.iter().any(|it| {
            it.as_str() == Some(&item) || (number.is_some() && it.as_i64() == number)
        })))
    })
}

fn read_only() -> DataError {
    DataError::invalid(
        "hostctl sql is read-only, and runs only SELECT; `hostctl table` changes rows",
    )
}

fn explain(shared: &Shared, error: Error) -> DataError {
    if let Some(error) = shared.report().error.take() {
        return error;
    }
    let message = match (error.sqlite_error_code(), error) {
        (Some(ErrorCode::AuthorizationForStatementDenied), _) => return read_only(),
        (Some(ErrorCode::DiskFull | ErrorCode::CannotOpen | ErrorCode::SystemIoFailure), error) => {
            return DataError::Failed(format!(
                "a temporary file: {error}; name another directory with TMPDIR"
            ));
        }
        (_, Error::Empty) => format!("the query is empty; {LISTING}"),
        (_, Error::MultipleStatement) => {
            "give one statement; subqueries and UNION ALL ask several things at one revision".into()
        }
        (
            _,
            Error::SqlInputError {
                msg, sql, offset, ..
            },
        ) if sql.trim().contains('\n') => {
            let before = sql.bytes().take(offset as usize);
            format!(
                "{msg}, in line {}",
                1 + before.filter(|byte| *byte == b'\n').count()
            )
        }
        (_, Error::SqlInputError { msg, .. }) => msg,
        (_, error) => error.to_string(),
    };
    let ambiguous = message
        .find(AMBIGUOUS)
        .filter(|_| message.starts_with("no such table"));
    let message = shortened(&message[ambiguous.unwrap_or(0)..], 1000);
    if message.starts_with("no such table") || message.starts_with("no such column") {
        return DataError::invalid(format!("{message}; {LISTING}"));
    }
    DataError::invalid(message)
}
