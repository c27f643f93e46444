//! The way of a single call from any frontend to the service: it is resolved, and then submitted, at once or whenever it is
//! woken. It must not know the protocols, nor any plugin's commands.

mod blocking;
mod hold;
pub(crate) mod live;
pub(crate) mod named;
mod wake;

use std::slice;
use std::sync::Arc;
use std::time::Duration;

use hostd_protocol::{Call, CallError, RejectionCode, Reply, Response};
use hostd_schema::ResolvedCall;

pub(crate) use self::blocking::{Block, is_shutdown};
use crate::admission::ConnectionPermit;
use crate::context::Shared;
use crate::expiry;
use crate::refused::Refused;
use crate::similar::meant_command;
use crate::{Caller, Mode, Service, Submission};

/// Time after which a connection's task lets others run. Reads run on it, and thousands that become ready together would
/// otherwise delay Raft's heartbeats.
///
/// Each stage of a task takes one step before it looks at the time, and a task that has done nothing does not wake itself.
/// Otherwise it would spin on a machine where reading alone takes this long.
pub(crate) const SLICE: Duration = Duration::from_micros(500);

/// A client of any frontend.
pub(crate) struct Client<'a, S> {
    pub(crate) shared: &'a Shared<S>,
    pub(crate) caller: &'a Caller,
    pub(crate) permit: &'a Arc<ConnectionPermit>,
}

/// What a frontend does with a call that asks to block.
#[derive(Clone, Copy, Debug)]
pub(crate) enum IfBlocking {
    /// It runs once, because its client would not wait.
    RunOnce,
    /// It is answered with [`Response::Blocks`].
    Announce,
    /// It blocks, at most until the token of its client expires.
    Block,
    /// It blocks at most for this time. It was announced, perhaps by a node with a newer state than this one's.
    Announced(Duration),
}

/// A reply, and for a read the log index of the last entry that it includes.
pub(crate) type Replied = (Reply, u64);

impl<S: Service> Client<'_, S> {
    /// Answers a call in [`Mode::Pipeline`] as [`Request::Call`](hostd_protocol::Request::Call), or in [`Mode::ReadOnly`] as
    /// [`Request::Read`](hostd_protocol::Request::Read).
    pub(crate) async fn call(
        &self,
        call: Call,
        mode: Mode,
        if_blocking: IfBlocking,
    ) -> Result<Response, CallError> {
        let only_reads = matches!(mode, Mode::ReadOnly);
        let mut call = self.resolve(call).await?;
        let has_attempts = || self.shared.service.cluster_info().has_attempts;
        let wait_of = |call: &ResolvedCall| {
            let timeout = call.blocking()?.timeout;
            let may_block =
                call.is_read() || (!only_reads && (call.call.once.is_none() || has_attempts()));
            may_block.then_some(timeout)
        };
        let mut wait = wait_of(&call);
        if wait.is_none() && matches!(if_blocking, IfBlocking::Announced(_)) {
            Box::pin(self.shared.service.catch_up(call.call.timeout_ms)).await?;
            call = self.resolve(call.call).await?;
            wait = wait_of(&call);
        }
        let result = match (wait, if_blocking) {
            // In an older cluster, the client's retry could reach a node that does not know the request.
            (Some(wait), IfBlocking::Announce) if has_attempts() => {
                let wait_ms = wait.map(|wait| {
                    wait.as_micros()
                        .div_ceil(1_000)
                        .try_into()
                        .unwrap_or(u64::MAX)
                });
                return Ok(Response::Blocks { wait_ms });
            }
            // Boxed because it is large, and few calls block.
            (Some(_), IfBlocking::Block) => {
                let block = Block {
                    expiry: expiry::Expiry::of(self.caller),
                    ..Block::default()
                };
                Box::pin(self.block(&mut call, block)).await
            }
            (Some(_), IfBlocking::Announced(limit)) => {
                let block = Block {
                    limit: Some(limit),
                    ..Block::default()
                };
                Box::pin(self.block(&mut call, block)).await
            }
            _ => self.submit(&mut call, mode, false).await,
        };
        match result {
            Ok((reply, revision)) if only_reads => Ok(Response::Read { reply, revision }),
            Ok((reply, _)) => Ok(Response::Reply(reply)),
            Err(error) if only_reads && !call.is_read() && error.code() == "read_only" => {
                Ok(Response::Writes)
            }
            Err(error) => Err(error),
        }
    }

    /// As [`Self::call`]. If the name is unknown, the error suggests a similar one.
    pub(crate) async fn call_with_advice(
        &self,
        call: Call,
        mode: Mode,
        if_blocking: IfBlocking,
    ) -> Result<Response, Refused> {
        let (plugin, command) = (call.plugin.clone(), call.command.clone());
        let mut refused = match self.call(call, mode, if_blocking).await {
            Ok(answer) => return Ok(answer),
            Err(error) => Refused::from(error),
        };
        if refused.code == "unknown_command" {
            let meant = meant_command(
                &self.shared.service,
                self.caller,
                plugin.as_deref(),
                &command,
            );
            if let Some(meant) = Box::pin(meant).await {
                refused.message = format!("{}; did you mean '{meant}'?", refused.message);
            }
        }
        Err(refused)
    }

    /// Looks a call's name up. An unknown one may be newer than this node's state, and may block.
    async fn resolve(&self, call: Call) -> Result<ResolvedCall, CallError> {
        let service = &self.shared.service;
        let mut command = service.resolve(call.plugin.as_deref(), &call.command);
        if matches!(&command, Err(rejection) if rejection.code == RejectionCode::UnknownCommand) {
            Box::pin(service.catch_up(call.timeout_ms)).await?;
            command = service.resolve(call.plugin.as_deref(), &call.command);
        }
        Ok(ResolvedCall { call, command })
    }

    /// Runs a call once.
    pub(crate) async fn submit(
        &self,
        call: &mut ResolvedCall,
        mode: Mode,
        has_written: bool,
    ) -> Result<Replied, CallError> {
        let submission = Submission {
            mode,
            has_written,
            permit: Some(self.permit),
            ..Submission::new(self.caller)
        };
        let submitted = self.shared.submit(slice::from_mut(call), submission).await;
        let revision = submitted.revision;
        Ok((submitted.into_single()?, revision))
    }
}
