//! Keyspace notifications with names of their own, such as `lpush`. A plugin publishes a notice for each:
//!
//! | | |
//! |---|---|
//! | topic | [`KEY_EVENTS`], in every database, and the key, as far as that is UTF-8 |
//! | payload | the channels (`K`, `E`, both or none) and the database unless it is 0, a space, the event, a space, and the rest of the key |
//!
//! The notices of a command replace the `set`, `del` or `expired` that it would cause for their keys.

use std::collections::BTreeSet;
use std::sync::Arc;

use hostd_protocol::{Change, ChangeEvent, Changed, Revision, database};

/// What the topics begin with on which plugins name the events of their keys. The key follows, so access rules for keys
/// apply to the rest of such a topic.
pub const KEY_EVENTS: &str = "__keyevent@0__:of:";

/// The whole key that a message is about, if it is a notice.
pub fn key_of_event(topic: &str, payload: &[u8]) -> Option<Vec<u8>> {
    Notice::of(topic, payload).map(|notice| notice.key)
}

/// An event of a key, and its channels.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Notice<'a> {
    pub(super) database: u32,
    pub(super) key: Vec<u8>,
    pub(super) event: &'a [u8],
    pub(super) on_keyspace: bool,
    pub(super) on_keyevent: bool,
}

impl<'a> Notice<'a> {
    /// The notice that a message is, if it is one.
    pub(super) fn of(topic: &str, payload: &'a [u8]) -> Option<Self> {
        let text = topic.strip_prefix(KEY_EVENTS)?;
        let mut parts = payload.splitn(3, |byte| *byte == b' ');
        let (channels, event, rest) = (parts.next()?, parts.next()?, parts.next()?);
        let number = str::from_utf8(channels)
            .ok()?
            .trim_start_matches(['K', 'E']);
        Some(Self {
            database: number.parse().unwrap_or(0),
            key: [text.as_bytes(), rest].concat(),
            event,
            on_keyspace: channels.contains(&b'K'),
            on_keyevent: channels.contains(&b'E'),
        })
    }
}

/// The keys for which one command has published notices, with their plugins and databases.
#[derive(Debug, Default)]
pub(crate) struct Noticed {
    pub(super) revision: Revision,
    keys: BTreeSet<(Arc<str>, Arc<[u8]>)>,
}

impl Noticed {
    /// Takes what each watch has of the command at `revision`.
    pub(super) fn among<'a>(revision: Revision, all: impl Iterator<Item = &'a Changed>) -> Self {
        let changes = all.flat_map(|changed| &changed.changes);
        let keys = changes.filter_map(|change| match &change.event {
            ChangeEvent::Published { topic, payload } => {
                let notice = Notice::of(topic, payload)?;
                let of = database::name(&change.plugin, notice.database);
                Some((of.into(), notice.key.into()))
            }
            _ => None,
        });
        Self {
            revision,
            keys: keys.collect(),
        }
    }

    /// Whether a notice replaces this change of a key.
    pub(super) fn replaces(&self, change: &Change) -> bool {
        let (ChangeEvent::Put { key, .. } | ChangeEvent::Delete { key, .. }) = &change.event else {
            return false;
        };
        !self.keys.is_empty()
            && self
                .keys
                .contains(&(Arc::clone(&change.plugin), Arc::clone(key)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_of_a_notice_continues_in_its_payload() {
        let notice = Notice {
            database: 12,
            key: b"a b\xff c".to_vec(),
            event: b"lpush",
            on_keyspace: false,
            on_keyevent: true,
        };
        let topic = "__keyevent@0__:of:a b";
        assert_eq!(Notice::of(topic, b"E12 lpush \xff c"), Some(notice));
        assert_eq!(Notice::of(topic, b"lpush"), None);
        assert_eq!(Notice::of("__keyevent@0__:set", b"KE set "), None);
    }
}
