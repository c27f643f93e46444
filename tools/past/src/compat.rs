//! Reads the log of a cluster before version 13, whose nodes filter only by plugin, and read only forwards.

use std::collections::VecDeque;

use hostd_client::Client;
use hostd_data::DataError;
use hostd_protocol::LogLine;
use hostd_protocol::past::LoggedCommand;

use crate::join::Print;

/// Most lines that a node is asked for at once.
const PAGE_LINES: u32 = 10_000;

/// If the last entries contain too few lines, the next attempt reads so many times as many entries.
const GROWTH: u64 = 8;

/// Prints the commands from an entry on, page by page.
pub async fn onwards(
    client: &Client,
    plugin: Option<String>,
    from: u64,
    mut left: u64,
    print: Print<'_>,
) -> Result<(), DataError> {
    let mut next = Some(from);
    while let Some(from) = next.filter(|_| left > 0) {
        let count = u64::from(PAGE_LINES).min(left) as u32;
        let page = client.log(from, plugin.clone(), count).await?;
        let commands: Vec<_> = commands(&page.lines).take(left as usize).collect();
        left -= commands.len() as u64;
        print(&commands)?;
        next = page.next;
    }
    Ok(())
}

/// Prints the newest commands. It looks at ever more of the last entries until they have enough.
pub async fn newest(
    client: &Client,
    plugin: Option<String>,
    count: u64,
    print: Print<'_>,
) -> Result<(), DataError> {
    let mut found = VecDeque::new();
    let ends = client.log(0, None, 1).await?;
    let (mut entries, mut end) = (count, u64::MAX);
    while (found.len() as u64) < count && end > ends.first {
        let start = (ends.last + 1).saturating_sub(entries).max(ends.first);
        let room = count - found.len() as u64;
        let mut older = last_lines(client, plugin.clone(), start, end, room).await?;
        older.append(&mut found);
        found = older;
        end = start;
        entries = entries.saturating_mul(GROWTH);
    }
    Ok(print(found.make_contiguous())?)
}

/// The last `count` lines of the entries from `start` to before `end`.
async fn last_lines(
    client: &Client,
    plugin: Option<String>,
    start: u64,
    end: u64,
    count: u64,
) -> Result<VecDeque<LoggedCommand>, DataError> {
    let mut last = VecDeque::new();
    let mut next = Some(start);
    while let Some(from) = next.filter(|from| *from < end) {
        let page = client.log(from, plugin.clone(), PAGE_LINES).await?;
        next = page.next;
        for line in commands(&page.lines) {
            if line.lines[0].index >= end {
                return Ok(last);
            }
            if last.len() as u64 == count {
                last.pop_front();
            }
            last.push_back(line);
        }
    }
    Ok(last)
}

fn commands(lines: &[LogLine]) -> impl Iterator<Item = LoggedCommand> {
    let commands = lines.chunk_by(|one, next| (one.index, one.offset) == (next.index, next.offset));
    commands.map(|lines| LoggedCommand {
        lines: lines.to_vec(),
        rows: None,
        omitted_rows: 0,
    })
}
