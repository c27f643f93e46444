//! Commands for keys of all types, whatever they hold.

use hostd_sdk::{Argument as _, prelude::*};

use crate::errors;
use crate::notifications::Event;
use crate::store::{self, Changes, Record};

pub(crate) struct Objects;

#[commands]
impl Objects {
    /// Copies a key with its value and deadline.
    ///
    /// Replies 1, or 0 if the key does not exist, or if the destination does; with REPLACE it is replaced. DB names
    /// the database of the destination.
    ///
    /// Cost grows with the length of the value and the number of its elements.
    #[write(example = "copy draft letter", example = "copy draft letter REPLACE")]
    fn copy(
        ctx: &Context,
        source: Key,
        destination: Key,
        #[keyword("DB")] database: Option<i64>,
        #[flag("REPLACE")] replace: bool,
    ) -> Result<bool> {
        let from = ctx.databases().selected();
        let to = database.map_or(Some(from), store::database);
        let to = to.ok_or_else(errors::no_such_database)?;
        if (from, &source) == (to, &destination) {
            return Err(errors::same_object());
        }
        let record = store::find(ctx, &source);
        Ok(record
            .is_some_and(|record| put_copy(ctx, record, (to, destination), replace, "copy_to")))
    }

    /// Moves a key with its value and deadline to another database.
    ///
    /// Replies 1, or 0 if the key does not exist, or if the other database has it too.
    ///
    /// Cost grows with the length of the value and the number of its elements.
    #[write(example = "move greeting 1")]
    fn r#move(ctx: &Context, key: Key, database: i64) -> Result<bool> {
        let to = store::database(database).ok_or_else(errors::no_such_database)?;
        if to == ctx.databases().selected() {
            return Err(errors::same_object());
        }
        let mut changes = Changes::new(ctx);
        let (slot, record) = changes.open(key.clone());
        let is_moved =
            record.is_some_and(|record| put_copy(ctx, record, (to, key), false, "move_to"));
        if is_moved {
            changes.give_away(slot, &[Event::generic("move_from")]);
        }
        changes.write();
        Ok(is_moved)
    }

    /// Exchanges the keys of two databases.
    ///
    /// The cost does not depend on the number of keys. With database 0, it grows with the size of the loaded scripts.
    #[write(example = "swapdb 0 1")]
    fn swapdb(ctx: &Context, one: Vec<u8>, other: Vec<u8>) -> Result<()> {
        let one = i64::parse(one).map_err(|_| errors::invalid_database("first"))?;
        let other = i64::parse(other).map_err(|_| errors::invalid_database("second"))?;
        let both = store::database(one).zip(store::database(other));
        let (one, other) = both.ok_or_else(errors::no_such_database)?;
        store::swap(ctx, one, other);
        Ok(())
    }

    /// `USAGE key`: about how many bytes a key takes in the state, or nil if it does not exist.
    ///
    /// The size of a large collection or string is estimated from its first rows: 100, or as many as SAMPLES says if that is
    /// more. SAMPLES 0 reads all of them.
    ///
    /// Cost grows with the length of the rows that are read.
    #[read(example = "memory USAGE greeting")]
    fn memory(
        view: &View,
        subcommand: Vec<u8>,
        key: Option<Key>,
        #[keyword("SAMPLES")] samples: Option<i64>,
    ) -> Result<Option<u64>> {
        if !subcommand.eq_ignore_ascii_case(b"USAGE") {
            return Err(errors::only_memory_usage(&subcommand));
        }
        let key = key.ok_or_else(|| errors::wrong_arity("memory|usage"))?;
        let samples = match samples.unwrap_or(SAMPLES_MIN) {
            ..0 => return Err(errors::syntax()),
            0 => u64::MAX,
            samples => samples.max(SAMPLES_MIN).unsigned_abs(),
        };
        Ok(store::size_bytes(view, &key, samples))
    }

    /// A key drawn at random, or nil if there are no keys.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[read(example = "randomkey")]
    fn randomkey(view: &View) -> Option<Vec<u8>> {
        store::draw(view)
    }

    /// Facts about how Redis stores a key, for clients that ask for them.
    ///
    /// `ENCODING key` and `REFCOUNT key` answer what they would in Redis. `IDLETIME key` is always 0, because hostd does not
    /// note when a key was read. `FREQ key` is refused, as by a Redis with default settings. HELP lists these subcommands.
    /// The reply is nil if the key does not exist.
    ///
    /// The cost is small and does not depend on the amount of data.
    #[read(example = "object ENCODING greeting")]
    fn object(view: &View, subcommand: Vec<u8>, key: Option<Key>) -> Result<Reply> {
        let name = subcommand.to_ascii_lowercase();
        if name == b"help" && key.is_none() {
            let lines = OBJECT_HELP.lines().map(|line| Reply::Text(line.into()));
            return Ok(Reply::Array(lines.collect()));
        }
        let answer: fn(&Record) -> Result<Reply> = match name.as_slice() {
            b"encoding" => |record| Ok(Reply::Bytes(encoding(record).into())),
            b"refcount" => |record| Ok(Reply::Integer(references(record))),
            b"idletime" => |_| Ok(Reply::Integer(0)),
            b"freq" => |_| Err(errors::no_frequencies()),
            b"help" => return Err(errors::wrong_arity("object|help")),
            _ => return Err(errors::unknown_subcommand("OBJECT", &subcommand)),
        };
        let Some(key) = key else {
            let name = String::from_utf8_lossy(&name);
            return Err(errors::wrong_arity(&format!("object|{name}")));
        };
        store::find(view, &key).map_or(Ok(Reply::Nil), |record| answer(&record))
    }
}

/// Gives a key of a database a copy of a record of the selected one. Returns `false` if the key exists and is to stay.
fn put_copy(
    ctx: &Context,
    mut record: Record,
    (to, key): (u32, Key),
    replace: bool,
    event: &'static str,
) -> bool {
    let from = ctx.databases().selected();
    ctx.databases().within(to, || {
        let mut changes = Changes::new(ctx);
        let (slot, replaced) = changes.open(key);
        if replaced.is_some() && !replace {
            return false;
        }
        record.head = record.head.map(|head| changes.copy_elements(from, &head));
        changes.set(slot, record, &[Event::generic(event)]);
        changes.write();
        true
    })
}

/// How many rows `MEMORY USAGE` reads at least.
const SAMPLES_MIN: i64 = 100;

const OBJECT_HELP: &str = "\
OBJECT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:
ENCODING <key>
    Return the kind of internal representation used in order to store the value
    associated with a <key>.
FREQ <key>
    Return the access frequency index of the <key>. The returned integer is
    proportional to the logarithm of the recent access frequency of the key.
IDLETIME <key>
    Return the idle time of the <key>, that is the approximated number of
    seconds elapsed since the last access to the key.
REFCOUNT <key>
    Return the number of references of the value associated with the specified
    <key>.
HELP
    Print this help.";

/// The longest string that Redis keeps together with its object.
const EMBEDDED_BYTES_MAX: usize = 44;

/// Redis has one object for each of the integers below this.
const SHARED_INTEGERS: i64 = 10_000;

/// The length of the smallest integer as text.
const INTEGER_BYTES_MAX: usize = 20;

fn integer(record: &Record) -> Option<i64> {
    if record.head.is_some() || record.value.len() > INTEGER_BYTES_MAX {
        return None;
    }
    i64::parse(record.value.clone()).ok()
}

/// Redis shows shared objects with the largest number of references.
fn references(record: &Record) -> i64 {
    match integer(record) {
        Some(0..SHARED_INTEGERS) => i32::MAX.into(),
        _ => 1,
    }
}

fn encoding(record: &Record) -> &'static str {
    match &record.head {
        Some(head) => head.encoding(),
        None if integer(record).is_some() => "int",
        None if record.value.len() <= EMBEDDED_BYTES_MAX => "embstr",
        None => "raw",
    }
}
