//! Moves pending entries to another consumer: `XCLAIM` and `XAUTOCLAIM`.

use hostd_sdk::prelude::*;

use super::entries::{Entries, Entry, Fields, READ_AT_ONCE, shown};
use super::groups::GroupChanges;
use super::ids::Id;
use super::options::Words;
use super::pending::Pending;
use super::{errors, integer};
use crate::expiry::deadline_at;
use crate::store::Elements;

/// How many pending entries `XAUTOCLAIM` looks at for each that it may return, and how many at most.
const ATTEMPTS: u64 = 10;
const ATTEMPTS_MAX: u64 = 5_000;

/// Entries that were claimed, or only their IDs.
#[derive(IntoReply)]
pub(super) enum Claimed {
    Entries(Vec<Entry>),
    Ids(Vec<String>),
}

/// How to claim entries.
pub(super) struct Terms {
    pub(super) consumer: Vec<u8>,
    /// Entries that were delivered less than this ago stay where they are.
    pub(super) min_idle_millis: i64,
    /// The time of delivery that is noted.
    pub(super) delivered: Time,
    /// The number of deliveries that is noted. Otherwise it rises by one, unless only IDs are returned.
    pub(super) deliveries: Option<i64>,
    /// `FORCE`: claim also entries that are not pending.
    pub(super) force: bool,
    /// `JUSTID`: return only IDs.
    pub(super) only_ids: bool,
}

/// The options of `XCLAIM` after the IDs.
pub(super) struct Options {
    pub(super) delivered: Time,
    pub(super) deliveries: Option<i64>,
    pub(super) force: bool,
    pub(super) only_ids: bool,
    /// `LASTID`: the group has read at least up to here.
    pub(super) last: Id,
}

impl Options {
    /// Reads the IDs and the options behind them.
    pub(super) fn parse(ctx: &Context, mut words: Words) -> Result<(Vec<Id>, Self)> {
        let mut ids = Vec::new();
        while let Some(id) = words.as_slice().first().and_then(|id| Id::parse(id).ok()) {
            ids.push(id);
            words.next();
        }
        let mut options = Self {
            delivered: ctx.now(),
            deliveries: None,
            force: false,
            only_ids: false,
            last: Id::ZERO,
        };
        while let Some(word) = words.next() {
            let is = |option: &str| word.eq_ignore_ascii_case(option.as_bytes());
            let has_value = words.len() > 0;
            let invalid = |_| {
                let option = String::from_utf8_lossy(&word).to_ascii_uppercase();
                errors::invalid_argument_of_claim(&format!("{option} option"), "XCLAIM")
            };
            if is("FORCE") {
                options.force = true;
            } else if is("JUSTID") {
                options.only_ids = true;
            } else if is("IDLE") && has_value {
                let idle = integer(words.next()).map_err(invalid)?;
                options.delivered = time_before(ctx, idle);
            } else if is("TIME") && has_value {
                let date = integer(words.next()).map_err(invalid)?;
                options.delivered = time_at(ctx, date);
            } else if is("RETRYCOUNT") && has_value {
                let deliveries = integer(words.next()).map_err(invalid)?;
                options.deliveries = (deliveries >= 0).then_some(deliveries);
            } else if is("LASTID") && has_value {
                options.last = Id::parse(&words.next().unwrap_or_default())?;
            } else {
                return Err(errors::unknown_option_of_claim(&word));
            }
        }
        Ok((ids, options))
    }
}

/// The time so many milliseconds ago; now if there is no such time. Clients may have computed it with a wrong clock.
fn time_before(ctx: &Context, idle_millis: i64) -> Time {
    let now = ctx.now();
    match u64::try_from(idle_millis) {
        Ok(idle) if idle <= now.as_millis() => now - Duration::from_millis(idle),
        _ => now,
    }
}

/// The time with this date in milliseconds; now if it has not come yet.
fn time_at(ctx: &Context, date_millis: i64) -> Time {
    let now = ctx.now();
    match u64::try_from(date_millis) {
        Ok(date) => deadline_at(ctx, Duration::from_millis(date)).min(now),
        Err(_) => now,
    }
}

/// Moves entries of a group to a consumer.
pub(super) struct Claim<'a> {
    ctx: &'a Context,
    entries: Entries,
    changes: GroupChanges<'a>,
    terms: Terms,
    /// The stored name of the consumer, once it has claimed an entry.
    consumer: Option<Vec<u8>>,
    claimed: Vec<(Id, Fields)>,
}

impl<'a> Claim<'a> {
    pub(super) fn new(
        ctx: &'a Context,
        stream: &Elements,
        changes: GroupChanges<'a>,
        terms: Terms,
    ) -> Self {
        Self {
            ctx,
            entries: Entries::of(stream),
            changes,
            terms,
            consumer: None,
            claimed: Vec::new(),
        }
    }

    /// Claims the entries with these IDs.
    pub(super) fn claim(mut self, ids: &[Id]) -> Claimed {
        let mut pending = self.changes.pending.get_many(self.ctx, ids);
        let entries = self.fields(ids);
        for (id, fields) in ids.iter().zip(entries) {
            // An ID may come twice.
            let old = pending.remove(id);
            if let Some(new) = self.claim_one(*id, fields, old) {
                pending.insert(*id, new);
            }
        }
        self.finish()
    }

    /// Claims pending entries from an ID on, and removes those from the group that are no longer in the stream; at most
    /// `count` of both. Returns where to go on, or zero at the end, and the IDs of the removed ones.
    pub(super) fn claim_from(mut self, start: Id, count: u64) -> (String, Claimed, Vec<String>) {
        let mut next = Some(start);
        let mut left = count;
        let mut attempts = count.saturating_mul(ATTEMPTS).min(ATTEMPTS_MAX);
        let mut deleted = Vec::new();
        while let Some(start) = next
            && left > 0
            && attempts > 0
        {
            let length = left.min(attempts).min(READ_AT_ONCE as u64);
            // One more, to know where to go on.
            let limit = Some(length as u32 + 1);
            let pending = self.changes.pending.read(self.ctx, start..=Id::MAX, limit);
            let mut pending: Vec<_> = pending.collect();
            next = pending.get(length as usize).map(|(id, _)| *id);
            pending.truncate(length as usize);
            attempts -= pending.len() as u64;

            let ids: Vec<_> = pending.iter().map(|(id, _)| *id).collect();
            let entries = self.fields(&ids);
            let claimed_before = self.claimed.len();
            let deleted_before = deleted.len();
            for ((id, old), fields) in pending.into_iter().zip(entries) {
                if fields.is_none() {
                    deleted.push(id.to_text());
                }
                self.claim_one(id, fields, Some(old));
            }
            left -= (self.claimed.len() - claimed_before + deleted.len() - deleted_before) as u64;
        }
        (next.unwrap_or(Id::ZERO).to_text(), self.finish(), deleted)
    }

    /// The fields of entries, or empty ones if the reply has only IDs; `None` for entries that do not exist.
    fn fields(&self, ids: &[Id]) -> Vec<Option<Fields>> {
        if !self.terms.only_ids {
            return self.entries.get_many(self.ctx, ids);
        }
        let empty = |id: &Id| self.entries.has(self.ctx, *id).then(Fields::new);
        ids.iter().map(empty).collect()
    }

    /// Claims an entry if the terms allow it. Returns what is pending then.
    fn claim_one(
        &mut self,
        id: Id,
        fields: Option<Fields>,
        old: Option<Pending>,
    ) -> Option<Pending> {
        let Some(fields) = fields else {
            if let Some(old) = old {
                self.changes.take(id, &old);
            }
            return None;
        };
        let terms = &self.terms;
        let is_free = match &old {
            Some(old) => old.idle_millis(self.ctx.now()) >= terms.min_idle_millis,
            None => terms.force,
        };
        if !is_free {
            return old;
        }
        let deliveries = old.as_ref().map_or(1, |old| old.deliveries);
        let see = || self.changes.see(&terms.consumer).into_owned();
        let new = Pending {
            consumer: self.consumer.get_or_insert_with(see).clone(),
            delivered: terms.delivered,
            deliveries: terms
                .deliveries
                .unwrap_or(deliveries + i64::from(!terms.only_ids)),
        };
        self.changes.give(id, old.as_ref(), &new);
        self.claimed.push((id, fields));
        Some(new)
    }

    fn finish(self) -> Claimed {
        self.changes.write();
        if self.terms.only_ids {
            let ids = self.claimed.iter().map(|(id, _)| id.to_text());
            return Claimed::Ids(ids.collect());
        }
        Claimed::Entries(shown(self.claimed))
    }
}
