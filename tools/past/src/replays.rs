//! Long replays, which only an archive serves: dry runs, and the search for the calls that broke an invariant or an ownership check.

use std::io;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hostd_backup::HistoryError;
use hostd_client::{Client, UpgradeOptions};
use hostd_data::DataError;
use hostd_machine::Breach;
use hostd_protocol::LogLine;
use hostd_protocol::backup::{MemberBackup, Target};
use hostd_protocol::past::Question;
use hostd_replay::{
    ArchivedPast, ArchivedTrial, Blame, BlameQuery, Covered, OwnershipBlame, OwnershipQuery,
};
use tokio::time::{sleep, timeout};

use crate::Past;
use crate::archive::Archive;

/// How long the upload of the newest calls is waited for.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(10);

impl Past {
    /// Replays the calls from a moment on with another version of their plugin.
    pub async fn dry_run(
        &mut self,
        component: Vec<u8>,
        since: Target,
        options: UpgradeOptions,
    ) -> Result<ArchivedTrial, DataError> {
        let ask = move |past: &mut ArchivedPast| past.dry_run(&component, since, options);
        self.replay(ask, |it| &mut it.covered).await
    }

    /// Finds the first command after which an invariant fails.
    pub async fn blame(&mut self, mut query: BlameQuery) -> Result<Blame, DataError> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).ok();
        let now = now.and_then(|it| it.as_nanos().try_into().ok());
        query.now = now.filter(|_| self.client.is_some());
        self.replay(move |past| past.blame(&query), |it| &mut it.covered)
            .await
    }

    /// Finds all writes that break ownership checks. `report` gets each call with its breaches, in another thread.
    pub async fn blame_ownership(
        &mut self,
        query: OwnershipQuery,
        report: impl FnMut(&LogLine, &[Breach]) -> io::Result<()> + Send + 'static,
    ) -> Result<OwnershipBlame, DataError> {
        let ask = move |past: &mut ArchivedPast| past.blame_ownership(&query, report);
        self.replay(ask, |it| &mut it.covered).await
    }

    async fn replay<T: Send + 'static>(
        &mut self,
        ask: impl FnOnce(&mut ArchivedPast) -> Result<T, HistoryError> + Send + 'static,
        covered: fn(&mut T) -> &mut Covered,
    ) -> Result<T, DataError> {
        let mut lack = None;
        if let Some(client) = self.client.clone() {
            let applied = client.node_status().await?.applied;
            let _progress = self.observer.start("the newest calls are being archived");
            match timeout(UPLOAD_TIMEOUT, wait_archived(&client, applied)).await {
                Ok(done) => done?,
                Err(_) => {
                    lack = Some(format!(
                        "the archive lacks the newest calls, up to revision {applied}; see `hostctl backup status`"
                    ));
                }
            }
        }
        let archive = Archive::find(self, &Question::Moment(Target::Latest)).await?;
        let (mut answer, problems) = archive.run(ask).await?;
        covered(&mut answer).has_holes |= lack.is_some();
        covered(&mut answer).notes.extend(lack);
        self.note(problems.iter().map(|it| format!("warning: {it}")));
        Ok(answer)
    }
}

/// Waits until an archive has this entry.
async fn wait_archived(client: &Client, index: u64) -> Result<(), DataError> {
    loop {
        let members = client.backup_status().await?;
        if members.iter().all(|it| it.1 == MemberBackup::Off) {
            return Err(DataError::Failed(
                "this needs an archive, and the cluster keeps none. Start hostd with --backup-to DIR, or name one with \
                 --archive; `hostctl history` and `hostctl log show` also read the nodes' recent calls"
                    .into(),
            ));
        }
        let mut ends = members.iter().filter_map(|(_, member)| match member {
            MemberBackup::On(status) => status.coverage.as_ref()?.restorable.last(),
            _ => None,
        });
        if ends.any(|it| it.last.index >= index) {
            return Ok(());
        }
        sleep(Duration::from_millis(200)).await;
    }
}
