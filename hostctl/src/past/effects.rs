//! Collects all that one command has changed, and finds undos.

use std::collections::BTreeSet;

use hostd_client::Client;
use hostd_protocol::backup::Target;
use hostd_protocol::past::{Answer, Effects, LogQuery, LoggedCommand, Period, Question};
use hostd_protocol::{Logged, Revision};

use super::{Past, reason, unexpected};
use crate::exit::Exit;

impl Past {
    /// The undos from the first to the last of some commands. It asks a node also with `--archive`, which lacks the newest.
    pub(crate) async fn undos(
        &mut self,
        client: &Client,
        among: &BTreeSet<Revision>,
    ) -> BTreeSet<Revision> {
        let mut undos = BTreeSet::new();
        if among.is_empty() {
            return undos;
        }
        let query = LogQuery {
            period: Period {
                since: among.first().copied().map(Target::Before),
                until: among.last().copied().map(Target::After),
            },
            command: Some("table-undo".into()),
            count: u64::MAX,
            ..LogQuery::default()
        };
        let mut add = |commands: &[LoggedCommand]| {
            let lines = commands.iter().filter_map(|it| it.lines.first());
            let own = lines.filter(|it| matches!(it.logged, Logged::Own { .. }));
            undos.extend(own.map(|it| Revision {
                index: it.index,
                position: it.offset,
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

    /// The effects of a command of this `cluster`, or of the timeline that the user has named.
    pub(crate) async fn effects(
        &mut self,
        cluster: &str,
        revision: Revision,
    ) -> Result<Effects, Exit> {
        let mut rows = Vec::new();
        loop {
            let Answer::Effects(mut page) = self
                .read(Question::Effects(revision, rows.len() as u64))
                .await?
            else {
                return Err(unexpected());
            };
            if !page.rows.is_empty()
                && page.cluster != cluster
                && self.source.options.timeline.is_none()
            {
                return Err(Exit::invalid(format!(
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
