//! `hostctl store`: stores the files of a directory as objects of the plugin `secrets`.

use std::path::PathBuf;

use hostd_data::secrets::parse_prefix;
use hostd_data::secrets::store::{Delete, Upload};
use serde_json::json;

use crate::args::Global;
use crate::exit::Exit;
use crate::output::progress;
use crate::{connect, output};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl store ./config /app
  hostctl store ./config /app --delete        also remove objects without a file
  hostctl store ./config /app --seal key.txt  encrypt the objects first

The file ./config/tls/key becomes the object /app/tls/key. DIR may be a mounted Secret of Kubernetes.

Sends only files that have changed. Up to 15 MiB in up to 1000 files take effect together; more are sent in several \
steps. If a file cannot be an object, hostctl says so and stores nothing.

The key file is one of age (`age-keygen -o key.txt`). Names and sizes are not encrypted.

Exit codes: 0 done; 2 the directory does not exist; 3 a file cannot be an object, or --delete would remove everything; 4 refused, such as a file where the \
tree has a directory (--delete removes it); 5 not allowed; 7 the cluster did not answer: run the command again, and it \
continues.")]
pub(crate) struct Arguments {
    /// Directory with the files
    #[arg(value_name = "DIR")]
    directory: PathBuf,

    /// Path in the tree at which to store them, such as /app
    #[arg(value_parser = parse_prefix)]
    prefix: String,

    /// Remove objects below PREFIX that have no file
    #[arg(long)]
    delete: bool,

    /// As --delete, also if that removes all objects below PREFIX
    #[arg(long)]
    delete_all: bool,

    /// Follow symbolic links to files
    #[arg(long)]
    follow_links: bool,

    /// Seal (encrypt) the objects with the first key in this file
    #[arg(long, value_name = "KEY-FILE")]
    seal: Option<PathBuf>,
}

pub(crate) async fn run(global: &Global, given: Arguments) -> Result<(), Exit> {
    let key = given.seal.as_deref().map(super::key).transpose()?;
    let upload = Upload::new(&given.directory, &given.prefix, key, given.follow_links)?;
    let client = connect::builder(global)?.connect().await?;
    let template = "storing {bar:30} {bytes} of {total_bytes}, {eta} left";
    let bar = progress::bar(upload.bytes(), template);
    let advance = move |bytes| bar.inc(bytes);
    let delete = match (given.delete_all, given.delete) {
        (true, _) => Delete::All,
        (false, true) => Delete::Some,
        (false, false) => Delete::Nothing,
    };
    let done = upload.run(&client, delete, global.timeout, advance).await?;
    client.close().await;
    let prefix = &given.prefix;
    if !prefix.starts_with('/') {
        output::warn(&format!(
            "{prefix} is another directory than /{prefix}, and `hostctl pull /` leaves it out"
        ));
    }
    if let Some(why) = &done.unguarded {
        output::warn(&format!(
            "other clients may still store clear text below {prefix}: {why}"
        ));
    }
    if let clear @ 1.. = done.clear {
        output::warn(&format!(
            "objects in clear text are left below {prefix} ({clear}); store their files too, or add --delete"
        ));
    }
    if done.is_split {
        output::warn(
            "more than 15 MiB or 1000 files have changed, which takes several commands; triggers may have run between them",
        );
    }
    if let empty @ 1.. = done.empty_directories {
        output::warn(&format!(
            "empty directories were left out ({empty}): the tree has only objects"
        ));
    }
    let (stored, removed, unchanged) = (done.stored, done.removed, done.unchanged);
    let size = output::size(done.stored_bytes);
    let text = format!("stored {stored} ({size}), removed {removed}, unchanged {unchanged}");
    Ok(output::result(global.output, &json!(done), &text)?)
}
