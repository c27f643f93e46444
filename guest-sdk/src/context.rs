//! The first parameter of a command: [`View`] to read the state, [`Context`] to read and write it.

use core::marker::PhantomData;
use core::ops::Deref;
use core::time::Duration;

use crate::bindings::hostd::plugin::{caller, claims, deadlines};
use crate::clock::OUT_OF_RANGE;
use crate::state::{Cell, Counter, List, Map, State, StateKey, StateValue};
use crate::value::Value;
use crate::{Databases, Random, ReadOnly, Time, Timer, Topic, TopicKind, events};

/// The state that a read command sees, and its time. Neither changes while the command runs.
///
/// Writing through it does not compile:
///
/// ```compile_fail,E0599
/// # use hostd_sdk::prelude::*;
/// fn take(view: &View) -> i64 {
///     view.counter("next").add(1)
/// }
/// ```
#[derive(Debug)]
pub struct View {
    /// The command's time, once it was asked for. It does not change while the command runs.
    now: core::cell::Cell<Option<Time>>,
    /// What to add to a time for its date. It does not change while the command runs.
    date_offset: core::cell::Cell<Option<i64>>,
    /// Only the SDK makes views, one for each command.
    private: PhantomData<*const ()>,
}

/// A write command's context: everything that a [`View`] has, and methods to change the state, set timers and publish
/// events.
///
/// All of a command's changes take effect together once it returns, or none of them when it is
/// rejected or panics. Reads see the command's own changes.
///
/// A function that takes a `&View` also takes a `&Context`, so reads and writes can share it.
#[derive(Debug)]
pub struct Context(View);

impl View {
    pub(crate) fn new() -> Self {
        Self {
            now: core::cell::Cell::new(None),
            date_offset: core::cell::Cell::new(None),
            private: PhantomData,
        }
    }

    /// The command's time: equal on every replica, later than that of every command before it.
    ///
    /// A read sees the time at which it began. If nothing was written for a while and the reply depends on the time, the
    /// read takes as long as a write. To check a deadline, use [`View::is_past`], which avoids that in most cases.
    pub fn now(&self) -> Time {
        self.now.get().unwrap_or_else(|| {
            let now = Time::now();
            self.now.set(Some(now));
            now
        })
    }

    /// Whether a deadline has passed.
    pub fn is_past(&self, time: Time) -> bool {
        // Most deadlines are far enough away that the exact time does not matter.
        time <= Time::latest() && time <= self.now()
    }

    /// Whether it is `time` or later. A live query that asks this runs again at `time`. After [`View::now`] or
    /// [`View::is_past`] it runs again each second.
    pub fn has_passed(&self, time: Time) -> bool {
        deadlines::has_passed(time.as_nanos())
    }

    /// The date of a time, as the time since the Unix epoch in UTC.
    pub fn date(&self, time: Time) -> Duration {
        time.date(self.date_offset())
    }

    /// The time that has a date, given as the time since the Unix epoch in UTC.
    ///
    /// # Panics
    /// Outside the clock's range, which is the years 1970 to 2554.
    pub fn time_of(&self, date: Duration) -> Time {
        self.checked_time_of(date).expect(OUT_OF_RANGE)
    }

    /// As [`View::time_of`], but `None` outside the clock's range.
    pub fn checked_time_of(&self, date: Duration) -> Option<Time> {
        Time::of_date(date, self.date_offset())
    }

    pub(crate) fn date_offset(&self) -> i64 {
        self.date_offset.get().unwrap_or_else(|| {
            let offset = Time::date_offset();
            self.date_offset.set(Some(offset));
            offset
        })
    }

    /// Who calls, as access rules name it: the name in the client's certificate, the user that it logged in as, or
    /// `jwt:SUBJECT` for an end user. It is empty for a timer and in a migration.
    pub fn caller(&self) -> String {
        caller::identity()
    }

    /// The subject of the end user who calls, as its token names it. `None` for any other caller, also for a plugin that an
    /// end user has called.
    pub fn subject(&self) -> Option<String> {
        self.caller().strip_prefix("jwt:").map(str::to_owned)
    }

    /// A claim of the end user who calls, if its token has the claim and the operator lists it with `--jwt-claim`. A string
    /// comes as it is, and any other value as JSON, such as `true` or `["staff"]`.
    pub fn claim(&self, name: &str) -> Option<String> {
        claims::claim(name)
    }

    /// The plugin's databases, to read another one.
    pub fn databases(&self) -> Databases<'_, ReadOnly> {
        Databases::new()
    }

    /// The command's random numbers.
    pub fn random(&self) -> Random<'_> {
        Random::new()
    }

    /// A whole number that starts at 0.
    pub fn counter(&self, name: impl AsRef<[u8]>) -> Counter<'_, ReadOnly> {
        Counter::new(name.as_ref())
    }

    /// A single value.
    pub fn cell<T: StateValue>(&self, name: impl AsRef<[u8]>) -> Cell<'_, T, ReadOnly> {
        Cell::new(name.as_ref())
    }

    /// A map, sorted by key.
    pub fn map<K: StateKey, V: StateValue>(
        &self,
        name: impl AsRef<[u8]>,
    ) -> Map<'_, K, V, ReadOnly> {
        Map::new(name.as_ref())
    }

    /// A list of values.
    pub fn list<T: StateValue>(&self, name: impl AsRef<[u8]>) -> List<'_, T, ReadOnly> {
        List::new(name.as_ref())
    }

    /// The ordered map of bytes in which all the others are stored.
    pub fn state(&self) -> State<'_, ReadOnly> {
        State::new()
    }

    /// A timer, to read when it is due.
    pub fn timer<Id: AsRef<[u8]>>(&self, id: Id) -> Timer<'_, Id, ReadOnly> {
        Timer::new(id)
    }
}

impl Context {
    pub(crate) fn new() -> Self {
        Self(View::new())
    }

    /// A whole number that starts at 0.
    pub fn counter(&self, name: impl AsRef<[u8]>) -> Counter<'_> {
        Counter::new(name.as_ref())
    }

    /// A single value.
    pub fn cell<T: StateValue>(&self, name: impl AsRef<[u8]>) -> Cell<'_, T> {
        Cell::new(name.as_ref())
    }

    /// A map, sorted by key.
    pub fn map<K: StateKey, V: StateValue>(&self, name: impl AsRef<[u8]>) -> Map<'_, K, V> {
        Map::new(name.as_ref())
    }

    /// A list of values.
    pub fn list<T: StateValue>(&self, name: impl AsRef<[u8]>) -> List<'_, T> {
        List::new(name.as_ref())
    }

    /// The ordered map of bytes in which all the others are stored.
    pub fn state(&self) -> State<'_> {
        State::new()
    }

    /// A timer, to set or cancel. The method with `#[wake]` gets its id.
    pub fn timer<Id: AsRef<[u8]>>(&self, id: Id) -> Timer<'_, Id> {
        Timer::new(id)
    }

    /// The plugin's databases, to work on another one, or to empty or exchange them.
    pub fn databases(&self) -> Databases<'_> {
        Databases::new()
    }

    /// A topic whose events have a type. `#[plugin(topics = [sold: Sale])]` makes the constant `Self::SOLD` for it.
    pub fn topic<T: Value>(&self, kind: TopicKind<T>) -> Topic<'_, T> {
        Topic::new(kind)
    }

    /// Publishes an event to the subscribers of `topic`. They get it once the command has taken effect, and not at
    /// all if it is rejected.
    pub fn publish(&self, topic: &str, payload: impl AsRef<[u8]>) {
        events::publish(topic, payload.as_ref());
    }
}

impl Deref for Context {
    type Target = View;

    fn deref(&self) -> &View {
        &self.0
    }
}
