//! Timers, which call the plugin at a later time.

use core::marker::PhantomData;
use core::time::Duration;

use crate::bindings::hostd::plugin::timer;
use crate::{Access, ReadWrite, Time};

/// A timer by its id, from [`Context::timer`](crate::Context::timer) or
/// [`View::timer`](crate::View::timer).
///
/// Timers are state: they survive restarts, and a command that is rejected sets none. Waiting costs nothing: when the
/// timer is due, the cluster logs one entry, and every replica calls the method with `#[wake]`.
///
/// If that method fails, the host keeps the timer as failed, and [`Timer::due`] is `None`. It runs again when an
/// operator retries it or another version of the plugin takes over, unless it was set or cancelled meanwhile.
#[derive(Clone, Debug)]
pub struct Timer<'ctx, Id, A = ReadWrite> {
    id: Id,
    access: PhantomData<&'ctx A>,
}

impl<Id: AsRef<[u8]>, A: Access> Timer<'_, Id, A> {
    pub(crate) fn new(id: Id) -> Self {
        Self {
            id,
            access: PhantomData,
        }
    }

    /// The time at which the timer is due, if it is set.
    pub fn due(&self) -> Option<Time> {
        timer::get(self.id.as_ref()).map(Time::from_nanos)
    }
}

impl<Id: AsRef<[u8]>> Timer<'_, Id, ReadWrite> {
    /// Calls the method with `#[wake]` at `time` or soon after, never earlier. A timer that is set already moves to
    /// this time. A time that is not in the future counts as the next nanosecond.
    pub fn set(&self, time: Time) {
        timer::set(self.id.as_ref(), time.as_nanos());
    }

    /// Calls the method with `#[wake]` once `delay` has passed.
    pub fn set_after(&self, delay: Duration) {
        self.set(Time::now() + delay);
    }

    /// Cancels the timer, if it is set.
    pub fn cancel(&self) {
        timer::cancel(self.id.as_ref());
    }
}
