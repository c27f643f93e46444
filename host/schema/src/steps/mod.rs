//! Named steps of migrations.

mod document;
pub mod generate;
mod recorded;

pub use document::{
    Direction, FUNCTION_CALL, Lookup, STEPS_SECTION, Step, StepFunction, TableAction, TableChange,
};
pub use recorded::own_type_name;
