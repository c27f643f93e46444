//! Everything that hostd and hostctl do differently on Linux and on macOS. All other code uses only what both systems have.
//!
//! `linux` and `macos` define the same names. `macos` makes only POSIX calls: so its tests also run on Linux, and it stands
//! in for any other Unix that the client library is built on.
//!
//! Sync files with `File::sync_all` or `sync_data`. On macOS these use `F_FULLFSYNC`; a plain `fsync` leaves the data in
//! the drive's cache there.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(any(not(target_os = "linux"), test))]
#[cfg_attr(target_os = "linux", allow(dead_code, unreachable_pub))]
mod macos;
#[cfg(target_os = "linux")]
mod sock_diag;

use std::io;
use std::process::{Command, Stdio};
use std::time::Duration;

#[cfg(target_os = "linux")]
use linux as native;
#[cfg(not(target_os = "linux"))]
use macos as native;
pub use native::{
    ACCESS_ATTRIBUTES, account_id, allow_huge_pages, become_worker, boot_id, cpu_seconds,
    create_unnamed, fold_case, host_name, inherits_group, io_bytes, is_own_peer, link_unnamed,
    lower_priority, memory, memory_file, memory_limit, open_files_max, own_program, resident_bytes,
};
use rustix::fs::{Mode, RawMode, Stat};

/// Memory in bytes, as far as the system reports it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Memory {
    /// Physical memory of the machine.
    pub total: Option<u64>,
    /// Resident set size of this process.
    pub resident: Option<u64>,
    /// The highest resident set size so far.
    pub resident_peak: Option<u64>,
}

/// The kind of name that [`account_id`] looks up.
#[derive(Clone, Copy, Debug)]
pub enum Account {
    /// A user name.
    User,
    /// A group name.
    Group,
}

/// Time since the machine booted, including time in suspend. Nobody can set this clock.
#[inline]
pub fn uptime() -> Duration {
    let time = rustix::time::clock_gettime(native::UPTIME);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// CPU time of all threads of this process.
pub fn cpu_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Converts permission bits for a system call. `mode_t` has 32 bits on Linux and 16 on macOS.
pub fn mode(bits: u32) -> Mode {
    Mode::from_raw_mode(bits as RawMode)
}

/// Converts a `mode_t` to the type that the standard library uses.
pub fn mode_bits(mode: impl Into<u32>) -> u32 {
    mode.into()
}

/// The modification time of a file, in nanoseconds since 1970.
#[allow(
    clippy::unnecessary_cast,
    reason = "the field's type depends on the system"
)]
pub fn modified_ns(file: &Stat) -> u64 {
    u64::try_from(file.st_mtime).unwrap_or_default() * 1_000_000_000 + file.st_mtime_nsec as u64
}

/// Runs a program of the system, and returns its standard output.
fn output(program: &str, arguments: &[&str]) -> io::Result<String> {
    let mut command = Command::new(program);
    let output = command.args(arguments).stdin(Stdio::null()).output()?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// The value in the first line of the form `name: value`.
fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines()
        .find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(':')?.trim()))
}
