//! `hostd confirm-move`: tells a node at a new address that it is no copy. It must not know how the node decides.

use std::path::PathBuf;

use clap::Args;
use hostd_protocol::NodeId;
use hostd_replica::CONFIRMED_FILE;

use crate::data_dir::of_node;
use crate::recover_cluster::{RecoverClusterError, find_node, say};

/// Confirm that a node has moved to a new address, and is no copy
#[derive(Debug, Args)]
#[command(after_help = "\
A node at a new address takes its place by itself, if a majority of the voters runs without it and nothing shows that it is a \
copy. Otherwise it waits or stops, and names this command. Run it on the node's machine, while the node waits or before it starts.

Confirm only if the node never starts again at its old place: two disks that act as one member can lose writes. To make staging \
from a copy, use `hostctl backup clone`.")]
pub struct ConfirmMoveOptions {
    /// This node's number; needed if DIR has the data of several nodes
    #[arg(short, long, value_name = "N", env = "HOSTD_NODE_ID")]
    node_id: Option<NodeId>,

    /// Data directory; node N lives in DIR/node-N
    #[arg(
        short,
        long,
        value_name = "DIR",
        env = "HOSTD_DATA",
        default_value = "data"
    )]
    data: PathBuf,
}

/// Leaves the confirmation in the node's directory.
///
/// # Errors
/// There is no data of such a node, or its directory cannot be written.
pub fn run(options: &ConfirmMoveOptions) -> Result<(), RecoverClusterError> {
    let node = find_node(&options.data, options.node_id)?;
    hostd_files::replace_file(
        &of_node(&options.data, node).join(CONFIRMED_FILE),
        "",
        0o600,
    )?;
    Ok(say(&format!(
        "The move of node {node} is confirmed. If it waits, it goes on now. Otherwise start it.\n"
    ))?)
}
