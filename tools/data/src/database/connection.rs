//! An open database of either kind.

use std::fmt;
use std::path::{Path, PathBuf};

use super::catalog::{Catalog, Column, Selected, Table};
use super::design::Design;
use super::postgres::Postgres;
use super::sqlite::Sqlite;
use crate::files::load::Reader;
use crate::files::read;
use crate::{DataError, Observer};

/// Where a database is.
pub struct Location {
    /// The path of an SQLite file, or a URL of PostgreSQL, which may contain a password.
    pub address: PathBuf,
    /// The schema in PostgreSQL, unless it is the first of the search path.
    pub schema: Option<String>,
    /// The file with the password for PostgreSQL.
    pub password_file: Option<PathBuf>,
}

/// A connection that only reads. It displays no password.
pub struct Database {
    name: String,
    engine: Engine,
}

enum Engine {
    Sqlite(Sqlite),
    Postgres(Postgres),
}

/// Whether an address names a server of PostgreSQL.
pub fn is_url(address: &Path) -> bool {
    let address = address.to_string_lossy();
    address.starts_with("postgres://") || address.starts_with("postgresql://")
}

impl Database {
    /// Opens the file, or connects to the server.
    pub async fn open(
        location: Location,
        observer: &'static dyn Observer,
    ) -> Result<Self, DataError> {
        let Location {
            address,
            schema,
            password_file,
        } = location;
        let name = address.to_string_lossy().into_owned();
        if is_url(&address) {
            let (postgres, name) =
                Box::pin(Postgres::connect(&name, schema, password_file, observer)).await?;
            return Ok(Self {
                name,
                engine: Engine::Postgres(postgres),
            });
        }
        if !address.is_file() {
            // The address is not shown, because a mistyped URL has its password too.
            return Err(DataError::Usage(
                "there is no such file; a database is FILE.sqlite or postgres://USER@HOST/DATABASE"
                    .into(),
            ));
        }
        if schema.is_some() || password_file.is_some() {
            return Err(DataError::Usage(
                "--schema and --password-file are only for PostgreSQL".into(),
            ));
        }
        Ok(Self {
            name,
            engine: Engine::Sqlite(Sqlite::open(&address)?),
        })
    }

    /// The tables of a plugin that can hold this database. It reads the values of columns whose declaration leaves their type open.
    ///
    /// The options for single columns in `reading` name a `TABLE.COLUMN`.
    pub async fn design(
        &self,
        reading: &read::Options,
        observer: &dyn Observer,
    ) -> Result<Design, DataError> {
        let progress = observer.start("reading the catalog");
        let mut catalog = self.catalog().await?;
        catalog.set_options(reading)?;
        for table in &mut catalog.tables {
            progress.set(&format!("choosing the types of {}", table.name));
            match &self.engine {
                Engine::Sqlite(it) => it.choose_types(table, &mut catalog.gaps)?,
                Engine::Postgres(it) => it.choose_types(table, &mut catalog.gaps).await?,
            }
            for column in &table.columns {
                let mut options = column
                    .reading
                    .per_column
                    .iter()
                    .filter(|it| it.name != "pointer");
                options
                    .try_for_each(|it| it.check(&column.ty))
                    .map_err(DataError::Usage)?;
            }
        }
        self.note_lost_objects(&mut catalog).await?;
        self.finish().await?;
        Ok(Design::of(catalog))
    }

    /// Adds a gap for the large objects that the options of the columns leave out.
    pub(super) async fn note_lost_objects(&self, catalog: &mut Catalog) -> Result<(), DataError> {
        if let Engine::Postgres(it) = &self.engine
            && let count @ 1.. = it.count_lost_objects(&catalog.tables).await?
        {
            let difference = "large objects that no column with pointer=follow names are left out";
            catalog.gaps.add(
                super::Loss::Data,
                difference,
                format!("{count} in the database"),
            );
        }
        Ok(())
    }

    /// Ends the transaction.
    pub(super) async fn finish(&self) -> Result<(), DataError> {
        match &self.engine {
            Engine::Sqlite(it) => it.finish(),
            Engine::Postgres(it) => it.finish().await,
        }
    }

    /// The number of rows that a plain query of a table finds. With `is_only`, those of its child tables do not count.
    pub(super) async fn count(&self, table: &Table, is_only: bool) -> Result<u64, DataError> {
        let query = format!("SELECT count(*) FROM {}", table.source(is_only));
        let count = match &self.engine {
            Engine::Sqlite(it) => it.count(&query)?,
            Engine::Postgres(it) => it.value::<i64>(&query).await?,
        };
        Ok(count.unsigned_abs())
    }

    /// Whether a column has values that point elsewhere, and no option says what becomes of them.
    pub(super) async fn lacks_decision(
        &self,
        table: &Table,
        column: &Column,
    ) -> Result<bool, DataError> {
        match &self.engine {
            Engine::Sqlite(_) => Ok(false),
            Engine::Postgres(it) => it.lacks_decision(&table.path, column).await,
        }
    }

    pub(super) async fn catalog(&self) -> Result<Catalog, DataError> {
        let (catalog, advice) = match &self.engine {
            Engine::Sqlite(it) => (it.catalog()?, ""),
            Engine::Postgres(it) => (
                it.catalog().await?,
                " in this schema; name another with --schema",
            ),
        };
        if catalog.tables.is_empty() {
            return Err(DataError::Usage(format!("{self} has no tables{advice}")));
        }
        Ok(catalog)
    }

    /// From here on, all reads of these tables see one state.
    pub(super) async fn hold(&self, tables: &[&Table]) -> Result<(), DataError> {
        match &self.engine {
            // Its transaction is open already.
            Engine::Sqlite(_) => Ok(()),
            Engine::Postgres(it) => it.hold(tables).await,
        }
    }

    /// The last id that a table has given out, also to a row that is gone.
    pub(super) async fn last_id(
        &self,
        table: &Table,
        selected: &[Selected<'_>],
    ) -> Result<Option<i64>, DataError> {
        match &self.engine {
            Engine::Sqlite(it) => it.last_id(table),
            Engine::Postgres(it) => it.last_id(selected).await,
        }
    }

    pub(super) fn reader(&self, table: &Table, selected: &[Selected<'_>], is_only: bool) -> Reader {
        match &self.engine {
            Engine::Sqlite(it) => it.reader(table, selected),
            Engine::Postgres(it) => it.reader(table.source(is_only), selected),
        }
    }
}

impl fmt::Display for Database {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.name)
    }
}
