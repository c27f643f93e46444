//! What a cluster under load reports of its continuous backup.

use std::time::Duration;

use anyhow::{Result, bail};
use hostd_client::Client;
use hostd_protocol::backup::{BackupStatus, MemberBackup};

/// As often as a node computes its lag.
const INTERVAL: Duration = Duration::from_millis(200);

pub(super) struct Backup {
    client: Client,
    uploaded_bytes: u64,
    pub(super) lag_ms_max: u64,
}

impl Backup {
    pub(super) fn new(client: Client) -> Self {
        Self {
            client,
            uploaded_bytes: 0,
            lag_ms_max: 0,
        }
    }

    /// What all nodes have uploaded since the last call.
    pub(super) async fn take_uploaded_bytes(&mut self) -> Result<u64> {
        let total: u64 = self.nodes().await?.iter().map(|it| it.uploaded_bytes).sum();
        Ok(total - std::mem::replace(&mut self.uploaded_bytes, total))
    }

    /// Ends only with an error. The least lag of the nodes counts, because the others hear of an upload later.
    pub(super) async fn watch_lag(&mut self) -> Result<()> {
        loop {
            let lag_ms = self.nodes().await?.iter().map(|it| it.lag_ms).min();
            self.lag_ms_max = self.lag_ms_max.max(lag_ms.unwrap_or(0));
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Fails if a backup does, since that one would cost nothing.
    async fn nodes(&self) -> Result<Vec<BackupStatus>> {
        let members = self.client.backup_status().await?;
        let working = members.into_iter().map(|(id, backup)| match backup {
            MemberBackup::On(status) if status.error.is_none() => Ok(*status),
            other => bail!("the backup of node {id} does not work: {other:?}"),
        });
        working.collect()
    }
}
