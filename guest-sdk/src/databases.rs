//! Databases: several states of one plugin, from which clients choose.

use core::marker::PhantomData;

use crate::bindings::hostd::plugin::databases;
use crate::state::read_cache;
use crate::{Access, ReadWrite};

/// The databases of a plugin with `#[plugin(databases = N)]`, from [`Context::databases`](crate::Context::databases) or
/// [`View::databases`](crate::View::databases).
///
/// Each database has a state and timers of its own. A command works on the one that its client has chosen, and a timer's
/// handler on that of its timer, so most commands need not know about databases. A number that the plugin does not have
/// ends the command with a trap.
#[derive(Clone, Debug)]
pub struct Databases<'ctx, A = ReadWrite>(PhantomData<&'ctx A>);

impl<A: Access> Databases<'_, A> {
    pub(crate) fn new() -> Self {
        Self(PhantomData)
    }

    /// The number of the database on which the command works.
    pub fn selected(&self) -> u32 {
        databases::selected()
    }

    /// Works on another database for the rest of this command. So do maps, timers and iterators that were made before.
    pub fn select(&self, number: u32) {
        read_cache::clear();
        databases::select(number);
    }

    /// Does some work on another database, and returns to the present one.
    pub fn within<T>(&self, number: u32, work: impl FnOnce() -> T) -> T {
        let before = self.selected();
        if before == number {
            return work();
        }
        self.select(number);
        let result = work();
        self.select(before);
        result
    }
}

impl Databases<'_, ReadWrite> {
    /// Removes the state and the timers of the selected database. The fuel of a command is enough for any size: of more than
    /// 20 000 keys, the host frees the space in the background, and their watchers have to start again.
    pub fn clear(&self) {
        read_cache::clear();
        databases::clear();
    }

    /// Exchanges two databases, at a cost that does not depend on their sizes. Their watchers have to start again.
    pub fn swap(&self, one: u32, other: u32) {
        read_cache::clear();
        databases::swap(one, other);
    }
}
