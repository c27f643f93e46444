//! Answers [questions about the past](hostd_protocol::past), in the same way for a node's own log and for an archive.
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
//! | `cursor` | replays command by command, for the next three |
//! | `dry_run`, `blame`, `ownership` | another version on a long period; the call that broke an invariant; those that broke ownership checks |
//! | `node`, `archive` | the two sources |
//!
//! A state is named by its *end*: the index of the first entry that it lacks. An *interval* has the entries from one
//! checkpoint to the next.

mod answer;
mod archive;
mod blame;
mod cursor;
mod dry_run;
mod effects;
mod filter;
mod inquiry;
mod log;
mod node;
mod ownership;
mod rows;
mod source;
mod versions;

pub use self::{
    archive::ArchivedPast,
    blame::{Blame, BlameQuery, Cause},
    cursor::Covered,
    dry_run::ArchivedTrial,
    node::NodePast,
    ownership::{OwnershipBlame, OwnershipQuery},
};
