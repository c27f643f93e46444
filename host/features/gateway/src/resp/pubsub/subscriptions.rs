//! The subscriptions of a connection, and their number on this node.
//!
//! A subscription needs up to three watches of the service. Subscriptions of a connection that need the same watch share
//! it, so a change costs only one comparison for each pattern. The connection's task asks for the next change after its
//! client has read the last one, so there is no queue. If the client reads too slowly, its watch falls behind and ends.
//! The connection then ends too, so that the client knows that it missed something.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::task::{Context, Poll};

use hostd_protocol::{CallError, Revision, Subject, WatchItem};
use parking_lot::Mutex;
use tokio::task::yield_now;
use tokio::time::Instant;

use super::channel::{Covering, Subscription, is_of_keys};
use super::keyspace::Noticed;
use super::merge::{Merge, Told};
use crate::Caller;
use crate::admission::WatchPermit;
use crate::resp::SLICE;
use crate::resp::wire::encode::Version;

/// Subscriptions of one connection.
pub(crate) const SUBSCRIPTIONS_MAX: usize = 1_024;

/// The subscriptions of one connection. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Subscriptions(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    all: BTreeMap<Subscription, Subscribed>,
    last_number: u64,
    /// Watches, by the number that `merge` gave them.
    watched: BTreeMap<u64, Watched>,
    /// The watches that several subscriptions may share.
    shared: HashMap<SharedAs, u64>,
    merge: Merge,
    /// The item whose messages are being sent.
    telling: Option<Telling>,
    /// The keys whose events the present command has named.
    noticed: Noticed,
    /// Why there will be no more messages.
    ended: Option<CallError>,
}

/// The client and the subject of a watch. Two logins of one connection share no watch, because each can lose its
/// rights.
pub(crate) type SharedAs = Arc<(Arc<Caller>, Subject)>;

#[derive(Debug)]
struct Subscribed {
    number: u64,
    watches: Vec<u64>,
    _listed: Listed,
    _counted: WatchPermit,
}

/// A watch with its subscriptions, by their numbers.
#[derive(Debug)]
struct Watched {
    shared_as: Option<SharedAs>,
    listeners: BTreeMap<u64, Listener>,
}

#[derive(Debug)]
struct Listener {
    subscription: Subscription,
    covering: Covering,
    /// It gets no older changes, although the watch may have begun earlier.
    from: Revision,
}

#[derive(Debug)]
struct Telling {
    watch: u64,
    item: WatchItem,
    /// The part of the item that is being sent, and the last subscription that got it.
    part: usize,
    told: u64,
}

/// A subscription whose watches have begun.
pub(crate) struct Begun {
    pub(crate) subscription: Subscription,
    pub(crate) covering: Covering,
    pub(crate) sources: Vec<Source>,
    pub(crate) counted: WatchPermit,
    pub(crate) listed: Listed,
}

/// A watch that has begun.
pub(crate) struct Source {
    /// `None` if no other subscription may share it.
    pub(crate) shared_as: Option<SharedAs>,
    /// The first revision of its changes.
    pub(crate) from: Revision,
    pub(crate) told: Told,
}

/// Result of [`Subscriptions::poll_message`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// There is progress: a message may be in the output, or a subscription has ended, see [`Subscriptions::ended`].
    Told,
    /// There is no memory for the message at present.
    TooLarge,
}

impl Subscriptions {
    pub(crate) fn count(&self) -> usize {
        self.0.lock().all.len()
    }

    pub(crate) fn has(&self, subscription: &Subscription) -> bool {
        self.0.lock().all.contains_key(subscription)
    }

    /// The subscriptions to patterns, or all others.
    pub(crate) fn of_kind(&self, is_pattern: bool) -> Vec<Subscription> {
        let held = self.0.lock();
        let all = held.all.keys();
        all.filter(|subscription| subscription.is_pattern() == is_pattern)
            .cloned()
            .collect()
    }

    /// Adds a new subscription. Its messages are sent when the connection's task asks for them.
    pub(crate) fn add(&self, begun: Begun) {
        let mut held = self.0.lock();
        let held = &mut *held;
        held.last_number += 1;
        let mut watches = Vec::with_capacity(begun.sources.len());
        // All watches begin with the same command, so that no change of a key comes without its notices.
        let from = begun.sources.iter().map(|source| source.from).max();
        for mut source in begun.sources {
            source.from = from.unwrap_or(source.from);
            let shared_as = source.shared_as;
            let known = shared_as.as_ref().and_then(|of| held.shared.get(of));
            let watch = known.copied().unwrap_or_else(|| {
                let watch = held.merge.add(source.told);
                held.shared.extend(shared_as.clone().map(|of| (of, watch)));
                let watched = Watched {
                    shared_as,
                    listeners: BTreeMap::new(),
                };
                held.watched.insert(watch, watched);
                watch
            });
            // Of a command whose changes are being sent to others, it would get only a part.
            if let Some(telling) = held
                .telling
                .as_ref()
                .filter(|telling| telling.watch == watch)
                && let WatchItem::Changed(changed) = &telling.item
            {
                source.from = source.from.max(changed.revision.next());
            }
            let listener = Listener {
                subscription: begun.subscription.clone(),
                covering: begun.covering.clone(),
                from: source.from,
            };
            if let Some(watched) = held.watched.get_mut(&watch) {
                watched.listeners.insert(held.last_number, listener);
            }
            watches.push(watch);
        }
        let subscribed = Subscribed {
            number: held.last_number,
            watches,
            _listed: begun.listed,
            _counted: begun.counted,
        };
        held.all.insert(begun.subscription, subscribed);
    }

    /// Ends a subscription, if it exists. It gets no more messages, not even of the present item.
    pub(crate) fn remove(&self, subscription: &Subscription) {
        let mut held = self.0.lock();
        let held = &mut *held;
        let Some(subscribed) = held.all.remove(subscription) else {
            return;
        };
        for watch in subscribed.watches {
            let Some(watched) = held.watched.get_mut(&watch) else {
                continue;
            };
            watched.listeners.remove(&subscribed.number);
            if !watched.listeners.is_empty() {
                continue;
            }
            if let Some(shared_as) = &watched.shared_as {
                held.shared.remove(shared_as);
            }
            held.watched.remove(&watch);
            held.merge.remove(watch);
            held.telling.take_if(|telling| telling.watch == watch);
        }
    }

    /// Adds the messages for the next change and subscription to `output`, unless they have more than `bytes_max`.
    pub(crate) fn poll_message(
        &self,
        context: &mut Context<'_>,
        version: Version,
        bytes_max: usize,
        output: &mut Vec<u8>,
    ) -> Poll<Next> {
        let mut held = self.0.lock();
        let held = &mut *held;
        if held.ended.is_some() {
            return Poll::Pending;
        }
        let mut telling = match held.telling.take() {
            Some(telling) => telling,
            None => match held.merge.poll_next(context) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(Ok((watch, item))) => held.begin_telling(watch, item),
                Poll::Ready(Err(error)) => {
                    held.ended = Some(error);
                    return Poll::Ready(Next::Told);
                }
            },
        };
        let watched = held.watched.get(&telling.watch);
        let Some((number, listener)) = watched.and_then(|watched| telling.next(watched)) else {
            return Poll::Ready(Next::Told);
        };
        let Listener {
            subscription,
            covering,
            ..
        } = listener;
        let Telling { item, part, .. } = &telling;
        if subscription.size_bytes(item, *part) > bytes_max {
            held.telling = Some(telling);
            return Poll::Ready(Next::TooLarge);
        }
        subscription.tell(covering, (item, *part), &held.noticed, version, output);
        telling.told = number;
        held.telling = Some(telling);
        Poll::Ready(Next::Told)
    }

    /// Why a subscription has ended. Its connection must end too.
    pub(crate) fn ended(&self) -> Option<CallError> {
        self.0.lock().ended.clone()
    }
}

impl State {
    fn begin_telling(&mut self, watch: u64, item: WatchItem) -> Telling {
        if let WatchItem::Changed(changed) = &item
            && changed.revision != self.noticed.revision
        {
            let all = self.merge.ahead_at(changed.revision).chain([changed]);
            self.noticed = Noticed::among(changed.revision, all);
        }
        Telling {
            watch,
            item,
            part: 0,
            told: 0,
        }
    }
}

impl Telling {
    /// The next subscription that gets a message, with its number; `None` when the item is finished.
    fn next<'a>(&mut self, watched: &'a Watched) -> Option<(u64, &'a Listener)> {
        let (_, any) = watched.listeners.first_key_value()?;
        let parts = any.subscription.parts(&self.item);
        while self.part < parts {
            let mut rest = watched.listeners.range(self.told + 1..);
            let next = rest.find(|(_, listener)| match &self.item {
                WatchItem::Changed(changed) => changed.revision >= listener.from,
                _ => true,
            });
            if let Some((number, listener)) = next {
                return Some((*number, listener));
            }
            (self.part, self.told) = (self.part + 1, 0);
        }
        None
    }
}

/// Counts the subscriptions of all connections of this node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Subscribers(Arc<Mutex<Listing>>);

#[derive(Debug, Default)]
struct Listing {
    /// The number of subscriptions to each channel.
    channels: HashMap<Subscription, usize>,
    /// The patterns, with the number of subscriptions. Shared, so that the lock is not held while they are compared.
    patterns: Arc<HashMap<Subscription, (Covering, usize)>>,
}

/// A subscription that is counted until this is dropped.
#[derive(Debug)]
pub(crate) struct Listed {
    subscribers: Subscribers,
    subscription: Subscription,
}

impl Subscribers {
    pub(crate) fn list(&self, subscription: Subscription, covering: &Covering) -> Listed {
        let mut listing = self.0.lock();
        if subscription.is_pattern() {
            let patterns = Arc::make_mut(&mut listing.patterns);
            let listed = patterns.entry(subscription.clone());
            listed.or_insert_with(|| (covering.clone(), 0)).1 += 1;
        } else {
            *listing.channels.entry(subscription.clone()).or_default() += 1;
        }
        drop(listing);
        Listed {
            subscribers: self.clone(),
            subscription,
        }
    }

    /// The number of subscriptions to a channel, without patterns.
    pub(crate) fn count(&self, channel: &[u8]) -> usize {
        let subscription = Subscription::new(channel, false);
        let count = self.0.lock().channels.get(&subscription).copied();
        count.unwrap_or(0)
    }

    /// The number of different channels with subscriptions.
    pub(crate) fn channels(&self) -> usize {
        self.0.lock().channels.len()
    }

    /// The number of different patterns with subscriptions.
    pub(crate) fn patterns(&self) -> usize {
        self.0.lock().patterns.len()
    }

    /// The channels with subscriptions that a pattern matches.
    pub(crate) async fn matching(&self, pattern: &Covering) -> Vec<Subscription> {
        let all: Vec<Subscription> = self.0.lock().channels.keys().cloned().collect();
        let mut found = Vec::new();
        let mut resumed = Instant::now();
        for subscription in all {
            if pattern.covers(subscription.name()) {
                found.push(subscription);
            }
            if resumed.elapsed() > SLICE {
                yield_now().await;
                resumed = Instant::now();
            }
        }
        found
    }

    /// The number of subscriptions that match a channel. As in Redis, a connection counts once for the channel and once
    /// for each pattern.
    pub(crate) async fn told_of(&self, channel: &[u8]) -> usize {
        if is_of_keys(channel) {
            return 0;
        }
        let (mut told, patterns) = {
            let listing = self.0.lock();
            let named = listing.channels.get(&Subscription::Channel(channel.into()));
            (named.copied().unwrap_or(0), Arc::clone(&listing.patterns))
        };
        let mut resumed = Instant::now();
        for (covering, count) in patterns.values() {
            if covering.covers(channel) {
                told += count;
            }
            if resumed.elapsed() > SLICE {
                yield_now().await;
                resumed = Instant::now();
            }
        }
        told
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        let mut listing = self.subscribers.0.lock();
        if self.subscription.is_pattern() {
            let patterns = Arc::make_mut(&mut listing.patterns);
            if let Some((_, count)) = patterns.get_mut(&self.subscription) {
                *count -= 1;
                if *count == 0 {
                    patterns.remove(&self.subscription);
                }
            }
        } else if let Some(count) = listing.channels.get_mut(&self.subscription) {
            *count -= 1;
            if *count == 0 {
                listing.channels.remove(&self.subscription);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{StreamExt, stream};
    use hostd_protocol::{Change, ChangeEvent, Changed};

    use super::*;
    use crate::Limits;
    use crate::admission::{Load, Transport};

    #[tokio::test]
    async fn subscriptions_are_counted_until_they_end() {
        let subscribers = Subscribers::default();
        let list = |name: &[u8], is_pattern| {
            let subscription = Subscription::new(name, is_pattern);
            let covering = subscription.covering();
            subscribers.list(subscription, &covering)
        };
        let one = list(b"news", false);
        let two = list(b"news", false);
        let pattern = list(b"n*", true);
        assert_eq!(subscribers.told_of(b"news").await, 3);
        assert_eq!(subscribers.told_of(b"nothing").await, 1);
        assert_eq!(subscribers.told_of(b"__keyspace@0__:news").await, 0);
        assert_eq!(
            (subscribers.count(b"news"), subscribers.count(b"n*")),
            (2, 0)
        );
        assert_eq!((subscribers.channels(), subscribers.patterns()), (1, 1));
        let matching = async |pattern: &[u8]| {
            let pattern = Subscription::new(pattern, true).covering();
            subscribers.matching(&pattern).await
        };
        assert_eq!(matching(b"*w?").await, [Subscription::new(b"news", false)]);
        assert_eq!(matching(b"x*").await, []);
        drop((one, pattern));
        assert_eq!(subscribers.told_of(b"news").await, 1);
        drop(two);
        let listing = subscribers.0.lock();
        assert!(listing.channels.is_empty() && listing.patterns.is_empty());
    }

    /// The item of a command that published on a topic, `times` times.
    fn published(index: u64, topic: &str, times: usize) -> WatchItem {
        let change = Change {
            plugin: "kv".into(),
            event: ChangeEvent::Published {
                topic: topic.into(),
                payload: b"x"[..].into(),
            },
        };
        WatchItem::Changed(Changed {
            revision: Revision::start_of(index),
            changes: vec![change; times],
        })
    }

    /// Subscribes to a pattern whose watch has these `items`.
    fn subscribe(subscriptions: &Subscriptions, name: &str, from: u64, items: Vec<WatchItem>) {
        subscribe_to_all(subscriptions, name, from, vec![items]);
    }

    /// Subscribes to a pattern with several watches.
    fn subscribe_to_all(
        subscriptions: &Subscriptions,
        name: &str,
        from: u64,
        watches: Vec<Vec<WatchItem>>,
    ) {
        let subscription = Subscription::new(name.as_bytes(), true);
        let covering = subscription.covering();
        let permit =
            Arc::new(Load::new(&Limits::default())).permit([192, 0, 2, 1].into(), Transport::Tcp);
        let caller = Caller::new("tester".into(), ([192, 0, 2, 1], 1).into());
        let source = |(place, items): (usize, Vec<WatchItem>)| {
            let subject = Subject::Topics(place.to_string());
            Source {
                shared_as: Some(Arc::new((Arc::new(caller.clone()), subject))),
                from: Revision::start_of(from),
                told: Box::pin(stream::iter(items.into_iter().map(Ok)).chain(stream::pending())),
            }
        };
        subscriptions.add(Begun {
            sources: watches.into_iter().enumerate().map(source).collect(),
            counted: permit.watch(0).unwrap(),
            listed: Subscribers::default().list(subscription.clone(), &covering),
            subscription,
            covering,
        });
    }

    /// All messages that there are now.
    fn told(subscriptions: &Subscriptions) -> String {
        let mut context = Context::from_waker(std::task::Waker::noop());
        let mut output = Vec::new();
        while let Poll::Ready(next) =
            subscriptions.poll_message(&mut context, Version::Two, 1 << 10, &mut output)
        {
            assert_eq!(next, Next::Told);
        }
        String::from_utf8(output).unwrap()
    }

    #[test]
    fn patterns_that_need_the_same_watch_share_it() {
        let subscriptions = Subscriptions::default();
        let items = vec![published(1, "news", 2), published(2, "nothing", 1)];
        subscribe(&subscriptions, "*s", 1, items);
        for (from, name) in [(1, "*w*"), (2, "n*")] {
            subscribe(&subscriptions, name, from, vec![published(1, "lost", 1)]);
        }
        assert_eq!(subscriptions.0.lock().watched.len(), 1);
        let text = told(&subscriptions);
        let messages = text.split("pmessage").skip(1);
        let messages: Vec<_> = messages
            .map(|message| message.split("\r\n").nth(2).unwrap())
            .collect();
        // The last pattern came after the first command.
        assert_eq!(messages, ["*s", "*w*", "*s", "*w*", "n*"]);
        for name in ["*s", "*w*", "n*"] {
            assert_eq!(subscriptions.0.lock().watched.len(), 1);
            subscriptions.remove(&Subscription::new(name.as_bytes(), true));
        }
        let held = subscriptions.0.lock();
        assert!(held.watched.is_empty() && held.shared.is_empty());
    }

    #[test]
    fn notices_replace_the_changes_of_their_keys() {
        let change = |plugin: &str, event| Change {
            plugin: plugin.into(),
            event,
        };
        let put = |plugin, key: &[u8]| {
            let (key, value) = (key.into(), None);
            change(plugin, ChangeEvent::Put { key, value })
        };
        let notice = |key, payload: &[u8]| {
            let topic = format!("{}{key}", crate::KEY_EVENTS).into();
            let payload = payload.into();
            change("kv", ChangeEvent::Published { topic, payload })
        };
        let item = |index, changes| {
            let revision = Revision::start_of(index);
            WatchItem::Changed(Changed { revision, changes })
        };
        let keys = vec![
            item(1, vec![put("kv", b"a"), put("kv", b"b"), put("kv", b"c")]),
            item(2, vec![put("kv", b"a"), put("other", b"a")]),
            item(3, vec![put("kv", b"a")]),
        ];
        let notices = vec![
            item(1, vec![notice("a", b"K lpush "), notice("b", b"  ")]),
            item(2, vec![notice("a", b"KE lpop ")]),
        ];
        let subscriptions = Subscriptions::default();
        subscribe_to_all(&subscriptions, "__keyspace@0__:*", 1, vec![keys, notices]);
        let text = told(&subscriptions);
        let messages = text.split("pmessage").skip(1).map(|message| {
            let lines: Vec<_> = message.split("\r\n").collect();
            format!("{} {}", &lines[4]["__keyspace@0__:".len()..], lines[6])
        });
        let expected = ["c set", "a lpush", "a set", "a lpop", "a set"];
        assert_eq!(messages.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_subscription_that_ends_amid_a_command_gets_no_more_of_its_changes() {
        let subscriptions = Subscriptions::default();
        subscribe(&subscriptions, "news", 1, vec![published(1, "news", 3)]);
        let mut context = Context::from_waker(std::task::Waker::noop());
        let mut output = Vec::new();
        let mut poll = |bytes_max| {
            subscriptions.poll_message(&mut context, Version::Two, bytes_max, &mut output)
        };
        assert_eq!(poll(10), Poll::Ready(Next::TooLarge));
        assert_eq!(poll(1 << 10), Poll::Ready(Next::Told));
        assert_eq!(poll(1 << 10), Poll::Ready(Next::Told));
        subscriptions.remove(&Subscription::new(b"news", true));
        assert!(poll(1 << 10).is_pending() && subscriptions.count() == 0);
        let text = String::from_utf8(output).unwrap();
        assert_eq!(text.matches("pmessage").count(), 2, "one at a time");
    }
}
