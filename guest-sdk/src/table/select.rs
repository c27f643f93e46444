//! Which fields of a row are fetched.

use core::marker::PhantomData;

use super::Row;
use crate::Value;
use crate::value::parts::{other_fields, take_field};

/// Stands for a field of the type `T` in the closure of [`Table::select`](super::Table::select).
#[derive(Debug)]
pub struct Column<T, const TAG: u32>(PhantomData<fn() -> T>);

/// What a read fetches: a whole row, a [`Column`], or a tuple of up to 12 columns.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be selected",
    note = "name a field or a tuple of fields, as in `select(|order| (order.id, order.total))`, and compute with `map`"
)]
pub trait Projection {
    /// The row, the field's value, or a tuple of values.
    type Output;

    // Every row has these items. The underscores keep them apart from those of a plugin's own traits.

    /// The tags of the fields; none for all.
    #[doc(hidden)]
    const __TAGS: &'static [[u8; 3]];

    #[doc(hidden)]
    fn __decode_selected(record: &[u8]) -> Option<Self::Output>;
}

#[diagnostic::do_not_recommend]
impl<R: Row> Projection for R {
    type Output = R;
    const __TAGS: &'static [[u8; 3]] = &[];

    #[inline]
    fn __decode_selected(record: &[u8]) -> Option<R> {
        R::decode(record)
    }
}

/// Implements [`Projection`] for these columns, and for each shorter list.
macro_rules! columns {
    () => {};
    (@rest $_type:ident $_tag:ident $($rest:tt)*) => { columns!($($rest)*); };
    ($($type:ident $tag:ident)*) => {
        #[allow(unused_parens, clippy::needless_question_mark, reason = "one column is not a tuple")]
        impl<$($type: Value, const $tag: u32),*> Projection for ($(Column<$type, $tag>),*) {
            type Output = ($($type),*);
            const __TAGS: &'static [[u8; 3]] = &[$([$tag as u8, ($tag >> 8) as u8, ($tag >> 16) as u8]),*];

            fn __decode_selected(mut record: &[u8]) -> Option<Self::Output> {
                let found = [$(take_field(&mut record, $tag)),*];
                let mut found = other_fields(record, &[$($tag),*], found)?.into_iter();
                Some(($($type::decode_field(found.next()?)?),*))
            }
        }

        columns!(@rest $($type $tag)*);
    };
}

columns!(A TA B TB C TC D TD E TE F TF G TG H TH I TI J TJ K TK L TL);
