//! Timers and jobs that are pending or have failed. In a cluster before version 12, every method here
//! fails with [`FailureCode::Unsupported`](hostd_protocol::FailureCode::Unsupported).

use std::collections::BTreeMap;

use hostd_protocol::timers::PendingTimerPage;
use hostd_protocol::{CallError, FailedTimerPage, Reply, Request, Response, TimerChange};
use serde_bytes::ByteBuf;

use crate::client::Client;
use crate::failure;

impl Client {
    /// The number of failed timers of each plugin, as the node that answers knows them. It needs no leader.
    pub async fn failed_timer_counts(&self) -> Result<BTreeMap<String, u64>, CallError> {
        let request = Request::FailedTimerCounts;
        match self.ask(request).await? {
            Response::FailedTimerCounts(counts) => Ok(counts),
            _ => Err(failure::unexpected()),
        }
    }

    /// At most `count` failed timers, of one plugin or of all. `from` is [`FailedTimerPage::next`] of the page before. A page
    /// has 1 000 timers at most.
    pub async fn failed_timers(
        &self,
        plugin: Option<&str>,
        from: Option<ByteBuf>,
        count: u32,
    ) -> Result<FailedTimerPage, CallError> {
        let request = Request::FailedTimers {
            plugin: plugin.map(str::to_owned),
            from: from.unwrap_or_default(),
            count,
        };
        match self.ask(request).await? {
            Response::FailedTimers(page) => Ok(page),
            _ => Err(failure::unexpected()),
        }
    }

    /// At most `count` timers, jobs and schedules in the order in which they are due, of one plugin or of all. `from` is
    /// [`PendingTimerPage::next`] of the page before. It needs cluster version 13.
    pub async fn pending_timers(
        &self,
        plugin: Option<&str>,
        from: Option<ByteBuf>,
        count: u32,
    ) -> Result<PendingTimerPage, CallError> {
        let request = Request::PendingTimers {
            plugin: plugin.map(str::to_owned),
            from: from.unwrap_or_default(),
            count,
        };
        match self.ask(request).await? {
            Response::PendingTimers(page) => Ok(page),
            _ => Err(failure::unexpected()),
        }
    }

    /// Retries or drops failed timers, and returns their number. It does not wait for their handlers.
    pub async fn change_timers(&self, change: TimerChange) -> Result<u64, CallError> {
        let request = Request::ChangeTimers(change);
        match self.ask(request).await? {
            Response::Reply(Reply::Integer(count)) => Ok(count.unsigned_abs()),
            _ => Err(failure::unexpected()),
        }
    }
}
