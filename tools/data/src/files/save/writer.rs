//! Turns the stored rows of one table into lines of CSV or JSON, or into rows of SQLite.

use std::fmt::Write as _;
use std::io::{self, Write as _};

use hostd_schema::{Cell, Column, Fields, Layout, Type};
use rusqlite::{Connection, Statement, types::Null};

use crate::files::csv;
use crate::quoted;

pub(in crate::files) struct Writer<'a> {
    layout: &'a Layout,
    columns: Vec<&'a Column>,
    fields: Fields,
    text: String,
    /// Whether text in CSV that looks like a formula gets an apostrophe.
    pub(in crate::files) apostrophes: bool,
}

impl<'a> Writer<'a> {
    pub(in crate::files) fn new(layout: &'a Layout, columns: &'a [Column], secrets: bool) -> Self {
        Self {
            layout,
            columns: columns
                .iter()
                .filter(|it| secrets || !it.is_secret)
                .collect(),
            fields: Fields::default(),
            text: String::new(),
            apostrophes: true,
        }
    }

    pub(in crate::files) fn csv_header(&self, out: &mut Vec<u8>) {
        let names: Vec<_> = self.columns.iter().map(|it| Cell::Text(&it.name)).collect();
        csv::push_row(out, &names, self.apostrophes);
    }

    pub(in crate::files) fn csv(&mut self, row: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
        let apostrophes = self.apostrophes;
        self.each_cell(row, |number, _, cell, _| {
            csv::push_cell(out, number, &cell, apostrophes);
            Ok(())
        })?;
        out.write_all(b"\n")
    }

    pub(in crate::files) fn jsonl(&mut self, row: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
        self.each_cell(row, |number, column, cell, _| {
            out.push(if number == 0 { b'{' } else { b',' });
            serde_json::to_writer(&mut *out, &column.name)?;
            out.push(b':');
            Ok(serde_json::to_writer(&mut *out, &column.json(cell))?)
        })?;
        out.write_all(b"}\n")
    }

    /// Creates the table, and returns the statement for [`Self::sqlite`].
    pub(in crate::files) fn create<'c>(
        &self,
        database: &'c Connection,
    ) -> io::Result<Statement<'c>> {
        let table = self.layout.table();
        let declare = |it: &&Column| format!("{}{}", quoted(&it.name), declared(&it.ty));
        let columns: Vec<_> = self.columns.iter().map(declare).collect();
        let key: Vec<_> = table.key.iter().map(|name| quoted(name)).collect();
        let (name, values) = (quoted(&table.name), vec!["?"; columns.len()].join(", "));
        let (columns, key) = (columns.join(", "), key.join(", "));
        database
            .execute_batch(&format!(
                "CREATE TABLE {name} ({columns}, PRIMARY KEY ({key}))"
            ))
            .and_then(|()| database.prepare(&format!("INSERT INTO {name} VALUES ({values})")))
            .map_err(io::Error::other)
    }

    pub(in crate::files) fn sqlite(
        &mut self,
        row: &[u8],
        insert: &mut Statement<'_>,
    ) -> io::Result<()> {
        self.each_cell(row, |number, _, cell, text| {
            let mut bind =
                |value: &dyn rusqlite::ToSql| insert.raw_bind_parameter(number + 1, value);
            let bound = match cell {
                Cell::Absent => bind(&Null),
                Cell::Bool(value) => bind(&value),
                Cell::Integer(value) if i64::try_from(value).is_ok() => bind(&(value as i64)),
                // SQLite would store NaN as NULL.
                Cell::Float(value) if !value.is_nan() => bind(&value),
                Cell::Bytes(bytes) => bind(&bytes),
                _ => bind(&shown(&cell, text)),
            };
            bound.map_err(io::Error::other)
        })?;
        insert.raw_execute().map(drop).map_err(io::Error::other)
    }

    fn each_cell(
        &mut self,
        row: &[u8],
        mut visit: impl FnMut(usize, &Column, Cell<'_>, &mut String) -> io::Result<()>,
    ) -> io::Result<()> {
        self.layout
            .split(row, &mut self.fields)
            .map_err(io::Error::other)?;
        for (number, column) in self.columns.iter().enumerate() {
            let cell = column.cell(self.fields.get(row, column.number)).map_err(|invalid| {
                let mut key = Vec::new();
                // A key that is damaged too is shown as far as it can be read.
                let _ = self.layout.push_primary_key((row, &self.fields), &mut key);
                let (key, table) = (self.layout.key_text(&key), &self.layout.table().name);
                io::Error::other(format!(
                    "the row '{key}' of {table} cannot be read: {invalid}; repair it with `hostctl table put`"
                ))
            })?;
            visit(number, column, cell, &mut self.text)?;
        }
        Ok(())
    }
}

fn shown<'t>(cell: &Cell<'_>, text: &'t mut String) -> &'t str {
    text.clear();
    // Writing to a string cannot fail.
    let _ = write!(text, "{cell}");
    text
}

fn declared(ty: &Type) -> &'static str {
    match ty {
        // With a declared type, SQLite would round a large `u64` and drop the sign of -0.
        Type::U64 | Type::F32 | Type::F64 => "",
        _ if *ty == Type::Bool || ty.integers().is_some() => " INTEGER",
        Type::Bytes | Type::FixedBytes(_) => " BLOB",
        _ => " TEXT",
    }
}
