//! `hostd confirm-move`: tells a node at a new address that it is no copy. It must not know how the node decides.

use clap::Args;
use hostd_replica::CONFIRMED_FILE;

use crate::data_dir::of_node;
use crate::recover_cluster::{NodeDirectory, RecoverClusterError, find_node, say};

/// Confirm that a node has moved to a new address, and is no copy
#[derive(Debug, Args)]
#[command(after_help = "\
A node at a new address takes its place by itself, if a majority of the voters runs without it and nothing shows that it is a \
copy. Otherwise it waits or stops, and names this command. Run it on the node's machine then. It holds only for the address at which the node has last started.

Confirm only if the node never starts again at its old place: two disks that act as one member can lose writes. To make staging \
from a copy, use `hostctl backup clone`.")]
pub struct ConfirmMoveOptions {
    #[command(flatten)]
    place: NodeDirectory,
}

/// Leaves the confirmation in the node's directory.
///
/// # Errors
/// There is no data of such a node, or its directory cannot be written.
pub fn run(options: &ConfirmMoveOptions) -> Result<(), RecoverClusterError> {
    let node = find_node(&options.place)?;
    hostd_files::replace_file(
        &of_node(&options.place.data, node).join(CONFIRMED_FILE),
        "",
        0o600,
    )?;
    Ok(say(&format!(
        "The move of node {node} is confirmed. If it waits, it goes on now. If it has stopped, start it at the same address.\n"
    ))?)
}
