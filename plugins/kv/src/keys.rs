//! Commands that remove, rename, list and count keys.

use hostd_glob::{Pattern, literal_prefix};
use hostd_sdk::prelude::*;

use crate::errors;
use crate::notifications::Event;
use crate::store::{self, Changes};

pub(crate) struct Keys;

#[commands]
impl Keys {
    /// Removes keys and replies with how many of them existed.
    ///
    /// Cost grows with the number of keys.
    #[write(example = "del one two")]
    fn del(ctx: &Context, mut keys: Vec<Key>) -> i64 {
        // A key that is given twice is removed and counted once.
        keys.sort_unstable();
        keys.dedup();
        let mut changes = Changes::new(ctx);
        let mut removed = 0;
        for slot in changes.open_many(keys.into_iter().map(Vec::from).collect()) {
            removed += i64::from(slot.exists(ctx));
            changes.remove(slot, &[]);
        }
        changes.write();
        removed
    }

    /// Removes keys, as DEL.
    #[write(example = "unlink one two")]
    fn unlink(ctx: &Context, keys: Vec<Key>) -> i64 {
        Self::del(ctx, keys)
    }

    /// How many of the keys exist.
    ///
    /// A key that is given twice counts twice.
    ///
    /// Cost grows with the number of keys.
    #[read(example = "exists one two")]
    fn exists(view: &View, keys: Vec<Key>) -> usize {
        store::count_existing(view, &keys)
    }

    /// How many of the keys exist, as EXISTS.
    #[read(example = "touch one two")]
    fn touch(view: &View, keys: Vec<Key>) -> usize {
        Self::exists(view, keys)
    }

    /// The type of a key's value: `string`, `hash`, `list`, `set`, `zset` or `stream`; `none` if the key does not exist.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[read(example = "type greeting", schema = r#"{"redis_reply": "status"}"#)]
    fn r#type(view: &View, key: Key) -> &'static str {
        store::find(view, &key).map_or("none", |record| record.kind().name())
    }

    /// Renames a key.
    ///
    /// It keeps its value and deadline, and replaces a key that has the new name.
    ///
    /// The cost does not depend on the size of the value.
    #[write(example = "rename old new")]
    fn rename(ctx: &Context, key: Key, newkey: Key) -> Result<()> {
        rename(ctx, key, newkey, false)?;
        Ok(())
    }

    /// Renames a key if no key has the new name.
    ///
    /// Replies 1 if it was renamed, else 0. It keeps its value and deadline.
    ///
    /// The cost does not depend on the size of the value.
    #[write(example = "renamenx old new")]
    fn renamenx(ctx: &Context, key: Key, newkey: Key) -> Result<bool> {
        rename(ctx, key, newkey, true)
    }

    /// The keys that match a pattern, sorted.
    ///
    /// In a pattern `*` stands for any bytes, `?` for one, `[a-c]` for one of these, `[^a-c]` for any other one,
    /// and `\` takes the next byte literally. KEYS looks at every key. If there are many, use SCAN, which looks at
    /// a few at a time.
    ///
    /// Cost grows with the number of keys that begin as the pattern does before its first special byte.
    #[read(
        example = "keys user:*",
        schema = r#"{"scan": {"call": "scan {cursor} MATCH {argument} COUNT {count}"}}"#
    )]
    fn keys(view: &View, pattern: &[u8]) -> Vec<Vec<u8>> {
        let matching = Pattern::new(pattern);
        let mut keys = Vec::new();
        store::visit_prefix(view, literal_prefix(pattern), |key| {
            if matching.matches(key) {
                keys.push(key.to_vec());
            }
        });
        keys
    }

    /// Iterates over the keys in steps.
    ///
    /// Replies with the cursor for the next step and some keys. Start with cursor 0. A reply with cursor 0 is the
    /// last one. COUNT is the number of keys that a step looks at, 10 by default. MATCH selects keys by a pattern,
    /// as KEYS does, and TYPE by their type, as TYPE names it. A key that exists during the whole iteration is
    /// returned exactly once.
    ///
    /// Cost grows with COUNT, not with the number of keys.
    #[read(example = "scan 0", example = "scan 0 MATCH user:* COUNT 100")]
    fn scan(
        view: &View,
        cursor: &[u8],
        #[keyword("MATCH")] pattern: Option<&[u8]>,
        #[keyword("COUNT")] count: Option<i64>,
        #[keyword("TYPE")] kind: Option<&[u8]>,
    ) -> Result<(Vec<u8>, Vec<Key>)> {
        let cursor = str::from_utf8(cursor)
            .ok()
            .and_then(|text| text.parse().ok());
        let cursor = match cursor.ok_or_else(errors::invalid_cursor)? {
            0 => u64::MAX,
            cursor => cursor,
        };
        let count = count.unwrap_or(10);
        if count < 1 {
            return Err(errors::syntax());
        }
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        let pattern = pattern.map(Pattern::new);
        let mut keys = Vec::new();
        let next = store::visit_below(view, cursor, count, |key| {
            if pattern.as_ref().is_none_or(|pattern| pattern.matches(key)) {
                keys.push(Key(key.to_vec()));
            }
        });
        if let Some(wanted) = kind {
            let mut kinds = store::kinds(view, &keys).into_iter();
            keys.retain(|_| {
                let kind = kinds.next().flatten();
                kind.is_some_and(|kind| wanted.eq_ignore_ascii_case(kind.name().as_bytes()))
            });
        }
        Ok((next.unwrap_or(0).to_string().into_bytes(), keys))
    }

    /// The number of keys.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[read(example = "dbsize")]
    fn dbsize(view: &View) -> u64 {
        store::count(view)
    }

    /// The number of keys that have a TTL, as `INFO keyspace` shows it.
    ///
    /// Keys that were created before state version 5 are not counted.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[read(example = "countexpiring")]
    fn countexpiring(view: &View) -> u64 {
        store::count_expiring(view)
    }

    /// Removes every key of the database.
    ///
    /// ASYNC and SYNC are accepted as in Redis and make no difference.
    ///
    /// Cost grows with the number of keys, up to 10 000. The space of more is freed in the background.
    #[write(example = "flushdb")]
    fn flushdb(
        ctx: &Context,
        #[flag("ASYNC")] asynchronous: bool,
        #[flag("SYNC")] synchronous: bool,
    ) -> Result<()> {
        flush(
            ctx,
            [ctx.databases().selected()],
            asynchronous && synchronous,
        )
    }

    /// Removes every key of every database, as FLUSHDB does for one.
    #[write(example = "flushall")]
    fn flushall(
        ctx: &Context,
        #[flag("ASYNC")] asynchronous: bool,
        #[flag("SYNC")] synchronous: bool,
    ) -> Result<()> {
        flush(ctx, 0..store::DATABASES, asynchronous && synchronous)
    }
}

fn flush(
    ctx: &Context,
    databases: impl IntoIterator<Item = u32>,
    has_both_flags: bool,
) -> Result<()> {
    if has_both_flags {
        return Err(errors::syntax());
    }
    store::clear(ctx, databases);
    Ok(())
}

/// Renames a key. Returns whether it has the new name now and did not before.
fn rename(ctx: &Context, key: Key, newkey: Key, only_new: bool) -> Result<bool> {
    let mut changes = Changes::new(ctx);
    let is_same = key == newkey;
    let (from, record) = changes.open(key);
    let record = record.ok_or_else(errors::no_such_key)?;
    if is_same {
        return Ok(false);
    }
    let (to, replaced) = changes.open(newkey);
    if only_new && replaced.is_some() {
        return Ok(false);
    }
    changes.take(from, &[Event::generic("rename_from")]);
    changes.set(to, record, &[Event::generic("rename_to")]);
    changes.write();
    Ok(true)
}
