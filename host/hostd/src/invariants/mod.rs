//! Runs audits of plugins' invariants in slices, on threads that neither apply the log nor serve clients. It must not know
//! clients.

pub(crate) mod regular;

use std::sync::Arc;
use std::time::Duration;

use hostd_machine::{Audit, Fault, View};
use hostd_protocol::invariants::{Checked, Failure, Verdict};
use hostd_protocol::{Rejection, TimeNs};
use hostd_replica::WriterMode;
use tokio::time::{Instant, sleep};

/// How long an audit works before it can be paused or ended.
const SLICE: Duration = Duration::from_millis(200);

/// Begins an audit at the present time, which an idle cluster has not logged. It stays before the next timer, whose work the
/// view lacks.
pub(crate) fn begin(view: &Arc<View>, plugin: &str, now: TimeNs) -> Result<Audit, Rejection> {
    let timer = view.next_timer().unwrap_or(TimeNs::MAX);
    Ok(view
        .audits()
        .audit(plugin)?
        .at(now.min(timer.saturating_sub(1))))
}

/// Blocks for one slice, or for one step if that is longer. Returns whether the audit is done.
pub(crate) fn advance(audit: &mut Audit) -> Result<bool, Fault> {
    let begun = Instant::now();
    while audit.step()? {
        if begun.elapsed() >= SLICE {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The names of the running plugins that have invariants.
pub(crate) fn plugins(view: &View) -> Vec<String> {
    let names = view.catalogue().plugins().map(|(it, _)| it.name.clone());
    names
        .filter(|name| !view.plugins().invariants(name).is_empty())
        .collect()
}

/// Checks all invariants of a plugin. After each slice it pauses `pause_factor` times as long. If the node cannot end the
/// audit, those that are not broken by then are unknown.
pub(crate) async fn check(
    view: Arc<View>,
    plugin: &str,
    now: TimeNs,
    mode: &WriterMode,
    pause_factor: u32,
) -> Vec<Checked> {
    let Ok(mut audit) = begin(&view, plugin, now) else {
        return Vec::new();
    };
    // Freeing an old view takes a while, so the last slice does it.
    drop(view);
    let mut checked = audit.checked().to_vec();
    let message = loop {
        let begun = Instant::now();
        let slice = mode.beside(move || {
            let is_done = advance(&mut audit)?;
            Ok::<_, Fault>((audit.checked().to_vec(), (!is_done).then_some(audit)))
        });
        let slice = slice.await;
        sleep(begun.elapsed() * pause_factor).await;
        match slice {
            Some(Ok((all, None))) => return all,
            Some(Ok((so_far, Some(rest)))) => (checked, audit) = (so_far, rest),
            Some(Err(fault)) => break fault.to_string(),
            None => break "its thread has crashed".to_owned(),
        }
    };
    tracing::error!(plugin, reason = message, "an audit has failed");
    for one in &mut checked {
        one.add(Failure {
            verdict: Verdict::Unknown,
            key: None,
            message: message.clone(),
        });
    }
    checked
}

/// The invariants whose verdicts have changed. A new one counts unless it holds.
pub(crate) fn changed<'a>(
    before: &'a [Checked],
    now: &'a [Checked],
) -> impl Iterator<Item = &'a Checked> {
    now.iter().filter(|checked| {
        let before = before.iter().find(|it| it.name == checked.name);
        before.map_or(Verdict::Holds, Checked::verdict) != checked.verdict()
    })
}
