//! Writes sessions to rows of the state, and reads them back.

use std::collections::BTreeMap;
use std::sync::Arc;

use hostd_protocol::codec;
use hostd_store::{Key, Layers, Revision, Table, Writes, decode, encode};

use super::{Holder, OnceKey, Ran, Session, Sessions};
use crate::Fault;

impl Sessions {
    pub(crate) fn load(layers: &Layers) -> Result<Self, Fault> {
        let mut sessions = Self::default();
        for item in layers.table(Table::Session)? {
            let (key, row) = item?;
            sessions.load_session_row(&key[1..], &row.value)?;
        }
        let mut by_age = BTreeMap::new();
        for item in layers.table(Table::OnceKey)? {
            let row = item?.1.value;
            let (both, of) =
                postcard::take_from_bytes::<(OnceKey, Ran)>(&row).map_err(|error| {
                    Fault::Corrupt(format!("idempotency key: {}", codec::cause(&error)))
                })?;
            let (key, mut ran) = both;
            // Rows of older versions end before this field.
            ran.of = of.try_into().ok();
            ran.saved = true;
            let key = Arc::new(key);
            sessions.keep(Holder::Key(Arc::clone(&key)), &key.principal, &ran);
            sessions.shares.add_key(&key.principal);
            by_age.insert(ran.time, Arc::clone(&key));
            *sessions.keys_of.entry(key.principal.clone()).or_default() += 1;
            sessions.keys.insert(key, ran);
        }
        sessions.keys_by_age = by_age.into_iter().collect();
        Ok(sessions)
    }

    /// A session's own row comes before those of its commands.
    fn load_session_row(&mut self, key: &[u8], value: &[u8]) -> Result<(), Fault> {
        let damaged = || Fault::Corrupt("session row".into());
        let (number, sequence) = key.split_first_chunk().ok_or_else(damaged)?;
        let number = u64::from_be_bytes(*number);
        if sequence.is_empty() {
            let session: Session = decode(value)?;
            self.shares.add_session(&session.principal, number);
            self.open.insert(number, session);
            return Ok(());
        }
        let sequence = u64::from_be_bytes(sequence.try_into().map_err(|_| damaged())?);
        let mut ran: Ran = decode(value)?;
        ran.saved = true;
        let principal = self
            .open
            .get(&number)
            .ok_or_else(damaged)?
            .principal
            .clone();
        self.keep(Holder::Session((number, sequence)), &principal, &ran);
        let session = self.open.get_mut(&number).ok_or_else(damaged)?;
        session.ran.insert(sequence, ran);
        Ok(())
    }

    /// Writes everything that changed since the last checkpoint to the state.
    pub(crate) fn save(&mut self, layers: &mut Layers, revision: Revision) -> Result<(), Fault> {
        let mut rows = Writes::new();
        self.index_outcomes();
        self.indexes_all = false;
        for number in std::mem::take(&mut self.dirty) {
            let row = self.open.get_mut(&number).map(|session| {
                session.is_dirty = false;
                let new = session.ran.iter_mut().filter(|(_, ran)| !ran.saved);
                self.dirty_ran
                    .extend(new.map(|(sequence, _)| (number, sequence)));
                encode(&*session).into()
            });
            rows.insert(Table::Session.key(&[&number.to_be_bytes()]), row);
        }
        for (number, sequence) in std::mem::take(&mut self.dirty_ran) {
            let session = self.open.get_mut(&number);
            let ran = session.and_then(|session| session.ran.get_mut(sequence));
            let key = Table::Session.key(&[&number.to_be_bytes(), &sequence.to_be_bytes()]);
            rows.insert(key, ran.map(|ran| encode(ran.saved()).into()));
        }
        for key in std::mem::take(&mut self.dirty_keys) {
            let ran = self.keys.get_mut(&key);
            let row = ran.map(|ran| {
                let of = ran.of;
                let mut row = encode(&(&*key, ran.saved()));
                row.extend(of.iter().flatten());
                row.into()
            });
            rows.insert(once_key(&key), row);
        }
        layers.merge(rows, revision)
    }
}

impl Ran {
    /// Marks the command as having a row in the checkpoint.
    fn saved(&mut self) -> &Self {
        self.saved = true;
        self
    }
}

/// The row of an idempotency key has a hash as its key, because principal and key can have any length.
fn once_key(key: &OnceKey) -> Key {
    Table::OnceKey.key(&[blake3::hash(&encode(key)).as_bytes()])
}
