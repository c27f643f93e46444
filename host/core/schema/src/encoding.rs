//! The parts of the value and key encodings, for code that reads rows without making JSON of them.

use crate::{Dates, Invalid, Type, scalar};

pub use crate::case::fold as fold_case;
pub use crate::value::{begin_child, end_child, hash, integer_of, split_child, tag};

/// The key encoding.
pub mod key {
    pub use crate::key::{
        FALSE, NONE, TRUE, UUID, beginning_with, fold, part_bytes, push_bytes, push_float,
        push_integer, push_text, take_integer, take_string,
    };
}

/// The text of cursors.
pub mod cursor {
    pub use crate::layout::cursor::{MALFORMED, ends, of_query, position_in_query};
}

/// The value encoding of a scalar of a resolved type, from the text that an argument has.
pub fn parse_scalar(ty: &Type, text: &str) -> Result<Vec<u8>, Invalid> {
    let mut bytes = Vec::new();
    scalar::parse(ty, text.as_bytes(), Dates::default())?.encode(&mut bytes);
    Ok(bytes)
}
