//! Locks of the recipe `lock`: each holder gets a larger token than those before, and no client gets a lock before its
//! holder's time has ended.
//!
//! All times are those of the cluster's clock.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use hostd_client::Reply;
use hostd_history::tickets;

use super::expiry::{MS, now};
use super::{Boxed, CallResult, Shared, User, Workload, history, lock, record};
use crate::world::World;

const LOCKS: [&str; 2] = ["printer", "scanner"];

#[derive(Default)]
pub(super) struct Locks {
    /// The locks that clients got, with their tokens.
    taken: Shared<&'static str, i64>,
    /// By lock and token.
    holders: Mutex<BTreeMap<(&'static str, i64), Holder>>,
    /// By client: the lock that it considers its own.
    held: Mutex<BTreeMap<u64, (&'static str, i64)>>,
    nonsense: Mutex<Option<String>>,
}

/// The times of a holder, in nanoseconds of the cluster's clock.
struct Holder {
    /// A time at which the client certainly had the lock, if one is known.
    had_it_at: Option<i64>,
    /// The earliest moment at which its time can have ended.
    until: i64,
    /// Whether it may have released the lock earlier.
    gave_back: bool,
}

impl Locks {
    /// Gets a lock, unless another client has it. If there is no answer, the call is repeated with the same idempotency
    /// key.
    async fn take(&self, user: &mut User) -> Option<()> {
        let name = *user.chance.pick(&LOCKS)?;
        let time_ms = user.chance.within(20..=2_000);
        let before = now(user).await?;
        let number = lock(&self.taken).invoke(user.number, name);
        let key = format!("lock-{}-{}", user.number, user.done);
        let mut answer = CallResult::Unknown;
        for _ in 0..3 {
            let arguments = [name, &format!("{time_ms}ms")];
            answer = user.call("lock.lock", &arguments, Some(key.clone())).await;
            if !matches!(answer, CallResult::Unknown) {
                break;
            }
        }
        let mut token = None;
        let recorded = record(&self.taken, number, answer, |reply| {
            if let Reply::Integer(given) = reply {
                token = Some(given);
            }
            token
        });
        if let Err(text) = recorded {
            lock(&self.nonsense).get_or_insert(text);
        }
        let token = token?;
        let holder = Holder {
            had_it_at: now(user).await,
            until: before + time_ms as i64 * MS,
            gave_back: false,
        };
        lock(&self.holders).insert((name, token), holder);
        lock(&self.held).insert(user.number, (name, token));
        Some(())
    }

    /// Extends the lock, or finds out that it is lost.
    async fn renew(&self, user: &mut User, held: (&'static str, i64)) -> Option<()> {
        let time_ms = user.chance.within(20..=2_000);
        let until = now(user).await? + time_ms as i64 * MS;
        let arguments = [held.0, &held.1.to_string(), &format!("{time_ms}ms")];
        let answer = user.call("lock.renew", &arguments, None).await;
        let mut holders = lock(&self.holders);
        let holder = holders.get_mut(&held)?;
        match answer {
            CallResult::Reply(_) => holder.until = until,
            // The new deadline may be earlier than the old one.
            CallResult::Unknown => holder.until = holder.until.min(until),
            CallResult::Refused => {}
            CallResult::Rejected(_) => {
                lock(&self.held).remove(&user.number);
            }
        }
        Some(())
    }

    async fn give_back(&self, user: &User, held: (&'static str, i64)) {
        if let Some(holder) = lock(&self.holders).get_mut(&held) {
            holder.gave_back = true;
        }
        lock(&self.held).remove(&user.number);
        let token = held.1.to_string();
        user.call("lock.unlock", &[held.0, &token], None).await;
    }
}

impl Workload for Locks {
    fn name(&self) -> &'static str {
        "locks"
    }

    fn step(self: Arc<Self>, mut user: User) -> Boxed<User> {
        Box::pin(async move {
            let held = lock(&self.held).get(&user.number).copied();
            let Some(held) = held else {
                // An attempt that did not finish is not checked.
                let _ = self.take(&mut user).await;
                return user;
            };
            match user.chance.below(10) {
                0..=5 => {
                    let _ = self.renew(&mut user, held).await;
                }
                6..=7 => self.give_back(&user, held).await,
                // The client ends without releasing the lock.
                _ => {
                    lock(&self.held).remove(&user.number);
                }
            }
            user
        })
    }

    fn finish(self: Arc<Self>, _user: User) -> Boxed<()> {
        Box::pin(async {})
    }

    fn judge(&self, world: &World) -> Result<(), String> {
        lock(&self.nonsense).clone().map_or(Ok(()), Err)?;
        let taken = history(&self.taken);
        tickets::check(&taken).map_err(|violation| violation.to_string())?;
        let holders = lock(&self.holders);
        for ((name, token), holder) in holders.iter() {
            let next = holders.range((*name, token + 1)..).next();
            let Some(((next_name, next_token), next)) = next else {
                continue;
            };
            let overlap = next.had_it_at.filter(|at| *at < holder.until);
            if let Some(at) = overlap.filter(|_| next_name == name && !holder.gave_back) {
                return Err(format!(
                    "{next_token} held the {name} at {at}, but {token} had it until {} or later",
                    holder.until
                ));
            }
        }
        world.counters.add("locks taken", holders.len() as u64);
        Ok(())
    }
}
