//! Joins the answers of both sources for a period. The seam is the node's oldest moment: the archive answers up to it, and the
//! node after it.

use std::io;

use hostd_data::DataError;
use hostd_protocol::Revision;
use hostd_protocol::backup::{Point, Target};
use hostd_protocol::past::{
    Answer, HistoryQuery, LogExcerpt, LogQuery, LoggedCommand, Period, Question, Reach, RowHistory,
};

use super::{Past, out_of_reach, point_words, shortfall};

/// Takes the commands of the log, the oldest first.
pub(crate) type Print<'a> = &'a mut dyn FnMut(&[LoggedCommand]) -> io::Result<()>;

/// What was printed of the log.
struct Listing<'a> {
    print: Print<'a>,
    /// Number of commands that are still wanted.
    left: u64,
    last: Option<Revision>,
}

impl Listing<'_> {
    /// Leaves out what the other source has given already.
    fn add(&mut self, mut commands: Vec<LoggedCommand>) -> io::Result<()> {
        commands.retain(|it| Some(revision(it)) > self.last);
        commands.truncate(usize::try_from(self.left).unwrap_or(usize::MAX));
        self.left -= commands.len() as u64;
        self.last = commands.last().map(revision).or(self.last);
        (self.print)(&commands)
    }
}

impl Past {
    /// The versions of a row. The notes of its reach say all that is left out.
    pub async fn history(&mut self, query: HistoryQuery) -> Result<RowHistory, DataError> {
        let mut newer = match self.read(Question::History(query.clone())).await? {
            Answer::History(history) if history.reach.is_complete => return Ok(history),
            Answer::History(history) => history,
            _ => return Err(DataError::unexpected()),
        };
        if self.archive.is_some() {
            newer.reach.notes.push(archive_begins(newer.reach.first));
            return Ok(newer);
        }
        let seam = newer.reach.first;
        let count = query.count as usize;
        let rest = HistoryQuery {
            period: up_to(query.period, seam),
            count: count.saturating_sub(newer.versions.len()).max(1) as u32,
            ..query
        };
        let mut older = match self.ask_archive(Question::History(rest.clone())).await {
            Ok(Answer::History(older)) => older,
            Ok(_) => return Err(DataError::unexpected()),
            // The table is younger than the seam, unless the node has missed it too.
            Err(DataError::Call(error)) if error.code() == "not_found" => {
                if newer.reach.notes.iter().any(|it| it == error.message()) {
                    return Err(error.into());
                }
                newer.reach.is_complete = true;
                return Ok(newer);
            }
            Err(why) => {
                newer.reach.notes.push(shortfall(seam, &why));
                return Ok(newer);
            }
        };
        if older.reach.first.index >= seam.index && !older.reach.is_complete {
            newer.reach.notes.push(format!(
                "neither the node nor the archive reaches further back than {}",
                point_words(seam)
            ));
            return Ok(newer);
        }
        let missing = missing(&older.reach, rest.period, seam);
        older.reach.is_complete &= missing.is_empty();
        older.reach.last = newer.reach.last;
        for note in missing.into_iter().chain(newer.reach.notes) {
            if !older.reach.notes.contains(&note) {
                older.reach.notes.push(note);
            }
        }
        if newer.versions.len() == count {
            older.has_older = !older.versions.is_empty();
            older.versions.clear();
            older.initial = newer.initial;
        }
        older.versions.extend(newer.versions);
        Ok(older)
    }

    /// Prints commands of the log page by page, and notes about all that is left out.
    pub async fn log(&mut self, query: LogQuery, print: Print<'_>) -> Result<(), DataError> {
        let mut listing = Listing {
            print,
            left: query.count,
            last: None,
        };
        // Without a bound or a search, nobody expects the commands of a week.
        let is_bare = (query.period, query.count) == (Period::default(), u64::MAX)
            && query.caller.is_none()
            && query.command.is_none();
        let mut next = Some(Box::new(query));
        while let Some(query) = next.filter(|_| listing.left > 0) {
            let mut page = match self.ask_first(Question::Log(*query.clone())).await? {
                Answer::OutOfReach(oldest) => {
                    let failed = self
                        .archived_log(*query, oldest, &mut |it| listing.add(it))
                        .await?;
                    return failed.map_or(Ok(()), |why| Err(out_of_reach(oldest, &why)));
                }
                answer => self.whole_page(&query, answer).await?,
            };
            let oldest = page.reach.first;
            match (page.reach.is_complete, &self.client) {
                (true, _) => {}
                (false, None) => self.note([archive_begins(oldest)]),
                (false, Some(_)) if is_bare => self.note([format!(
                    "the node reaches back to {}; with --since, hostctl reads what is older from the archive",
                    point_words(oldest)
                )]),
                (false, Some(_)) => self.precede(*query, &mut page, &mut listing).await?,
            }
            listing.add(page.commands)?;
            next = page.next;
        }
        Ok(())
    }

    /// Merges what the archive has into a page of the node. What stays in the page is still to be listed.
    async fn precede(
        &mut self,
        mut query: LogQuery,
        page: &mut LogExcerpt,
        listing: &mut Listing<'_>,
    ) -> Result<(), DataError> {
        let seam = page.reach.first;
        let wanted = usize::try_from(query.count).unwrap_or(usize::MAX);
        // Which commands are the last ones is known only when both sources have answered.
        let is_tail = query.is_newest && query.count < u64::MAX;
        if is_tail {
            // Only all pages tell how many older commands are wanted.
            while let Some(next) = page.next.take() {
                let answer = self.ask_first(Question::Log(*next.clone())).await?;
                let more = self.whole_page(&next, answer).await?;
                if !more.reach.is_complete && more.reach.first.index > seam.index {
                    return Err(moved());
                }
                page.commands.extend(more.commands);
                page.next = more.next;
            }
            let newer = page
                .commands
                .iter()
                .filter(|it| revision(it).index > seam.index);
            query.count = query.count.saturating_sub(newer.count() as u64);
        } else if let Some(next) = &page.next {
            // The archive must not get ahead of the node, whose next page may fill a gap.
            query.period.until = next.period.since;
        }
        let mut tail = Vec::new();
        let mut take = |archived| {
            let commands = merged(archived, &mut page.commands);
            if is_tail {
                tail.extend(commands);
                Ok(())
            } else {
                listing.add(commands)
            }
        };
        if query.count > 0
            && let Some(why) = self.archived_log(query, seam, &mut take).await?
        {
            self.note([shortfall(seam, &why)]);
        }
        tail.append(&mut page.commands);
        page.commands = tail.split_off(tail.len().saturating_sub(wanted));
        Ok(())
    }

    /// Lists the commands up to the seam. Returns the error of an archive that gives no page at all.
    async fn archived_log(
        &mut self,
        mut query: LogQuery,
        seam: Point,
        take: &mut dyn FnMut(Vec<LoggedCommand>) -> io::Result<()>,
    ) -> Result<Option<DataError>, DataError> {
        let period = up_to(query.period, seam);
        query.period = period;
        let mut answer = match self.ask_archive(Question::Log(query)).await {
            Ok(answer) => answer,
            Err(why) => return Ok(Some(why)),
        };
        loop {
            let Answer::Log(page) = answer else {
                return Err(DataError::unexpected());
            };
            self.note(missing(&page.reach, period, seam));
            self.note(page.reach.notes);
            take(page.commands)?;
            match page.next {
                Some(next) => answer = self.ask_archive(Question::Log(*next)).await?,
                None => return Ok(None),
            }
        }
    }

    /// Adds the rows that did not fit into an answer, and takes its notes.
    async fn whole_page(
        &mut self,
        query: &LogQuery,
        answer: Answer,
    ) -> Result<LogExcerpt, DataError> {
        let Answer::Log(mut page) = answer else {
            return Err(moved());
        };
        self.note(page.reach.notes.drain(..));
        for command in &mut page.commands {
            let at = revision(command);
            while command.omitted_rows > 0
                && let Some(rows) = &mut command.rows
            {
                let rest = LogQuery {
                    period: Period {
                        since: Some(Target::Before(at)),
                        until: Some(Target::After(at)),
                    },
                    count: 1,
                    skipped_rows: rows.len() as u64,
                    ..query.clone()
                };
                let Answer::Log(mut rest) = self.ask_first(Question::Log(rest)).await? else {
                    return Err(moved());
                };
                let rest = rest.commands.pop().ok_or_else(moved)?;
                rows.extend(
                    rest.rows
                        .filter(|rows| !rows.is_empty())
                        .ok_or_else(moved)?,
                );
                command.omitted_rows = rest.omitted_rows;
            }
        }
        Ok(page)
    }
}

/// Takes the node's commands up to the end of an archive's page, and adds those that the page lacks.
fn merged(mut archived: Vec<LoggedCommand>, node: &mut Vec<LoggedCommand>) -> Vec<LoggedCommand> {
    let last = archived.last().map(revision);
    let count = node.partition_point(|it| Some(revision(it)) <= last);
    archived.extend(node.drain(..count));
    // The sort is stable, so the archive's command stays, which has the outcome.
    archived.sort_by_key(revision);
    archived.dedup_by_key(|it| revision(it));
    archived
}

pub(super) fn revision(command: &LoggedCommand) -> Revision {
    let line = command.lines.first();
    line.map_or_else(Revision::default, |line| Revision {
        index: line.index,
        position: line.offset,
    })
}

/// The part of a period that is not after the seam.
fn up_to(period: Period, seam: Point) -> Period {
    let earlier = period.until.filter(|until| match until {
        Target::Latest => false,
        Target::Date(date) => *date < seam.date,
        Target::After(at) | Target::Before(at) => at.index <= seam.index,
    });
    let seam = Target::After(Revision::start_of(seam.index + 1).previous());
    Period {
        until: earlier.or(Some(seam)),
        ..period
    }
}

/// What the archive lacks at both ends of its part.
fn missing(reach: &Reach, period: Period, seam: Point) -> Vec<String> {
    let mut notes = Vec::from_iter((!reach.is_complete).then(|| archive_begins(reach.first)));
    if matches!(period.until, Some(Target::After(until)) if reach.last < until.index) {
        notes.push(format!(
            "the archive ends with revision {}, and the node reaches back only to {}; see `hostctl backup status`",
            reach.last,
            point_words(seam)
        ));
    }
    notes
}

fn archive_begins(first: Point) -> String {
    format!("the archive reaches back only to {}", point_words(first))
}

fn moved() -> DataError {
    DataError::Failed("the node has dropped these entries meanwhile; repeat the command to read them from the archive".into())
}

#[cfg(test)]
mod tests {
    use hostd_protocol::{LogLine, Logged};

    use super::*;

    fn command(index: u64, fuel: Option<u64>) -> LoggedCommand {
        let logged = Logged::Own {
            principal: String::new(),
            what: "wake".into(),
            detail: String::new(),
        };
        let line = LogLine {
            index,
            offset: 0,
            term: 1,
            time: None,
            logged,
            outcome: None,
            fuel,
        };
        LoggedCommand {
            lines: vec![line],
            rows: None,
            omitted_rows: 0,
        }
    }

    #[test]
    fn the_node_fills_in_what_the_archive_lacks() {
        let (bare, full) = (
            |index| command(index, None),
            |index| command(index, Some(1)),
        );
        let mut node: Vec<_> = (1..=5).map(bare).collect();
        assert_eq!(
            merged(vec![full(2), full(4)], &mut node),
            [bare(1), full(2), bare(3), full(4)]
        );
        assert_eq!(node, [bare(5)]);
    }
}
