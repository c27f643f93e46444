//! What the data tools ask about the rows of tables. It must not know the types of rows.

pub mod bulk;
pub mod feed;
pub mod read;
pub mod sizes;
pub mod write;
