//! Watches as text, for all frontends over TCP: a path and query that ask for one, and events in JSON. It
//! must not know connections.

use std::sync::Arc;

use hostd_protocol::json::{of_change, of_present};
use hostd_protocol::{CallError, Failure, FailureCode, Revision, Start, Subject, Watch, WatchItem};
use hostd_schema::Schema;
use serde_json::{Map, Value, json};

use crate::parse::{Malformed, distinct_pairs, name};
use crate::shown::word;

/// Path of a watch; the plugin's name follows.
pub(crate) const ADDRESS: &str = "/v1/watch/";

/// Interval of progress events on an idle watch. Many proxies close a connection that is silent for a minute.
const PROGRESS_MS: u32 = 15_000;

/// Parses the plugin and the query that follow [`ADDRESS`].
pub(crate) fn asked(plugin: &str, query: Option<&str>) -> Result<Watch, Malformed> {
    let mut watch = Watch::keys("").of(name(plugin)?);
    watch.progress_ms = PROGRESS_MS;
    for (name, value) in distinct_pairs(query, |_| false)? {
        match name.as_slice() {
            b"prefix" => watch.subject = Subject::Keys(value.into()),
            b"topics" => {
                let prefix = String::from_utf8(value);
                let prefix = prefix.map_err(|_| Malformed("topics must be UTF-8".into()))?;
                watch.subject = Subject::Topics(prefix);
            }
            b"from" => Id::parse(&value)?.start_at(&mut watch),
            b"after" => Id::parse(&value)?.next().start_at(&mut watch),
            b"present" if value == b"false" => {}
            b"present" => watch.start = Start::Present,
            other => {
                return Err(Malformed(format!(
                    "unknown parameter '{}'; a watch takes prefix, topics, from, after and present",
                    word(other)
                )));
            }
        }
    }
    Ok(watch)
}

/// Where a client resumes a watch: `REVISION@CLUSTER`, or a revision alone. A new cluster has the same revisions again, so only
/// the identity shows that a client comes from another one.
#[derive(Debug, PartialEq)]
pub(crate) struct Id {
    revision: Revision,
    cluster: Option<String>,
}

impl Id {
    pub(crate) fn parse(text: &[u8]) -> Result<Self, Malformed> {
        let mut parts = str::from_utf8(text).unwrap_or_default().splitn(2, '@');
        let revision = parts.next().and_then(|it| it.parse().ok()).ok_or_else(|| {
            Malformed(format!(
                "'{}' is not a revision; write a log index such as 120, or INDEX-POSITION such as 120-3",
                word(text)
            ))
        })?;
        let cluster = parts.next().map(str::to_owned);
        Ok(Self { revision, cluster })
    }

    pub(crate) fn next(self) -> Self {
        let revision = self.revision.next();
        Self { revision, ..self }
    }

    /// Makes a watch begin with this revision.
    pub(crate) fn start_at(self, watch: &mut Watch) {
        (watch.start, watch.cluster) = (Start::From(self.revision), self.cluster);
    }
}

/// The text of an [`Id`].
pub(crate) fn id_text(revision: Revision, cluster: Option<&str>) -> String {
    match cluster {
        Some(cluster) => format!("{revision}@{cluster}"),
        None => revision.to_string(),
    }
}

/// An event of a watch.
#[derive(Debug, PartialEq)]
pub(crate) struct Event {
    /// `changed`, `present` or `synced`; `watching` and `progress` carry only a revision.
    pub(crate) name: &'static str,
    /// A client that reconnects continues after this revision. `None` until all present keys were sent: a client that
    /// reconnects earlier starts again.
    pub(crate) id: Option<Revision>,
    pub(crate) data: Value,
}

impl Event {
    /// `present` says that the watch began with the present keys.
    pub(crate) fn of(item: &WatchItem, present: bool) -> Self {
        let at = |revision: Revision| json!({ "revision": revision.to_string() });
        let (name, id, data) = match item {
            WatchItem::Begin(from) => {
                let id = (!present).then(|| from.previous());
                ("watching", id, at(*from))
            }
            WatchItem::Progress(from) => ("progress", Some(from.previous()), at(*from)),
            WatchItem::Present(keys) => {
                let keys: Vec<_> = keys.iter().map(of_present).collect();
                ("present", None, json!({ "keys": keys }))
            }
            WatchItem::Synced(from) => ("synced", Some(from.previous()), at(*from)),
            WatchItem::Changed(changed) => {
                let revision = changed.revision;
                let changes = changed.changes.iter();
                let changes: Vec<_> = changes.map(|change| of_change(revision, change)).collect();
                let data = json!({ "revision": revision.to_string(), "changes": changes });
                ("changed", Some(revision), data)
            }
        };
        Self { name, id, data }
    }

    /// The same with typed rows and payloads. `schema` finds a plugin's schema.
    pub(crate) fn typed(
        item: &WatchItem,
        present: bool,
        schema: impl Fn(&str) -> Option<Arc<Schema>>,
    ) -> Self {
        let mut event = Self::of(item, present);
        // The changes, or the present keys.
        let members = event
            .data
            .as_object_mut()
            .into_iter()
            .flat_map(Map::values_mut);
        for line in members.filter_map(Value::as_array_mut).flatten() {
            if let Some(schema) = line["plugin"].as_str().and_then(&schema) {
                schema.type_change(line);
            }
        }
        event
    }

    /// As one JSON object.
    pub(crate) fn into_json(self, cluster: Option<&str>) -> Value {
        let mut event = json!({ "event": self.name, "data": self.data });
        if let Some(id) = self.id {
            event["id"] = id_text(id, cluster).into();
        }
        event
    }
}

/// The error that ends a watch when the node stops.
pub(crate) fn stopping() -> CallError {
    let message = "this node is stopping; watch another node, or this one after its restart";
    Failure::new(FailureCode::Unreachable, message).into()
}

/// Approximate size of an encoded item, in bytes.
pub(crate) fn size_bytes(item: &WatchItem) -> usize {
    match item {
        WatchItem::Changed(changed) => changed.size_bytes(),
        WatchItem::Present(keys) => keys
            .iter()
            .map(|present| present.key.len() + present.value.as_deref().map_or(0, <[u8]>::len) + 64)
            .sum(),
        WatchItem::Begin(_) | WatchItem::Progress(_) | WatchItem::Synced(_) => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_says_what_is_watched() {
        let watch = asked("kv", Some("prefix=user%3A&from=12-3")).unwrap();
        assert_eq!(watch.plugin.as_deref(), Some("kv"));
        assert_eq!(watch.subject, Subject::Keys(b"user:".to_vec().into()));
        let revision: Revision = "12-3".parse().unwrap();
        assert_eq!(watch.start, Start::From(revision));
        let again = asked("kv", Some("after=12-3")).unwrap();
        assert_eq!(again.start, Start::From(revision.next()));
        let named = asked("kv", Some("after=12-3@c1")).unwrap();
        assert_eq!(
            (named.start, named.cluster),
            (again.start, Some("c1".into()))
        );
        assert_eq!(asked("kv", None).unwrap().start, Start::Now);
        let start = |query| asked("kv", Some(query)).unwrap().start;
        assert_eq!(start("present=true"), Start::Present);
        assert_eq!(start("present=false"), Start::Now);
        let topics = asked("kv", Some("topics=news.")).unwrap();
        assert_eq!(topics.subject, Subject::Topics("news.".into()));
        for query in ["from=x", "prefx=a", "topics=%ff", "prefix=a&prefix=b"] {
            assert!(asked("kv", Some(query)).is_err(), "{query}");
        }
    }

    #[test]
    fn a_client_that_continues_after_an_id_misses_nothing() {
        let from = Revision::start_of(8);
        for (item, present) in [
            (WatchItem::Begin(from), false),
            (WatchItem::Progress(from), false),
            (WatchItem::Synced(from), true),
        ] {
            let event = Event::of(&item, present);
            assert_eq!(event.id.unwrap().next(), from, "{}", event.name);
        }
        let begun = Event::of(&WatchItem::Begin(from), true);
        assert_eq!(begun.id, None, "no key was told yet");
    }
}
