//! Requests that newer ones supersede, which only older clients send.

use hostd_protocol::compat::Trial;
use hostd_protocol::migration::UpgradeOptions;
use hostd_protocol::{CallError, Request, Response};

use super::query::off_thread;
use super::{Service, unreadable};

impl Service {
    pub(super) async fn answer_superseded(&self, request: Request) -> Result<Response, CallError> {
        let unread = |fault| unreadable(fault, "the timers cannot be read");
        match request {
            Request::Certificates { nodes } => Ok(Response::Certificates(
                self.replica.certificate_warnings(&nodes).await,
            )),
            Request::DryRun { component, last } => {
                let report = self.dry_run(component, last, UpgradeOptions::default());
                Ok(Response::DryRun(Box::new(
                    Trial::from(report.await?).run.calls?,
                )))
            }
            Request::FailedTimers {
                plugin,
                from,
                count,
            } => {
                let view = self.current_view().await?;
                let page = view
                    .timers()
                    .failed_timers(plugin.as_deref(), &from, count as usize);
                Ok(Response::FailedTimers(page.map_err(unread)??))
            }
            Request::PendingTimers {
                plugin,
                from,
                count,
            } => {
                let view = self.current_view().await?;
                off_thread(move || {
                    let page =
                        view.timers()
                            .pending_timers(plugin.as_deref(), &from, count as usize);
                    Ok(Response::PendingTimers(page.map_err(unread)??))
                })
                .await
            }
            _ => unreachable!("`answer` passes on only the requests above"),
        }
    }
}
