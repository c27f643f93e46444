//! Stores the files of a directory as objects of the plugin `secrets`.
//!
//! The tag of each object is a digest of its file, so that only files that have changed are sent. A client that may
//! watch a path sees the tags, and could use them to check a guess of the content; but the same access rule also lets
//! it read the objects.

mod batch;
mod local;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use hostd_client::{CallOptions, Client, TreeItem};

use self::batch::Batch;
use self::local::{Local, kubernetes_data};
use crate::DataError;
use crate::secrets::seal::{Key, SEALED};
use crate::secrets::{beneath, first_reasons, names};

/// The most bytes that the plugin accepts for an object, and how many of them encryption may need.
const OBJECT_BYTES_MAX: u64 = 15 << 20;
const SEAL_BYTES_MAX: u64 = 8 << 10;

/// The result of an upload.
#[derive(Default, serde::Serialize)]
pub struct Done {
    /// Number of files that were sent.
    pub stored: u64,
    /// Their size before sealing.
    pub stored_bytes: u64,
    /// Number of objects that were removed.
    pub removed: u64,
    /// Number of files whose objects were up to date.
    pub unchanged: u64,
    /// Number of directories that were left out, because the tree has only objects.
    #[serde(skip)]
    pub empty_directories: u64,
    /// Why the plugin may still take clear text among the objects that were sealed.
    #[serde(skip)]
    pub unguarded: Option<String>,
    /// Number of objects in clear text that are left among the sealed ones.
    #[serde(skip)]
    pub clear: usize,
    /// Whether objects that were there before have changed in several commands, between which a mirror may run its triggers.
    #[serde(skip)]
    pub is_split: bool,
}

/// Which objects without a file are removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delete {
    /// They all stay.
    Nothing,
    /// They are removed, unless that looks like a wrong directory: none of the objects has a file.
    Some,
    /// They are removed in any case.
    All,
}

/// A directory whose files can all be objects.
pub struct Upload<'a> {
    /// As the user has named it.
    named: PathBuf,
    directory: PathBuf,
    prefix: &'a str,
    key: Option<Key>,
    follow_links: bool,
    root: OwnedFd,
    local: Local,
}

impl<'a> Upload<'a> {
    /// Checks the files. `prefix` is a result of [`parse_prefix`](super::parse_prefix), and `key` seals the objects.
    pub fn new(
        named: &Path,
        prefix: &'a str,
        key: Option<Key>,
        follow_links: bool,
    ) -> Result<Self, DataError> {
        let bytes_max = OBJECT_BYTES_MAX - key.as_ref().map_or(0, |_| SEAL_BYTES_MAX);
        if key.is_none()
            && named
                .join(names::MIRRORS_OWN)
                .join(names::UNSEALED_MARK)
                .exists()
        {
            return Err(DataError::invalid(format!(
                "nothing was stored: {} is a mirror of sealed objects, so name their key file with --seal. To store its files in \
                 clear text, copy them to another directory",
                named.display()
            )));
        }
        let data = kubernetes_data(named);
        let directory = data.clone().unwrap_or_else(|| named.to_owned());
        let local = Local::read(&directory, prefix.len(), bytes_max, follow_links);
        if kubernetes_data(named) != data {
            return Err(updated_meanwhile(named));
        }
        let local = local.map_err(|error| DataError::Usage(error.to_string()))?;
        refuse(&local.refused)?;
        Ok(Self {
            root: File::open(&directory)?.into(),
            named: named.to_owned(),
            directory,
            prefix,
            key,
            follow_links,
            local,
        })
    }

    /// The size of all files.
    pub fn bytes(&self) -> u64 {
        self.local.files.values().sum()
    }

    /// Sends the files that have changed. `advance` gets each file's size.
    pub async fn run(
        self,
        client: &Client,
        delete: Delete,
        timeout: Duration,
        advance: impl Fn(u64),
    ) -> Result<Done, DataError> {
        let (directory, prefix, key, local) = (self.directory, self.prefix, self.key, self.local);
        let mut tags = tags(client, prefix).await?;
        let is_sealed = tags.values().any(|tag| tag.starts_with(SEALED));
        if is_sealed && key.is_none() && !local.files.is_empty() {
            return Err(DataError::invalid(format!(
                "nothing was stored: objects below {prefix} are sealed, so name their key file with --seal. To store files \
                 without encryption, choose a path beside them, or remove them first"
            )));
        }
        let misleading = local.files.keys().filter_map(|name| {
            let why = names::misleads(name).filter(|_| !tags.contains_key(name))?;
            Some(format!("{}: {why}", directory.join(name).display()))
        });
        refuse(&misleading.collect::<Vec<_>>())?;
        let read_file = |name: &str| {
            read(&self.root, name, self.follow_links).map_err(|error| {
                if directory != self.named
                    && kubernetes_data(&self.named).as_ref() != Some(&directory)
                {
                    return updated_meanwhile(&self.named);
                }
                let file = directory.join(name);
                io::Error::new(error.kind(), format!("{}: {error}", file.display())).into()
            })
        };
        let tag_of = |name: &str, bytes: &[u8]| match &key {
            Some(key) => key.tag(&format!("{prefix}{name}"), bytes),
            None => format!("blake3:{}", blake3::hash(bytes).to_hex()),
        };
        // Renaming the only file is no sign of a wrong directory.
        let is_renamed = |(old, tag): (&String, &String)| {
            (local.files.keys())
                .any(|name| read_file(name).is_ok_and(|bytes| tag_of(old, &bytes) == *tag))
        };
        let is_suspect = || tags.len() > 1 || !tags.iter().all(is_renamed);
        let has_file = |name: &String| local.files.contains_key(name);
        if delete == Delete::Some && !tags.keys().any(has_file) && is_suspect() {
            return Err(DataError::invalid(format!(
                "nothing was changed: {} has a file for none of the objects below {prefix} ({}), so --delete would remove them \
                 all. Is it the right directory, and is its volume mounted? If you mean that, use --delete-all",
                directory.display(),
                tags.len()
            )));
        }
        let surplus = tags.extract_if(.., |name, _| delete != Delete::Nothing && !has_file(name));
        let (first, last): (Vec<_>, Vec<_>) = surplus
            .map(|(name, _)| name)
            .partition(|name| is_in_the_way(name, &local.files));
        let mut done = Done {
            removed: (first.len() + last.len()) as u64,
            empty_directories: local.empty,
            ..Done::default()
        };
        let mut batch = Batch::new(client, timeout);
        for name in first {
            let path = format!("{prefix}{name}");
            batch.add("remove".into(), path, Vec::new()).await?;
        }
        for (name, size) in &local.files {
            let bytes = read_file(name)?;
            advance(*size);
            let (path, tag) = (format!("{prefix}{name}"), tag_of(name, &bytes));
            if tags.get(name) == Some(&tag) {
                done.unchanged += 1;
                continue;
            }
            done.stored += 1;
            done.stored_bytes += bytes.len() as u64;
            let bytes = match &key {
                Some(key) => key.seal(&bytes).map_err(io::Error::other)?,
                None => bytes,
            };
            batch.add(format!("store:{tag}"), path, bytes).await?;
        }
        // Removals come last, so that a file that was only renamed is never missing.
        for name in last {
            let path = format!("{prefix}{name}");
            batch.add("remove".into(), path, Vec::new()).await?;
        }
        batch.send().await?;
        done.is_split = batch.commands > 1 && !tags.is_empty();
        if key.is_some() && !local.files.is_empty() {
            done.unguarded = mark_sealed(client, prefix).await?;
            let left = tags.iter().filter(|(name, _)| !has_file(name));
            done.clear = left.filter(|(_, tag)| !tag.starts_with(SEALED)).count();
        }
        Ok(done)
    }
}

fn updated_meanwhile(directory: &Path) -> DataError {
    DataError::Failed(format!(
        "Kubernetes has updated {} while it was read; run the command again",
        directory.display()
    ))
}

/// Makes the plugin refuse clear text below a prefix. Returns the reason if it cannot.
async fn mark_sealed(client: &Client, prefix: &str) -> Result<Option<String>, DataError> {
    let options = CallOptions {
        plugin: Some("secrets".to_owned()),
        ..CallOptions::default()
    };
    match client.call_with("marksealed", [prefix], &options).await {
        Ok(_) => Ok(None),
        Err(error) if error.code() == "unknown_command" => Ok(Some(
            "the cluster's plugin is too old; run `hostctl plugin upgrade secrets`".into(),
        )),
        Err(error) if error.code() == "permission_denied" => Ok(Some(error.message().into())),
        Err(error) => Err(error.into()),
    }
}

fn refuse(refused: &[String]) -> Result<(), DataError> {
    if refused.is_empty() {
        return Ok(());
    }
    let reasons = first_reasons(refused).collect();
    let message = "nothing was stored, because these files cannot be objects:";
    Err(DataError::Invalid(message.to_owned(), reasons))
}

/// The tags of the stored objects, by their path below the prefix.
async fn tags(client: &Client, prefix: &str) -> Result<BTreeMap<String, String>, DataError> {
    let mut tree = client.tree(prefix, None, 0);
    let mut tags = BTreeMap::new();
    loop {
        match tree.next().await? {
            TreeItem::Present(objects) => tags.extend(objects.into_iter().filter_map(|object| {
                let name = object.path.strip_prefix(prefix)?;
                Some((name.to_owned(), object.tag))
            })),
            TreeItem::Begin => tags.clear(),
            // The complete list has arrived. Later changes by others are not overwritten.
            _ => return Ok(tags),
        }
    }
}

/// Whether an object prevents a file from being stored: it has the name of the file's directory, or a file has the name of its
/// directory.
fn is_in_the_way(name: &str, files: &BTreeMap<String, u64>) -> bool {
    let below = format!("{name}/");
    let next = files.range(below.clone()..).next();
    next.is_some_and(|(file, _)| file.starts_with(&below))
        || names::parents(name).any(|parent| files.contains_key(parent))
}

/// Reads a file. It may have changed since the directory was read.
fn read(root: &OwnedFd, name: &str, follow_link: bool) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let file = beneath::open(root, name, follow_link)?;
    file.take(OBJECT_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > OBJECT_BYTES_MAX {
        return Err(io::Error::other(
            "it has grown to more than 15 MiB, the most that an object may have",
        ));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_is_in_the_way_of_files_below_it_and_of_a_file_above_it() {
        let files = ["a/b/c", "d", "e-f"]
            .map(|name| (name.to_owned(), 1))
            .into();
        for (name, expected) in [
            ("a", true),
            ("a/b", true),
            ("a/b/c/d", true),
            ("d/x", true),
            ("a/x", false),
            ("e", false),
            ("z", false),
        ] {
            assert_eq!(is_in_the_way(name, &files), expected, "{name}");
        }
    }
}
