//! Runs the code of plugins.
//!
//! A command goes in, with the rows that it sees. Its outcome, its writes and its fuel come out. The state does not
//! change here.
//!
//! | file | what it does |
//! |---|---|
//! | `compile`, `inspect`, `probe`, `problems` | make a [`Plugin`] of a component, or say what is wrong with it |
//! | `compiler`, `compile_cost`, `instance_size`, `features` | validate a component and make machine code of it, in a child process |
//! | `parts`, `shapes` | what follows from its declarations: what watchers see, and how it stores rows |
//! | `meter` | counts fuel and stack by hostd's own rules |
//! | `compat` | what only old logs and installed plugins need |
//! | `engine`, `config`, `code`, `compiled`, `code_cache`, `incremental` | wasmtime with the settings that all nodes share, and compiled code |
//! | `instance`, `shared_buffer` | call a plugin, and pass small data through its memory |
//! | `reset` | puts an instance back after each call |
//! | `nested`, `target` | runs a command of another plugin inside the running one |
//! | `instances`, `instance_pool` | where commands and queries get instances; idle ones for the next query |
//! | `slots`, `address_space` | how many instances there can be, and which of them get a slot first |
//! | `host` | what one command works on, and its fuel |
//! | `imports`, `wasi` | the functions that a plugin can call; those of `data` and `time` are in these folders |
//! | `extensions` | the imports and exports that the features above the kernel add |
//! | `errors`, `source_lines` | tells rejections from faults; where in its source a plugin has stopped |
//!
//! It must not know: the log, sessions, access rules, which plugins a cluster has.

mod address_space;
mod code;
mod code_cache;
mod compat;
mod compile;
mod compile_cost;
mod compiled;
mod compiler;
mod config;
mod engine;
pub mod errors;
mod extensions;
mod features;
pub mod host;
mod imports;
mod incremental;
mod inspect;
mod instance;
mod instance_pool;
mod instance_size;
mod instances;
mod meter;
mod nested;
pub mod output;
mod parts;
mod plugin;
mod probe;
mod problems;
mod random;
pub(crate) mod read_memory;
mod reply;
mod reset;
mod shapes;
pub(crate) mod shared_buffer;
mod slots;
mod source_lines;
mod target;
pub mod types;
mod unsupported;
mod usage_metrics;
mod wasi;

pub use compile::is_name;
pub use compiler::serve_as_compiler;
pub use engine::Engine;
pub(crate) use errors::out_of_fuel;
pub use extensions::Extensions;
pub use extensions::{Handler, Import, Keeper, RunCheck};
pub(crate) use host::Attachment;
pub use host::Event;
pub use host::{CommandTime, Published, Task, TimeUse};
pub use inspect::Diagnosis;
pub(crate) use instance::GuestPair;
pub use instance::{Finished, Instance};
pub use instance_pool::InstancePool;
pub(crate) use instances::LogInstances;
pub use instances::{Blueprint, Instances, QueryInstances};
pub use nested::CALL_DEPTH_MAX;
pub(crate) use nested::Writer;
pub use nested::{Callee, Caller, Directory, Nesting, Traced};
pub(crate) use output::{CALLED_AT, MessageKind, Run};
pub use output::{Message, Messages, end_run, is_failure};
pub(crate) use parts::Parts;
pub use plugin::Plugin;
pub use problems::{CompileError, DescriptionProblem, PluginError};
pub use random::Generator;
pub use reply::{ReplyBudget, busy};
pub(crate) use shapes::Shape;
pub(crate) use slots::Purpose;
pub use target::Named;
pub(crate) use usage_metrics::Sample;
pub use usage_metrics::UsageMetrics;
pub use usage_metrics::{CommandUsage, Counters};
