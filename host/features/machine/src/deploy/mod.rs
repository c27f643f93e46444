//! What each application has declared, and the count of changes by which an outdated deploy is recognised.
//!
//! `reads` plans a deploy, and `commands` applies its steps. Only the steps are in the log, so planning can change without a
//! cluster version. `history` has the values that the last deploys have replaced.
//!
//! Except for these three, it must not know: what the declared items are, and how they are made.

mod commands;
mod history;
pub(crate) mod reads;

use std::collections::{BTreeMap, BTreeSet};

use hostd_protocol::TimeNs;
use hostd_protocol::deploy::Item;
use hostd_store::{Key, Layers, Table};
use serde::{Deserialize, Serialize};

use crate::Fault;

/// What the cluster knows of an application.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Record {
    /// While a deploy is unfinished, these are the old items and the new ones.
    items: BTreeSet<Item>,
    /// The run that has changed it last.
    run: u64,
    /// The time of that run's first step.
    began: TimeNs,
}

fn records_key() -> Key {
    Table::System.key(&[b"applications"])
}

fn records(layers: &Layers) -> Result<BTreeMap<String, Record>, Fault> {
    Ok(layers.value(&records_key())?.unwrap_or_default())
}

fn changes_key() -> Key {
    Table::System.key(&[b"changes"])
}

/// The number of commands that may have changed an item. The first deploy begins to count them; before it, this is 0.
fn changes(layers: &Layers) -> Result<u64, Fault> {
    Ok(layers.value(&changes_key())?.unwrap_or_default())
}
