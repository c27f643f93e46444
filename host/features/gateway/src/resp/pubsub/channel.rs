//! Translates channels and patterns of SUBSCRIBE into watches, and changes into messages.
//!
//! A channel is a topic that plugins publish on. Changes of keys have the same channels as in Redis
//! (<https://redis.io/docs/latest/develop/use/keyspace-notifications/>): a message on `__keyspace@0__:KEY` is the
//! event, a message on `__keyevent@0__:EVENT` is the key; 0 is the database. These names are reserved: messages that a plugin publishes on
//! such a topic are not delivered. The event is `set`, `del` or `expired`, unless the plugin names it in a `notice`.
//!
//! A Redis subscription loses messages while its client is disconnected. For one that does not, a client subscribes to
//! the path that HTTP has for a watch, such as `/v1/watch/kv?prefix=user:&after=12-0`. Its messages are the same
//! events.

use std::sync::Arc;

use hostd_glob::{Pattern, literal_prefix};
use hostd_protocol::database::{self, EVERY_DATABASE};
use hostd_protocol::{Change, ChangeEvent, Start, Watch, WatchItem};

use super::keyspace::{KEY_EVENTS, Notice, Noticed};
use crate::resp::wire::encode::{Version, encode_message};
use crate::watch::{ADDRESS, Event, asked, size_bytes};

/// The channels of keys begin with one of these, a database, and [`AFTER_DATABASE`].
const KEYSPACE: &[u8] = b"__keyspace@";
const KEYEVENT: &[u8] = b"__keyevent@";
const AFTER_DATABASE: &[u8] = b"__:";

/// The longest name of a subscription, in bytes. The channel of the longest key fits.
pub(crate) const NAME_BYTES_MAX: usize = 72 << 10;

/// Steps that matching a pattern may take for each byte of a channel's name. Matching runs on the threads that serve
/// all clients, and a topic's name may have a mebibyte.
const STEPS_MAX: usize = 4;

/// A channel, a pattern of channels, or the path of a watch. Clones share the name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Subscription {
    Channel(Arc<[u8]>),
    Pattern(Arc<[u8]>),
    Watch(Arc<[u8]>),
}

impl Subscription {
    pub(crate) fn new(name: &[u8], is_pattern: bool) -> Self {
        if is_pattern {
            Self::Pattern(name.into())
        } else if name.starts_with(ADDRESS.as_bytes()) {
            Self::Watch(name.into())
        } else {
            Self::Channel(name.into())
        }
    }

    /// Prepares the comparison with channels.
    pub(crate) fn covering(&self) -> Covering {
        match self {
            Self::Channel(name) => Covering::Channel(Arc::clone(name)),
            Self::Pattern(pattern) => Covering::Pattern(Arc::new(Pattern::new(pattern))),
            Self::Watch(_) => Covering::Events { cluster: None },
        }
    }

    pub(crate) fn name(&self) -> &[u8] {
        match self {
            Self::Channel(name) | Self::Pattern(name) | Self::Watch(name) => name,
        }
    }

    pub(crate) fn is_pattern(&self) -> bool {
        matches!(self, Self::Pattern(_))
    }

    /// Whether other subscriptions may need the same watches. Each topic and each key has a watch of its own, and so
    /// has the path of a watch.
    pub(crate) fn shares_watches(&self) -> bool {
        match self {
            Self::Channel(name) => after(KEYEVENT, name).is_some(),
            Self::Pattern(_) => true,
            Self::Watch(_) => false,
        }
    }

    /// The watches that it needs; of all plugins, unless it names one. A pattern may match both keys and topics. The
    /// error says why the name is invalid.
    pub(crate) fn watches(&self) -> Result<Vec<Watch>, String> {
        let begins = match self {
            Self::Channel(name) => &**name,
            Self::Pattern(pattern) => literal_prefix(pattern),
            Self::Watch(address) => return watch_of(address).map(|watch| vec![watch]),
        };
        let of_all_keys =
            after(KEYEVENT, begins).is_some() || (self.is_pattern() && may_be_of_keys(begins));
        let keys = after(KEYSPACE, begins);
        let keys = keys.or(of_all_keys.then_some(b"".as_slice()));
        let topics = (!is_of_keys(begins)).then(|| text_of(begins));
        // In a pattern, a class or a star may match the rest of a character.
        if topics.is_some_and(|topics| topics.len() < begins.len()) && !self.is_pattern() {
            return Err("the name of a topic must be UTF-8".into());
        }
        let mut watches = Vec::new();
        if let Some(keys) = keys {
            // Also for the channel of one database, because this watch goes on if that is emptied or exchanged.
            watches.push(Watch::keys(keys).of(EVERY_DATABASE));
            if topics.is_none_or(|topics| !KEY_EVENTS.starts_with(topics)) {
                watches.push(Watch::topics([KEY_EVENTS, text_of(keys)].concat()));
            }
        }
        watches.extend(topics.map(Watch::topics));
        for watch in &mut watches {
            // RESP has no messages for progress.
            watch.progress_ms = 0;
        }
        Ok(watches)
    }

    /// Approximate size of the messages for a part of a watch item, in bytes.
    pub(crate) fn size_bytes(&self, item: &WatchItem, part: usize) -> usize {
        match (self, item) {
            // Bytes are longer in JSON.
            (Self::Watch(_), item) => 2 * size_bytes(item),
            (_, WatchItem::Changed(changed)) => {
                changed.changes.get(part).map_or(0, Change::size_bytes)
            }
            _ => 0,
        }
    }

    /// The number of parts of a watch item. Each change of a command is a part. For the path of a watch, an item is one
    /// message.
    pub(crate) fn parts(&self, item: &WatchItem) -> usize {
        match (self, item) {
            (Self::Watch(_), _) => 1,
            (_, WatchItem::Changed(changed)) => changed.changes.len(),
            _ => 0,
        }
    }

    /// Adds the messages for a part of a watch item to `output`.
    pub(crate) fn tell(
        &self,
        covering: &Covering,
        (item, part): (&WatchItem, usize),
        noticed: &Noticed,
        version: Version,
        output: &mut Vec<u8>,
    ) {
        if let (Self::Watch(address), Covering::Events { cluster }) = (self, covering) {
            // This matters only for the first event.
            let present = matches!(item, WatchItem::Begin(_))
                && watch_of(address).is_ok_and(|watch| watch.start == Start::Present);
            let event = Event::of(item, present)
                .into_json(cluster.as_deref())
                .to_string();
            encode_message(&[b"message", address, event.as_bytes()], version, output);
        } else if let WatchItem::Changed(changed) = item
            && let Some(change) = changed.changes.get(part)
            && !noticed.replaces(change)
        {
            self.tell_change(covering, change, version, output);
        }
    }

    fn tell_change(
        &self,
        covering: &Covering,
        change: &Change,
        version: Version,
        output: &mut Vec<u8>,
    ) {
        let mut tell_one = |channel: &[u8], payload: &[u8]| {
            if !covering.covers(channel) {
                return;
            }
            if let Self::Pattern(pattern) = self {
                encode_message(&[b"pmessage", pattern, channel, payload], version, output);
            } else {
                encode_message(&[b"message", channel, payload], version, output);
            }
        };
        let (key, event) = match &change.event {
            ChangeEvent::Put { key, .. } => (key, "set"),
            ChangeEvent::Delete { key, expired } => (key, if *expired { "expired" } else { "del" }),
            ChangeEvent::Published { topic, payload } => {
                if !is_of_keys(topic.as_bytes()) {
                    tell_one(topic.as_bytes(), payload);
                } else if let Some(notice) = Notice::of(topic, payload) {
                    if notice.on_keyspace {
                        tell_one(&named(KEYSPACE, notice.database, &notice.key), notice.event);
                    }
                    if notice.on_keyevent {
                        tell_one(&named(KEYEVENT, notice.database, notice.event), &notice.key);
                    }
                }
                return;
            }
            ChangeEvent::Renewed => return,
        };
        let event = event.as_bytes();
        let database = database::split(&change.plugin).1.unwrap_or(0);
        tell_one(&named(KEYSPACE, database, key), event);
        tell_one(&named(KEYEVENT, database, event), key);
    }
}

/// The channels that a subscription matches. Prepared once, because a pattern may be long.
#[derive(Clone, Debug)]
pub(crate) enum Covering {
    Channel(Arc<[u8]>),
    Pattern(Arc<Pattern>),
    /// The path of a watch matches no channel; it has events of its own, whose ids name this cluster.
    Events {
        cluster: Option<String>,
    },
}

impl Covering {
    /// Whether messages on this channel go to the subscription.
    pub(crate) fn covers(&self, channel: &[u8]) -> bool {
        match self {
            Self::Channel(name) => **name == *channel,
            Self::Pattern(pattern) => pattern.matches(channel),
            Self::Events { .. } => false,
        }
    }

    /// Refuses patterns that take too long to match. The error names the limit.
    pub(crate) fn check(&self) -> Result<(), String> {
        match self {
            Self::Pattern(pattern) if pattern.steps_per_byte() > STEPS_MAX => Err(format!(
                "a pattern with ? or [ ] may have at most {} characters between two stars",
                64 * STEPS_MAX
            )),
            _ => Ok(()),
        }
    }

    /// Approximate size in memory, in bytes.
    pub(crate) fn size_bytes(&self) -> usize {
        match self {
            Self::Channel(name) => name.len(),
            Self::Pattern(pattern) => pattern.size_bytes(),
            Self::Events { .. } => 0,
        }
    }
}

/// Parses the path of a watch, as HTTP does.
fn watch_of(address: &[u8]) -> Result<Watch, String> {
    let address = std::str::from_utf8(address)
        .map_err(|_| "the path of a watch must be UTF-8; write other bytes as %FF".to_owned())?;
    let address = address.strip_prefix(ADDRESS).unwrap_or_default();
    let (plugin, query) = match address.split_once('?') {
        Some((plugin, query)) => (plugin, Some(query)),
        None => (address, None),
    };
    asked(plugin, query).map_err(|malformed| malformed.0)
}

/// The beginning of some bytes, as far as it is UTF-8.
fn text_of(bytes: &[u8]) -> &str {
    bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid())
}

/// Whether a channel is about keys, and not a topic.
pub(crate) fn is_of_keys(channel: &[u8]) -> bool {
    after(KEYSPACE, channel).is_some() || after(KEYEVENT, channel).is_some()
}

/// Whether a channel that begins with this may be about keys.
fn may_be_of_keys(begins: &[u8]) -> bool {
    [KEYSPACE, KEYEVENT].into_iter().any(|kind| {
        kind.starts_with(begins)
            || after_number(kind, begins).is_some_and(|rest| AFTER_DATABASE.starts_with(rest))
    })
}

/// The name of a channel about keys.
fn named(kind: &[u8], database: u32, rest: &[u8]) -> Vec<u8> {
    [kind, database.to_string().as_bytes(), AFTER_DATABASE, rest].concat()
}

/// The key or the event in the name of a channel, if it is of this kind.
fn after<'a>(kind: &[u8], channel: &'a [u8]) -> Option<&'a [u8]> {
    after_number(kind, channel)?.strip_prefix(AFTER_DATABASE)
}

fn after_number<'a>(kind: &[u8], channel: &'a [u8]) -> Option<&'a [u8]> {
    let rest = channel.strip_prefix(kind)?;
    let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
    (digits > 0).then(|| &rest[digits..])
}

#[cfg(test)]
mod tests {
    use hostd_protocol::{Changed, Revision, Subject};

    use super::*;

    fn channel(name: &str) -> Subscription {
        Subscription::new(name.as_bytes(), false)
    }

    fn pattern(name: &str) -> Subscription {
        Subscription::new(name.as_bytes(), true)
    }

    fn watched(subscription: &Subscription) -> Vec<String> {
        let watches = subscription.watches().unwrap().into_iter();
        watches
            .map(|watch| match watch.subject {
                Subject::Keys(prefix) => format!("keys {}", prefix.escape_ascii()),
                Subject::Topics(prefix) => format!("topics {prefix}"),
            })
            .collect()
    }

    #[test]
    fn channels_are_topics_and_those_of_redis_are_keys() {
        assert_eq!(watched(&channel("news")), ["topics news"]);
        let keys = |prefix| {
            [
                format!("keys {prefix}"),
                format!("topics {KEY_EVENTS}{prefix}"),
            ]
        };
        assert_eq!(watched(&channel("__keyspace@0__:a*")), keys("a*"));
        assert_eq!(watched(&channel("__keyevent@0__:set")), keys(""));
        assert_eq!(watched(&channel("__keyspace@12__:a")), keys("a"));
        assert_eq!(
            watched(&channel("__keyspace@x__:")),
            ["topics __keyspace@x__:"]
        );
        assert_eq!(watched(&pattern("__keyspace@1*"))[..2], keys(""));
        assert_eq!(watched(&channel("__key")), ["topics __key"]);
        assert_eq!(watched(&pattern("news.*")), ["topics news."]);
        assert_eq!(watched(&pattern("__keyspace@0__:user:*")), keys("user:"));
        assert_eq!(watched(&pattern("__keyevent@0__:*")), keys(""));
        assert_eq!(watched(&pattern("__keys*"))[..2], keys(""));
        let both = ["keys ", "topics __key"];
        assert_eq!(watched(&pattern("__key*__:*")), both);
        assert_eq!(watched(&pattern("*")), ["keys ", "topics "]);
        let cut = Subscription::new(b"caf\xc3*", true);
        assert_eq!(watched(&cut), ["topics caf"]);
        assert!(Subscription::new(b"caf\xc3", false).watches().is_err());
    }

    #[test]
    fn patterns_that_take_long_to_match_are_refused() {
        let check = |name: String| pattern(&name).covering().check();
        let long = "a".repeat(70_000);
        assert_eq!(check(format!("*{long}*b?{long}")), Ok(()));
        assert_eq!(check(format!("*?{}*", &long[..255])), Ok(()));
        let refused = check(format!("*?{}*", &long[..256])).unwrap_err();
        assert!(refused.contains("at most 256 characters"), "{refused}");
    }

    #[test]
    fn the_path_of_a_watch_gets_its_events() {
        let watch = channel("/v1/watch/kv?prefix=user%3A&after=12-0");
        assert_eq!(watched(&watch), ["keys user:"]);
        let covering = watch.covering();
        assert!(!covering.covers(watch.name()), "nobody publishes on it");
        for wrong in ["/v1/watch/kv?prefx=a", "/v1/watch/kv?from=now"] {
            assert!(channel(wrong).watches().is_err(), "{wrong}");
        }
        let item = WatchItem::Changed(Changed {
            revision: Revision::start_of(13),
            changes: vec![
                Change {
                    plugin: "kv".into(),
                    event: ChangeEvent::Renewed,
                };
                2
            ],
        });
        let mut output = Vec::new();
        assert_eq!(watch.parts(&item), 1, "all that a command changed");
        watch.tell(
            &covering,
            (&item, 0),
            &Noticed::default(),
            Version::Three,
            &mut output,
        );
        let text = String::from_utf8(output).unwrap();
        assert_eq!(text.matches("message").count(), 1);
        assert!(text.contains(r#""event":"changed","id":"13-0""#), "{text}");
    }

    #[test]
    fn a_change_has_the_messages_that_redis_has_for_it() {
        let change = |event| Change {
            plugin: "kv".into(),
            event,
        };
        let key = |key: &[u8]| key.into();
        let changes = [
            change(ChangeEvent::Put {
                key: key(b"a"),
                value: Some(key(b"1")),
            }),
            change(ChangeEvent::Delete {
                key: key(b"b"),
                expired: true,
            }),
            change(ChangeEvent::Delete {
                key: key(b"c"),
                expired: false,
            }),
            change(ChangeEvent::Published {
                topic: "news".into(),
                payload: key(b"x"),
            }),
            change(ChangeEvent::Published {
                topic: "__keyspace@0__:a".into(),
                payload: key(b"a lie"),
            }),
        ];
        let shown = |subscription: Subscription, version| {
            let mut text = Vec::new();
            let covering = subscription.covering();
            for change in &changes {
                subscription.tell_change(&covering, change, version, &mut text);
            }
            String::from_utf8(text).unwrap().replace("\r\n", " ")
        };
        let told = |name: &str| shown(channel(name), Version::Three);
        assert_eq!(
            told("__keyspace@0__:a"),
            ">3 $7 message $16 __keyspace@0__:a $3 set "
        );
        assert_eq!(
            told("__keyspace@0__:c"),
            ">3 $7 message $16 __keyspace@0__:c $3 del "
        );
        assert_eq!(
            told("__keyevent@0__:expired"),
            ">3 $7 message $22 __keyevent@0__:expired $1 b "
        );
        assert_eq!(told("news"), ">3 $7 message $4 news $1 x ");
        assert_eq!(told("new"), "");
        assert_eq!(
            shown(pattern("n?ws"), Version::Two),
            "*4 $8 pmessage $4 n?ws $4 news $1 x "
        );
        let all = shown(pattern("*"), Version::Three);
        assert_eq!(all.matches("pmessage").count(), 7, "{all}");
    }
}
