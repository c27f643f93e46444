//! macOS. It asks the system's programs for what would otherwise take unsafe calls.

use std::borrow::Cow;
use std::fs::File;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::sync::LazyLock;

use rustix::fs::Mode;
use rustix::io::Errno;
use rustix::time::ClockId;

use super::{Account, Memory, field, output};

/// Unlike Linux's clock of this name, it keeps counting while the machine sleeps.
pub(super) const UPTIME: ClockId = ClockId::Monotonic;

/// None: the ACLs of macOS cannot be read as extended attributes.
pub const ACCESS_ATTRIBUTES: &[(&str, &str)] = &[];

/// `OPEN_MAX`, the limit of open files that is used if the kernel's is unknown.
const OPEN_MAX: u64 = 10_240;

/// A command that starts this program again, without arguments of its own.
pub fn own_program() -> std::io::Result<std::process::Command> {
    std::env::current_exe().map(std::process::Command::new)
}

/// The resident set size of this process. It starts a program, unlike [`memory`].
pub fn resident_bytes() -> Option<u64> {
    let kib = output("ps", &["-o", "rss=", "-p", &std::process::id().to_string()]);
    Some(kib.ok()?.parse::<u64>().ok()? << 10)
}

/// Always fails: macOS has no call that names the user at the other end of a TCP connection.
pub fn is_own_peer(_local: SocketAddr, _peer: SocketAddr) -> std::io::Result<bool> {
    Err(std::io::ErrorKind::Unsupported.into())
}

/// Changes nothing: macOS has no such settings.
pub fn become_worker() {}

/// An id that changes whenever the machine boots. Empty if it is unknown.
pub fn boot_id() -> String {
    sysctl("kern.bootsessionuuid")
}

/// The memory of the machine. That of the process is unknown: it would take a program's start for each `INFO` command.
pub fn memory() -> Memory {
    static TOTAL: LazyLock<Option<u64>> = LazyLock::new(|| sysctl("hw.memsize").parse().ok());
    Memory {
        total: *TOTAL,
        ..Memory::default()
    }
}

/// Changes nothing: macOS has no transparent huge pages.
pub fn allow_huge_pages(_: bool) -> bool {
    false
}

/// Changes nothing: on macOS, a nice value applies to the whole process.
pub fn lower_priority(_: i32) {}

/// None: macOS has no control groups.
pub fn memory_limit() -> Option<u64> {
    None
}

/// Unknown, like the process's [`memory`].
pub fn cpu_seconds() -> Option<[f64; 2]> {
    None
}

/// Unknown, like the process's [`memory`].
pub fn io_bytes() -> Option<[u64; 2]> {
    None
}

/// The kernel's name for this machine; empty if it is unknown.
pub fn host_name() -> String {
    sysctl("kern.hostname")
}

/// The highest soft limit of open files. The hard limit is usually unlimited, but the kernel has a limit of its own.
#[allow(clippy::unnecessary_wraps, reason = "Linux's can be unlimited")]
pub fn open_files_max(hard: Option<u64>) -> Option<u64> {
    Some(open_files_within(hard, &sysctl("kern.maxfilesperproc")))
}

fn open_files_within(hard: Option<u64>, kernel: &str) -> u64 {
    let kernel = kernel.parse().unwrap_or(OPEN_MAX);
    hard.map_or(kernel, |hard| hard.min(kernel))
}

/// The number of a user or a group, from the directory service. `/etc/passwd` has only the system's own users.
pub fn account_id(account: Account, name: &str) -> Result<u32, String> {
    let (category, key) = match account {
        Account::User => ("user", "uid"),
        Account::Group => ("group", "gid"),
    };
    let entry = output("dscacheutil", &["-q", category, "-a", "name", name])
        .map_err(|error| format!("dscacheutil cannot be started ({error}); write the number"))?;
    id_in(&entry, key).ok_or_else(|| format!("`dscacheutil -q {category}` does not know this name"))
}

/// Ids are printed with a sign: `nobody` is -2. For `chown`, -1 means "unchanged", so it is refused.
fn id_in(entry: &str, key: &str) -> Option<u32> {
    let id = field(entry, key)?.parse::<i64>().ok()? as u32;
    (id != u32::MAX).then_some(id)
}

/// Always true: new files get their directory's group even without the setgid bit.
pub fn inherits_group(_directory_mode: u32) -> bool {
    true
}

/// A file name in lower case, because APFS ignores case by default. The way through upper case also makes `s` of `ſ`.
pub fn fold_case(name: &str) -> Cow<'_, str> {
    name.to_uppercase().to_lowercase().into()
}

/// Always fails, as on a file system of Linux that has no files without a name.
pub fn create_unnamed(_directory: &OwnedFd, _mode: Mode) -> Result<File, Errno> {
    Err(Errno::NOTSUP)
}

/// Always fails: there are no such files.
pub fn memory_file() -> Result<File, Errno> {
    Err(Errno::NOTSUP)
}

/// Always fails, like [`create_unnamed`].
pub fn link_unnamed(_file: &File, _directory: &OwnedFd, _name: &str) -> Result<(), Errno> {
    Err(Errno::NOTSUP)
}

/// A value of the kernel. Empty if it is unknown.
fn sysctl(name: &str) -> String {
    output("/usr/sbin/sysctl", &["-n", name]).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn open_files_stay_within_both_limits() {
        assert_eq!(open_files_within(None, "61440"), 61_440);
        assert_eq!(open_files_within(Some(4_096), "61440"), 4_096);
        assert_eq!(open_files_within(Some(1 << 20), ""), OPEN_MAX);
    }

    #[test]
    fn ids_are_read_from_entries_of_the_directory_service() {
        let entry = "name: uid\npassword: *\nuid: 501\ngid: -2\n";
        assert_eq!(id_in(entry, "uid"), Some(501));
        assert_eq!(id_in(entry, "gid"), Some(u32::MAX - 1));
        assert_eq!(id_in("gid: -1", "gid"), None);
        assert_eq!(id_in("", "uid"), None);
    }

    #[test]
    fn names_of_one_file_are_equal() {
        assert_eq!([".HOSTD", ".hoſtd"].map(fold_case), [".hostd"; 2]);
    }
}
