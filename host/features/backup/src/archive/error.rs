//! Why a moment was not had from an archive.

use std::{
    io,
    time::{Duration, SystemTime},
};

use hostd_archive::ReadError;
use hostd_machine::{Fault, OpenError};
use hostd_protocol::{
    TimeNs,
    backup::{Coverage, Point},
};
use thiserror::Error;

/// The most problems that a message lists.
const SHOWN_MAX: usize = 10;

/// Why a moment was not had from an archive.
#[derive(Debug, Error)]
pub enum ArchiveError {
    /// The store has failed, or an object needs another key or a newer hostd.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The request names no archive, or not exactly one timeline or moment.
    #[error("{0}")]
    Unclear(String),
    /// The moment is later than the archive's last entry.
    #[error("the archive ends before that, with revision {} at {}; `latest` names that moment", .0.index, date(.0.date))]
    AfterEnd(Point),
    /// The moment is pruned, in a gap, or behind a lost object.
    #[error("{}", unavailable(problems, coverage, nearest, parent.as_deref()))]
    Unavailable {
        /// The objects that are missing or damaged.
        problems: Vec<String>,
        /// What is left.
        coverage: Box<Coverage>,
        /// The checkpoints before and after the moment.
        nearest: Vec<Point>,
        /// Advice, if the moment may be in the timeline that this one was restored from.
        parent: Option<String>,
    },
    /// The entries have other results here than in the cluster, or nothing shows that they have the same.
    #[error("{reason}. These checkpoints need no replay: {}", points(nearest))]
    Replay {
        /// What was found.
        reason: String,
        /// The checkpoints before and after the moment.
        nearest: Vec<Point>,
    },
    /// The state could not be built.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// Its file could not be made.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// A local file, or a listing.
    #[error(transparent)]
    Io(#[from] io::Error),
}

pub(super) fn date(date: TimeNs) -> impl std::fmt::Display {
    humantime::format_rfc3339_nanos(SystemTime::UNIX_EPOCH + Duration::from_nanos(date))
}

fn points(points: &[Point]) -> String {
    let shown = |it: &Point| format!("revision {} at {}", it.index, date(it.date));
    let shown: Vec<_> = points.iter().map(shown).collect();
    if shown.is_empty() {
        "none".into()
    } else {
        shown.join(", ")
    }
}

/// A line for each restorable range.
pub(super) fn ranges(coverage: &Coverage) -> Vec<String> {
    let lines = coverage.restorable.iter().map(|it| {
        format!(
            "  {} to {}, revisions {} to {}",
            date(it.first.date),
            date(it.last.date),
            it.first.index,
            it.last.index
        )
    });
    lines.collect()
}

fn unavailable(
    problems: &[String],
    coverage: &Coverage,
    nearest: &[Point],
    parent: Option<&str>,
) -> String {
    let mut lines = vec!["the archive does not have that moment".to_owned()];
    lines.extend(parent.map(|it| format!("  {it}")));
    lines.extend(problems.iter().take(SHOWN_MAX).map(|it| format!("  {it}")));
    if problems.len() > SHOWN_MAX {
        lines.push("  and more, which `hostctl backup verify` lists".into());
    }
    lines.push(match coverage.restorable[..] {
        [] => "It has no moment that can be restored.".into(),
        _ => "It has these:".into(),
    });
    lines.extend(ranges(coverage));
    if coverage.gaps.iter().any(|gap| gap.checkpoints > 0) {
        lines.push(format!(
            "In gaps it has checkpoints. The nearest: {}",
            points(nearest)
        ));
    }
    lines.join("\n")
}
