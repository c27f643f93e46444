//! Requests about pending and failed timers.

use hostd_protocol::timers::{TIMERS_MAX, TimerQuery};
use hostd_protocol::{CallError, Command, FailureCode, Response, TimerChange};

use super::core::query::off_thread;
use super::core::{Core, failure, unreadable};

pub(super) async fn timers(core: &Core, query: TimerQuery) -> Result<Response, CallError> {
    check_named(query.names.len())?;
    let (view, now) = (core.current_view().await?, core.replica.now());
    off_thread(move || {
        let page = view.timers().page(&query, now);
        let page = page.map_err(|fault| unreadable(fault, "the timers cannot be read"))?;
        Ok(Response::Timers(page?))
    })
    .await
}

pub(super) async fn change_timers(
    core: &Core,
    principal: &str,
    change: TimerChange,
) -> Result<Response, CallError> {
    check_named(change.ids.as_ref().map_or(0, Vec::len))?;
    let principal = principal.to_owned();
    let command = Command::Timers { principal, change };
    core.run_command(command).await.map(Response::Reply)
}

pub(super) async fn cancel_jobs(
    core: &Core,
    principal: &str,
    jobs: hostd_protocol::timers::JobCancellation,
) -> Result<Response, CallError> {
    check_named(jobs.ids.len())?;
    let principal = principal.to_owned();
    let command = Command::CancelJobs { principal, jobs };
    core.run_command(command).await.map(Response::Reply)
}

fn check_named(count: usize) -> Result<(), CallError> {
    if count > TIMERS_MAX {
        let message = format!("at most {TIMERS_MAX} timers can be named at once");
        return Err(failure(FailureCode::InvalidArgument, &message));
    }
    Ok(())
}
