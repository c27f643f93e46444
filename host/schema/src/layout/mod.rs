//! Tables, prepared for each read and write: where a row and its index entries are, and which keys a query selects.

mod cursor;
mod selection;
mod table;
#[cfg(test)]
mod tests;
mod types;

pub use cursor::is_cursor;
pub use selection::Selection;
pub use table::{Fields, Layout, Layouts, Order, project};
