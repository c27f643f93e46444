//! The names of a cluster's objects. It must not know their content.
//!
//! A state is named by its *end*: the index of the first entry that it lacks. The empty state has the end 0.

use std::fmt;

use hostd_protocol::{NodeId, TimeNs};

/// Log indexes have at most 16 digits.
const INDEX_END: u64 = 10_u64.pow(16);

/// Consecutive log entries in one object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Segment {
    /// Index of the last. Names begin with it, so that a listing can begin at any entry.
    pub last: u64,
    /// Index of the first.
    pub first: u64,
    /// The cluster's time at the first entry that has one; otherwise 0.
    pub first_time: TimeNs,
    /// The latest time of an entry; otherwise 0.
    pub last_time: TimeNs,
    /// What the cluster added to its time for the date, at the upload.
    pub correction: i64,
}

/// Rows of a checkpoint, in one or more objects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowSet {
    /// They are those that were changed from this entry on. `None` for a snapshot, which has all.
    pub first: Option<u64>,
    /// Log index of the checkpoint.
    pub last: u64,
    /// The cluster's time at the checkpoint.
    pub time: TimeNs,
    /// A random number, so that the parts of two uploads never mix.
    pub upload: u32,
}

impl RowSet {
    /// The end of the checkpoint's state.
    pub fn end(&self) -> u64 {
        self.last + 1
    }
}

/// The name of an object. All but `Log` and `Rows` are markers without content.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Name {
    /// Log entries.
    Log(Segment),
    /// A part of a snapshot, or of a checkpoint's changed rows.
    Rows {
        /// What it is a part of.
        set: RowSet,
        /// Its number, from 0.
        part: u32,
        /// Whether it is the last one, which is uploaded after all others.
        is_last: bool,
    },
    /// A node had purged the entry at this index before it could upload it.
    Gap(u64),
    /// The archive begins with the state that has this end. What is older is pruned.
    Start(u64),
    /// A process of this node, with this random number, can write here. Nodes that see each other's share the archive.
    Writer(NodeId, u64),
    /// This node has asked for a retention period of so many milliseconds.
    Retention(NodeId, u64),
    /// A node has seen the cluster's clock run from one time to the other, without a leap.
    Uptime(TimeNs, TimeNs),
    /// The cluster was restored from this one, at this log index.
    Parent(String, u64),
}

impl fmt::Display for Name {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Log(it) => write!(
                out,
                "log/{:016}_{}_{}_{}_{}",
                it.last, it.first, it.first_time, it.last_time, it.correction
            ),
            Self::Rows { set, part, is_last } => {
                match set.first {
                    None => write!(out, "snapshots/{:016}_0", set.last)?,
                    Some(first) => write!(out, "changes/{:016}_{first}", set.last)?,
                }
                let end = if *is_last { "_end" } else { "" };
                write!(out, "_{}_{}_{part:05}{end}", set.time, set.upload)
            }
            Self::Gap(index) => write!(out, "gaps/{index:016}"),
            Self::Start(end) => write!(out, "start/{end:016}"),
            Self::Writer(node, process) => write!(out, "writers/{node}_{process}"),
            Self::Retention(node, ms) => write!(out, "retention/{node}_{ms}"),
            Self::Uptime(from, until) => write!(out, "uptime/{from}_{until}"),
            Self::Parent(cluster, index) => write!(out, "parent/{cluster}_{index}"),
        }
    }
}

impl Name {
    /// Reads a path below a cluster's folder. `None` for anything that hostd does not write, which is never touched.
    pub fn parse(path: &str) -> Option<Self> {
        let (folder, file) = path.split_once('/')?;
        let fields: Vec<&str> = file.split('_').collect();
        let number = |at: usize| fields.get(at)?.parse::<u64>().ok();
        let last = number(0).filter(|index| *index < INDEX_END);
        let first = number(1).filter(|first| Some(*first) <= last);
        let name = match folder {
            "log" => Self::Log(Segment {
                last: last?,
                first: first?,
                first_time: number(2)?,
                last_time: number(3)?,
                correction: fields.get(4)?.parse().ok()?,
            }),
            "snapshots" | "changes" => Self::Rows {
                set: RowSet {
                    first: (folder == "changes").then_some(first?),
                    last: last?,
                    time: number(2)?,
                    upload: number(3)?.try_into().ok()?,
                },
                part: number(4)?.try_into().ok()?,
                is_last: fields.len() > 5,
            },
            "gaps" => Self::Gap(last?),
            "start" => Self::Start(last?),
            "writers" => Self::Writer(number(0)?, number(1)?),
            "retention" => Self::Retention(number(0)?, number(1)?),
            "uptime" => Self::Uptime(number(0)?, number(1)?),
            "parent" if is_cluster(fields[0]) => Self::Parent(fields[0].into(), number(1)?),
            _ => return None,
        };
        (name.to_string() == path).then_some(name)
    }

    /// The end of the state that its content leads to; 0 for a marker.
    pub fn end(&self) -> u64 {
        self.last().map_or(0, |last| last + 1)
    }

    /// Whether it has content that a state from the one with the end `start` on can need.
    pub fn is_needed_from(&self, start: u64) -> bool {
        match self {
            Self::Rows { set, .. } => set.first.unwrap_or(set.end()) >= start,
            _ => self.last() >= Some(start),
        }
    }

    /// Log index of the last entry that its content includes.
    pub fn last(&self) -> Option<u64> {
        match self {
            Self::Log(segment) => Some(segment.last),
            Self::Rows { set, .. } => Some(set.last),
            _ => None,
        }
    }
}

/// Whether this can be the identity of a cluster.
pub(crate) fn is_cluster(text: &str) -> bool {
    text.len() >= 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}
