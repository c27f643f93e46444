//! Commands for values: set, get, append, compare and set.

use hostd_sdk::prelude::*;

use crate::errors;
use crate::expiry::{Expiry, Given};
use crate::notifications::Event;
use crate::parts::check_length;
use crate::store::{self, Changes, Editor, Record, Slot};

pub(crate) struct Strings;

#[commands]
impl Strings {
    /// Sets a key's value, and removes its deadline.
    ///
    /// EX and PX set a deadline in seconds or milliseconds from now, EXAT and PXAT one as a Unix time in seconds or
    /// milliseconds. KEEPTTL keeps the present deadline. NX sets the key only if it does not exist, XX only if it
    /// exists; the reply is nil if nothing was set. With GET the reply is the old value, or nil if there was none.
    ///
    /// Cost grows with the length of the new value, and with GET of the old one.
    #[write(example = "set greeting hello", example = "set lock me NX EX 30")]
    fn set(
        ctx: &Context,
        key: Key,
        value: Vec<u8>,
        #[keyword("EX")] seconds: Option<i64>,
        #[keyword("PX")] milliseconds: Option<i64>,
        #[keyword("EXAT")] unix_seconds: Option<i64>,
        #[keyword("PXAT")] unix_milliseconds: Option<i64>,
        #[flag("KEEPTTL")] keep_deadline: bool,
        #[flag("NX")] only_new: bool,
        #[flag("XX")] only_existing: bool,
        #[flag("GET")] get: bool,
    ) -> Result<Reply> {
        let given = Given::one_of(seconds, milliseconds, unix_seconds, unix_milliseconds)?;
        if (only_new && only_existing) || (keep_deadline && given.is_some()) {
            return Err(errors::syntax());
        }
        let expiry = match given {
            Some(given) => Some(given.positive_expiry(ctx, "set")?),
            None => None,
        };

        let mut changes = Changes::new(ctx);
        // The old value is read first, because its pieces go when it is replaced.
        let (slot, old) = if get {
            let (slot, old) = changes.open_string(key)?;
            (slot, value_of(ctx, old)?)
        } else {
            (changes.slot(&key), None)
        };
        let exists = slot.exists(ctx);
        let sets = if exists { !only_new } else { !only_existing };
        if sets {
            let kept = slot.expiry().filter(|_| exists && keep_deadline);
            let events: &[Event] = match expiry {
                Some(_) => &[Event::SET, Event::EXPIRE],
                None => &[Event::SET],
            };
            changes.set(slot, Record::new(value, expiry.or(kept)), events);
        }
        changes.write();
        Ok(match old {
            Some(old) => Reply::Bytes(old),
            None if sets && !get => Reply::Ok,
            None => Reply::Nil,
        })
    }

    /// A key's value, or nil if the key does not exist.
    ///
    /// Cost grows with the length of the value.
    #[read(example = "get greeting")]
    fn get(view: &View, key: Key) -> Result<Option<Vec<u8>>> {
        store::value(view, &key)
    }

    /// Sets the values of several keys, and removes their deadlines.
    ///
    /// Cost grows with the number of keys and the length of their values.
    #[write(example = "mset one 1 two 2")]
    fn mset(ctx: &Context, #[names("key", "value")] pairs: Vec<(Key, Vec<u8>)>) {
        let (keys, values) = unique(pairs);
        let changes = Changes::new(ctx);
        let slots = changes.open_many(keys);
        set_all(changes, slots, values);
    }

    /// Sets the values of several keys if none of them exists.
    ///
    /// Replies 1 if they were set, else 0.
    ///
    /// Cost grows with the number of keys and the length of their values.
    #[write(example = "msetnx one 1 two 2")]
    fn msetnx(ctx: &Context, #[names("key", "value")] pairs: Vec<(Key, Vec<u8>)>) -> bool {
        let (keys, values) = unique(pairs);
        let changes = Changes::new(ctx);
        let slots = changes.open_many(keys);
        if slots.iter().any(|slot| slot.exists(ctx)) {
            return false;
        }
        set_all(changes, slots, values);
        true
    }

    /// The values of several keys, with nil for keys that do not exist or are no strings.
    ///
    /// Cost grows with the number of keys and the length of their values.
    #[read(example = "mget one two")]
    fn mget(view: &View, keys: Vec<Key>) -> Result<Vec<Option<Vec<u8>>>> {
        store::values(view, &keys)
    }

    /// Sets a key if it does not exist.
    ///
    /// Replies 1 if it was set, else 0.
    ///
    /// Cost grows with the length of the value.
    #[write(example = "setnx greeting hello")]
    fn setnx(ctx: &Context, key: Key, value: Vec<u8>) -> bool {
        let mut changes = Changes::new(ctx);
        let slot = changes.slot(&key);
        if slot.exists(ctx) {
            return false;
        }
        changes.set(slot, Record::new(value, None), &[Event::SET]);
        changes.write();
        true
    }

    /// Sets a key's value and its deadline, in seconds from now.
    ///
    /// Same cost as SET.
    #[write(example = "setex session 3600 data")]
    fn setex(ctx: &Context, key: Key, seconds: i64, value: Vec<u8>) -> Result<()> {
        let expiry = Given::Seconds(seconds).positive_expiry(ctx, "setex")?;
        set_until(ctx, &key, value, expiry);
        Ok(())
    }

    /// Sets a key's value and its deadline, in milliseconds from now.
    ///
    /// Same cost as SET.
    #[write(example = "psetex session 1500 data")]
    fn psetex(ctx: &Context, key: Key, milliseconds: i64, value: Vec<u8>) -> Result<()> {
        let expiry = Given::Millis(milliseconds).positive_expiry(ctx, "psetex")?;
        set_until(ctx, &key, value, expiry);
        Ok(())
    }

    /// Sets a key's value and replies with the old one, or nil if there was none.
    ///
    /// Same cost as SET.
    #[write(example = "getset greeting hello")]
    fn getset(ctx: &Context, key: Key, value: Vec<u8>) -> Result<Option<Vec<u8>>> {
        let mut changes = Changes::new(ctx);
        let (slot, old) = changes.open_string(key)?;
        let old = value_of(ctx, old)?;
        changes.set(slot, Record::new(value, None), &[Event::SET]);
        changes.write();
        Ok(old)
    }

    /// Removes a key and replies with its value, or nil if the key does not exist.
    ///
    /// Cost grows with the length of the value.
    #[write(example = "getdel greeting")]
    fn getdel(ctx: &Context, key: Key) -> Result<Option<Vec<u8>>> {
        let mut changes = Changes::new(ctx);
        let (slot, old) = changes.open_string(key)?;
        let Some(old) = value_of(ctx, old)? else {
            return Ok(None);
        };
        changes.remove(slot, &[]);
        changes.write();
        Ok(Some(old))
    }

    /// Replies with a key's value, and changes its deadline.
    ///
    /// EX, PX, EXAT and PXAT set the deadline as in SET. PERSIST removes it. Without any of them it stays.
    ///
    /// Cost grows with the length of the value.
    #[write(example = "getex session EX 3600", example = "getex session PERSIST")]
    fn getex(
        ctx: &Context,
        key: Key,
        #[keyword("EX")] seconds: Option<i64>,
        #[keyword("PX")] milliseconds: Option<i64>,
        #[keyword("EXAT")] unix_seconds: Option<i64>,
        #[keyword("PXAT")] unix_milliseconds: Option<i64>,
        #[flag("PERSIST")] persist: bool,
    ) -> Result<Option<Vec<u8>>> {
        let given = Given::one_of(seconds, milliseconds, unix_seconds, unix_milliseconds)?;
        if persist && given.is_some() {
            return Err(errors::syntax());
        }
        let expiry = match given {
            Some(given) => Some(given.positive_expiry(ctx, "getex")?),
            None => None,
        };
        let mut changes = Changes::new(ctx);
        let (slot, old) = changes.open_string(key)?;
        let Some(old) = old else { return Ok(None) };
        if expiry.is_some() || (persist && old.expiry.is_some()) {
            let value = old.read(ctx, 0..old.length())?;
            let event = if persist {
                Event::PERSIST
            } else {
                Event::EXPIRE
            };
            changes.set(slot, Record { expiry, ..old }, &[event]);
            changes.write();
            return Ok(Some(value));
        }
        old.into_value(ctx).map(Some)
    }

    /// Adds to the end of a key's value, and replies with the new length.
    ///
    /// The key keeps its deadline. A key that does not exist counts as empty.
    ///
    /// Cost grows with the length of what is added.
    #[write(example = "append greeting ,")]
    fn append(ctx: &Context, key: Key, value: Vec<u8>) -> Result<usize> {
        let mut string = Editor::open(ctx, key)?;
        let length = check_length(string.length() + value.len() as u64)?;
        string.write(string.length(), &value);
        string.save(Event::string("append"));
        Ok(length)
    }

    /// Sets a key's value with its media type, such as `image/png`, and removes its deadline.
    ///
    /// APPEND, EXPIRE and other commands that change a value in place keep the media type, and RENAME moves it to
    /// the new key. Setting the value without a media type removes it.
    ///
    /// Same cost as SET.
    #[write(example = "setmedia logo image/png data")]
    fn setmedia(ctx: &Context, key: Key, media: Vec<u8>, value: Vec<u8>) -> Result<()> {
        if media.len() > store::MEDIA_BYTES_MAX {
            return Err(errors::media_too_long());
        }
        let mut changes = Changes::new(ctx);
        let slot = changes.slot(&key);
        let media = Some(media).filter(|media| !media.is_empty());
        let record = Record {
            media,
            ..Record::new(value, None)
        };
        changes.set(slot, record, &[Event::SET]);
        changes.write();
        Ok(())
    }

    /// A key's media type and value; nil if the key does not exist.
    ///
    /// The media type is nil if it is not known.
    ///
    /// Cost grows with the length of the value.
    #[read(example = "getmedia logo")]
    fn getmedia(view: &View, key: Key) -> Result<Option<(Option<Vec<u8>>, Vec<u8>)>> {
        let Some(record) = store::get(view, &key)? else {
            return Ok(None);
        };
        Ok(Some((record.media_type(view), record.into_value(view)?)))
    }

    /// The length of a key's value, or 0 if the key does not exist.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[read(example = "strlen greeting")]
    fn strlen(view: &View, key: Key) -> Result<usize> {
        Ok(store::get(view, &key)?.map_or(0, |record| record.length() as usize))
    }

    /// Compares and sets: gives a key a new value if it has the expected one.
    ///
    /// Replies 1, or 0 if the value differs or the key does not exist. The key keeps its deadline.
    ///
    /// Same cost as SET.
    #[write(example = "cas owner alice bob")]
    fn cas(ctx: &Context, key: Key, expected: Vec<u8>, new: Vec<u8>) -> Result<bool> {
        let mut changes = Changes::new(ctx);
        let (slot, old) = changes.open_string(key)?;
        let Some(old) = old.filter(|old| old.length() == expected.len() as u64) else {
            return Ok(false);
        };
        let expiry = old.expiry;
        if old.into_value(ctx)? != expected {
            return Ok(false);
        }
        changes.set(slot, Record::new(new, expiry), &[Event::SET]);
        changes.write();
        Ok(true)
    }
}

fn value_of(view: &View, string: Option<Record>) -> Result<Option<Vec<u8>>> {
    string.map(|string| string.into_value(view)).transpose()
}

fn set_until(ctx: &Context, key: &[u8], value: Vec<u8>, expiry: Expiry) {
    let mut changes = Changes::new(ctx);
    let slot = changes.slot(key);
    let record = Record::new(value, Some(expiry));
    changes.set(slot, record, &[Event::SET, Event::EXPIRE]);
    changes.write();
}

/// Removes repeated keys. Each key has its last value.
fn unique(mut pairs: Vec<(Key, Vec<u8>)>) -> (Vec<Vec<u8>>, Vec<Vec<u8>>) {
    // Sorting takes far less fuel than a map.
    pairs.sort_by(|(one, _), (other, _)| one.cmp(other));
    pairs.dedup_by(|(key, value), (kept, last)| {
        let is_repeated = key == kept;
        if is_repeated {
            *last = core::mem::take(value);
        }
        is_repeated
    });
    let pairs = pairs.into_iter();
    pairs.map(|(key, value)| (key.into(), value)).unzip()
}

fn set_all(mut changes: Changes<'_>, slots: Vec<Slot>, values: Vec<Vec<u8>>) {
    for (slot, value) in slots.into_iter().zip(values) {
        changes.set(slot, Record::new(value, None), &[Event::SET]);
    }
    changes.write();
}
