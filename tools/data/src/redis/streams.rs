//! What a stream has besides its entries: last ID, counters, groups, consumers and pending entries.

use std::collections::BTreeSet;

use hostd_protocol::Reply;

use super::connection::Connection;
use super::replies::{self, bytes, field, integer, items};
use super::report::Trouble;
use super::source::{PAGE_ELEMENTS, ask};
use super::value::{Command, Element, Id, Word};

/// A group, as far as XINFO GROUPS shows it in every version of Redis, and in kv.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Group {
    name: Word,
    last_delivered: Word,
    pending: i64,
}

impl Group {
    /// The groups in a reply of XINFO GROUPS.
    pub(super) fn all(reply: &Reply) -> Option<BTreeSet<Self>> {
        items(reply)?.iter().map(Self::of).collect()
    }

    fn of(info: &Reply) -> Option<Self> {
        Some(Self {
            name: bytes(field(info, "name")?)?.to_vec(),
            last_delivered: bytes(field(info, "last-delivered-id")?)?.to_vec(),
            pending: integer(field(info, "pending")?)?,
        })
    }
}

/// A stream without its entries.
#[derive(Debug, Default)]
pub(super) struct Stream {
    pub(super) last_id: Word,
    pub(super) groups: BTreeSet<Group>,
    /// The options of XSETID for the counters. Redis has these since version 7.
    counters: Vec<Word>,
    /// Commands that make the groups, their consumers and their pending entries.
    group_commands: Vec<Command>,
    /// Pending IDs behind the entries that were seen so far.
    pending: BTreeSet<Id>,
    /// Pending IDs without an entry: before the first entry, and behind it.
    trimmed: Vec<Id>,
    deleted: Vec<Id>,
    entries: usize,
}

/// The last ID in a reply of XINFO STREAM.
pub(super) fn last_id(info: &Reply) -> Option<&[u8]> {
    bytes(field(info, "last-generated-id")?)
}

impl Stream {
    /// Reads the groups before the last ID. So if Redis is written meanwhile, no group is ahead of the entries.
    pub(super) async fn read(redis: &mut Connection, key: &[u8]) -> Result<Self, Trouble> {
        let mut stream = Self::default();
        let groups = ask(redis, &[b"XINFO", b"GROUPS", key]).await?;
        for info in items(&groups).ok_or_else(Trouble::unexpected)? {
            let group = Group::of(info).ok_or_else(Trouble::unexpected)?;
            let mut create = vec![group.name.clone(), group.last_delivered.clone()];
            create.extend(option("ENTRIESREAD", field(info, "entries-read")));
            let create = Command::new(&["xgroup", "create"], create);
            stream.group_commands.push(create);
            stream.read_consumers(redis, key, &group.name).await?;
            stream.read_pending(redis, key, &group.name).await?;
            stream.groups.insert(group);
        }
        let info = ask(redis, &[b"XINFO", b"STREAM", key]).await?;
        stream.last_id = last_id(&info).ok_or_else(Trouble::unexpected)?.to_vec();
        stream.counters = [
            option("ENTRIESADDED", field(&info, "entries-added")),
            option("MAXDELETEDID", field(&info, "max-deleted-entry-id")),
        ]
        .concat();
        Ok(stream)
    }

    async fn read_consumers(
        &mut self,
        redis: &mut Connection,
        key: &[u8],
        group: &[u8],
    ) -> Result<(), Trouble> {
        let consumers = ask(redis, &[b"XINFO", b"CONSUMERS", key, group]).await?;
        for info in items(&consumers).ok_or_else(Trouble::unexpected)? {
            let name = field(info, "name").and_then(bytes);
            let words = vec![
                group.to_vec(),
                name.ok_or_else(Trouble::unexpected)?.to_vec(),
            ];
            let create = Command::new(&["xgroup", "createconsumer"], words);
            self.group_commands.push(create);
        }
        Ok(())
    }

    async fn read_pending(
        &mut self,
        redis: &mut Connection,
        key: &[u8],
        group: &[u8],
    ) -> Result<(), Trouble> {
        let count = PAGE_ELEMENTS.to_string();
        let mut next = Some(b"-".to_vec());
        while let Some(from) = next.take() {
            let page = ask(
                redis,
                &[b"XPENDING", key, group, &from, b"+", count.as_bytes()],
            )
            .await?;
            let page = items(&page).ok_or_else(Trouble::unexpected)?;
            for pending in page {
                let (id, claim) = claim(group, pending).ok_or_else(Trouble::unexpected)?;
                self.pending.insert(id);
                self.group_commands.push(claim);
                next = id
                    .next()
                    .map(Id::word)
                    .filter(|_| page.len() >= PAGE_ELEMENTS);
            }
        }
        Ok(())
    }

    /// Takes the next entries, and adds a placeholder for each pending ID among them that has no entry any more.
    ///
    /// XCLAIM makes only those IDs pending that have an entry. [`Stream::finish`] removes the placeholders after it.
    pub(super) fn with_placeholders(&mut self, entries: Vec<Element>) -> Option<Vec<Element>> {
        let mut all = Vec::with_capacity(entries.len());
        for entry in entries {
            let id = Id::parse(&entry[0])?;
            while self.pending.first().is_some_and(|pending| *pending < id) {
                all.extend(self.placeholder());
            }
            self.pending.remove(&id);
            self.entries += 1;
            all.push(entry);
        }
        Some(all)
    }

    /// The placeholder for the next pending ID.
    fn placeholder(&mut self) -> Option<Element> {
        let id = self.pending.pop_first()?;
        match self.entries {
            0 => self.trimmed.push(id),
            _ => self.deleted.push(id),
        }
        Some(vec![id.word(), Word::new(), Word::new()])
    }

    /// The commands that follow the last entry.
    pub(super) fn finish(mut self) -> Vec<Command> {
        let rest = std::iter::from_fn(|| self.placeholder());
        let mut commands: Vec<_> = rest.map(|it| Command::new(&["xadd"], it)).collect();
        if self.entries == 0 && self.trimmed.is_empty() {
            // Only XADD makes a stream without a group.
            let words = ["MAXLEN", "0", "0-1", "", ""].map(Word::from);
            commands.push(Command::new(&["xadd"], words.to_vec()));
        }
        commands.append(&mut self.group_commands);
        // XDEL would change the largest deleted ID, which XSETID cannot set back to 0.
        let mut length = self.trimmed.len() + self.entries + self.deleted.len();
        for ids in self.trimmed.chunks(PAGE_ELEMENTS) {
            length -= ids.len();
            let words = vec!["MAXLEN".into(), length.to_string().into()];
            commands.push(Command::new(&["xtrim"], words).removing(ids.len()));
        }
        for ids in self.deleted.chunks(PAGE_ELEMENTS) {
            commands.push(Command::new(
                &["xdel"],
                ids.iter().map(|id| id.word()).collect(),
            ));
        }
        commands.push(Command::new(
            &["xsetid"],
            [vec![self.last_id], self.counters].concat(),
        ));
        commands
    }
}

/// An option with its value; nothing if Redis has none.
fn option(name: &str, value: Option<&Reply>) -> Vec<Word> {
    let value = match value {
        Some(Reply::Integer(number)) => Some(number.to_string().into_bytes()),
        value => value.cloned().and_then(replies::into_bytes),
    };
    value.map_or_else(Vec::new, |value| vec![name.into(), value])
}

/// The ID of a row of XPENDING, and the command that makes it pending.
fn claim(group: &[u8], row: &Reply) -> Option<(Id, Command)> {
    let [id, consumer, idle, deliveries] = items(row)? else {
        return None;
    };
    let id = bytes(id)?;
    let mut words = [group, bytes(consumer)?, b"0", id, b"FORCE", b"JUSTID"]
        .map(Word::from)
        .to_vec();
    words.extend(option("IDLE", Some(idle)));
    words.extend(option("RETRYCOUNT", Some(deliveries)));
    Some((Id::parse(id)?, Command::new(&["xclaim"], words)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(command: &Command) -> String {
        let arguments = command.arguments.join(&b' ');
        let line = format!("{} {}", command.name.join(" "), arguments.escape_ascii());
        line.trim_end().to_owned()
    }

    #[test]
    fn pending_ids_without_entries_get_placeholders_that_are_removed_again() {
        let ids = ["1-0", "2-0", "3-0", "9-0"].map(|id| Id::parse(id.as_bytes()).unwrap());
        let mut stream = Stream {
            last_id: "9-0".into(),
            pending: ids.into(),
            ..Stream::default()
        };
        let entries = ["2-0", "4-0"].map(|id| vec![Word::from(id)]).to_vec();
        let all = stream.with_placeholders(entries).unwrap();
        let ids: Vec<_> = all.iter().map(|entry| &entry[0]).collect();
        assert_eq!(ids, [b"1-0", b"2-0", b"3-0", b"4-0"]);
        let rest: Vec<_> = stream.finish().iter().map(shown).collect();
        assert_eq!(
            rest,
            ["xadd 9-0", "xtrim MAXLEN 4", "xdel 3-0 9-0", "xsetid 9-0"]
        );
    }
}
