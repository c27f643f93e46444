//! What a store is told about its disk.

use std::io;

use redb::{Builder, Database, DatabaseError};

/// How a state is kept on disk. None of it changes an outcome.
#[non_exhaustive]
pub struct StoreOptions {
    /// A file up to this length is verified when it is opened; by default any. In a longer one, each block is verified
    /// when it is read.
    pub verify_bytes_max: u64,
    /// The unit of the sizes of partitions and of steps, 1 MiB by default. With less, tests see a small state behave as a
    /// large one does.
    pub unit_bytes: u64,
    /// Without it, the file does not shrink while it is open.
    pub file: Option<Box<dyn StateFile>>,
    /// Whether a file that is mostly free space is compacted when it is opened, even if the disk has space.
    pub compacts: bool,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self {
            verify_bytes_max: u64::MAX,
            unit_bytes: 1 << 20,
            file: None,
            compacts: false,
        }
    }
}

/// The state's file in its file system.
pub trait StateFile: Send {
    /// The space that it takes.
    fn disk_bytes(&self) -> io::Result<u64>;

    /// The free space of its disk.
    fn free_bytes(&self) -> io::Result<u64>;

    /// Whether its disk has so little free space that writes of clients may be refused.
    fn is_almost_full(&self) -> bool {
        false
    }

    /// How many of its bytes before an offset take no space yet, because the file is sparse.
    fn hole_bytes(&self, _end: u64) -> io::Result<u64> {
        Ok(0)
    }

    /// Makes an empty database beside it.
    fn create_copy(&self, builder: &Builder) -> Result<Database, DatabaseError>;

    /// Gives the copy the file's name, atomically, and returns when that is durable.
    fn replace_by_copy(&self) -> io::Result<()>;

    /// Removes the copy, if there is one.
    fn remove_copy(&self) -> io::Result<()>;
}
