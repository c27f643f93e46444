//! What an operator should do after each kind of fault in a node's files. It must not know how the kinds are told apart.

/// Bytes were read, and are not those that were written.
pub const DAMAGE: &str = "Start this node again with --recover to copy the data from the other members. Without them, \
     restore a snapshot";

/// The operating system has refused a read or a write. The data may well be good.
pub const IO_ERROR: &str = "Check the disk and the access to it, then start this node again";

/// Rows make no sense, in a file that was just verified. A bug would do that on every node, so `--recover` keeps the data.
pub const UNCONFIRMED: &str = "The file's checksums are right, so this may be a bug in hostd: please report it. If the \
     other members work, move this node's directory away, and start it with --recover and --join";
