//! Linux. The formats of `/proc` are in proc(5).

use std::borrow::Cow;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::fs::{AtFlags, CWD, Mode, OFlags, linkat, openat};
use rustix::io::Errno;
use rustix::time::ClockId;

pub use super::sock_diag::is_own_peer;
use super::{Account, Memory, field, output};

pub(super) const UPTIME: ClockId = ClockId::Boottime;

/// The extended attributes that control access to a file: what messages call each, and its name.
pub const ACCESS_ATTRIBUTES: &[(&str, &str)] = &[
    ("ACL", "system.posix_acl_access"),
    ("SELinux label", "security.selinux"),
];

/// A command that starts this program again, without arguments of its own.
pub fn own_program() -> std::io::Result<Command> {
    let mut path = std::env::current_exe()?;
    if !path.exists() {
        // An upgrade has replaced the file.
        path = "/proc/self/exe".into();
    }
    // If the dynamic loader was started by hand, that is the file, and its arguments come first.
    let line = fs::read("/proc/self/cmdline")?;
    let words: Vec<_> = line.split_inclusive(|byte| *byte == 0).collect();
    let of_loader = words.len().saturating_sub(std::env::args_os().len());
    let mut command = Command::new(path);
    for word in words.iter().skip(1).take(of_loader) {
        command.arg(OsStr::from_bytes(&word[..word.len() - 1]));
    }
    Ok(command)
}

/// The resident set size of this process.
pub fn resident_bytes() -> Option<u64> {
    bytes(&read("/proc/self/status"), "VmRSS")
}

/// Makes this process the kernel's first choice when memory runs out, and renames it, so that `pkill` for its parent spares it.
/// It works all the same if that is refused.
pub fn become_worker() {
    let _ = rustix::thread::set_name(c"worker");
    let _ = fs::write("/proc/self/oom_score_adj", "1000");
}

/// An empty file that is only in memory, and that only its owner can open.
pub fn memory_file() -> Result<File, Errno> {
    let file = rustix::fs::memfd_create("hostd", rustix::fs::MemfdFlags::CLOEXEC)?;
    rustix::fs::fchmod(&file, Mode::RUSR | Mode::WUSR)?;
    Ok(file.into())
}

/// An id that changes whenever the machine boots. Empty if it is unknown.
pub fn boot_id() -> String {
    read("/proc/sys/kernel/random/boot_id").trim().to_owned()
}

/// The memory of the machine and of this process.
pub fn memory() -> Memory {
    let status = read("/proc/self/status");
    Memory {
        total: bytes(&read("/proc/meminfo"), "MemTotal"),
        resident: bytes(&status, "VmRSS"),
        resident_peak: bytes(&status, "VmHWM"),
    }
}

/// Turns transparent huge pages on or off for this process. Returns whether that has changed anything.
pub fn allow_huge_pages(is_allowed: bool) -> bool {
    rustix::thread::transparent_huge_pages_are_disabled() == Ok(is_allowed)
        && rustix::thread::disable_transparent_huge_pages(!is_allowed).is_ok()
}

/// Sets the nice value of the calling thread to `steps` above that of the main thread, for good.
pub fn lower_priority(steps: i32) {
    use rustix::process::{getpid, getpriority_process, setpriority_process};
    // On Linux, these calls apply to single threads: see setpriority(2). If they are refused, the thread works all the same.
    if let Ok(main) = getpriority_process(Some(getpid())) {
        let _ = setpriority_process(None, main + steps);
    }
}

/// The lowest memory limit of this process's control groups, in bytes.
pub fn memory_limit() -> Option<u64> {
    limit_files(&read("/proc/self/cgroup"))
        // Above `memory.high`, which only version 2 has, the kernel throttles the process.
        .flat_map(|file| [file.with_file_name("memory.high"), file])
        .filter_map(|file| read(file).trim().parse().ok())
        .min()
}

/// CPU time of this process in user mode and in kernel mode.
pub fn cpu_seconds() -> Option<[f64; 2]> {
    seconds(&read("/proc/self/stat"))
}

/// Bytes that this process has read and written, also from and to the page cache.
pub fn io_bytes() -> Option<[u64; 2]> {
    let io = read("/proc/self/io");
    let count = |name| field(&io, name)?.parse().ok();
    Some([count("rchar")?, count("wchar")?])
}

/// The kernel's name for this machine; empty if it is unknown.
pub fn host_name() -> String {
    read("/proc/sys/kernel/hostname")
}

/// The highest soft limit of open files that this hard limit allows. `None` is unlimited.
pub fn open_files_max(hard: Option<u64>) -> Option<u64> {
    hard
}

/// The number of a user or a group. `getent` also knows those that are not in `/etc`, such as the ones of LDAP.
pub fn account_id(account: Account, name: &str) -> Result<u32, String> {
    let database = match account {
        Account::User => "passwd",
        Account::Group => "group",
    };
    let entry = output("getent", &[database, "--", name])
        .map_err(|error| format!("getent cannot be started ({error}); write the number"))?;
    let id = entry.split(':').nth(2).and_then(|id| id.parse().ok());
    id.ok_or_else(|| format!("`getent {database}` does not know this name"))
}

/// Whether new files get the group of a directory with this mode.
pub fn inherits_group(directory_mode: u32) -> bool {
    directory_mode & Mode::SGID.bits() != 0
}

/// A file name as the system's usual file system compares it.
pub fn fold_case(name: &str) -> Cow<'_, str> {
    name.into()
}

/// Creates a file without a name in a directory, for writing. Not all file systems can.
pub fn create_unnamed(directory: &OwnedFd, mode: Mode) -> Result<File, Errno> {
    let flags = OFlags::WRONLY | OFlags::CLOEXEC | OFlags::TMPFILE;
    openat(directory, ".", flags, mode).map(File::from)
}

/// Gives a name to a file that has none. Only the way through `/proc` needs no privilege: see open(2).
pub fn link_unnamed(file: &File, directory: &OwnedFd, name: &str) -> Result<(), Errno> {
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    linkat(CWD, path, directory, name, AtFlags::SYMLINK_FOLLOW)
}

fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// A field of `/proc/self/status` or `/proc/meminfo`, which is in kibibytes.
fn bytes(text: &str, name: &str) -> Option<u64> {
    let kibibytes: u64 = field(text, name)?.strip_suffix(" kB")?.parse().ok()?;
    Some(kibibytes << 10)
}

/// The times in user and in kernel mode: the fields 14 and 15 of `/proc/self/stat`, in hundredths of a second.
fn seconds(stat: &str) -> Option<[f64; 2]> {
    // The second field is the program's name in parentheses, which may have spaces.
    let mut fields = stat.rsplit_once(')')?.1.split_ascii_whitespace().skip(11);
    let mut next = || Some(fields.next()?.parse::<f64>().ok()? / 100.0);
    Some([next()?, next()?])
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
    fn processor_time_is_found_behind_any_name() {
        let stat = "7 (my (own) hostd) S 1 7 7 0 -1 4194304 90 0 0 0 250 25 0 0 20";
        assert_eq!(seconds(stat), Some([2.5, 0.25]));
        assert_eq!(seconds(""), None);
    }

    #[test]
    fn memory_is_read_in_bytes() {
        let status = "Name:\thostd\nVmHWM:\t    2048 kB\nVmRSS:\t    1536 kB\n";
        assert_eq!(bytes(status, "VmRSS"), Some(1_572_864));
        assert_eq!(bytes(status, "VmHWM"), Some(2 << 20));
        assert_eq!(bytes("", "VmRSS"), None);
        let memory = memory();
        assert!(memory.resident.unwrap() < memory.total.unwrap());
    }

    #[test]
    fn limits_of_all_enclosing_control_groups_count() {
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
    }
}
