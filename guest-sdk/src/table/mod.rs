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
//! [`#[derive(Record)]`](derive@crate::Record) explains the attributes. Each write keeps the indexes up to date. When an
//! upgrade adds an index, hostd fills it before the new version takes over.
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

pub(crate) mod key;
mod lookup;
mod page;
mod query;
#[cfg(test)]
mod vectors;
mod write;

use core::fmt;
use core::marker::PhantomData;

pub(crate) use key::KeyText;
pub use key::{KeyField, PrimaryKeyField};
pub use lookup::{Bounds, Fields, Lookup};
pub use page::{Cursor, Page};
pub use query::Query;
use write::Keys;

use crate::schema::{Type, Types};
use crate::state::{Counter, State};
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

    /// The bytes with which the keys of all rows begin.
    #[doc(hidden)]
    const PREFIX: &'static [u8];

    /// How messages show the fields of the primary key.
    #[doc(hidden)]
    const KEY_TEXTS: &'static [key::FieldText] = &[];

    #[doc(hidden)]
    fn write_primary_key(&self, out: &mut Vec<u8>);

    /// Appends the prefix and the fields of one of [`TableInfo::indexes`]. Returns whether no field is absent.
    #[doc(hidden)]
    fn write_index_key(&self, index: usize, out: &mut Vec<u8>) -> bool;
}

/// A table that is in the plugin's schema. `#[plugin(tables = […])]` implements it.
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

/// A table, for the code that all types of rows share.
struct AnyTable {
    name: &'static str,
    indexes: &'static [IndexInfo],
    key_texts: &'static [key::FieldText],
}

impl AnyTable {
    fn of<R: Row>() -> &'static Self {
        const {
            &Self {
                name: R::TABLE.name,
                indexes: R::TABLE.indexes,
                key_texts: R::KEY_TEXTS,
            }
        }
    }

    /// The part of a row's key after the tag, the table's name and the two bytes that end it.
    fn primary_key<'key>(&self, row_key: &'key [u8]) -> &'key [u8] {
        &row_key[1 + self.name.len() + 2..]
    }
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
    prefix: [u8; 5],
    types: PhantomData<fn() -> (R, F)>,
}

impl<R, F> Index<R, F> {
    #[doc(hidden)]
    pub const fn new(prefix: [u8; 5]) -> Self {
        Self {
            prefix,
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
        write!(f, "Index({})", self.prefix.escape_ascii())
    }
}

/// A table, from [`Context::table`] or [`View::table`]. [`Lookup`] lists the forms in which it takes keys.
///
/// A write that fails changes nothing, so a command can handle the error and go on.
///
/// # Panics
/// If a stored row cannot be read as an `R`.
pub struct Table<'ctx, R, A = ReadWrite> {
    state: State<'ctx, A>,
    rows: PhantomData<fn() -> R>,
}

impl<R: Row, A> fmt::Debug for Table<'_, R, A> {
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

impl<R: Row, A: Access> Table<'_, R, A> {
    fn new() -> Self {
        Self {
            state: State::new(),
            rows: PhantomData,
        }
    }

    fn key(key: &impl Lookup<R::Key>) -> Vec<u8> {
        let mut bytes = begin_key(R::PREFIX);
        key.write_lookup(&mut bytes);
        bytes
    }

    fn read(&self, key: &[u8]) -> Option<R> {
        self.state.get(key).map(|row| decode_row(key, &row))
    }

    /// The row with this primary key: `get(5)`, `get(&name)`, `get(("row-a", 7))`.
    pub fn get(&self, key: impl Lookup<R::Key>) -> Option<R> {
        self.read(&Self::key(&key))
    }

    /// Whether there is a row with this primary key.
    pub fn contains(&self, key: impl Lookup<R::Key>) -> bool {
        self.state.contains(Self::key(&key))
    }

    /// The rows in the order of their primary keys.
    pub fn all(&self) -> Query<R, R::KeyFields> {
        Query::new(R::PREFIX, false)
    }

    /// The rows in the order of an index. Rows with equal values come in the order of their primary keys.
    pub fn index<F>(&self, index: Index<R, F>) -> Query<R, F> {
        Query::new(&index.prefix, true)
    }
}

impl<R: Row> Table<'_, R, ReadWrite> {
    /// Adds a row. Fails with the code `duplicate` if another row has its primary key, or its values in a unique index.
    pub fn insert(&self, row: &R) -> Result<()> {
        let keys = Keys::of(row);
        write::check_free(AnyTable::of::<R>(), &keys.row)?;
        write::store(AnyTable::of::<R>(), None, &keys, &row.to_bytes())
    }

    /// Adds a row, or replaces the one with its primary key. Fails with the code `duplicate` if another row has its
    /// values in a unique index. In a table without indexes it reads nothing.
    pub fn put(&self, row: &R) -> Result<()> {
        let keys = Keys::of(row);
        let old = if R::TABLE.indexes.is_empty() {
            None
        } else {
            self.stored_keys(&keys.row)
        };
        write::store(AnyTable::of::<R>(), old.as_ref(), &keys, &row.to_bytes())
    }

    /// Changes the row with this primary key, and returns it as it is then. If `change` sets another primary key, the
    /// row moves there.
    ///
    /// Fails with `not_found` if there is no such row, and with `duplicate` as [`Table::insert`] does.
    pub fn update(&self, key: impl Lookup<R::Key>, change: impl FnOnce(&mut R)) -> Result<R> {
        let key = Self::key(&key);
        let mut row = self
            .read(&key)
            .ok_or_else(|| missing(AnyTable::of::<R>(), &key))?;
        let mut old = Some(Keys::of(&row));
        let writes = write::writes();
        change(&mut row);
        if write::writes() != writes {
            // `change` may have written this very row, and with it other index entries.
            old = self.stored_keys(&key);
        }
        let keys = Keys::of(&row);
        if old.is_none() {
            write::check_free(AnyTable::of::<R>(), &keys.row)?;
        }
        write::store(AnyTable::of::<R>(), old.as_ref(), &keys, &row.to_bytes())?;
        Ok(row)
    }

    /// Removes the row with this primary key, and returns it.
    pub fn delete(&self, key: impl Lookup<R::Key>) -> Option<R> {
        let row = self.read(&Self::key(&key))?;
        write::remove(&Keys::of(&row));
        Some(row)
    }

    /// Takes the next number of the table's sequence: 1, 2, 3 and so on. No number comes twice, also after rows are
    /// deleted. The sequence does not know of keys that the plugin chooses in another way.
    pub fn next_id(&self) -> u64 {
        Counter::<ReadWrite>::sequence(R::TABLE.name).add(1) as u64
    }

    fn stored_keys(&self, key: &[u8]) -> Option<Keys> {
        self.read(key).map(|row| Keys::of(&row))
    }
}

/// A prefix with room for a usual key, so that adding one rarely allocates again.
fn begin_key(prefix: &[u8]) -> Vec<u8> {
    let mut key = Vec::with_capacity(prefix.len() + 48);
    key.extend_from_slice(prefix);
    key
}

/// The key of a row in the state.
pub(crate) fn row_key<R: Row>(row: &R) -> Vec<u8> {
    let mut key = begin_key(R::PREFIX);
    row.write_primary_key(&mut key);
    key
}

fn decode_row<R: Row>(key: &[u8], row: &[u8]) -> R {
    R::decode(row)
        .unwrap_or_else(|| unreadable(AnyTable::of::<R>(), key, "does not have the table's type"))
}

#[cold]
fn unreadable(table: &AnyTable, key: &[u8], problem: &str) -> ! {
    let key = KeyText(table.primary_key(key), table.key_texts);
    panic!("the row '{key}' of the table '{}' {problem}", table.name);
}

#[cold]
fn missing(table: &AnyTable, key: &[u8]) -> Rejection {
    let key = KeyText(table.primary_key(key), table.key_texts);
    Rejection::not_found(format!("the table '{}' has no row '{key}'", table.name))
}
