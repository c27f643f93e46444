//! Tables: records with a primary key and indexes, which hostd can read too.
//!
//! ```
//! use hostd_sdk::prelude::*;
//! use hostd_sdk::table::{Cursor, Page};
//!
//! #[derive(Record)]
//! #[table(name = "orders")]
//! #[index(by_customer = (customer, created), unique(by_ticket = ticket))]
//! struct Order {
//!     #[key]
//!     id: u64,
//!     customer: String,
//!     created: hostd_sdk::Timestamp,
//!     ticket: Option<i64>,
//! }
//!
//! struct Shop;
//!
//! #[plugin(tables = [Order])]
//! impl Shop {
//!     /// Places an order.
//!     #[write]
//!     fn order(ctx: &Context, customer: String) -> Result<u64> {
//!         let orders = ctx.table::<Order>();
//!         let id = orders.next_id();
//!         orders.insert(&Order { id, customer, created: ctx.timestamp(), ticket: None })?;
//!         Ok(id)
//!     }
//!
//!     /// Gives an order a ticket that no other order has.
//!     #[write]
//!     fn issue(ctx: &Context, id: u64, ticket: i64) -> Result<Order> {
//!         ctx.table::<Order>().update(id, |order| order.ticket = Some(ticket))
//!     }
//!
//!     /// Lists a customer's orders, newest first.
//!     #[read]
//!     fn orders(view: &View, customer: String, after: Option<Cursor>) -> Page<Order> {
//!         let by_customer = view.table::<Order>().index(Order::BY_CUSTOMER);
//!         by_customer.eq(&customer).reverse().page(after, 20)
//!     }
//! }
//! # fn main() {}
//! ```
//!
//! [`#[derive(Record)]`](derive@crate::Record) explains the attributes. hostd keeps the indexes up to date. When an
//! upgrade adds an index, it fills it before the new version takes over.
//!
//! A table that `#[plugin(tables = […])]` does not list cannot be used:
//!
//! ```compile_fail,E0277
//! # use hostd_sdk::prelude::*;
//! #[derive(Record)]
//! struct Seat { #[key] number: u32 }
//!
//! fn is_taken(view: &View) -> bool {
//!     view.table::<Seat>().contains(7)
//! }
//! ```
//!
//! The same holds for a query:
//!
//! ```compile_fail,E0277
//! # use hostd_sdk::prelude::*;
//! #[query("select number from seats limit 20")]
//! fn first_seats(view: &View) -> Vec<u32>;
//! ```
//!
//! A read command cannot write:
//!
//! ```compile_fail,E0599
//! # use hostd_sdk::prelude::*;
//! # #[derive(Record)]
//! # struct Seat { #[key] number: u32 }
//! # impl hostd_sdk::table::Declared for Seat {}
//! fn free(view: &View) {
//!     view.table::<Seat>().delete(7);
//! }
//! ```
//!
//! A lookup must have the type of its field:
//!
//! ```compile_fail,E0277
//! # use hostd_sdk::prelude::*;
//! # #[derive(Record)]
//! # struct Seat { #[key] number: u32 }
//! # impl hostd_sdk::table::Declared for Seat {}
//! fn seats(view: &View) -> usize {
//!     view.table::<Seat>().all().eq("seven").count()
//! }
//! ```

pub(crate) mod buffer;
pub(crate) mod key;
mod lookup;
mod page;
mod query;
mod select;
mod sum;
#[cfg(test)]
mod vectors;

use core::fmt;
use core::marker::PhantomData;

use buffer::{Buffer, Packed};
pub use key::{IndexField, KeyField, ListItem, ListOf, PrimaryKeyField};
pub use lookup::{Bounds, Fields, HasList, Lookup};
pub use page::{Cursor, Page};
pub use query::Query;
pub use select::{Column, Projection};
pub use sum::Summable;

use crate::bindings::hostd::plugin::tables::{self, WriteMode};
use crate::schema::{Type, Types};
use crate::state::read_cache;
use crate::{Access, Context, ReadOnly, ReadWrite, Rejection, Result, Value, View};

/// The row of a table: a struct with [`#[derive(Record)]`](derive@crate::Record) and a field with `#[key]`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a table",
    note = "a table is a struct with #[derive(Record)] and at least one field with #[key]"
)]
pub trait Row: Value {
    /// What the schema says about the table.
    const TABLE: TableInfo;
    /// The primary key: the type of its field, or a tuple if it has several.
    type Key;
    /// The types of the primary key's fields: see [`Fields`].
    type KeyFields;

    // The underscores keep these apart from the items of a plugin's own traits.

    /// A struct with a [`Column`] for each field.
    #[doc(hidden)]
    type __Columns;

    /// The hash of the table's name.
    #[doc(hidden)]
    const __ID: u32;

    /// Checks the fields of its key and indexes that have a hand-written [`KeyField`].
    #[doc(hidden)]
    fn __check_keys(&self);
}

/// A table that is in the plugin's schema. `#[plugin(tables = […])]` implements it. Do not implement it by hand: hostd
/// knows only the listed tables, with the keys and indexes of the listed types.
#[diagnostic::on_unimplemented(
    message = "the plugin does not list the table `{Self}`",
    note = "add it: #[plugin(tables = [{Self}])]"
)]
pub trait Declared: Row {}

/// What the schema says about a table.
#[derive(Clone, Copy, Debug)]
pub struct TableInfo {
    /// Its rows are stored under this name.
    pub name: &'static str,
    /// The fields of the primary key.
    pub key: &'static [&'static str],
    /// Its secondary indexes.
    pub indexes: &'static [IndexInfo],
    /// Whether clients may watch and read its rows without being admins.
    pub watchable: bool,
    /// The type of its rows.
    pub row: fn(&mut Types) -> Type,
}

/// What the schema says about an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexInfo {
    /// For people. Renaming an index does not change its entries.
    pub name: &'static str,
    /// The fields by which it is sorted.
    pub fields: &'static [&'static str],
    /// Whether two rows may not have the same values.
    pub unique: bool,
}

/// An index of the table `R` over fields of the types `F`, for [`Table::index`]. `#[index(by_customer = …)]` makes the
/// constant `R::BY_CUSTOMER`.
pub struct Index<R, F> {
    number: u32,
    types: PhantomData<fn() -> (R, F)>,
}

impl<R, F> Index<R, F> {
    #[doc(hidden)]
    pub const fn new(number: u32) -> Self {
        Self {
            number,
            types: PhantomData,
        }
    }
}

impl<R, F> Clone for Index<R, F> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<R, F> Copy for Index<R, F> {}

impl<R, F> fmt::Debug for Index<R, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Index({})", self.number)
    }
}

/// A table, from [`Context::table`] or [`View::table`]. [`Lookup`] lists the forms in which it takes keys.
///
/// A write that fails changes nothing, so a command can handle the error and go on.
///
/// # Panics
/// If a stored row cannot be read as an `R`.
pub struct Table<'ctx, R, A = ReadWrite, S = R> {
    access: PhantomData<&'ctx A>,
    rows: PhantomData<fn() -> (R, S)>,
}

impl<R: Row, A, S> fmt::Debug for Table<'_, R, A, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Table({})", R::TABLE.name)
    }
}

impl View {
    /// A [table](crate::table), to read it.
    pub fn table<R: Declared>(&self) -> Table<'_, R, ReadOnly> {
        Table::new()
    }
}

impl Context {
    /// A [table](crate::table), to read and write it.
    pub fn table<R: Declared>(&self) -> Table<'_, R> {
        Table::new()
    }
}

impl<'ctx, R: Row, A: Access, S: Projection> Table<'ctx, R, A, S> {
    fn new() -> Self {
        Self {
            access: PhantomData,
            rows: PhantomData,
        }
    }

    fn key(key: &impl Lookup<R::Key>) -> Buffer {
        Buffer::of(|out| key.write_lookup(out))
    }

    fn read(key: &[u8]) -> Option<S::Output> {
        let row = buffer::read(R::__ID, key, S::__TAGS.as_flattened())?;
        Some(decode_row::<R, S>(Some(key), &row))
    }

    /// The same table, whose reads fetch only one field or a tuple of fields: `select(|order| order.total).get(5)`. The
    /// closure only names them, and never runs.
    pub fn select<C: Projection>(
        &self,
        _fields: fn(R::__Columns) -> C,
    ) -> Table<'ctx, R, ReadOnly, C> {
        Table::new()
    }

    /// The row with this primary key: `get(5)`, `get(&name)`, `get(("row-a", 7))`.
    pub fn get(&self, key: impl Lookup<R::Key>) -> Option<S::Output> {
        Self::read(&Self::key(&key))
    }

    /// The row for each of these primary keys, in one call to the host.
    pub fn get_many(
        &self,
        keys: impl IntoIterator<Item: Lookup<R::Key>>,
    ) -> Vec<Option<S::Output>> {
        let mut packed = Buffer::new();
        for key in keys {
            packed.extend_from_slice(&[0; 4]);
            let start = packed.len();
            key.write_lookup(&mut packed);
            let length = (packed.len() - start) as u32;
            packed[start - 4..start].copy_from_slice(&length.to_le_bytes());
        }
        let rows = buffer::get_many(R::__ID, &packed, S::__TAGS.as_flattened());
        let pairs = Packed(&packed).zip(Packed::of(rows.as_ref()));
        pairs
            .map(|(key, row)| Some(decode_row::<R, S>(key, row?)))
            .collect()
    }

    /// Whether there is a row with this primary key.
    pub fn contains(&self, key: impl Lookup<R::Key>) -> bool {
        tables::contains(R::__ID, &Self::key(&key))
    }

    /// The rows in the order of their primary keys.
    pub fn all(&self) -> Query<R, R::KeyFields, S> {
        Query::new(0)
    }

    /// The rows in the order of an index. Rows with equal values come in the order of their primary keys.
    pub fn index<F>(&self, index: Index<R, F>) -> Query<R, F, S> {
        Query::new(index.number)
    }
}

impl<R: Row> Table<'_, R, ReadWrite> {
    /// Adds a row. Fails with the code `duplicate` if another row has its primary key, or its values in a unique index.
    pub fn insert(&self, row: &R) -> Result<()> {
        write(R::__ID, WriteMode::Insert, &[], &encode_row(row))
    }

    /// Adds a row, or replaces the one with its primary key. Fails with the code `duplicate` if another row has its
    /// values in a unique index. In a table without indexes it reads nothing.
    pub fn put(&self, row: &R) -> Result<()> {
        write(R::__ID, WriteMode::Put, &[], &encode_row(row))
    }

    /// Changes the row with this primary key, and returns it as it is then. If `change` sets another primary key, the
    /// row moves there.
    ///
    /// Fails with `not_found` if there is no such row, and with `duplicate` as [`Table::insert`] does.
    ///
    /// # Panics
    /// If `change` also writes this row through the table, because that write would be lost.
    pub fn update(&self, key: impl Lookup<R::Key>, change: impl FnOnce(&mut R)) -> Result<R> {
        let key = Self::key(&key);
        let old = stored(R::__ID, &key).ok_or_else(|| missing(R::__ID, R::TABLE.name, &key))?;
        let (mut row, before) = (decode_row::<R, R>(Some(&key), &old), writes(R::__ID));
        change(&mut row);
        let new = encode_row(&row);
        if writes(R::__ID) != before {
            check_unwritten((R::__ID, R::TABLE.name), &key, [&old, &new]);
        }
        write(R::__ID, WriteMode::Replace, &key, &new)?;
        Ok(row)
    }

    /// Removes the row with this primary key, and returns it.
    pub fn delete(&self, key: impl Lookup<R::Key>) -> Option<R> {
        let key = Self::key(&key);
        note_write(R::__ID);
        let row = buffer::delete(R::__ID, &key)?;
        Some(decode_row::<R, R>(Some(&key), &row))
    }

    /// Takes the next number of the table's sequence: 1, 2, 3 and so on. No number comes twice, also after rows are
    /// deleted. If the primary key is one integer, it skips the keys of existing rows.
    pub fn next_id(&self) -> u64 {
        read_cache::clear();
        tables::next_id(R::__ID)
    }
}

thread_local! {
    /// Counts the writes to tables, by the last bits of their ids.
    static WRITES: [core::cell::Cell<u32>; 16] = const { [const { core::cell::Cell::new(0) }; 16] };
}

/// A number that changes with each write to a table.
#[inline]
fn writes(table: u32) -> u32 {
    WRITES.with(|all| all[table as usize % all.len()].get())
}

fn note_write(table: u32) {
    // A plugin can also read its rows as plain keys.
    read_cache::clear();
    WRITES.with(|all| all[table as usize % all.len()].update(|it| it.wrapping_add(1)));
}

/// A copy of a row's bytes, which later calls of the host leave as it is.
fn stored(table: u32, key: &[u8]) -> Option<Buffer> {
    Some(match buffer::read(table, key, &[])? {
        buffer::Received::Own(row) => row,
        shared @ buffer::Received::Shared(..) => Buffer::of(|out| out.extend_from_slice(&shared)),
    })
}

/// Panics if the stored row is neither what `update` has read nor what it is about to write.
#[cold]
fn check_unwritten((table, name): (u32, &str), key: &[u8], known: [&[u8]; 2]) {
    assert!(
        stored(table, key).is_some_and(|row| known.contains(&&row[..])),
        "the function of `update` has written the row '{}' of the table '{name}' itself, and that write would be lost; \
         make one write after the other",
        tables::key_text(table, key)
    );
}

fn write(table: u32, mode: WriteMode, key: &[u8], row: &[u8]) -> Result<()> {
    let duplicate = buffer::write(table, mode, key, row);
    note_write(table);
    duplicate.map_or(Ok(()), |message| Err(Rejection::new("duplicate", message)))
}

fn encode_row<R: Row>(row: &R) -> Buffer {
    row.__check_keys();
    Buffer::of(|out| row.encode(out))
}

pub(crate) fn decode_row<R: Row, S: Projection>(key: Option<&[u8]>, row: &[u8]) -> S::Output {
    S::__decode_selected(row).unwrap_or_else(|| unreadable(R::__ID, R::TABLE.name, key))
}

#[cold]
fn unreadable(table: u32, name: &str, key: Option<&[u8]>) -> ! {
    let row = key.map(|key| format!("the row '{}'", tables::key_text(table, key)));
    let row = row.as_deref().unwrap_or("a row");
    panic!("{row} of the table '{name}' does not have the table's type");
}

#[cold]
fn missing(table: u32, name: &str, key: &[u8]) -> Rejection {
    let key = tables::key_text(table, key);
    Rejection::not_found(format!("the table '{name}' has no row '{key}'"))
}
