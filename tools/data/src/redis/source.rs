//! Reads keys from Redis. Large ones are read in pages, so that Redis's other clients do not wait.

use hostd_protocol::Reply;

use super::connection::{Connection, Pipeline, RedisResult, Refusal};
use super::replies;
use super::report::Trouble;
use super::value::{Element, Id, Kind, Life, Weight, Word};
use crate::DataError;

/// The most elements of one page, and of a key that is read at once.
pub(super) const PAGE_ELEMENTS: usize = 500;

/// The size of an element, where Redis does not tell the size of a key.
const ASSUMED_ELEMENT_BYTES: usize = 256;

/// A key of Redis, before it is read.
#[derive(Debug)]
pub(super) struct Key {
    pub(super) name: Word,
    pub(super) kind: Kind,
    /// The number of elements, 1 for a string.
    pub(super) elements: usize,
    /// Exact for a string, and an estimate for other types.
    pub(super) bytes: usize,
}

impl Key {
    /// Whether [`read_small`] can read it.
    pub(super) fn is_small(&self) -> bool {
        self.kind != Kind::Stream
            && self.elements <= PAGE_ELEMENTS
            && self.bytes <= Weight::MAX.bytes
    }
}

/// One step of SCAN: the next cursor, `None` at the end, and some names.
pub(super) async fn scan(
    redis: &mut Connection,
    cursor: &[u8],
) -> Result<(Option<Word>, Vec<Word>), DataError> {
    let failed =
        |why: String| DataError::Failed(format!("the keys cannot be listed with SCAN. {why}"));
    let reply = redis.ask(&[b"SCAN", cursor, b"COUNT", b"1000"]).await?;
    let step = replies::scanned(reply.map_err(|why| failed(why.to_string()))?);
    step.and_then(|(cursor, names)| Some((cursor, replies::words(names)?)))
        .ok_or_else(|| failed("The reply has an unexpected form".to_owned()))
}

/// A key that cannot be copied: its name, its type and the reason.
pub(super) type Unusable = (Word, String, Trouble);

/// Asks for the types and sizes of keys. Those that do not exist any more are dropped.
pub(super) async fn describe(
    redis: &mut Connection,
    names: Vec<Word>,
) -> Result<(Vec<Key>, Vec<Unusable>), DataError> {
    let mut types = Pipeline::default();
    for name in &names {
        types.add(&[b"TYPE", name]);
    }
    let (mut known, mut unusable, mut sizes) = (Vec::new(), Vec::new(), Pipeline::default());
    for (name, answer) in names.into_iter().zip(redis.ask_all(&types).await?) {
        let type_name = answer.as_ref().ok().and_then(replies::text);
        let type_name = type_name.unwrap_or("unknown").to_owned();
        if let Some(kind) = Kind::named(&type_name) {
            sizes.add(&[kind.length_command().as_bytes(), &name]);
            if kind != Kind::String {
                sizes.add(&[b"MEMORY", b"USAGE", &name]);
            }
            known.push((name, kind));
        } else if type_name != "none" {
            let lacking =
                format!("kv does not have the type {type_name}; --exclude skips such keys");
            let why = answer.map_or_else(Trouble::because, |_| Trouble::LeftOut(lacking));
            unusable.push((name, type_name, why));
        }
    }
    // If Redis refuses to tell a length, reading the key shows the reason.
    let number = |answer: RedisResult| usize::try_from(replies::integer(&answer.ok()?)?).ok();
    let mut sizes = redis.ask_all(&sizes).await?.into_iter().map(number);
    let keys = known.into_iter().map(|(name, kind)| {
        let length = sizes.next().flatten();
        let (elements, bytes) = if kind == Kind::String {
            (1, length.unwrap_or(0))
        } else {
            let elements = length.unwrap_or(PAGE_ELEMENTS + 1);
            let assumed = elements.saturating_mul(ASSUMED_ELEMENT_BYTES);
            (elements, sizes.next().flatten().unwrap_or(assumed))
        };
        Key {
            name,
            kind,
            elements,
            bytes,
        }
    });
    Ok((keys.collect(), unusable))
}

/// What was read of a small key.
pub(super) enum Small {
    Whole(Vec<Element>, Life),
    Gone,
    /// It must be read in pages. It may have grown, and this way also finds the reason for an error.
    Unread,
}

/// Reads small keys, each with one command.
pub(super) async fn read_small(
    redis: &mut Connection,
    keys: &[Key],
) -> Result<Vec<Small>, DataError> {
    let mut pipeline = Pipeline::default();
    for Key { name, kind, .. } in keys {
        match kind {
            Kind::String => pipeline.add(&[b"GET", name]),
            Kind::Hash => pipeline.add(&[b"HGETALL", name]),
            Kind::List => pipeline.add(&[b"LRANGE", name, b"0", b"-1"]),
            Kind::Set => pipeline.add(&[b"SMEMBERS", name]),
            Kind::SortedSet => pipeline.add(&[b"ZRANGE", name, b"0", b"-1", b"WITHSCORES"]),
            Kind::Stream => unreachable!("a stream is never small"),
        }
        pipeline.add(&[b"PTTL", name]);
    }
    let mut answers = redis.ask_all(&pipeline).await?.into_iter();
    let read = keys.iter().map(|key| {
        let elements = answers.next().and_then(|it| key.kind.elements(it.ok()?));
        let millis = answers.next().and_then(|it| replies::integer(&it.ok()?));
        match (elements, millis.map(Life::of)) {
            (_, Some(None)) => Small::Gone,
            (Some(elements), _) if elements.is_empty() => Small::Gone,
            (Some(elements), Some(Some(life))) if elements.len() <= PAGE_ELEMENTS => {
                Small::Whole(elements, life)
            }
            _ => Small::Unread,
        }
    });
    Ok(read.collect())
}

/// Sends a command about one key. If Redis refuses it, the key is left out.
pub(super) async fn ask(redis: &mut Connection, words: &[&[u8]]) -> Result<Reply, Trouble> {
    redis.ask(words).await?.map_err(Trouble::because)
}

/// Sends a command about one key whose reply is a number.
pub(super) async fn number(
    redis: &mut Connection,
    command: &str,
    key: &Key,
) -> Result<i64, Trouble> {
    let reply = ask(redis, &[command.as_bytes(), &key.name]).await?;
    replies::integer(&reply).ok_or_else(Trouble::unexpected)
}

/// How long a key has left; `None` if it is gone.
pub(super) async fn life(redis: &mut Connection, key: &Key) -> Result<Option<Life>, Trouble> {
    number(redis, "pttl", key).await.map(Life::of)
}

/// Reads the elements of a key, page by page.
pub(super) struct Pages<'a> {
    key: &'a Key,
    /// Where the next page begins, as the command for this type wants it; `None` after the last page.
    next: Option<Word>,
    /// The ID up to which a stream is read.
    last: Word,
    count: usize,
    /// How many elements were read. Those of hashes and sets may come twice.
    pub(super) read: usize,
}

impl<'a> Pages<'a> {
    /// `last` is the last ID of a stream. Entries that are added later are not read.
    pub(super) fn new(key: &'a Key, last: Option<Word>) -> Self {
        let element_bytes = key.bytes / key.elements.max(1);
        Self {
            key,
            next: Some(b"0".to_vec()),
            last: last.unwrap_or_default(),
            count: (Weight::MAX.bytes / element_bytes.max(1)).clamp(1, PAGE_ELEMENTS),
            read: 0,
        }
    }

    /// The next page, which may be empty; `None` after the last one.
    pub(super) async fn next(
        &mut self,
        redis: &mut Connection,
    ) -> Result<Option<Vec<Element>>, Trouble> {
        let Some(from) = self.next.take() else {
            return Ok(None);
        };
        let reply = loop {
            match self.ask(redis, &from).await? {
                Err(Refusal::TooLarge) if self.count > 1 => self.count = self.count.div_ceil(8),
                answer => break answer.map_err(Trouble::because)?,
            }
        };
        self.take(reply).map(Some).ok_or_else(Trouble::unexpected)
    }

    async fn ask(&self, redis: &mut Connection, from: &[u8]) -> Result<RedisResult, DataError> {
        let name = &self.key.name;
        let count = self.count.to_string().into_bytes();
        let end = (self.read + self.count - 1).to_string().into_bytes();
        let words: &[&[u8]] = match self.key.kind {
            Kind::String => &[b"GET", name],
            Kind::Hash => &[b"HSCAN", name, from, b"COUNT", &count],
            Kind::Set => &[b"SSCAN", name, from, b"COUNT", &count],
            Kind::SortedSet => &[b"ZSCAN", name, from, b"COUNT", &count],
            Kind::List => &[b"LRANGE", name, from, &end],
            Kind::Stream => &[b"XRANGE", name, from, &self.last, b"COUNT", &count],
        };
        redis.ask(words).await
    }

    /// Takes the elements from a reply, and notes where the next page begins.
    fn take(&mut self, mut reply: Reply) -> Option<Vec<Element>> {
        let kind = self.key.kind;
        if matches!(kind, Kind::Hash | Kind::Set | Kind::SortedSet) {
            (self.next, reply) = replies::scanned(reply)?;
        }
        let elements = kind.elements(reply)?;
        self.read += elements.len();
        if elements.len() >= self.count {
            match kind {
                Kind::List => self.next = Some(self.read.to_string().into_bytes()),
                Kind::Stream => self.next = Id::parse(&elements.last()?[0])?.next().map(Id::word),
                _ => {}
            }
        }
        Some(elements)
    }
}

/// Begins to notice changes of a key. WATCH changes nothing in Redis.
pub(super) async fn watch(redis: &mut Connection, key: &Key) -> Result<(), DataError> {
    let mut pipeline = Pipeline::default();
    pipeline.add(&[b"UNWATCH"]);
    pipeline.add(&[b"WATCH", &key.name]);
    redis.ask_all(&pipeline).await.map(drop)
}

/// Whether a list has changed since [`watch`]. If the user may not send transactions, only another length shows it.
pub(super) async fn has_changed(
    redis: &mut Connection,
    key: &Key,
    length: usize,
) -> Result<bool, Trouble> {
    // After MULTI without EXEC, the connection would only queue commands. So EXEC is tried first.
    let tried = redis.ask(&[b"EXEC"]).await?;
    let may_exec =
        matches!(tried, Err(Refusal::Error(why)) if why.starts_with("ERR EXEC without MULTI"));
    if may_exec
        && redis.ask(&[b"MULTI"]).await?.is_ok()
        && ask(redis, &[b"EXEC"]).await? == Reply::Nil
    {
        return Ok(true);
    }
    Ok(number(redis, "llen", key).await? != length as i64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::redis::connection::tests::answering;

    fn key(kind: Kind, elements: usize, bytes: usize) -> Key {
        Key {
            name: b"key".to_vec(),
            kind,
            elements,
            bytes,
        }
    }

    #[tokio::test]
    async fn a_type_of_a_module_is_left_out_and_a_removed_key_is_dropped() {
        let mut redis =
            answering("+ReJSON-RL\r\n+none\r\n-NOPERM no\r\n+hash\r\n:2\r\n-ERR unknown\r\n");
        let names = ["json", "gone", "secret", "hash"].map(Word::from).to_vec();
        let (keys, unusable) = describe(&mut redis, names).await.unwrap();
        let [
            Key {
                kind: Kind::Hash,
                elements: 2,
                bytes: 512,
                ..
            },
        ] = keys[..]
        else {
            panic!("{keys:?}");
        };
        let [
            (_, _, Trouble::LeftOut(module)),
            (_, _, Trouble::LeftOut(refused)),
        ] = &unusable[..]
        else {
            panic!("{unusable:?}");
        };
        assert!(module.contains("the type ReJSON-RL"), "{module}");
        assert!(refused.contains("NOPERM"), "{refused}");
    }

    #[tokio::test]
    async fn a_list_has_changed_if_exec_fails_or_its_length_differs() {
        let list = key(Kind::List, 7, 0);
        for (answers, expected) in [
            ("-ERR EXEC without MULTI\r\n+OK\r\n*0\r\n:7\r\n", false),
            ("-ERR EXEC without MULTI\r\n+OK\r\n*-1\r\n", true),
            ("-NOPERM\r\n:7\r\n", false),
            ("-NOPERM\r\n:6\r\n", true),
        ] {
            let changed = has_changed(&mut answering(answers), &list, 7).await;
            assert_eq!(changed.unwrap(), expected, "{answers:?}");
        }
    }

    #[test]
    fn pages_of_large_elements_are_short() {
        let count = |key| Pages::new(&key, None).count;
        assert_eq!(count(key(Kind::List, 9_000, 90_000)), PAGE_ELEMENTS);
        assert_eq!(count(key(Kind::List, 10, 10 * Weight::MAX.bytes / 4)), 4);
        assert_eq!(count(key(Kind::List, 2, 1 << 30)), 1);
    }
}
