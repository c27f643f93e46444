//! Collects all that one command has changed, and finds undos and transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use hostd_client::Client;
use hostd_data::DataError;
use hostd_protocol::backup::Target;
use hostd_protocol::past::{Answer, Effects, LogQuery, LoggedCommand, Period, Question};
use hostd_protocol::{Logged, Revision};

use super::{Past, join, reason};

impl Past {
    /// The undos from the first of some commands on, each with the command that it takes back. It asks a node also
    /// with `--archive`, which lacks the newest.
    pub(crate) async fn undos(
        &mut self,
        client: &Client,
        among: &BTreeSet<Revision>,
    ) -> BTreeMap<Revision, Revision> {
        let mut undos = BTreeMap::new();
        if among.is_empty() {
            return undos;
        }
        let query = LogQuery {
            period: Period {
                since: among.first().copied().map(Target::Before),
                until: None,
            },
            command: Some("table-undo".into()),
            count: u64::MAX,
            ..LogQuery::default()
        };
        let mut add = |commands: &[LoggedCommand]| {
            undos.extend(commands.iter().filter_map(|it| {
                let undone: Revision = detail(it)?.split_once(':')?.0.parse().ok()?;
                Some((join::revision(it), undone))
            }));
            Ok(())
        };
        let own = self.client.replace(client.clone());
        if let Err(why) = self.log(query, &mut add).await {
            self.note([format!(
                "warning: earlier undos count as changes, because the log cannot be read: {}",
                reason(&why)
            )]);
        }
        self.client = own;
        undos
    }

    /// The commands of the transaction that a command begins or belongs to.
    pub(crate) async fn transaction(
        &mut self,
        command: Revision,
    ) -> Result<Option<RangeInclusive<Revision>>, DataError> {
        let mut next = Some(Box::new(LogQuery {
            period: Period {
                since: Some(Target::Before(Revision::start_of(command.index))),
                until: Some(Target::After(command)),
            },
            command: Some("transaction".into()),
            count: u64::MAX,
            ..LogQuery::default()
        }));
        while let Some(query) = next {
            let Answer::Log(page) = self.read(Question::Log(*query)).await? else {
                return Err(DataError::unexpected());
            };
            for found in &page.commands {
                let Some(detail) = detail(found) else {
                    continue;
                };
                let calls = detail.split(' ').find_map(|word| word.parse::<u32>().ok());
                let first = join::revision(found);
                let position = first
                    .position
                    .saturating_add(calls.ok_or_else(DataError::unexpected)?);
                if position >= command.position {
                    return Ok(Some(first..=Revision { position, ..first }));
                }
            }
            next = page.next;
        }
        Ok(None)
    }

    /// The effects of a command of this `cluster`, or of the timeline that the user has named.
    pub(crate) async fn effects(
        &mut self,
        cluster: &str,
        revision: Revision,
    ) -> Result<Effects, DataError> {
        let mut rows = Vec::new();
        loop {
            let Answer::Effects(mut page) = self
                .read(Question::Effects(revision, rows.len() as u64))
                .await?
            else {
                return Err(DataError::unexpected());
            };
            if !page.rows.is_empty() && page.cluster != cluster && self.options.timeline.is_none() {
                return Err(DataError::invalid(format!(
                    "this archive has {revision} from another cluster; if this one was restored from it, add --timeline {}",
                    page.cluster
                )));
            }
            rows.append(&mut page.rows);
            if !page.has_more {
                return Ok(Effects { rows, ..*page });
            }
        }
    }
}

/// What the log says of a command of hostd, such as `2107-0: 3 rows` or `of the next 2 calls`. Nodes send these facts only as text.
fn detail(command: &LoggedCommand) -> Option<&str> {
    match &command.lines.first()?.logged {
        Logged::Own { detail, .. } => Some(detail),
        Logged::Call { .. } => None,
    }
}
