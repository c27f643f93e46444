//! Queries that a plugin declares in SQL, and their results.

use core::cell::OnceCell;
use core::ops::Deref;

use crate::bindings::hostd::plugin::queries;
use crate::encoded_reply::{Tally, write_bytes};
use crate::schema::{Field, Type, Types};
use crate::table::{Page, TableInfo};
use crate::value::parts::{fnv, other_fields};
use crate::{IntoReply, ReplyBuffer, Result, Value};

/// What the schema says about a query.
#[doc(hidden)]
#[derive(Debug)]
pub struct QueryInfo {
    pub name: &'static str,
    pub sql: &'static str,
    pub arguments: fn(&mut Types) -> Vec<Field>,
    pub row: fn(&mut Types) -> Type,
    pub returns: &'static str,
    pub scans: &'static [TableInfo],
}

/// What a function with [`#[query]`](macro@crate::query) can return: a `Vec` of rows, an `Option` of one, a [`Page`], or
/// [`Encoded`] rows.
#[diagnostic::on_unimplemented(
    message = "a query returns `Vec<Row>`, `Option<Row>`, `Page<Row>` or `Encoded<…>`, and not `{Self}`"
)]
pub trait QueryResult: Sized {
    #[doc(hidden)]
    const RETURNS: &'static str;
    #[doc(hidden)]
    fn row_type(types: &mut Types) -> Type;
    #[doc(hidden)]
    fn from_encoded(bytes: Vec<u8>) -> Self;
}

/// A query that is in the plugin's schema. `#[plugin(queries = […])]` implements it.
#[diagnostic::on_unimplemented(
    message = "the plugin does not list the query `{Self}`",
    note = "add it: #[plugin(queries = [{Self}])]"
)]
pub trait DeclaredQuery {}

/// Runs the query with this name, for the record of its arguments.
#[inline]
pub fn run_query<Q: DeclaredQuery, R: QueryResult>(name: &'static str, arguments: &[u8]) -> R {
    R::from_encoded(queries::run(fnv(name.as_bytes()), arguments))
}

const CHECKED: &str = "hostd has checked the query's type";

impl<T: Value> QueryResult for Vec<T> {
    const RETURNS: &'static str = "rows";

    fn row_type(types: &mut Types) -> Type {
        let row = T::value_type(types);
        assert!(
            row != Type::U8,
            "`Vec<u8>` is bytes, and no list of rows; let the query return `Vec<u16>`"
        );
        row
    }

    fn from_encoded(bytes: Vec<u8>) -> Self {
        T::decode_list(&bytes).expect(CHECKED)
    }
}

impl<T: Value> QueryResult for Option<T> {
    const RETURNS: &'static str = "one";

    fn row_type(types: &mut Types) -> Type {
        T::value_type(types)
    }

    fn from_encoded(bytes: Vec<u8>) -> Self {
        bytes.get(1..).map(|row| T::decode(row).expect(CHECKED))
    }
}

impl<T: Value> QueryResult for Page<T> {
    const RETURNS: &'static str = "page";

    fn row_type(types: &mut Types) -> Type {
        Vec::<T>::row_type(types)
    }

    fn from_encoded(bytes: Vec<u8>) -> Self {
        const TAGS: [u32; 2] = [fnv(b"rows") & 0x00ff_ffff, fnv(b"next") & 0x00ff_ffff];
        let [rows, next] = other_fields(&bytes, &TAGS, [None; 2]).expect(CHECKED);
        Self {
            rows: rows.and_then(T::decode_list).expect(CHECKED),
            next: Value::decode_field(next).expect(CHECKED),
        }
    }
}

/// The rows or the page of a query, as hostd has encoded them. They go into a reply as they are, and are decoded only if the command
/// looks at them.
#[derive(Clone, Debug)]
pub struct Encoded<R> {
    bytes: Vec<u8>,
    decoded: OnceCell<R>,
}

impl<R: QueryResult> Encoded<R> {
    /// The decoded result.
    pub fn into_inner(self) -> R {
        self.decoded
            .into_inner()
            .unwrap_or_else(|| R::from_encoded(self.bytes))
    }
}

impl<R: QueryResult> Deref for Encoded<R> {
    type Target = R;

    fn deref(&self) -> &R {
        self.decoded
            .get_or_init(|| R::from_encoded(self.bytes.clone()))
    }
}

impl<R: QueryResult> QueryResult for Encoded<R> {
    // A field leaves out an absent value, so the bytes of an option would not fit there.
    const RETURNS: &'static str = {
        assert!(
            !matches!(R::RETURNS.as_bytes(), b"one"),
            "`Encoded` is for a `Vec` or a `Page`; return the `Option` itself"
        );
        R::RETURNS
    };

    fn row_type(types: &mut Types) -> Type {
        R::row_type(types)
    }

    fn from_encoded(bytes: Vec<u8>) -> Self {
        Self {
            bytes,
            decoded: OnceCell::new(),
        }
    }
}

impl<R: QueryResult + IntoReply> IntoReply for Encoded<R> {
    fn into_reply(self, out: &mut ReplyBuffer) -> Result<()> {
        self.into_inner().into_reply(out)
    }

    fn reply_type(types: &mut Types) -> Type {
        R::reply_type(types)
    }

    fn __tally_reply(&self, tally: &mut Tally) {
        tally.encoded(self.bytes.len());
    }

    fn __encode_reply(&self, tag: Option<u32>, out: &mut Vec<u8>) {
        write_bytes(&self.bytes, tag, out);
    }
}
