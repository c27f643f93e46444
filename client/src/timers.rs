//! Timers and jobs that are pending or have failed.

use std::collections::BTreeMap;

use hostd_protocol::timers::{Backoff, JobCancellation, TimerPage, TimerQuery};
use hostd_protocol::{CallError, Reply, Request, Response, TimerChange};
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

    /// A page of the pending or the failed timers.
    pub async fn timers(&self, query: &TimerQuery) -> Result<TimerPage, CallError> {
        match self.ask(Request::Timers(Box::new(query.clone()))).await? {
            Response::Timers(page) => Ok(page),
            _ => Err(failure::unexpected()),
        }
    }

    /// The steps that are delayed because they keep failing, as the node that answers knows them. It needs no leader.
    pub async fn backoffs(&self) -> Result<Vec<Backoff>, CallError> {
        match self.ask(Request::Backoffs).await? {
            Response::Backoffs(backoffs) => Ok(backoffs),
            _ => Err(failure::unexpected()),
        }
    }

    /// Retries or drops failed timers, and returns their number. It does not wait for their handlers.
    pub async fn change_timers(&self, change: TimerChange) -> Result<u64, CallError> {
        self.ask_for_count(Request::ChangeTimers(change)).await
    }

    /// Ends pending or failed jobs by their [ids](crate::ListedTimer::id), and returns their number.
    pub async fn cancel_jobs(&self, plugin: &str, ids: Vec<ByteBuf>) -> Result<u64, CallError> {
        let plugin = plugin.to_owned();
        self.ask_for_count(Request::CancelJobs(JobCancellation { plugin, ids }))
            .await
    }

    pub(crate) async fn ask_for_count(&self, request: Request) -> Result<u64, CallError> {
        match self.ask(request).await? {
            Response::Reply(Reply::Integer(count)) => Ok(count.unsigned_abs()),
            _ => Err(failure::unexpected()),
        }
    }
}
