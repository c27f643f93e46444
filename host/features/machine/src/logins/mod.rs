//! The logins that plugins make for their users. Those of one plugin have a key space of their own, so they are counted and deleted as
//! its data are. No plugin, watcher or export can name that key space.
//!
//! It must not know: access rules, how a token reaches a node.

pub(crate) mod commands;
pub(crate) mod imports;
pub(crate) mod issuers;
pub(crate) mod reads;

use hostd_kernel::plugins::catalogue::Installed;
use hostd_protocol::logins::ID_DIGITS;
use hostd_protocol::{Rejection, RejectionCode, TimeNs};
use hostd_store::{Key, Layers, Revision, Span, Table, Writes, decode, encode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::Fault;

/// Logins of one user. This and the next constants are fixed by the cluster version.
const PER_USER_MAX: usize = 32;

/// Expired logins of one plugin that a checkpoint removes.
const SWEPT_MAX: usize = 4_096;

/// The number of shards of logins. Each shard counts its logins that have ended. So a logout makes a node check only a small part
/// of its open connections.
const SHARDS: usize = 64;

/// A row of [`Table::System`] that goes into each id. A restore changes it, so that no older token finds its row.
pub(crate) const EPOCH: &[u8] = b"login epoch";

/// The kinds of rows in a key space of logins.
#[derive(Clone, Copy)]
enum Row {
    /// A [`Stored`], by id.
    Login = 0,
    /// The expiry and the id of each login of a user, the oldest first.
    User = 1,
    /// Empty, by expiry and id.
    Expiry = 2,
    /// For each shard, how many logins have ended, as a little-endian `u32` that wraps.
    Ended = 3,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    user: String,
    /// A JSON object, or empty.
    claims: String,
    /// On the cluster's clock.
    expires: TimeNs,
}

/// The logins of one plugin, by the number of their key space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Logins(pub(crate) u32);

/// The rejection of a call whose login has ended. A node answers it as `unauthenticated`.
pub fn login_has_ended() -> Rejection {
    let message = "this login has ended or expired; log in again";
    Rejection::new(RejectionCode::PermissionDenied, message)
}

/// What a retry gets in place of a reply that may have a token. Visitors share their request ids, so anybody could fetch a kept one.
pub(crate) fn reply_is_not_kept() -> Rejection {
    let message = "this command ran before and made a login, whose token is not kept; log in again";
    Rejection::new(RejectionCode::ReplyForgotten, message)
}

/// The position in [`LoginGenerations`](reads::LoginGenerations) that changes when the login with this id ends.
pub fn login_shard(id: &str) -> usize {
    let first = id
        .get(..2)
        .and_then(|it| usize::from_str_radix(it, 16).ok());
    first.unwrap_or(0) % SHARDS
}

/// The id of a token's login. Tokens are random and long, so a fast hash is enough, and the time of a look-up tells nothing about them.
fn id_of(layers: &Layers, token: &str) -> Result<String, Fault> {
    let epoch: Option<String> = layers.value(&Table::System.key(&[EPOCH]))?;
    let digest = blake3::hash(&encode(&("login", epoch, token)));
    Ok(digest.to_hex()[..ID_DIGITS].to_owned())
}

/// Ends all logins, for the new `cluster` that a restore makes. Their rows go when they expire.
pub(crate) fn begin_epoch(layers: &mut Layers, cluster: &str, revision: Revision) {
    layers.set_value(Table::System.key(&[EPOCH]), &cluster, revision);
}

/// The expiry of a stored login, big-endian, and then its user and claims.
pub(crate) fn described(row: &[u8]) -> Option<Vec<u8>> {
    let login: Stored = decode(row).ok()?;
    let text = format!("{} {}", login.user, login.claims);
    Some([&login.expires.to_be_bytes(), text.trim_end().as_bytes()].concat())
}

impl Logins {
    /// Those of a plugin, if it logs users in. They are in its host space.
    #[inline]
    pub(crate) fn of(installed: &Installed) -> Option<Self> {
        installed.record.host_space.map(Self)
    }

    /// The id of the login that has this stored key.
    pub(crate) fn id_in(self, key: &[u8]) -> Option<&[u8]> {
        key.strip_prefix(&*self.key(Row::Login, &[]))
    }

    fn key(self, row: Row, rest: &[u8]) -> Key {
        Table::Data.key(&[&self.0.to_be_bytes(), &[row as u8], rest])
    }

    fn expiry_key(self, expires: TimeNs, id: &str) -> Key {
        self.key(
            Row::Expiry,
            &[&expires.to_be_bytes(), id.as_bytes()].concat(),
        )
    }

    fn get<T: DeserializeOwned>(
        self,
        layers: &Layers,
        writes: &Writes,
        row: Row,
        name: &str,
    ) -> Result<Option<T>, Fault> {
        let value = layers.get_with(writes, &self.key(row, name.as_bytes()))?;
        value.map(|value| decode(&value)).transpose()
    }

    /// The login with this id, unless it has ended or is expired at `now`.
    fn find(self, layers: &Layers, id: &str, now: TimeNs) -> Result<Option<Stored>, Fault> {
        let stored: Option<Stored> = layers.value(&self.key(Row::Login, id.as_bytes()))?;
        Ok(stored.filter(|it| now < it.expires))
    }

    pub(crate) fn has(self, layers: &Layers, id: &str, now: TimeNs) -> Result<bool, Fault> {
        Ok(self.find(layers, id, now)?.is_some())
    }

    fn of_user(
        self,
        layers: &Layers,
        writes: &Writes,
        user: &str,
    ) -> Result<Vec<(TimeNs, String)>, Fault> {
        Ok(self
            .get(layers, writes, Row::User, user)?
            .unwrap_or_default())
    }

    fn set_of_user(self, writes: &mut Writes, user: &str, all: &[(TimeNs, String)]) {
        let value = (!all.is_empty()).then(|| encode(&all).into());
        writes.insert(self.key(Row::User, user.as_bytes()), value);
    }

    /// If the user has too many, this ends an expired login, or else the oldest that is not the `current` one of the caller.
    fn add(
        self,
        layers: &Layers,
        writes: &mut Writes,
        id: String,
        current: Option<&str>,
        login: &Stored,
        now: TimeNs,
    ) -> Result<(), Fault> {
        let mut all = self.of_user(layers, writes, &login.user)?;
        if all.len() >= PER_USER_MAX {
            let expired = all.iter().position(|(expires, _)| *expires <= now);
            let oldest_other = usize::from(current == Some(&all[0].1));
            let (_, ended) = all.remove(expired.unwrap_or(oldest_other));
            self.end(layers, writes, &ended)?;
        }
        // With this row in place, a logout only frees space, so no quota can refuse it.
        let ended = self.key(Row::Ended, &[]);
        if layers.get_with(writes, &ended)?.is_none() {
            writes.insert(ended, Some(vec![0; 4 * SHARDS].into()));
        }
        writes.insert(
            self.key(Row::Login, id.as_bytes()),
            Some(encode(login).into()),
        );
        writes.insert(self.expiry_key(login.expires, &id), Some(Vec::new().into()));
        all.push((login.expires, id));
        self.set_of_user(writes, &login.user, &all);
        Ok(())
    }

    /// Removes a login, if there is one with this id.
    pub(crate) fn end(self, layers: &Layers, writes: &mut Writes, id: &str) -> Result<(), Fault> {
        let Some(login) = self.get::<Stored>(layers, writes, Row::Login, id)? else {
            return Ok(());
        };
        writes.insert(self.key(Row::Login, id.as_bytes()), None);
        writes.insert(self.expiry_key(login.expires, id), None);
        let mut all = self.of_user(layers, writes, &login.user)?;
        all.retain(|(_, other)| other != id);
        self.set_of_user(writes, &login.user, &all);
        let mut counts = self.ended(layers, writes)?;
        counts[login_shard(id)] = counts[login_shard(id)].wrapping_add(1);
        let row = counts.map(u32::to_le_bytes).concat();
        writes.insert(self.key(Row::Ended, &[]), Some(row.into()));
        Ok(())
    }

    /// Removes the logins of a user, except the one with the id `kept`. Returns how many of them were not expired at `now`.
    fn end_all(
        self,
        layers: &Layers,
        writes: &mut Writes,
        user: &str,
        kept: Option<&str>,
        now: TimeNs,
    ) -> Result<u32, Fault> {
        let mut count = 0;
        for (expires, id) in self.of_user(layers, writes, user)? {
            if kept != Some(&id) {
                self.end(layers, writes, &id)?;
                count += u32::from(now < expires);
            }
        }
        Ok(count)
    }

    fn ended(self, layers: &Layers, writes: &Writes) -> Result<[u32; SHARDS], Fault> {
        let mut counts = [0; SHARDS];
        if let Some(row) = layers.get_with(writes, &self.key(Row::Ended, &[]))? {
            for (count, bytes) in counts.iter_mut().zip(row.as_chunks().0) {
                *count = u32::from_le_bytes(*bytes);
            }
        }
        Ok(counts)
    }

    /// The writes that remove some logins that are expired at `now`, the earliest first.
    pub(crate) fn sweep(self, layers: &Layers, now: TimeNs) -> Result<Writes, Fault> {
        let (start, end) = (self.expiry_key(0, ""), self.expiry_key(now, ""));
        let mut writes = Writes::new();
        for item in layers.rows(Span::new(&start, &end))?.take(SWEPT_MAX) {
            let (key, _) = item?;
            self.end(
                layers,
                &mut writes,
                &String::from_utf8_lossy(&key[start.len()..]),
            )?;
        }
        Ok(writes)
    }

    /// Whether these writes make a login.
    pub(crate) fn gets_one_from(self, writes: &Writes) -> bool {
        let prefix = self.key(Row::Login, &[]);
        (writes.iter()).any(|(key, write)| write.is_some() && key.starts_with(&prefix))
    }
}
