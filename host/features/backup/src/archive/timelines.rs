//! Lists the timelines of an archive, and chooses one. It never chooses between clusters, or between copies of one.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::Ordering::Relaxed},
};

use hostd_archive::{Archive, Hashes, Name, Object, ReadError, Timeline, wait};
use hostd_protocol::backup::Target;
use hostd_replica::inspect::{hashes, read_entries};

use super::{
    error::{ArchiveError, ranges},
    reader::{ArchiveReader, ArchiveSource},
};

impl ArchiveSource {
    /// Lists the timelines, each branch of a forked one by itself; there is at least one.
    pub fn timelines(&self) -> Result<Vec<ArchiveReader>, ArchiveError> {
        let all = wait(Archive::all_in(&self.store))?;
        let (store, wanted) = (&self.store, self.timeline.as_deref().unwrap_or_default());
        let (cluster, branch) = wanted.split_once('.').unwrap_or((wanted, ""));
        let (mut readers, mut names) = (Vec::new(), Vec::new());
        for archive in &all {
            if !archive.cluster.starts_with(cluster) {
                names.push(archive.cluster.to_string());
                continue;
            }
            let progress = Arc::clone(&self.progress);
            let timeline = wait(archive.list(move || _ = progress.listed.fetch_add(1, Relaxed)))?;
            let branches = timeline.branches(|names| self.hashes(archive, &timeline, names))?;
            let open = |timeline| ArchiveReader::new(archive.clone(), self.clone(), timeline);
            if branches.is_empty() && timeline.objects().next().is_some() {
                names.push(archive.cluster.to_string());
                readers.extend(branch.is_empty().then(|| open(timeline)));
            }
            for it in branches {
                let (id, mut reader) = (format!("{:08x}", it.id), open(it.timeline));
                reader.id = format!("{}.{id}", archive.cluster);
                reader.unsettled_fork = branch.is_empty().then_some(it.fork);
                names.push(reader.id.clone());
                readers.extend(id.starts_with(branch).then_some(reader));
            }
        }
        // A restored cluster that has stored only markers is nothing to choose from, if its parent is there.
        let filled = readers.iter().filter(|it| it.timeline.end() > 0);
        let filled: BTreeSet<_> = filled.map(|it| it.cluster().to_owned()).collect();
        readers.retain(|it| {
            it.timeline.end() > 0
                || it
                    .timeline
                    .parent()
                    .is_none_or(|(parent, _)| !filled.contains(parent))
        });
        if !readers.is_empty() {
            return Ok(readers);
        }
        Err(ArchiveError::Unclear(if names.is_empty() {
            format!("{store} has no archive; name the place that the nodes have in --backup-to")
        } else {
            format!(
                "{store} has no timeline {wanted}; it has {}",
                names.join(", ")
            )
        }))
    }

    /// The hashes of those objects that can be read. For a segment of format 1 they are computed, which needs its key.
    pub(crate) fn hashes(
        &self,
        archive: &Archive,
        timeline: &Timeline,
        names: BTreeSet<Name>,
    ) -> Result<BTreeMap<Name, Hashes>, ReadError> {
        let read = |names: BTreeSet<Name>, keys| {
            let sized = names
                .into_iter()
                .map(|it| (it.clone(), timeline.size_of(&it).unwrap_or(0)));
            archive
                .read(sized, keys)
                .filter(|it| !matches!(it, Err(ReadError::Object(..))))
        };
        let (mut found, mut old) = (BTreeMap::new(), BTreeSet::new());
        for object in read(names, None) {
            let Object { name, hashes, .. } = object?;
            if !hashes.0.is_empty() {
                found.insert(name, hashes);
            } else if matches!(name, Name::Log(_)) {
                old.insert(name);
            }
        }
        for object in read(old, Some(&self.identities)) {
            let Object { name, content, .. } = object?;
            if let Name::Log(segment) = name
                && let Ok(entries) = read_entries(segment, &content)
            {
                found.insert(name, hashes(0, &entries));
            }
        }
        Ok(found)
    }

    /// Opens the only timeline. Among a cluster and those restored from it, whose revisions differ, a revision decides too. A
    /// date does not: a copy that was restored for a test may be the only cluster that wrote then.
    pub fn open(&self, target: Target) -> Result<ArchiveReader, ArchiveError> {
        let mut all = self.timelines()?;
        let index = match target {
            Target::After(at) | Target::Before(at) if are_related(&all) => Some(at.index),
            _ => None,
        };
        let has = |it: &ArchiveReader| {
            let indexes = it.timeline.start().saturating_sub(1)..it.timeline.end();
            index.is_some_and(|index| indexes.contains(&index))
        };
        let having = all.iter().filter(|it| has(it));
        let having: BTreeSet<_> = having.map(|it| it.cluster().to_owned()).collect();
        all.retain(|it| having.is_empty() || having.contains(it.cluster()));
        let is_clear = match all[0].unsettled_fork {
            Some(fork) => having.len() == 1 && index < Some(fork),
            None => all.len() == 1,
        };
        if is_clear {
            return Ok(all.remove(0));
        }
        let mut lines = vec![format!(
            "{} has several timelines; choose one with --timeline",
            self.store
        )];
        for it in &all {
            let id = it.id();
            lines.push(match (it.unsettled_fork, it.timeline.parent()) {
                (Some(index), _) => format!(
                    "{id}, one of the copies of a cluster that differ from revision {index} on"
                ),
                (_, Some((parent, index))) => {
                    format!("{id}, restored from {parent} at revision {index}")
                }
                _ => id.into(),
            });
            lines.extend(ranges(&it.timeline.coverage()));
        }
        lines.push(
            "`hostctl log show --archive PLACE --timeline ID` shows the last calls of each.".into(),
        );
        Err(ArchiveError::Unclear(lines.join("\n")))
    }
}

/// Whether all timelines go back to one cluster.
fn are_related(all: &[ArchiveReader]) -> bool {
    let roots = all.iter().filter_map(|it| match it.timeline.parent() {
        Some((parent, _)) => all
            .iter()
            .all(|it| it.cluster() != parent)
            .then_some(parent),
        None => Some(it.cluster()),
    });
    roots.collect::<BTreeSet<_>>().len() == 1
}
