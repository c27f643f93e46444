//! Reads a schema of PostgreSQL.
//!
//! A pooler may give the session to the application after each transaction. So every setting is local to a transaction, and no
//! statement is prepared under a name. If hostctl ends within a transaction, the server or the pooler rolls it back.

use std::io;
use std::path::PathBuf;
use std::pin::pin;
use std::rc::Rc;

use futures_util::TryStreamExt as _;
use hostd_schema::{Type, decimal};
use tokio::runtime::Handle;
use tokio::task::block_in_place;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{self, FromSqlOwned};
use tokio_postgres::{Client, Error};

use super::catalog::{Catalog, Collation, Column, SCALE_OF_VALUES, Selected, Table, words_refused};
use super::gaps::{Gaps, Loss};
use crate::files::load::Reader;
use crate::files::read::{Given, Origin, Pointer, Rows, Stop, Target};
use crate::postgres::Server;
use crate::{DataError, Observer, quoted};

/// Values come as text, whatever the server's defaults are. Without `row_security`, a policy is an error and hides no rows.
/// Rows that are read from the start and by one worker keep their order, which `--resume` needs.
const SETTINGS: &str = "SET LOCAL row_security = off; SET LOCAL TimeZone = UTC; SET LOCAL bytea_output = hex; \
    SET LOCAL IntervalStyle = postgres; SET LOCAL standard_conforming_strings = on; SET LOCAL jit = off; \
    SET LOCAL synchronize_seqscans = off; SET LOCAL max_parallel_workers_per_gather = 0";

const BEGIN: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY";

/// Whether the interval `v` is no duration. Months have no fixed length, and a duration in Go ends after 292 years.
const IS_NO_DURATION: &str = "date_trunc('month', v) <> '0' OR extract(day FROM v) < 0 OR v < date_trunc('day', v) OR v > '106751 days'";

pub(super) struct Postgres {
    server: Box<Server>,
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
        let server = Box::new(Server::new(url, password_file, observer)?);
        let (client, name) = (Rc::new(server.connect_shared().await?), server.to_string());
        let postgres = Self {
            server,
            client,
            schema,
        };
        postgres.begin(BEGIN).await?;
        Ok((postgres, name))
    }

    /// Runs statements that begin a transaction, and sets it up. That takes its snapshot.
    async fn begin(&self, statements: &str) -> Result<(), DataError> {
        self.client
            .batch_execute(&format!("{statements}; {SETTINGS}"))
            .await
            .map_err(failed)?;
        self.server.set_up(&self.client, true).await.map_err(failed)
    }

    pub(super) async fn finish(&self) -> Result<(), DataError> {
        self.client.batch_execute("ROLLBACK").await.map_err(failed)
    }

    pub(super) async fn catalog(&self) -> Result<Catalog, DataError> {
        let row = self
            .client
            .query_typed_one(
                include_str!("catalog.sql"),
                &[(&self.schema, types::Type::TEXT)],
            )
            .await
            .map_err(failed)?;
        serde_json::from_str(row.try_get(0).map_err(failed)?).map_err(|error| {
            DataError::Failed(format!("PostgreSQL's catalog cannot be read: {error}"))
        })
    }

    pub(super) async fn value<T: FromSqlOwned>(&self, query: &str) -> Result<T, DataError> {
        self.client
            .query_typed_one(query, &[])
            .await
            .and_then(|row| row.try_get(0))
            .map_err(failed)
    }

    /// Whether any row of `source` meets the condition.
    async fn any(&self, source: &str, condition: &str) -> Result<bool, DataError> {
        self.value(&format!(
            "SELECT EXISTS (SELECT FROM {source} WHERE {condition})"
        ))
        .await
    }

    pub(super) async fn lacks_decision(
        &self,
        path: &str,
        column: &Column,
    ) -> Result<bool, DataError> {
        // `IS NOT NULL` would miss a composite value with a NULL in it.
        let has_value = format!("num_nonnulls({}) > 0", quoted(&column.name));
        Ok(column.is_pointer
            && column.reading.pointer.is_none()
            && self.any(path, &has_value).await?)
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
            if self.lacks_decision(path, column).await? {
                self.choose_pointer(column, &values).await?;
                let difference = if column.reading.pointer == Some(Pointer::Follow) {
                    (
                        Loss::Other,
                        "the import needs pointer=follow, which puts the content of each large object into its row",
                    )
                } else {
                    (
                        Loss::Data,
                        "the values only point to something in the old database, so the import needs pointer=keep or --ignore",
                    )
                };
                gaps.add(difference.0, difference.1, &place);
            }
            self.check_requested_type(column, &values, &place).await?;
            let (mut ty, difference) = self.item_type(column, &values).await?;
            if ty == Type::Text && difference.is_some() {
                // PostgreSQL compares the values, of which each may have several texts.
                column.collation = Collation::Other;
                let parts = table
                    .indexes
                    .iter_mut()
                    .flat_map(|it| it.columns.iter().zip(&mut it.collations));
                for (_, collation) in
                    parts.filter(|it| *it.0 == column.name && *it.1 == Collation::Exact)
                {
                    *collation = Collation::Other;
                }
            }
            if let Some(difference) = difference {
                let declared = if ty == Type::Text {
                    format!(" ({})", column.declared)
                } else {
                    String::new()
                };
                gaps.add(Loss::Other, difference, format!("{place}{declared}"));
            }
            let misfit = match ty {
                _ if column.requested_type().is_some() => None,
                Type::Date | Type::Timestamp => Some("v < '0001-01-01' OR v >= '10000-01-01'"),
                Type::Decimal(_) => Some("v::numeric = 'NaN'"),
                _ => None,
            };
            if let Some(misfit) = misfit
                && self.any(&values, misfit).await?
            {
                let difference = "the import refuses NaN, infinity and years beyond 1 to 9999; correct them first, or declare text";
                gaps.add(Loss::Other, difference, place);
            }
            // The type of an array says nothing about NULL or dimensions.
            if column.is_array {
                if self.any(&values, "v IS NULL").await? {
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
            if column.declared == "character" {
                // PostgreSQL compares it with a constant without its padding.
                column.collation = Collation::Other;
            }
            column.ty = ty;
            column.needs_zone = column.declared == "timestamp without time zone";
        }
        Ok(())
    }

    /// The number of large objects that no column with `pointer=follow` names.
    pub(super) async fn count_lost_objects(&self, tables: &[Table]) -> Result<i64, DataError> {
        let mut queries = vec!["SELECT oid::text FROM pg_largeobject_metadata".to_owned()];
        for table in tables {
            let followed = table
                .columns
                .iter()
                .filter(|it| it.reading.pointer == Some(Pointer::Follow));
            queries.extend(
                followed.map(|it| format!("SELECT {}::text FROM {}", quoted(&it.name), table.path)),
            );
        }
        self.value(&format!(
            "SELECT count(*) FROM ({}) lost",
            queries.join(" EXCEPT ")
        ))
        .await
    }

    /// Follows the pointers of a column if all of them are large objects.
    async fn choose_pointer(&self, column: &mut Column, values: &str) -> Result<(), DataError> {
        let is_other =
            "v IS NOT NULL AND NOT EXISTS (SELECT FROM pg_largeobject_metadata m WHERE m.oid = v)";
        let follows =
            column.declared == "oid" && !column.is_array && !self.any(values, is_other).await?;
        let (pointer, option) = if follows {
            (Pointer::Follow, "pointer=follow")
        } else {
            (Pointer::Keep, "pointer=keep")
        };
        (column.reading.pointer, column.needed_option) = (Some(pointer), Some(option.into()));
        Ok(())
    }

    /// Fails if `round`, `duration` or `unix-time` is given for a column of words.
    async fn check_requested_type(
        &self,
        column: &Column,
        values: &str,
        place: &str,
    ) -> Result<(), DataError> {
        let is_word = match column.requested_type() {
            Some(Type::Decimal(_) | Type::Duration) if column.declared != "money" => {
                "v::text ~* '[a-df-z]'"
            }
            Some(Type::Date | Type::Timestamp) => "v::text ~* '[a-z]' AND v::text !~ '[0-9]'",
            _ => return Ok(()),
        };
        let query = format!(
            "SELECT array(SELECT DISTINCT v::text FROM {values} WHERE {is_word} LIMIT 100)"
        );
        let words = self.value::<Vec<String>>(&query).await?;
        if words.iter().all(|it| column.reading.is_own_null(it)) {
            return Ok(());
        }
        Err(words_refused(place))
    }

    /// The type of a column or of its array's items, and what the user must know about it.
    async fn item_type(
        &self,
        column: &Column,
        values: &str,
    ) -> Result<(Type, Option<&'static str>), DataError> {
        if let Some(ty) = column.requested_type().or_else(|| scalar(column)) {
            return Ok((ty, None));
        }
        Ok(match &*column.declared {
            "numeric" | "money" => self.decimal(column, values).await?,
            "interval" if self.any(values, IS_NO_DURATION).await? => (
                Type::Text,
                Some(
                    "some intervals have months, a negative part or over 292 years, so all are kept as text",
                ),
            ),
            "interval" => (
                Type::Duration,
                Some(
                    "intervals become durations, which have no months and no sign, and whose days have 24 hours",
                ),
            ),
            "citext" => (Type::Text, Some("text ignores case only in its indexes")),
            _ => (
                Type::Text,
                Some("no type of hostd fits, so the values are kept as text"),
            ),
        })
    }

    /// Takes the declared scale if the values fit it, and otherwise as many decimals as they need.
    async fn decimal(
        &self,
        column: &Column,
        values: &str,
    ) -> Result<(Type, Option<&'static str>), DataError> {
        const FEWER_DIGITS: &str = "the decimal has fewer digits than are declared";
        const FEWER_DECIMALS: &str =
            "the declared scale is too large, so the decimal has that of the present values, or 2";
        const TOO_LONG: &str = "some numbers have over 28 digits or are not finite, so all are kept as text; round=N makes them decimals";
        let declared = match column.digits {
            Some((_, scale)) if !column.digits.is_some_and(is_wide) => {
                return Ok((decimal_of(scale), None));
            }
            Some((_, scale)) => Some(scale.max(0)),
            None if column.declared == "money" => {
                return Ok((
                    decimal_of(self.value("SELECT scale(0::money::numeric)").await?),
                    None,
                ));
            }
            None => None,
        };
        let query = format!(
            "SELECT ARRAY[max(CASE WHEN abs(v) < 1e28 THEN length(ltrim(trunc(abs(v))::text, '0')) ELSE 99 END), max(scale(v)),
                 max(length(rtrim(split_part(v::text, '.', 2), '0')))] FROM {values} WHERE v IS NOT NULL"
        );
        let most: Vec<Option<i32>> = self.value(&query).await?;
        let [whole, written, needed] = [0, 1, 2].map(|at| most[at].unwrap_or(0));
        let scales = match declared {
            // Prices that happen to be whole today will have cents tomorrow.
            Some(scale) => [
                (scale, FEWER_DIGITS),
                (needed.max(scale.min(2)), FEWER_DECIMALS),
                (needed, FEWER_DECIMALS),
            ],
            None => [written, needed, needed].map(|it| (it, SCALE_OF_VALUES)),
        };
        let fitting = scales
            .into_iter()
            .find(|(scale, _)| whole + scale <= i32::from(decimal::DIGITS_MAX));
        Ok(
            fitting.map_or((Type::Text, Some(TOO_LONG)), |(scale, difference)| {
                (decimal_of(scale), Some(difference))
            }),
        )
    }

    /// The locks come before the snapshot, in which a table would look empty after a `TRUNCATE` or a rewrite. They let writers in.
    pub(super) async fn hold(&self, tables: &[&Table]) -> Result<(), DataError> {
        let paths: Vec<_> = tables.iter().map(|it| &*it.path).collect();
        self.begin(&format!(
            "ROLLBACK; {BEGIN}; LOCK {} IN ACCESS SHARE MODE",
            paths.join(", ")
        ))
        .await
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

    /// `source` follows `FROM`.
    pub(super) fn reader(&self, source: String, selected: &[Selected<'_>]) -> Reader {
        let value = |(field, column): &Selected<'_>| {
            let followed = column.filter(|it| it.reading.pointer == Some(Pointer::Follow));
            let content = followed.map(|it| format!("lo_get({}::oid)", quoted(&it.name)));
            (field.clone(), (text_of(*column), content))
        };
        let (fields, values): (Vec<_>, Vec<_>) = selected.iter().map(value).unzip();
        let client = Rc::clone(&self.client);
        Box::new(move |rows| {
            let is_text = |field: &String| {
                rows.columns
                    .iter()
                    .any(|it| it.name == *field && it.ty == Type::Text)
            };
            let values = fields
                .iter()
                .zip(&values)
                .map(|(field, value)| match value {
                    (_, Some(content)) if is_text(field) => {
                        format!("convert_from({content}, 'UTF8')")
                    }
                    (_, Some(content)) => format!("{content}::text"),
                    (text, None) => text.clone(),
                });
            let query = format!(
                "SELECT {} FROM {source}",
                values.collect::<Vec<_>>().join(", ")
            );
            block_in_place(|| Handle::current().block_on(read(&client, &query, &fields, rows)))
        })
    }
}

/// The scale is at most that of a decimal. A negative one rounds to tens or more.
fn decimal_of(scale: i32) -> Type {
    Type::Decimal(scale.try_into().unwrap_or(0))
}

/// Whether a `numeric` with this precision and scale can have values that no decimal holds.
fn is_wide((precision, scale): (i32, i32)) -> bool {
    precision.max(scale) - scale.min(0) > i32::from(decimal::DIGITS_MAX)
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
    let mut found = pin!(
        client
            .query_typed_raw(query, std::iter::empty::<(&str, types::Type)>())
            .await
            .map_err(lost)?
    );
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
        // PgBouncer's answer to `BEGIN` in statement mode.
        Some(error) if *error.code() == SqlState::PROTOCOL_VIOLATION => {
            format!(
                "PostgreSQL: {}; connect directly, or to a pool in transaction or session mode",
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
