//! How much memory the node uses to keep rows of the database. It must not know what is in the rows.

use std::fs;
use std::path::{Path, PathBuf};

use rustix::process::{Resource, getrlimit};

/// Rows take up to an eighth of the memory. Clients, plugins and other programs need the rest.
const ROWS_SHARE: u64 = 8;

/// Under a limit of its addresses, a node counts this part of them as its memory. Plugins reserve most of the others.
const ADDRESSES_SHARE: u64 = 8;

/// The memory that is assumed if the system does not say it.
const UNKNOWN: u64 = 1 << 30;

/// Bytes of memory for rows.
pub(crate) fn for_rows() -> usize {
    let machine = fs::read_to_string("/proc/meminfo").ok();
    let machine = machine.as_deref().and_then(total);
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let limits = limit_files(&groups);
    let limits = limits.filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok());
    let all = limits.chain(machine).min().unwrap_or(UNKNOWN);
    let addresses = getrlimit(Resource::As).current;
    let all = addresses.map_or(all, |bytes| all.min(bytes / ADDRESSES_SHARE));
    usize::try_from(all / ROWS_SHARE).unwrap_or(usize::MAX)
}

/// The machine's memory, from `/proc/meminfo`.
fn total(meminfo: &str) -> Option<u64> {
    let line = meminfo
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kibibytes: u64 = line.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kibibytes << 10)
}

/// The files with the limits of these control groups and all groups above them.
fn limit_files(groups: &str) -> impl Iterator<Item = PathBuf> {
    groups.lines().flat_map(|line| {
        let mut fields = line.splitn(3, ':').skip(1);
        let (controllers, path) = (fields.next().unwrap_or_default(), fields.next());
        let (root, file) = if controllers.is_empty() {
            ("/sys/fs/cgroup", "memory.max")
        } else {
            ("/sys/fs/cgroup/memory", "memory.limit_in_bytes")
        };
        let counts = controllers.is_empty() || controllers.split(',').any(|one| one == "memory");
        let path = path.filter(|_| counts).map(Path::new);
        let above = path.into_iter().flat_map(Path::ancestors);
        above.map(move |group| {
            let group = group.strip_prefix("/").unwrap_or(group);
            Path::new(root).join(group).join(file)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_smallest_limit_counts() {
        assert_eq!(
            total("MemTotal:       24576 kB\nMemFree: 1 kB\n"),
            Some(24 << 20)
        );
        let files = |groups| -> Vec<String> {
            let files = limit_files(groups);
            files.map(|file| file.display().to_string()).collect()
        };
        assert_eq!(
            files("0::/system.slice/hostd.service\n"),
            [
                "/sys/fs/cgroup/system.slice/hostd.service/memory.max",
                "/sys/fs/cgroup/system.slice/memory.max",
                "/sys/fs/cgroup/memory.max"
            ]
        );
        assert_eq!(
            files("5:cpu:/\n4:memory:/docker\n"),
            [
                "/sys/fs/cgroup/memory/docker/memory.limit_in_bytes",
                "/sys/fs/cgroup/memory/memory.limit_in_bytes"
            ]
        );
        let bytes = for_rows();
        assert!((1 << 20..1 << 50).contains(&bytes), "{bytes}");
    }
}
