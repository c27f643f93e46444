//! Answers [questions about the past](hostd_protocol::past), in the same way for a node's own log and for an archive.
//! It must not know which of them it reads, except in `node`.
//!
//! | file | its job |
//! |---|---|
//! | `source` | what both have: checkpoints, and entries after them |
//! | `inquiry` | what all questions need: periods, secrets, notes, and the replay of an interval |
//! | `rows` | what a command wrote, as changed fields |
//! | `filter`, `log` | the commands of the log |
//! | `versions` | the versions of a row |
//! | `effects` | the stored rows that a command has changed, for an undo |
//! | `answer` | chooses among these, and reads the state of a moment |
//! | `cursor` | replays command by command, for dry runs and blame |
//! | `node` | a node's log as a source |
//!
//! A state is named by its *end*: the index of the first entry that it lacks. An *interval* has the entries from one
//! checkpoint to the next.

pub(crate) mod answer;
pub(crate) mod cursor;
pub(crate) mod effects;
pub(crate) mod filter;
pub(crate) mod inquiry;
pub(crate) mod log;
pub(crate) mod node;
pub(crate) mod rows;
pub(crate) mod source;
pub(crate) mod versions;
