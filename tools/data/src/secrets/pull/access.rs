//! Who may read the mirrored files: owner, group, mode, ACL and SELinux label.
//!
//! The options count first, then the file that is replaced. A file gets all of this before it appears at its path. Where
//! something cannot be set, the file is readable by fewer users, never by more.

use std::fs::{File, Permissions};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};

use hostd_files::system::{self, Account, mode_bits};
use rustix::fs::{Mode, Stat, XattrFlags, fgetxattr, fremovexattr, fsetxattr};
use rustix::io::Errno;
use rustix::process::{getegid, geteuid, umask};

/// The mode of a new file without `--mode`.
pub(super) const PRIVATE: u32 = 0o600;

/// Linux's limit for the value of an extended attribute.
const ATTRIBUTE_BYTES_MAX: usize = 64 << 10;

const SETGID: u32 = 0o2000;

/// What the options ask for.
#[derive(Clone, Copy, Debug, Default)]
pub struct Access {
    /// User id of all files and of new directories.
    pub owner: Option<u32>,
    /// Their group id.
    pub group: Option<u32>,
    /// Mode of all files. New directories let the same users in.
    pub mode: Option<u32>,
}

impl Access {
    /// Whether a file has what the options ask for.
    pub(super) fn fits(&self, file: &Stat) -> bool {
        self.owner.is_none_or(|owner| owner == file.st_uid)
            && self.group.is_none_or(|group| group == file.st_gid)
            && self
                .mode
                .is_none_or(|mode| mode == mode_bits(file.st_mode) & 0o777)
    }

    /// The mode of new directories: users who may read the files may list and enter them.
    pub(super) fn directory_mode(&self) -> u32 {
        let readers = self.mode.unwrap_or(PRIVATE) & 0o044;
        0o700 | readers | (readers >> 2)
    }

    /// Changes the umask of this process so that it takes nothing from [`Self::directory_mode`], and returns the old one.
    /// `chmod` after `mkdir` would not do: it clears the setgid bit unless this user is in the directory's group.
    pub(super) fn loosen_umask(&self) -> u32 {
        let old = mode_bits(umask(Mode::RWXG | Mode::RWXO).bits());
        umask(system::mode(old & !self.directory_mode()));
        old
    }

    /// Gives a new file or directory the owner and the group of the options.
    pub(super) fn give(&self, made: impl AsFd) -> io::Result<()> {
        if self.owner.is_none() && self.group.is_none() {
            return Ok(());
        }
        fchown(made, self.owner, self.group)
    }

    /// Whether a directory has the owner, group and mode that it would get if it was made again.
    pub(super) fn would_make(&self, directory: &Stat, parent: &Stat) -> bool {
        let parent_mode = mode_bits(parent.st_mode);
        let setgid = parent_mode & SETGID;
        let group = if system::inherits_group(parent_mode) {
            parent.st_gid
        } else {
            getegid().as_raw()
        };
        directory.st_uid == self.owner.unwrap_or(geteuid().as_raw())
            && directory.st_gid == self.group.unwrap_or(group)
            && mode_bits(directory.st_mode) & 0o7777 == self.directory_mode() | setgid
    }

    /// Whether only its owner can enter a directory, although the options name other readers.
    pub(super) fn is_locked_out_of(&self, directory: &Stat) -> bool {
        let has_others = self.directory_mode() != 0o700
            || self
                .owner
                .is_some_and(|owner| owner != 0 && owner != directory.st_uid);
        has_others && directory.st_mode & 0o011 == 0
    }

    /// Whether another user may have put a file into a directory, to get the next version of a secret. Linux applies the
    /// same test to sticky directories (`fs.protected_regular`).
    pub(super) fn distrusts(&self, file: &Stat, directory: &Stat) -> bool {
        let trusted = [0, geteuid().as_raw(), directory.st_uid];
        directory.st_mode & 0o022 != 0
            && !trusted.contains(&file.st_uid)
            && self.owner != Some(file.st_uid)
    }

    /// Sets the access of a new file, which no other user can reach yet. Returns what could not be set.
    pub(super) fn set(
        &self,
        new: &File,
        old: Option<&File>,
        directory: &Stat,
    ) -> io::Result<Vec<String>> {
        let (has, had) = (new.metadata()?, old.unwrap_or(new).metadata()?);
        let owner = self.owner.unwrap_or(had.uid());
        // A new file has this group already, unless its file system has no files without a name.
        let inherits = old.is_none() && system::inherits_group(mode_bits(directory.st_mode));
        let group = self.group.unwrap_or(if inherits {
            directory.st_gid
        } else {
            had.gid()
        });
        let mut mode = self.mode.unwrap_or(had.mode() & 0o777);
        let mut failed = Vec::new();
        let mut attempt = |what: &str, done: io::Result<()>| {
            failed.extend(done.err().map(|error| format!("{what}: {error}")));
        };
        if group != has.gid() {
            attempt(&format!("group {group}"), fchown(new, None, Some(group)));
        }
        if let Some(old) = old {
            for (what, name) in system::ACCESS_ATTRIBUTES {
                attempt(what, copy_attribute(old, new, name));
            }
        }
        if !failed.is_empty() {
            // Without these, the same mode would let other users in.
            mode &= 0o700;
        }
        if mode != new.metadata()?.mode() & 0o777 {
            new.set_permissions(Permissions::from_mode(mode))?;
        }
        // Last, because the rest needs a further privilege for a file of another user.
        if owner != has.uid()
            && let Err(error) = fchown(new, Some(owner), None)
        {
            failed.push(format!("owner {owner}: {error}"));
        }
        let is_changed = (owner, group, mode) != (has.uid(), has.gid(), has.mode() & 0o777);
        if old.is_some() && is_changed {
            // The old file is about to go, and nothing else records its access.
            new.sync_all()?;
        }
        Ok(failed)
    }
}

fn copy_attribute(from: &File, to: &File, name: &str) -> io::Result<()> {
    match attribute(from, name)? {
        value if value == attribute(to, name)? => {}
        Some(value) => fsetxattr(to, name, &value, XattrFlags::empty())?,
        // The new file has inherited one from its directory.
        None => fremovexattr(to, name)?,
    }
    Ok(())
}

fn attribute(file: &File, name: &str) -> io::Result<Option<Vec<u8>>> {
    let mut value = vec![0; ATTRIBUTE_BYTES_MAX];
    match fgetxattr(file, name, &mut value[..]) {
        Ok(length) => Ok(Some(value[..length].to_vec())),
        Err(Errno::NODATA | Errno::NOTSUP) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Parses an octal mode with which the owner can read.
pub fn parse_mode(text: &str) -> Result<u32, String> {
    match u32::from_str_radix(text, 8) {
        Ok(mode @ 0o400..=0o777) => Ok(mode),
        _ => Err("write an octal mode from 0400 to 0777, such as 0640".to_owned()),
    }
}

/// The number of a user or a group.
pub fn parse_id(account: Account, text: &str) -> Result<u32, String> {
    // For `chown`, the highest number means "unchanged".
    if let Ok(id) = text.parse::<u32>()
        && id != u32::MAX
    {
        return Ok(id);
    }
    system::account_id(account, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_and_groups_are_names_or_numbers() {
        assert_eq!(parse_id(Account::User, "root"), Ok(0));
        assert_eq!(parse_id(Account::Group, "65532"), Ok(65_532));
        for bad in ["", "no-such-user", "--help", "4294967295", "root:root"] {
            assert!(parse_id(Account::User, bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn directories_let_in_the_readers_of_their_files() {
        for (text, directory) in [("400", 0o700), ("0660", 0o750), ("0644", 0o755)] {
            let access = Access {
                mode: Some(parse_mode(text).unwrap()),
                ..Access::default()
            };
            assert_eq!(access.directory_mode(), directory, "{text}");
        }
        for bad in ["", "64", "0648", "4755", "g+r"] {
            assert!(parse_mode(bad).is_err(), "{bad:?}");
        }
    }
}
