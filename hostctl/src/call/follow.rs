//! `hostctl follow`: prints the records of a stream of the plugin `log` as they are appended.

use std::io;

use hostd_client::{Origin, Records, Reply};
use hostd_protocol::json::of_reply;
use serde_json::json;

use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::exit::stop::stopped;
use crate::{connect, output};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl follow orders                     new records only
  hostctl follow orders --from 0            all records, then new ones
  hostctl follow orders --group billing     continue where the group billing is
  hostctl follow orders -o json             as JSON, with offsets

Each record is one line. The command runs until you stop it, also when nodes restart. With --group it \
commits each record after printing it: if it is stopped in between, the next run prints that record again, \
and never leaves one out.

Exit codes: 0 stopped; 4 the stream was deleted, its next record was removed before it was read, or another \
consumer of the group committed the record. `hostctl call reposition STREAM GROUP OFFSET` moves a group.")]
pub(crate) struct Arguments {
    /// Name of the stream. If it does not exist yet, hostctl waits for its first record
    stream: String,

    /// Begin with the record at this offset instead of the next new one
    #[arg(long, value_name = "OFFSET")]
    from: Option<u64>,

    /// Begin where this group of consumers is, and commit each record that was printed
    #[arg(long, value_name = "GROUP", conflicts_with = "from")]
    group: Option<String>,
}

pub(crate) async fn run(global: &Global, arguments: Arguments) -> Result<(), Exit> {
    let for_group = arguments.group.is_some();
    let origin = match (arguments.group, arguments.from) {
        (Some(group), _) => Origin::Group(group),
        (None, Some(offset)) => Origin::Offset(offset),
        (None, None) => Origin::End,
    };
    let client = connect::builder(global)?.connect().await?;
    let mut follower = client.follow(arguments.stream, origin);
    let stopped = stopped()?;
    tokio::pin!(stopped);
    let format = global.output;
    loop {
        let step = async {
            let records = follower.next().await?;
            output::aside(move || print(records, format)).await?;
            if for_group {
                follower.commit().await?;
            }
            Ok::<_, Exit>(())
        };
        tokio::select! {
            done = step => done?,
            () = &mut stopped => return Ok(()),
        }
    }
}

/// Prints records as soon as they are there.
fn print(records: Records, format: Format) -> io::Result<()> {
    match format {
        Format::Text => {
            let mut lines = records.records.join(&b'\n');
            lines.push(b'\n');
            output::values(&lines)
        }
        Format::Json => {
            for (offset, record) in (records.offset..).zip(records.records) {
                let record = of_reply(&Reply::Bytes(record));
                output::json(&json!({ "offset": offset, "record": record }))?;
            }
            Ok(())
        }
    }
}
