//! The newest output and failures of each plugin, in this node's memory. They are not state.
//!
//! Every node makes the same lines of an entry, in the same order. Lines of reads are this node's own, and have a ring of
//! their own, so that they do not push out those of writes.
//!
//! It must not know: other nodes, and who asks.

pub(crate) mod imports;
mod lines;

pub use lines::to_node_log;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use hostd_protocol::plugin_logs::{Line, Place};
use hostd_protocol::{NodeId, TimeNs};
use parking_lot::Mutex;

use super::catalogue::Catalogue;
use crate::sandbox::Message;
use crate::time::dates::Dates;

/// Memory of one ring.
const RING_BYTES: usize = 1 << 20;

/// The rings of all plugins.
pub struct PluginLogs {
    node: NodeId,
    /// The cluster's time, only to date the lines of reads: a view can be hours old.
    now: Box<dyn Fn() -> TimeNs + Send + Sync>,
    rings: Mutex<Rings>,
}

#[derive(Default)]
struct Rings {
    plugins: BTreeMap<Arc<str>, Kept>,
    /// What a plugin without lines has.
    empty: Kept,
}

/// What a node has of one plugin.
#[derive(Clone, Debug, Default)]
pub struct Kept {
    /// The position of a line is the log index of its entry.
    pub writes: Ring,
    /// The position of a line is its number, from 0 in each process.
    pub reads: Ring,
}

/// The newest lines of writes, or of reads.
#[derive(Clone, Debug, Default)]
pub struct Ring {
    /// Each with its position, the oldest first.
    pub lines: VecDeque<(u64, Arc<Line>)>,
    /// No line is missing from this position on.
    pub complete_from: u64,
    /// Lines up to this date may be missing.
    pub lost_until: TimeNs,
    bytes: usize,
}

impl Ring {
    /// The position after the newest line.
    pub fn end(&self) -> u64 {
        self.lines.back().map_or(self.complete_from, |it| it.0 + 1)
    }

    fn push(&mut self, position: u64, line: Line) {
        self.bytes += bytes_of(&line);
        self.lines.push_back((position, Arc::new(line)));
        self.drop_while(|bytes, _, _| bytes > RING_BYTES);
    }

    /// `goes` gets the ring's size, and the position and date of its oldest line.
    fn drop_while(&mut self, goes: impl Fn(usize, u64, TimeNs) -> bool) {
        while let Some((position, line)) =
            (self.lines).pop_front_if(|it| goes(self.bytes, it.0, it.1.time))
        {
            self.bytes -= bytes_of(&line);
            (self.complete_from, self.lost_until) = (position + 1, line.time);
        }
    }
}

fn bytes_of(line: &Line) -> usize {
    let texts = [&line.command, &line.caller, &line.message].into_iter();
    let texts = texts.chain(&line.source).chain(&line.code);
    size_of::<Line>() + texts.map(String::capacity).sum::<usize>()
}

impl std::fmt::Debug for PluginLogs {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("PluginLogs").finish_non_exhaustive()
    }
}

impl PluginLogs {
    /// Empty rings. `now` tells the cluster's time.
    pub fn new(node: NodeId, now: impl Fn() -> TimeNs + Send + Sync + 'static) -> Self {
        Self {
            node,
            now: Box::new(now),
            rings: Mutex::default(),
        }
    }

    /// A copy of a plugin's rings, which shares their lines.
    pub fn of(&self, plugin: &str) -> Kept {
        let rings = self.rings.lock();
        rings.plugins.get(plugin).unwrap_or(&rings.empty).clone()
    }

    /// Drops the lines of the entries up to `index`, and of the reads up to `date`.
    pub fn erase_until(&self, index: u64, date: TimeNs) {
        for kept in self.rings.lock().plugins.values_mut() {
            kept.writes.drop_while(|_, position, _| position <= index);
            kept.reads.drop_while(|_, _, time| time <= date);
        }
    }

    /// Notes that the machine continues at an index without having applied the entries before it.
    pub fn skip_to(&self, index: u64, date: TimeNs) {
        let Rings { plugins, empty } = &mut *self.rings.lock();
        for kept in plugins.values_mut().chain([empty]) {
            kept.writes = Ring {
                complete_from: index,
                lost_until: date,
                ..Ring::default()
            };
        }
    }

    /// The place and the date of a read that runs now, on a view with this time.
    pub fn of_read(&self, time: TimeNs, dates: &Dates) -> (Place, TimeNs) {
        let now = (self.now)().max(time);
        let date = now.saturating_add_signed(dates.correction_at(now));
        (Place::Read(self.node), date)
    }

    /// Keeps the messages of one command, each under the plugin that wrote it.
    pub fn add(&self, catalogue: &Catalogue, at: (Place, TimeNs), messages: Vec<Message>) {
        let lines = lines::of(catalogue, at, messages);
        let Rings { plugins, empty } = &mut *self.rings.lock();
        for (plugin, line) in lines {
            if !plugins.contains_key(&plugin) {
                plugins.retain(|name, _| catalogue.record(name).is_some());
            }
            let kept = plugins.entry(plugin).or_insert_with(|| empty.clone());
            match line.place {
                Place::Write(revision) => kept.writes.push(revision.index, line),
                Place::Read(_) => kept.reads.push(kept.reads.end(), line),
            }
        }
    }
}
