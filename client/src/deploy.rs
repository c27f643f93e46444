//! Deploys of applications, as `hostctl deploy` makes them. They are for admins.
//!
//! Ask for a plan, upload the components of its versions, and apply it. The methods are hidden, because their types may still change.

use hostd_protocol::deploy::{Application, Confirmation, DeployRequest, Plan};
use hostd_protocol::rollback::{PastChange, RollbackPlan, RollbackRequest, Subject};
use hostd_protocol::site::{SiteChange, UPLOAD_BYTES_MAX};
use hostd_protocol::{Activated, CallError, Reply, Request, Response};

use crate::client::Client;
use crate::failure;

#[doc(hidden)]
impl Client {
    /// What a deploy would change. It logs nothing.
    pub async fn plan_deploy(&self, application: Application) -> Result<Plan, CallError> {
        match self.ask_deploy(application, None).await? {
            Response::Plan(plan) => Ok(*plan),
            _ => Err(failure::unexpected()),
        }
    }

    /// Applies what is left of a plan. If that begins a migration, it returns the activation: call it again when the migration
    /// has ended. It can be repeated after any error.
    pub async fn deploy(
        &self,
        application: Application,
        confirmation: Confirmation,
    ) -> Result<Option<Activated>, CallError> {
        migration_of(self.ask_deploy(application, Some(confirmation)).await?)
    }

    /// The history of deploys, upgrades and rollbacks, the oldest first.
    pub async fn changes(&self) -> Result<Vec<PastChange>, CallError> {
        match self.ask(Request::Changes).await? {
            Response::Changes(changes) => Ok(changes),
            _ => Err(failure::unexpected()),
        }
    }

    /// What a rollback would change. It logs nothing.
    pub async fn plan_rollback(&self, subject: Subject) -> Result<RollbackPlan, CallError> {
        match self.ask_rollback(subject, None).await? {
            Response::RollbackPlan(plan) => Ok(*plan),
            _ => Err(failure::unexpected()),
        }
    }

    /// As [`Client::deploy`], for the plan of a rollback. The cluster finishes that by itself after a migration, and a further call
    /// tells how it has ended.
    pub async fn roll_back(
        &self,
        subject: Subject,
        confirmation: Confirmation,
    ) -> Result<Option<Activated>, CallError> {
        migration_of(self.ask_rollback(subject, Some(confirmation)).await?)
    }

    /// Uploads pieces of a site's files, and passes the size of each batch that is stored to `progress`.
    pub async fn upload_pieces(
        &self,
        pieces: &[&[u8]],
        mut progress: impl FnMut(u64),
    ) -> Result<(), CallError> {
        let mut pieces = pieces.iter().peekable();
        while let Some(first) = pieces.next() {
            let (mut batch, mut bytes) = (vec![first.to_vec().into()], first.len());
            while let Some(piece) = pieces.next_if(|it| bytes + it.len() <= UPLOAD_BYTES_MAX) {
                bytes += piece.len();
                batch.push(piece.to_vec().into());
            }
            let timeout = self.inner.timeout + hostd_quic::transfer_time(bytes);
            self.ask_within(Request::Site(SiteChange::Upload(batch)), timeout)
                .await?;
            progress(bytes as u64);
        }
        Ok(())
    }

    /// Serves the pages that the running version of a plugin had before. Returns a description of them.
    pub async fn roll_back_pages(&self, plugin: &str) -> Result<String, CallError> {
        match self
            .ask(Request::Site(SiteChange::RollBack(plugin.into())))
            .await?
        {
            Response::Reply(Reply::Text(site)) => Ok(site),
            _ => Err(failure::unexpected()),
        }
    }

    async fn ask_rollback(
        &self,
        subject: Subject,
        confirmation: Option<Confirmation>,
    ) -> Result<Response, CallError> {
        let request = Request::Rollback {
            request: Box::new(RollbackRequest {
                subject,
                confirmation,
            }),
            timeout_ms: 0,
        };
        self.ask_compiling(request, |_| {}).await
    }

    async fn ask_deploy(
        &self,
        application: Application,
        confirmation: Option<Confirmation>,
    ) -> Result<Response, CallError> {
        let request = Box::new(DeployRequest {
            application,
            confirmation,
        });
        let timeout_ms = 0;
        self.ask_compiling(
            Request::Deploy {
                request,
                timeout_ms,
            },
            |_| {},
        )
        .await
    }
}

/// The activation at which the steps of a plan have stopped, if they have.
fn migration_of(response: Response) -> Result<Option<Activated>, CallError> {
    match response {
        Response::Reply(Reply::Ok) => Ok(None),
        Response::Reply(reply) => Ok(Some(Activated::from(&reply))),
        _ => Err(failure::unexpected()),
    }
}
