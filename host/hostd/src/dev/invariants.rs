//! Checks the invariants after each change of the state, and prints when one breaks or holds again. Calls never wait for
//! that, so those that arrive during a check are checked together.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;

use hostd_protocol::invariants::{Checked, Verdict};
use hostd_replica::{Replica, WriterMode};

use super::print::say;
use crate::invariants;

/// Runs until it is dropped.
pub(super) async fn report(replica: Replica, is_copy: bool) -> Infallible {
    let (views, mut new_views) = (replica.views(), replica.new_views());
    let mut last = BTreeMap::<String, Vec<Checked>>::new();
    loop {
        let mut before = std::mem::take(&mut last);
        let plugins = invariants::plugins(&views.latest());
        for plugin in plugins {
            let view = views.latest();
            let revision = view.position().map_or(0, |it| it.index);
            let checked =
                invariants::check(view, &plugin, replica.now(), &WriterMode::Thread, 0).await;
            for changed in
                invariants::changed(&before.remove(&plugin).unwrap_or_default(), &checked)
            {
                let text = line(&plugin, changed, is_copy);
                say(&format!("{plugin}: {text}  (revision {revision})"));
            }
            last.insert(plugin, checked);
        }
        if new_views.changed().await.is_err() {
            pending::<()>().await;
        }
    }
}

/// In a copy, keys and messages are real data.
fn line(plugin: &str, checked: &Checked, is_copy: bool) -> String {
    match checked.verdict() {
        Verdict::Holds => format!("{checked} again"),
        verdict if is_copy => {
            let name = &checked.name;
            format!("invariant {name} is {verdict}; `hostctl plugin audit {plugin}` says why")
        }
        _ => checked.to_string(),
    }
}
