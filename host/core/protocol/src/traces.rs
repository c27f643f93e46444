//! The lines that failed and slow requests leave, as `hostctl trace` shows them. They have no arguments and no text of a plugin.
//!
//! It must not know how nodes keep them.

use serde::{Deserialize, Serialize};

use crate::{NodeId, TimeNs};

/// The most lines in one answer.
pub const COUNT_MAX: u32 = 10_000;

/// The outcome of a request that was only slow.
pub const OK: &str = "ok";

/// One request, or the number of similar ones that have got no line. Its JSON is the line in a node's file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Line {
    /// When the request ended, in UTC with milliseconds. So texts compare as their times do.
    pub time: String,
    /// The trace id.
    pub id: String,
    /// The node that has served the client.
    pub node: NodeId,
    /// The caller's identity; empty if the request ended before that was known.
    pub caller: String,
    /// The caller's IP address.
    pub from: String,
    /// `PLUGIN.COMMAND`, or the method and the route of another HTTP request.
    pub command: String,
    /// [`OK`], the code of an error, or such as `http_404` for a status that a plugin has chosen.
    pub outcome: String,
    /// A plugin's own code, the place of a crash, or why the node could not answer.
    pub reason: Option<String>,
    /// The revision of a write, or the log index that a read has seen.
    pub revision: Option<String>,
    /// The fuel that the command has used.
    pub fuel: u64,
    /// The whole time at the node, in milliseconds. The next three are parts of it.
    pub duration_ms: f64,
    /// Waiting for other requests, and for the hash of a password.
    pub queue_ms: f64,
    /// Waiting for the leader and a majority, and for this node to apply earlier writes.
    pub consensus_ms: f64,
    /// Running the command.
    pub plugin_ms: f64,
    /// If not zero, the line stands for this number of requests in the seconds before its time. It has no id and no caller.
    pub omitted: u64,
}

/// Selects lines. All conditions must hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct TraceQuery {
    /// A trace id.
    pub id: Option<String>,
    /// An identity, the part of one after a colon, or an IP address.
    pub caller: Option<String>,
    /// `PLUGIN.COMMAND`, or one of the two.
    pub command: Option<String>,
    /// As [`Line::outcome`].
    pub outcome: Option<String>,
    /// The earliest time.
    pub since: Option<TimeNs>,
    /// The latest time.
    pub until: Option<TimeNs>,
    /// The most lines, up to [`COUNT_MAX`]. The newest ones are listed.
    pub count: u32,
}

impl TraceQuery {
    /// Whether a line has the wanted command and outcome.
    pub fn has_kind_of(&self, line: &Line) -> bool {
        let mut names = line.command.splitn(2, '.').chain([line.command.as_str()]);
        (self.command.as_ref()).is_none_or(|it| names.any(|name| name.eq_ignore_ascii_case(it)))
            && self
                .outcome
                .as_ref()
                .is_none_or(|it| it.eq_ignore_ascii_case(&line.outcome))
    }

    /// Whether a line has the wanted id and caller.
    pub fn has_sender_of(&self, line: &Line) -> bool {
        let is_caller = |wanted: &String| {
            let prefix = line.caller.strip_suffix(wanted.as_str());
            prefix.is_some_and(|it| it.is_empty() || it.ends_with(':')) || *wanted == line.from
        };
        self.id.as_ref().is_none_or(|it| names_id(it, &line.id))
            && self.caller.as_ref().is_none_or(is_caller)
    }
}

/// Whether a text is this id as people copy it: in any case, with or without dashes, in a whole `traceparent`, or cut to 8 characters or
/// more.
fn names_id(text: &str, id: &str) -> bool {
    let plain = |text: &str| text.replace('-', "").to_ascii_lowercase();
    let (wanted, own) = (plain(text.trim_end_matches('…')), plain(id));
    let parent = text.split('-').nth(1).filter(|it| it.len() == 32);
    let is_start = wanted.len() >= 8 && own.starts_with(&wanted);
    !id.is_empty() && (wanted == own || is_start || parent == Some(id))
}

/// The lines that fit a [`TraceQuery`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Traces {
    /// The oldest comes first.
    pub lines: Vec<Line>,
    /// Whether [`TraceQuery::count`] has left out older lines.
    pub has_older: bool,
    /// Requests of that time, command and outcome that have got no line of their own. The wanted one may be among them.
    pub omitted: u64,
    /// The members whose lines are missing.
    pub unreachable: Vec<NodeId>,
}

impl Traces {
    /// Sorts the lines, and keeps the newest `count`.
    pub fn keep_newest(&mut self, count: u32) {
        self.lines.sort_by(|one, other| one.time.cmp(&other.time));
        let older = (self.lines.len()).saturating_sub(count.min(COUNT_MAX) as usize);
        self.has_older |= older > 0;
        self.lines.drain(..older);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_found_as_people_copy_it() {
        let id = "4bf92f3577b34da6a3ce929d0e0e4736";
        let parent = format!("00-{id}-00f067aa0ba902b7-01");
        let dashed = "4bf92f35-77b3-4da6-a3ce-929d0e0e4736";
        for text in [id, "4BF92F35", "4bf92f35…", &parent, dashed] {
            assert!(names_id(text, id), "{text}");
        }
        assert!(names_id(id, dashed));
        assert!(!names_id("4bf92f3", id) && !names_id("order-7", "order-77") && !names_id("", ""));
    }

    #[test]
    fn callers_and_commands_are_found_by_their_short_names_but_not_by_fragments() {
        let line = Line {
            caller: "jwt::shop:alice".into(),
            from: "192.0.2.1".into(),
            command: "shop.pay".into(),
            ..Line::default()
        };
        let finds = |name: &str| {
            let query = TraceQuery {
                caller: Some(name.into()),
                command: Some(name.into()),
                ..TraceQuery::default()
            };
            (query.has_sender_of(&line), query.has_kind_of(&line))
        };
        for name in ["alice", "shop:alice", "jwt::shop:alice", "192.0.2.1"] {
            assert_eq!(finds(name), (true, false), "{name}");
        }
        for name in ["shop", "pay", "Shop.Pay"] {
            assert_eq!(finds(name), (false, true), "{name}");
        }
        assert_eq!([finds("lice"), finds("pa")], [(false, false); 2]);
    }
}
