//! Blocking commands. A plugin never blocks: it replies nil, and the frontend repeats the call when a key is written.

use std::collections::BTreeSet;
use std::time::Duration;

use hostd_protocol::CommandDescription;
use serde::{Deserialize, Serialize};

use super::options::{Options, Parsed};
use super::{Keys, fill, index, keys_of, number};

/// The keyword of [`Timeout::Wait`].
const WAIT: &str = "WAIT";

/// On what a command blocks. The default is the SDK's `waits`: `WAIT duration`, on the command's keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Blocking {
    /// Where a call says how long it blocks.
    pub timeout: Timeout,
    /// The keys whose writes wake it, if not all of the command's keys.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<Keys>,
    /// With whom a blocked client competes.
    pub queue: Queue,
    /// Which key served a call.
    pub source: Source,
    /// Redis error codes, such as `WRONGTYPE`, that do not wake a client that is already blocked on a single key. For
    /// that client the key counts as deleted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ignores: Vec<String>,
    /// The Redis error for a blocked client whose key is deleted. Without it, the client stays blocked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub if_deleted: Option<String>,
    /// An argument that must be resolved before the first attempt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latest: Option<Latest>,
}

/// Where a call has its timeout, and in which unit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Timeout {
    /// The described keyword argument `WAIT`, such as `30s`. Zero does not block. The reply after the timeout is nil.
    #[default]
    Wait,
    /// Seconds, perhaps with a fraction. As in Redis, zero blocks forever, and the reply after the timeout is the null array.
    Seconds(Locator),
    /// The same in whole milliseconds.
    Milliseconds(Locator),
}

/// One argument of a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Locator {
    /// By its position. The first argument has 0, and the last one also -1.
    Position(i32),
    /// The value of one of the [options](super::Options).
    Keyword(String),
}

/// Which clients share a key's wait queue. If there is nothing for the first of them, the others are not woken.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Queue {
    /// Those with the same identity and the same call, apart from the timeout.
    #[default]
    Call,
    /// None: the command takes nothing away, so every client is woken.
    Client,
    /// Those of all of the plugin's commands that declare this name.
    Shared(String),
    /// Those that have the same value in this argument, such as a consumer group.
    Group(Locator),
}

/// Which key served a call that blocked. Its other keys may still have something, so their next clients are woken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// Any of its keys, or several.
    #[default]
    Unknown,
    /// The first key on which it blocks.
    FirstKey,
    /// The reply is an array that starts with the key.
    Reply,
}

/// An ID that means "the latest entry", such as `$` in `XREAD`. A later attempt must not skip what came meanwhile, so the
/// frontend replaces it first. The IDs are the last arguments, one for each key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Latest {
    /// The ID that is replaced.
    pub id: String,
    /// A call of a read command of the same plugin, with the word `{key}`. It replies with an array of entries, which are
    /// arrays that start with their IDs. The first entry has the replacement.
    pub call: String,
    /// The replacement if there is no entry.
    pub if_empty: String,
}

/// How one call blocks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlockedCall<'a> {
    /// The command's declaration.
    pub declared: &'a Blocking,
    /// `None` means forever.
    pub timeout: Option<Duration>,
    /// The keys whose writes wake it, each once, in the order of the call.
    pub keys: Vec<&'a [u8]>,
    /// Its wait queue at each of them.
    pub queue: WaitQueue<'a>,
    /// The positions of the arguments that are [`Latest::id`], each with its key.
    pub latest: Vec<(usize, &'a [u8])>,
}

/// The [`Queue`] of one call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WaitQueue<'a> {
    /// The arguments but for the timeout. See [`Queue::Call`].
    Call(Vec<&'a [u8]>),
    /// See [`Queue::Client`].
    Client,
    /// The declared name.
    Shared(&'a str),
    /// The value of the argument.
    Group(&'a [u8]),
}

impl Blocking {
    /// How a call blocks, given the command's key specifications and options.
    pub(crate) fn of<'a, A: AsRef<[u8]>>(
        &'a self,
        keys: &[Keys],
        options: Option<&Options>,
        description: &CommandDescription,
        arguments: &'a [A],
    ) -> Option<BlockedCall<'a>> {
        let parsed = options.and_then(|options| options.parse(arguments));
        let locate = |locator: &Locator| locator.among(arguments, parsed.as_ref());
        let text = match &self.timeout {
            Timeout::Wait => arguments[description.position_of(WAIT, arguments)?].as_ref(),
            Timeout::Seconds(locator) | Timeout::Milliseconds(locator) => locate(locator)?,
        };
        let timeout = match &self.timeout {
            Timeout::Wait => wait(text)?,
            Timeout::Seconds(_) => seconds(text)?,
            Timeout::Milliseconds(_) => Duration::from_millis(number(text)?),
        };
        let queue = match &self.queue {
            Queue::Call => {
                let mut words: Vec<&[u8]> = arguments.iter().map(AsRef::as_ref).collect();
                let position = words.iter().position(|word| std::ptr::eq(*word, text))?;
                let has_keyword = self.timeout == Timeout::Wait;
                words.drain(position.saturating_sub(has_keyword.into())..=position);
                WaitQueue::Call(words)
            }
            Queue::Client => WaitQueue::Client,
            Queue::Shared(name) => WaitQueue::Shared(name),
            Queue::Group(locator) => WaitQueue::Group(locate(locator)?),
        };
        let keys = if self.keys.is_empty() {
            keys
        } else {
            &self.keys
        };
        let found = keys_of(keys, options, description, arguments);
        if found.any && found.named.is_empty() {
            return None;
        }
        let mut keys = found.named;
        let latest = match &self.latest {
            Some(latest) => latest.among(arguments, &keys)?,
            None => Vec::new(),
        };
        let mut seen = BTreeSet::new();
        keys.retain(|key| seen.insert(*key));
        Some(BlockedCall {
            declared: self,
            timeout: Some(timeout).filter(|timeout| !timeout.is_zero()),
            keys,
            queue,
            latest,
        })
    }
}

impl Locator {
    fn among<'a, A: AsRef<[u8]>>(
        &self,
        arguments: &'a [A],
        options: Option<&Parsed<'a, A>>,
    ) -> Option<&'a [u8]> {
        match self {
            Self::Position(position) => {
                let argument = arguments.get(index(*position, arguments.len())?);
                argument.map(AsRef::as_ref)
            }
            Self::Keyword(keyword) => options?.value(keyword),
        }
    }
}

impl Latest {
    /// The name and the arguments of the call that finds the latest entry of a key.
    pub fn lookup(&self, key: &[u8]) -> Option<Vec<Vec<u8>>> {
        fill(&self.call, &[("{key}", key)])
    }

    fn among<'a, A: AsRef<[u8]>>(
        &self,
        arguments: &[A],
        keys: &[&'a [u8]],
    ) -> Option<Vec<(usize, &'a [u8])>> {
        let first = arguments.len().checked_sub(keys.len())?;
        let ids = arguments.iter().enumerate().skip(first).zip(keys);
        let latest = ids.filter(|((_, id), _)| id.as_ref() == self.id.as_bytes());
        Some(latest.map(|((place, _), key)| (place, *key)).collect())
    }
}

fn wait(text: &[u8]) -> Option<Duration> {
    let timeout = crate::parse_duration(str::from_utf8(text).ok()?);
    timeout.filter(|timeout| !timeout.is_zero())
}

fn seconds(text: &[u8]) -> Option<Duration> {
    let seconds: f64 = number(text)?;
    // A tiny timeout must not be rounded to 0, which means forever.
    let seconds = if seconds > 0.0 {
        seconds.max(0.001)
    } else {
        seconds
    };
    Duration::try_from_secs_f64(seconds).ok()
}
