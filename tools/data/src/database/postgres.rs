//! Reads a schema of PostgreSQL.

use std::io;
use std::path::PathBuf;
use std::pin::pin;
use std::rc::Rc;

use futures_util::TryStreamExt as _;
use hostd_schema::{Type, decimal};
use tokio::runtime::Handle;
use tokio::task::block_in_place;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::FromSqlOwned;
use tokio_postgres::{Client, Error};

use super::catalog::{Catalog, Column, Gaps, SCALE_OF_VALUES, Selected, Table};
use crate::files::load::Reader;
use crate::files::read::{Given, Origin, Rows, Stop, Target};
use crate::{DataError, Observer, quoted};

/// Values come as text, whatever the server's defaults are. Without `row_security`, a policy is an error and hides no rows.
/// Rows that are read from the start and by one worker keep their order, which `--resume` needs.
const SETTINGS: &str = "SET default_transaction_read_only = on; SET row_security = off; SET TimeZone = UTC; SET bytea_output = hex; \
    SET IntervalStyle = postgres; SET standard_conforming_strings = on; SET jit = off; SET synchronize_seqscans = off; \
    SET max_parallel_workers_per_gather = 0";

pub(super) struct Postgres {
    client: Rc<Client>,
    schema: Option<String>,
}

impl Postgres {
    /// Also returns a name for messages.
    pub(super) async fn connect(
        url: &str,
        schema: Option<String>,
        password_file: Option<PathBuf>,
        observer: &'static dyn Observer,
    ) -> Result<(Self, String), DataError> {
        let (client, name) = crate::postgres::connect(url, password_file, observer).await?;
        client.batch_execute(SETTINGS).await.map_err(failed)?;
        Ok((
            Self {
                client: Rc::new(client),
                schema,
            },
            name,
        ))
    }

    pub(super) async fn catalog(&self) -> Result<Catalog, DataError> {
        let row = self
            .client
            .query_one(include_str!("catalog.sql"), &[&self.schema])
            .await
            .map_err(failed)?;
        serde_json::from_str(row.try_get(0).map_err(failed)?).map_err(|error| {
            DataError::Failed(format!("PostgreSQL's catalog cannot be read: {error}"))
        })
    }

    async fn value<T: FromSqlOwned>(&self, query: &str) -> Result<T, DataError> {
        self.client
            .query_one(query, &[])
            .await
            .and_then(|row| row.try_get(0))
            .map_err(failed)
    }

    pub(super) async fn choose_types(
        &self,
        table: &mut Table,
        gaps: &mut Gaps,
    ) -> Result<(), DataError> {
        for column in &mut table.columns {
            let (place, name, path) = (
                format!("{}.{}", table.name, column.name),
                quoted(&column.name),
                &table.path,
            );
            let values = format!(
                "(SELECT {}({name}) AS v FROM {path}) items",
                if column.is_array { "unnest" } else { "" }
            );
            let ty = match &*column.declared {
                "numeric" | "money" => self.decimal(column, &values).await?,
                _ => scalar(column),
            };
            match ty {
                None => gaps.add(
                    "no type of hostd fits, so the values are kept as text",
                    format!("{place} ({})", column.declared),
                ),
                Some(Type::Decimal(_))
                    if column.digits.is_none() && column.declared == "numeric" =>
                {
                    gaps.add(SCALE_OF_VALUES, &place);
                }
                Some(Type::Decimal(_)) if column.digits.is_some_and(is_wide) => {
                    gaps.add("the decimal has fewer digits than are declared", &place);
                }
                Some(_) => {}
            }
            let mut ty = ty.unwrap_or(Type::Text);
            let misfit = match ty {
                Type::Date | Type::Timestamp => Some("v < '0001-01-01' OR v >= '10000-01-01'"),
                Type::Decimal(_) => Some("v::numeric = 'NaN'"),
                _ => None,
            };
            if let Some(misfit) = misfit
                && self
                    .value(&format!(
                        "SELECT EXISTS (SELECT FROM {values} WHERE {misfit})"
                    ))
                    .await?
            {
                gaps.add("the import refuses NaN, infinity and years beyond 1 to 9999; correct them first, or declare text", place);
            }
            // The type of an array says nothing about NULL or dimensions.
            if column.is_array {
                if self
                    .value(&format!(
                        "SELECT EXISTS (SELECT FROM {values} WHERE v IS NULL)"
                    ))
                    .await?
                {
                    ty = Type::Option(Box::new(ty));
                }
                for _ in 0..self
                    .value::<i32>(&format!(
                        "SELECT coalesce(max(array_ndims({name})), 1) FROM {path}"
                    ))
                    .await?
                {
                    ty = Type::List(Box::new(ty));
                }
            }
            column.ty = ty;
            column.needs_zone = column.declared == "timestamp without time zone";
        }
        Ok(())
    }

    /// `None` if a value has too many digits.
    async fn decimal(&self, column: &Column, values: &str) -> Result<Option<Type>, DataError> {
        let scale: i32 = match column.digits {
            Some((_, scale)) => scale.max(0),
            None if column.declared == "money" => {
                self.value("SELECT scale(0::money::numeric)").await?
            }
            None => {
                self.value(&format!(
                    "SELECT coalesce(max(scale(v::numeric)), 0) FROM {values}"
                ))
                .await?
            }
        };
        let whole_max = i32::from(decimal::DIGITS_MAX) - scale;
        let is_narrow = column
            .digits
            .is_some_and(|(precision, scale)| precision - scale <= whole_max);
        let query = format!(
            "SELECT NOT EXISTS (SELECT FROM {values} WHERE abs(v::numeric) >= 1e{whole_max})"
        );
        let fits = whole_max >= 0 && (is_narrow || self.value(&query).await?);
        Ok(fits.then_some(Type::Decimal(scale as u8)))
    }

    /// The locks come before the snapshot, in which a table would look empty after a `TRUNCATE` or a rewrite. They let writers in.
    pub(super) async fn hold(&self, tables: &[&Table]) -> Result<(), DataError> {
        let paths: Vec<_> = tables.iter().map(|it| &*it.path).collect();
        let begin = format!(
            "BEGIN ISOLATION LEVEL REPEATABLE READ; LOCK {} IN ACCESS SHARE MODE; SELECT",
            paths.join(", ")
        );
        self.client.batch_execute(&begin).await.map_err(failed)
    }

    pub(super) async fn last_id(
        &self,
        selected: &[Selected<'_>],
    ) -> Result<Option<i64>, DataError> {
        let mut highest = None;
        for sequence in selected.iter().filter_map(|it| it.1?.sequence.as_ref()) {
            let query =
                format!("SELECT greatest(last_value, 0) - (NOT is_called)::int FROM {sequence}");
            highest = highest.max(self.value(&query).await?);
        }
        Ok(highest)
    }

    pub(super) fn reader(&self, table: &Table, selected: &[Selected<'_>]) -> Reader {
        let (fields, values): (Vec<_>, Vec<_>) = selected
            .iter()
            .map(|(field, column)| (field.clone(), text_of(*column)))
            .unzip();
        let (client, query) = (
            Rc::clone(&self.client),
            format!("SELECT {} FROM {}", values.join(", "), table.path),
        );
        Box::new(move |rows| {
            block_in_place(|| Handle::current().block_on(read(&client, &query, &fields, rows)))
        })
    }
}

/// Whether a `numeric` with this precision and scale can have values that no decimal holds.
fn is_wide((precision, scale): (i32, i32)) -> bool {
    precision - scale.min(0) > i32::from(decimal::DIGITS_MAX)
}

fn scalar(column: &Column) -> Option<Type> {
    Some(match &*column.declared {
        _ if !column.labels.is_empty() => Type::Ref(column.declared.clone()),
        "boolean" => Type::Bool,
        "smallint" => Type::I16,
        "integer" => Type::I32,
        "bigint" => Type::I64,
        "real" => Type::F32,
        "double precision" => Type::F64,
        "text" | "character varying" | "character" | "name" => Type::Text,
        "bytea" => Type::Bytes,
        "uuid" => Type::Uuid,
        "date" => Type::Date,
        "timestamp with time zone" | "timestamp without time zone" => Type::Timestamp,
        _ => return None,
    })
}

fn text_of(column: Option<&Column>) -> String {
    let Some(column) = column else {
        return "(row_number() OVER ())::text".into();
    };
    let cast = match (&*column.declared, column.is_array) {
        // A cast would remove the padding.
        ("character", false) => return format!("textin(bpcharout({}))", quoted(&column.name)),
        // A cast would add `/32` to the address of a host.
        ("inet", false) => return format!("abbrev({})", quoted(&column.name)),
        // The text of money depends on the locale.
        ("money", false) => "::numeric",
        ("money", true) => "::numeric[]",
        // An array of boxes would have semicolons between its items.
        ("box", true) => "::text[]",
        _ => "",
    };
    format!("{}{cast}::text", quoted(&column.name))
}

async fn read(
    client: &Client,
    query: &str,
    fields: &[String],
    rows: &mut Rows<'_>,
) -> Result<(), Stop> {
    let lost = |error| io::Error::other(message(&error));
    rows.origin = Origin::Postgres;
    let targets = rows.header(&fields.iter().map(String::as_str).collect::<Vec<_>>())?;
    let mut found = pin!(client.query_raw(query, [""; 0]).await.map_err(lost)?);
    for number in 1.. {
        let Some(row) = found.try_next().await.map_err(lost)? else {
            break;
        };
        rows.begin(number);
        for (position, target) in targets.iter().enumerate() {
            if let Target::Field(field) = *target {
                let text: Option<&str> = row.try_get(position).map_err(lost)?;
                rows.set(position, field, text.map_or(Given::Absent, Given::Text))?;
            }
        }
        rows.name_key(&targets, |position| {
            row.try_get(position).unwrap_or_default()
        });
        rows.end()?;
    }
    Ok(())
}

fn message(error: &Error) -> String {
    match error.as_db_error() {
        Some(error) if *error.code() == SqlState::INSUFFICIENT_PRIVILEGE => {
            format!(
                "PostgreSQL: {}; connect as a user who may read all rows and sequences",
                error.message()
            )
        }
        Some(error) => format!("PostgreSQL: {}", error.message()),
        None => format!("PostgreSQL: {error}"),
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is given to `map_err`")]
fn failed(error: Error) -> DataError {
    DataError::Failed(message(&error))
}
