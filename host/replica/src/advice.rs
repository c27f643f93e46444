//! What an operator should do after each kind of fault in a node's files. It must not know how the kinds are told apart.

use std::path::Path;

use hostd_protocol::NodeId;

/// Bytes were read, and are not those that were written.
pub const DAMAGE: &str = "Start this node again with --recover to copy the data from the other members. Without them, \
     restore a snapshot";

/// The operating system has refused a read or a write. The data may well be good.
pub const IO_ERROR: &str = "Check the disk and the access to it, then start this node again";

/// Rows make no sense, in a file that was just verified. A bug would do that on every node, so `--recover` keeps the data.
pub const UNCONFIRMED: &str = "The file's checksums are right, so this may be a bug in hostd: please report it. If the \
     other members work, move this node's directory away, and start it with --recover and --join. If they stop too, run \
     `hostd recover-entry`";

/// The command line that examines the log of the node with this file.
pub(crate) fn recover_entry(state_file: &Path, node: NodeId) -> String {
    let data = state_file.ancestors().nth(2).unwrap_or(Path::new("."));
    let data = data.display();
    format!("hostd recover-entry --data '{data}' --node-id {node}")
}

/// The node has failed twice at one command. `command` is from [`recover_entry`].
pub(crate) fn bad_entry(command: &str) -> String {
    format!(
        "If the other nodes work, the cause is on this machine. Check its memory and disk, move this node's\n\
         directory away, and start it with --recover and --join.\n\
         If they stop at the same entry, it is a bug in hostd, and --recover does not help. Stop all nodes,\n\
         and run this command, which shows how to skip the command or to save the data:\n\n  {command}\n\n\
         See \"All nodes stop at one entry\" in docs/reference/backup.md"
    )
}

/// Why a new node stops that the member of an older cluster at `caller` knows. `file` keeps it from starting again.
pub fn duplicate(caller: &str, file: &Path) -> String {
    format!(
        "this node has bootstrapped a new cluster, but the node at {caller} belongs to an older one that has a member with this \
         number and address. So this node has lost its data, and stops serving. To bring it back into the older cluster, start it \
         with --recover, which sets the new data aside. To keep the new cluster instead, stop the older nodes, and remove {}",
        file.display()
    )
}

/// The `--data` and the directory of the node with this file, as words of a shell.
fn places(state_file: &Path) -> [String; 2] {
    let above = |steps| state_file.ancestors().nth(steps).unwrap_or(Path::new("."));
    [2, 1].map(|steps| format!("'{}'", above(steps).display()))
}

/// The two ways on for a node whose directory may be a copy.
pub(crate) fn moved_or_copied(state_file: &Path, node: NodeId) -> String {
    let [data, own] = places(state_file);
    format!(
        "If this node has moved here, see that the old one never starts again, and run `hostd confirm-move --data {data} --node-id {node}`. \
         If it is a copy, as for staging, stop it and make a cluster of its own: `hostctl backup clone {own} --data NEW`"
    )
}

/// What a node says whose committed entries differ from the cluster's, as far as it can tell from the index `from` on.
pub(crate) fn disputed(address: &str, from: u64) -> String {
    format!(
        "this node may have acknowledged writes that the other members lack, because some node was started from an old copy of its \
         disk. It waits, and keeps its data. To list the writes: `hostctl -s {address} log show --from {from}`. To give them up, start it \
         once with --recover. To keep them and give up the others' newer writes, stop all nodes, and run `hostd recover-cluster` here"
    )
}

/// What the other members say about such a node.
pub(crate) fn disputed_member(node: NodeId) -> String {
    format!(
        "node {node} may have acknowledged writes that this cluster lacks. Keep its data; its log says what to do"
    )
}
