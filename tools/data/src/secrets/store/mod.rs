//! `hostctl store`: stores the files of a directory as objects of the plugin `secrets`.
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
use std::path::PathBuf;

use hostd_client::{Client, TreeItem};
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::json;

use self::batch::Batch;
use self::local::Local;
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::secrets::seal::{Key, SEALED};
use crate::secrets::{beneath, names};
use crate::{connect, output};

/// The most bytes that the plugin accepts for an object, and how many of them encryption may need.
const OBJECT_BYTES_MAX: u64 = 15 << 20;
const SEAL_BYTES_MAX: u64 = 8 << 10;

/// The most reasons that are printed.
const REASONS_MAX: usize = 10;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl store ./config /app
  hostctl store ./config /app --delete        also remove objects without a file
  hostctl store ./config /app --seal key.txt  encrypt the objects first

The file ./config/tls/key becomes the object /app/tls/key.

Sends only files that have changed. Up to 4 MiB in up to 1000 files take effect together; more are sent in several \
steps. If a file cannot be an object, hostctl says so and stores nothing.

The key file is one of age (`age-keygen -o key.txt`). Names and sizes are not encrypted.

Exit codes: 0 done; 2 the directory does not exist; 3 a file cannot be an object; 4 refused, such as a file where the \
tree has a directory (--delete removes it); 5 not allowed; 7 the cluster did not answer: run the command again, and it \
continues.")]
pub(crate) struct Arguments {
    /// Directory with the files
    #[arg(value_name = "DIR")]
    directory: PathBuf,

    /// Path in the tree at which to store them, such as /app
    #[arg(value_parser = names::directory)]
    prefix: String,

    /// Remove objects below PREFIX that have no file
    #[arg(long)]
    delete: bool,

    /// Follow symbolic links to files
    #[arg(long)]
    follow_links: bool,

    /// Seal (encrypt) the objects with the first key in this file
    #[arg(long, value_name = "KEY-FILE")]
    seal: Option<PathBuf>,
}

/// The result that is printed.
#[derive(Default)]
struct Done {
    stored: u64,
    stored_bytes: u64,
    removed: u64,
    unchanged: u64,
}

pub(crate) async fn run(global: &Global, arguments: Arguments) -> Result<(), Exit> {
    let Arguments {
        directory, prefix, ..
    } = arguments;
    let follow_links = arguments.follow_links;
    let key = arguments.seal.as_deref().map(Key::read).transpose()?;
    let bytes_max = OBJECT_BYTES_MAX - key.as_ref().map_or(0, |_| SEAL_BYTES_MAX);
    let local = Local::read(&directory, prefix.len(), bytes_max, follow_links)
        .map_err(|error| Exit::Usage(format!("{}: {error}", directory.display())))?;
    refuse(&local.refused)?;
    let root = OwnedFd::from(File::open(&directory)?);
    let client = connect::builder(global)?.connect().await?;
    let mut tags = tags(&client, &prefix).await?;
    let is_sealed = tags.values().any(|tag| tag.starts_with(SEALED));
    if is_sealed && key.is_none() && !local.files.is_empty() {
        return Err(Exit::invalid(format!(
            "nothing was stored: the objects below {prefix} are sealed, so name their key file with --seal. To store files \
             there without encryption, remove the sealed objects first"
        )));
    }
    let misleading = local.files.keys().filter_map(|name| {
        let why = names::misleads(name).filter(|_| !tags.contains_key(name))?;
        Some(format!("{}: {why}", directory.join(name).display()))
    });
    refuse(&misleading.collect::<Vec<_>>())?;
    let surplus = tags.extract_if(.., |name, _| {
        arguments.delete && !local.files.contains_key(name)
    });
    let (first, last): (Vec<_>, Vec<_>) = surplus
        .map(|(name, _)| name)
        .partition(|name| is_in_the_way(name, &local.files));
    let mut done = Done {
        removed: (first.len() + last.len()) as u64,
        ..Done::default()
    };
    let bar = ProgressBar::new(local.files.values().sum()).with_style(
        ProgressStyle::with_template("storing {bar:30} {bytes} of {total_bytes}, {eta} left")
            .unwrap_or_else(|_| ProgressStyle::default_bar()),
    );
    let mut batch = Batch::new(&client, global.timeout);
    for name in first {
        batch
            .add("remove".into(), prefix.clone() + &name, Vec::new())
            .await?;
    }
    for (name, size) in &local.files {
        let bytes = read(&root, name, follow_links).map_err(|error| {
            let file = directory.join(name);
            io::Error::new(error.kind(), format!("{}: {error}", file.display()))
        })?;
        bar.inc(*size);
        let path = prefix.clone() + name;
        let tag = match &key {
            Some(key) => key.tag(&path, &bytes),
            None => format!("blake3:{}", blake3::hash(&bytes).to_hex()),
        };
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
        batch
            .add("remove".into(), prefix.clone() + &name, Vec::new())
            .await?;
    }
    batch.send().await?;
    bar.finish_and_clear();
    client.close().await;
    if local.empty > 0 {
        output::warn(&format!(
            "empty directories were left out ({}): the tree has only objects",
            local.empty
        ));
    }
    Ok(tell(&done, global.output)?)
}

fn refuse(refused: &[String]) -> Result<(), Exit> {
    if refused.is_empty() {
        return Ok(());
    }
    let mut reasons: Vec<_> = refused.iter().take(REASONS_MAX).cloned().collect();
    if refused.len() > REASONS_MAX {
        reasons.push(format!("and {} more", refused.len() - REASONS_MAX));
    }
    let message = "nothing was stored, because these files cannot be objects:";
    Err(Exit::Invalid(message.to_owned(), reasons))
}

/// The tags of the stored objects, by their path below the prefix.
async fn tags(client: &Client, prefix: &str) -> Result<BTreeMap<String, String>, Exit> {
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

fn tell(done: &Done, format: Format) -> io::Result<()> {
    let Done {
        stored,
        stored_bytes: bytes,
        removed,
        unchanged,
    } = done;
    match format {
        Format::Text => output::line(&format!(
            "stored {stored} ({}), removed {removed}, unchanged {unchanged}",
            output::size(*bytes)
        )),
        Format::Json => output::json(&json!({
            "stored": stored,
            "stored_bytes": bytes,
            "removed": removed,
            "unchanged": unchanged,
        })),
    }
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
