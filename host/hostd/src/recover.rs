//! `--recover`: a node that cannot use its data sets it aside and copies everything from the other members.
//!
//! The old directory is renamed, never deleted. A file in the new one lists the members to join through, until this node is a
//! member again. So a recovery that is interrupted goes on without the flag. Each node also keeps a list of the members as
//! text, to find the others by if its database is damaged.
//!
//! It must not know the format of the data.

use std::fmt::Write as _;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use hostd_files::replace_file;
use hostd_protocol::NodeId;
use hostd_replica::{DUPLICATE_FILE, Replica, advice, types::StoredMembership};

use crate::config::{ConfigError, Formation, NodeConfig};
use crate::data_dir::DataDir;
use crate::start_error::StartError;

/// The members, a line each: number, address, and whether it votes.
const MEMBERS_FILE: &str = "members";
/// Exists during a recovery: addresses to join through, one a line.
const RECOVERING_FILE: &str = "recovering";
/// Exists while a node with `--peers` is stopped, if it has stopped in order.
const STOPPED_FILE: &str = "stopped";

/// The directory is closed to other users already.
const FILE_MODE: u32 = 0o600;

/// A line of the list of members.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Known {
    id: NodeId,
    address: String,
    voter: bool,
}

/// The configuration for this start, which goes on with a recovery that was interrupted.
pub(crate) fn resume(config: NodeConfig, data: &DataDir) -> Result<NodeConfig, StartError> {
    let path = data.file(RECOVERING_FILE);
    match fs::read_to_string(&path) {
        Ok(text) => {
            tracing::info!(
                "a recovery was interrupted and continues now; to give it up, stop this node and remove {}",
                data.path().display()
            );
            Ok(rejoining(config, text.lines().map(str::to_owned)))
        }
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed(&path, &error)),
        Err(_) if config.cluster.recover && data.is_empty() => match &config.cluster.formation {
            // After the loss of a disk, a second, empty cluster would be wrong.
            Formation::Found => {
                let detail = format!(
                    "{} has no data, and there is no --join to copy it from: add --join with the address of a member, or start a new \
                     cluster without --recover",
                    data.path().display()
                );
                Err(ConfigError::flag("--recover", detail).into())
            }
            // The next start may have the usual flags again, with which this node would start a cluster.
            Formation::Join(through) => {
                replace_file(&path, &lines(through), FILE_MODE)
                    .map_err(|error| failed(&path, &error))?;
                Ok(config)
            }
            Formation::Expect { .. } => Ok(config),
        },
        Err(_) => Ok(config),
    }
}

/// A directory below `--data` of a node that is or was a member of a cluster, also one that is set aside.
pub(crate) fn former_member(data: &Path) -> Option<PathBuf> {
    let directories = fs::read_dir(data).ok()?.flatten().map(|entry| entry.path());
    let of_member = |path: &PathBuf| {
        [MEMBERS_FILE, RECOVERING_FILE, hostd_backup::CLONE_FILE]
            .iter()
            .any(|name| path.join(name).exists())
    };
    directories.filter(of_member).max()
}

/// Notes that the node has stopped in order. If that fails, its next start only takes longer.
pub(crate) fn note_stop(data: &DataDir) {
    drop(replace_file(&data.file(STOPPED_FILE), "", FILE_MODE));
}

/// Whether the last process has stopped in order. Otherwise damage may have ended it.
pub(crate) fn take_stop_note(data: &DataDir) -> bool {
    fs::remove_file(data.file(STOPPED_FILE)).is_ok()
}

/// Refuses to start a node that has stopped as a duplicate. With `--recover`, its data is set aside instead.
pub(crate) fn leave_duplicate(
    config: NodeConfig,
    data: DataDir,
) -> Result<(NodeConfig, DataDir), StartError> {
    let path = data.file(DUPLICATE_FILE);
    let others: Vec<String> = match fs::read_to_string(&path) {
        Ok(text) => text.lines().map(str::to_owned).collect(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok((config, data)),
        Err(error) => return Err(failed(&path, &error)),
    };
    if !config.cluster.recover {
        return Err(StartError::Formation(advice::duplicate(
            &others.join(", "),
            &path,
        )));
    }
    let reason = StartError::Outdated("its cluster is a duplicate of an older one".into());
    begin_again(joining(config, others), data, &reason)
}

/// The configuration of a node that joins again, through the members in --join and these ones.
fn rejoining(config: NodeConfig, others: impl Iterator<Item = String>) -> NodeConfig {
    let mut through = config.cluster.formation.members().to_vec();
    for other in others {
        if !other.is_empty() && !through.contains(&other) {
            through.push(other);
        }
    }
    joining(config, through)
}

/// The configuration of a node that recovers through these members only.
fn joining(mut config: NodeConfig, through: Vec<String>) -> NodeConfig {
    (config.cluster.formation, config.cluster.recover) = (Formation::Join(through), true);
    config
}

/// Sets a node's directory aside and makes an empty one in its place. Refuses if no other node has the data.
pub(crate) fn set_aside(
    config: NodeConfig,
    data: DataDir,
    reason: &StartError,
) -> Result<(NodeConfig, DataDir), StartError> {
    let members = read_members(&data.file(MEMBERS_FILE));
    let (own, mut others): (Vec<_>, Vec<_>) = members
        .iter()
        .partition(|member| member.id == config.node_id);
    // A copy of a running node is often damaged, and must not ask the members of its original for a place.
    let is_damaged = matches!(reason, StartError::State { .. } | StartError::Log { .. });
    if is_damaged
        && own
            .iter()
            .any(|it| it.address != config.address(config.listen))
    {
        others.clear();
    }
    let refuse = |why: &str| {
        Err(StartError::CannotRecover {
            reason: reason.to_string().trim_end_matches('.').to_owned(),
            why: why.to_owned(),
        })
    };
    let alone = was_only_voter(&data, config.node_id);
    // If another leader contradicts this node, there are other voters, and the list is old.
    if alone && !matches!(reason, StartError::Contradicted) {
        return refuse(
            "this node is the only voter of its cluster, so no other node has the data; if you do not need it, move the \
             directory away first",
        );
    }
    let config = if let StartError::Superseded { others } = reason {
        // It must not join members that are left of the old cluster.
        joining(config, others.clone())
    } else {
        let others = others.into_iter().map(|member| member.address.clone());
        rejoining(config, others)
    };
    if config.cluster.formation.members().is_empty() {
        return refuse(
            "this node does not know the other members; add --join with the address of one",
        );
    }
    begin_again(config, data, reason)
}

/// Whether the list of members has no other voter than this node.
pub(crate) fn was_only_voter(data: &DataDir, node: NodeId) -> bool {
    let members = read_members(&data.file(MEMBERS_FILE));
    !members.is_empty() && members.iter().all(|it| it.id == node || !it.voter)
}

/// Sets the directory aside. The new one lists the members of `config` to join through.
fn begin_again(
    config: NodeConfig,
    data: DataDir,
    reason: &StartError,
) -> Result<(NodeConfig, DataDir), StartError> {
    let through = config.cluster.formation.members().to_vec();
    let path = data.path().to_owned();
    let begin = |directory: &Path| {
        let file = directory.join(RECOVERING_FILE);
        replace_file(&file, &lines(&through), FILE_MODE)
    };
    let (aside, data) = data.replace(begin).map_err(|error| failed(&path, &error))?;
    tracing::warn!(%reason, "this node cannot use its data");
    tracing::warn!(
        aside = %aside.display(),
        "the data was set aside, and the node copies everything from the other members; the old data may be deleted once \
         `hostctl status` shows this node as a voter with health ok"
    );
    Ok((config, data))
}

/// Ends the recovery: the node is a member again.
pub(crate) fn done(data: &DataDir) {
    let path = data.file(RECOVERING_FILE);
    match fs::remove_file(&path) {
        Ok(()) => tracing::info!("this node is a member again; it votes once it is in sync"),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        // At its next start the node asks to join once more, which does no harm.
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "a file of the recovery cannot be removed");
        }
    }
}

/// Writes the list of members whenever it changes, while the replica runs.
pub(crate) fn remember_members(replica: &Replica, data: &DataDir) {
    let mut membership = replica.membership();
    let path = data.file(MEMBERS_FILE);
    tokio::spawn(async move {
        loop {
            let members = known(&membership.borrow_and_update());
            if !members.is_empty()
                && let Err(error) = replace_file(&path, &lines(&members), FILE_MODE)
            {
                tracing::warn!(path = %path.display(), %error, "the list of members cannot be written");
            }
            if membership.changed().await.is_err() {
                return;
            }
        }
    });
}

fn known(membership: &StoredMembership) -> Vec<Known> {
    let membership = membership.membership();
    let nodes = membership.nodes().map(|(id, node)| Known {
        id: *id,
        address: node.address.clone(),
        voter: membership.voter_ids().any(|voter| voter == *id),
    });
    nodes.collect()
}

impl std::fmt::Display for Known {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let role = if self.voter { "voter" } else { "learner" };
        write!(formatter, "{} {} {role}", self.id, self.address)
    }
}

fn lines(items: &[impl std::fmt::Display]) -> String {
    items.iter().fold(String::new(), |mut text, item| {
        writeln!(text, "{item}").expect("writing to a string does not fail");
        text
    })
}

/// The readable lines of the list of members. Nothing relies on it being complete.
fn read_members(path: &Path) -> Vec<Known> {
    let text = fs::read_to_string(path).unwrap_or_default();
    text.lines().filter_map(read_member).collect()
}

fn read_member(line: &str) -> Option<Known> {
    let mut words = line.split(' ');
    let (id, address, role) = (words.next()?, words.next()?, words.next()?);
    Some(Known {
        id: id.parse().ok()?,
        address: address.to_owned(),
        voter: role == "voter",
    })
}

fn failed(path: &Path, error: &io::Error) -> StartError {
    StartError::DataDir {
        path: path.to_owned(),
        detail: error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt as _, chown};

    use super::*;
    use crate::data_dir::{SPOOL_DIRECTORY, compiled};

    fn reason() -> StartError {
        StartError::Outdated("it was removed".into())
    }

    fn directory(root: &Path) -> (NodeConfig, DataDir) {
        let mut config = NodeConfig::new(root);
        config.cluster.recover = true;
        let data = DataDir::open(root, 1).unwrap();
        fs::write(data.file("log.redb"), "old").unwrap();
        (config, data)
    }

    #[test]
    fn the_old_directory_is_kept_and_the_new_one_lists_the_members() {
        let root = tempfile::tempdir().unwrap();
        for number in 1..3 {
            let (config, data) = directory(root.path());
            let members = "1 a:1 voter\n2 b:2 voter\nnonsense\n3 c:3 learner\n";
            fs::write(data.file(MEMBERS_FILE), members).unwrap();
            let (config, data) = set_aside(config, data, &reason()).unwrap();
            let through = vec!["b:2".to_owned(), "c:3".to_owned()];
            assert_eq!(config.cluster.formation, Formation::Join(through.clone()));
            assert!(data.is_empty());
            let aside = root.path().join(format!("node-1.set-aside-{number}"));
            assert_eq!(fs::read(aside.join("log.redb")).unwrap(), b"old");

            // Interrupted, and started without any flag.
            let again = resume(NodeConfig::new(root.path()), &data).unwrap();
            assert_eq!(again.cluster.formation, Formation::Join(through));
            assert!(again.cluster.recover);
            done(&data);
            let well = resume(NodeConfig::new(root.path()), &data).unwrap();
            assert_eq!(well.cluster.formation, Formation::Found);
        }
    }

    #[test]
    fn what_root_makes_belongs_to_the_owner_of_the_data() {
        let root = tempfile::tempdir().unwrap();
        // Only root can give the directory away; for others it stays their own.
        let _ = chown(root.path(), Some(65_532), Some(65_532));
        let (config, data) = directory(root.path());
        fs::write(data.file(MEMBERS_FILE), "1 a:1 voter\n2 b:2 voter\n").unwrap();
        let (_, data) = set_aside(config, data, &reason()).unwrap();
        let mut made = vec![compiled(root.path()), data.path().to_owned()];
        for name in [RECOVERING_FILE, "lock", SPOOL_DIRECTORY] {
            made.push(data.file(name));
        }
        let owner = |path: &Path| fs::metadata(path).unwrap().uid();
        for path in made {
            assert_eq!(owner(&path), owner(root.path()), "{}", path.display());
        }
    }

    #[test]
    fn a_move_that_never_began_is_forgotten() {
        let root = tempfile::tempdir().unwrap();
        let (_, data) = directory(root.path());
        let (path, next) = (data.path().to_owned(), data.path().with_extension("new"));
        fs::create_dir(&next).unwrap();
        drop(data);
        drop(DataDir::open(root.path(), 1).unwrap());
        assert!(path.join("log.redb").exists() && !next.exists());
    }

    #[test]
    fn a_move_that_was_interrupted_is_finished() {
        let root = tempfile::tempdir().unwrap();
        let (_, data) = directory(root.path());
        let next = data.path().with_extension("new");
        fs::create_dir(&next).unwrap();
        fs::write(next.join(RECOVERING_FILE), "b:2\n").unwrap();
        fs::rename(data.path(), root.path().join("node-1.set-aside-1")).unwrap();
        drop(data);
        let data = DataDir::open(root.path(), 1).unwrap();
        let config = resume(NodeConfig::new(root.path()), &data).unwrap();
        assert_eq!(
            config.cluster.formation,
            Formation::Join(vec!["b:2".to_owned()])
        );
    }

    #[test]
    fn data_that_no_other_node_has_are_not_replaced() {
        let root = tempfile::tempdir().unwrap();
        for (members, word) in [
            ("", "--join"),
            ("1 a:1 voter\n", "only voter"),
            ("1 a:1 voter\n2 b:2 learner\n", "only voter"),
        ] {
            let (config, data) = directory(root.path());
            fs::write(data.file(MEMBERS_FILE), members).unwrap();
            let refused = set_aside(config, data, &reason()).unwrap_err().to_string();
            assert!(refused.contains(word), "{refused}");
            assert!(refused.contains("it was removed"), "{refused}");
            assert!(root.path().join("node-1/log.redb").exists());
            assert!(!root.path().join("node-1.set-aside-1").exists());
        }
    }

    #[test]
    fn recover_without_data_and_members_founds_no_cluster() {
        let root = tempfile::tempdir().unwrap();
        let data = DataDir::open(root.path(), 1).unwrap();
        let mut config = NodeConfig::new(root.path());
        config.cluster.recover = true;
        let refused = resume(config.clone(), &data).unwrap_err();
        assert!(refused.to_string().contains("--join"), "{refused}");
        let told = joining(config, vec!["b:2".into()]);
        let begun = resume(told, &data).unwrap();
        let without_flags = resume(NodeConfig::new(root.path()), &data).unwrap();
        assert!(
            without_flags.cluster.recover
                && without_flags.cluster.formation == begun.cluster.formation
        );
    }
}
