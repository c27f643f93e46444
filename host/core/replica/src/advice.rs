//! What an operator should do after each kind of fault in a node's files. It must not know how the kinds are told apart.

use std::path::Path;

use hostd_protocol::{NodeId, cluster_version::VERSION_OLDEST_SERVED};

/// Bytes were read, and are not those that were written.
pub const DAMAGE: &str = "Start this node again with --recover to copy the data from the other members. Without them, \
     restore a snapshot";

/// The operating system has refused a read or a write. The data may well be good.
pub const IO_ERROR: &str = "Check the disk and the access to it, then start this node again";

/// Rows make no sense, in a file that was just verified. A bug would do that on every node, so `--recover` keeps the data.
pub const UNCONFIRMED: &str = "The file's checksums are right, so this may be a bug in hostd: please report it. If the \
     other members work, move this node's directory away, and start it with --recover and --join. If they stop too, run \
     `hostd recover-entry`";

/// The file is damaged that says where a directory has served.
pub(crate) const DAMAGED_RECORD: &str = "The file is damaged. If the other members work, move this node's directory away, and start it \
     with --recover. If this is the only node, remove the file";

/// Why a node refuses a peer that runs this release.
pub(crate) fn old_peer(software: &str) -> String {
    format!(
        "hostd {software} is too old to run beside hostd {own}. Stop all nodes, install {own} on each, and start them again. To \
         upgrade without a stop, upgrade all nodes to 0.7 first",
        own = env!("CARGO_PKG_VERSION")
    )
}

/// Why a node does not serve its data, which have this cluster version.
pub(crate) fn old_data(version: u32) -> String {
    format!(
        "this node has cluster version {version}, and serves once the cluster has changed to version {VERSION_OLDEST_SERVED}. That \
         needs a majority of the voters, and a leader with hostd 0.8 or later: upgrade and start the other members. If they are \
         lost permanently, see `hostd recover-cluster --help`"
    )
}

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

/// For a cluster's only voter whose disk was reverted.
pub(crate) const BEHIND_ARCHIVE: &str = "the archive of --backup-to has later writes than this node's directory, which is therefore an old \
    copy. Move it away, and run `hostctl backup restore`. To go on without the later writes, choose another --backup-to";

/// For a cluster's only voter that cannot know whether its disk was reverted.
pub(crate) const AWAITS_ARCHIVE: &str = "this node waits for the archive of --backup-to, which shows whether its directory is an old \
    copy. If it is none, you can start without --backup-to until the archive is back";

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
         once with --recover, or move its directory away if it has that option. To keep them and give up the others' newer writes, stop \
         all nodes, move the others' directories away, and run `hostd recover-cluster` here"
    )
}

/// What a node says that refuses another as a leader, because their logs differ from the index `from` on.
pub(crate) fn logs_differ(other: NodeId, [own, address]: [&str; 2], from: u64) -> String {
    format!(
        "the logs of this node and node {other} contradict each other, because some node was started from an old copy of its disk. Each \
         may have acknowledged writes that the other lacks: `hostctl -s {own} log show --from {from}` lists them, and so does `-s {address}`. \
         Start all members. If no majority agrees, stop them, run `hostd recover-cluster` on the node whose writes you keep, and move \
         the others' directories away"
    )
}

/// What the other members say about a node that waits.
pub(crate) fn disputed_member(node: NodeId) -> String {
    format!(
        "node {node} may have acknowledged writes that this cluster lacks. Keep its data; its log says what to do"
    )
}

/// The same, if the member's address answers as another cluster.
pub(crate) fn foreign_member(node: NodeId) -> String {
    format!(
        "node {node} may have acknowledged writes that this cluster lacks, because it belongs to another cluster now. If that was \
         restored or recovered to replace this one, stop all nodes of this cluster, and start them with --recover. \
         Otherwise start node {node} with --recover"
    )
}

/// What a node says that waits because a restored or recovered cluster runs at `address`.
pub(crate) fn superseded(address: &str) -> String {
    format!(
        "the node at {address} belongs to a cluster that was restored or recovered, so this node does not go on with the old one. To \
         join the new cluster, start this node with --recover, or move its directory away if it has that option. To keep the old \
         cluster, stop that node"
    )
}

/// What a node says whose files are damaged, and whose log differs from the cluster's from an index on.
pub(crate) fn damaged_and_disputed(from: u64) -> String {
    format!(
        "this node's data are damaged, and from entry {from} on they may have acknowledged writes that the other members lack. It waits, \
         and keeps its data. If the cluster has a backup, `hostctl log show --archive ARCHIVE --from {from}` may list the writes. To give \
         them up, stop this node, move its directory away, and start it with --recover"
    )
}

/// Why a node stops that cannot use its data, and whose member has another address.
pub(crate) fn elsewhere(node: NodeId) -> String {
    format!(
        "this directory is damaged or outdated, and seems to be a copy: its cluster has node {node} at another address. So this node stops, and has \
         changed nothing. If this node is to take that place, see that the other one never starts again, and start this one with --recover. For \
         staging, use `hostctl backup clone` with an archive, or with a copy of a stopped node"
    )
}
