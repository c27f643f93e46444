//! Keyspace notifications: tells subscribers what a command did to a key, with the names that Redis has for it
//! (<https://redis.io/docs/latest/develop/use/keyspace-notifications/>).
//!
//! The host shows subscribers each written key as `set`, and each removed one as `del` or `expired`. Once the `setting`
//! selects events, kv publishes a *notice* for each change of a key, and the host sends that instead:
//!
//! | | |
//! |---|---|
//! | topic | `__keyevent@0__:of:` and the key, as far as that is UTF-8 |
//! | payload | the channels (`K`, `E`, both or none) and the database unless it is 0, a space, the event, a space, and the rest of the key |
//!
//! A notice without channels says that the setting selects no event of this change.

mod setting;

use core::cell::Cell;

use hostd_sdk::prelude::*;

pub(crate) use setting::{Setting, Settings};

/// What the topic of a notice begins with.
pub(crate) const TOPIC: &str = "__keyevent@0__:of:";

/// Notices of one command, and their size. This is half of what a command may publish by default, so that events do not
/// make it fail. Subscribers get the host's events for further keys.
const NOTICES_MAX: usize = 5_000;
const NOTICE_BYTES_MAX: usize = 512 << 10;

/// Something that happened to a key.
#[derive(Clone, Copy)]
pub(crate) struct Event {
    /// The letter with which the setting selects it.
    class: u8,
    name: &'static str,
}

impl Event {
    pub(crate) const DEL: Self = Self::generic("del");
    pub(crate) const EXPIRE: Self = Self::generic("expire");
    pub(crate) const EXPIRED: Self = Self::new(b'x', "expired");
    pub(crate) const NEW: Self = Self::new(b'n', "new");
    pub(crate) const PERSIST: Self = Self::generic("persist");
    pub(crate) const SET: Self = Self::string("set");

    const fn new(class: u8, name: &'static str) -> Self {
        Self { class, name }
    }

    pub(crate) const fn generic(name: &'static str) -> Self {
        Self::new(b'g', name)
    }

    pub(crate) const fn string(name: &'static str) -> Self {
        Self::new(b'$', name)
    }

    pub(crate) const fn hash(name: &'static str) -> Self {
        Self::new(b'h', name)
    }

    pub(crate) const fn list(name: &'static str) -> Self {
        Self::new(b'l', name)
    }

    pub(crate) const fn set(name: &'static str) -> Self {
        Self::new(b's', name)
    }

    pub(crate) const fn sorted_set(name: &'static str) -> Self {
        Self::new(b'z', name)
    }

    pub(crate) const fn stream(name: &'static str) -> Self {
        Self::new(b't', name)
    }
}

/// Tells subscribers what happened to a key, if events are selected.
#[inline]
pub(crate) fn notify(ctx: &Context, key: &[u8], events: &[Event]) {
    if let Some(setting) = Setting::present(ctx) {
        publish(ctx, setting, key, events);
    }
}

/// Publishes the notices for one change of a key.
pub(crate) fn publish(ctx: &Context, setting: Setting, key: &[u8], events: &[Event]) {
    let text = key.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    let topic = [TOPIC, text].concat();
    let database = match ctx.databases().selected() {
        0 => String::new(),
        number => number.to_string(),
    };
    let notify = |channels: &str, name: &str| {
        let channels = [channels, &database].concat();
        let rest = &key[text.len()..];
        let payload = [channels.as_bytes(), name.as_bytes(), rest].join(&b' ');
        if may_publish(ctx, topic.len() + payload.len()) {
            ctx.publish(&topic, payload);
        }
    };
    let mut is_published = false;
    for event in events.iter().filter(|event| setting.has(event.class)) {
        notify(setting.channels(), event.name);
        is_published = true;
    }
    if !is_published {
        notify("", "");
    }
}

/// Counts a notice of this size. Returns whether the command is still within its limits.
fn may_publish(ctx: &Context, bytes: usize) -> bool {
    thread_local! {
        /// The time of the last command with notices, their number and their size. No two commands have the same time.
        static USED: Cell<(Time, usize, usize)> = const { Cell::new((Time::EPOCH, 0, 0)) };
    }
    let (count, bytes) = match USED.get() {
        (time, count, used) if time == ctx.now() => (count + 1, used.saturating_add(bytes)),
        _ => (1, bytes),
    };
    USED.set((ctx.now(), count, bytes));
    count <= NOTICES_MAX && bytes <= NOTICE_BYTES_MAX
}
