//! Tables, prepared for each read and write: where a row and its index entries are, and which keys a query selects.

mod conditions;
pub(crate) mod cursor;
mod links;
mod selection;
mod table;
#[cfg(test)]
mod tests;
mod totals;
mod types;

pub use cursor::is_cursor;
pub use links::{End, Link};
pub use selection::{Covering, Groups, Selection};
pub use table::{Fields, Layout, Layouts, Order, project};
pub use totals::{TOTALS_TAG, Total};
