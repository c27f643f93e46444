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
use hostd_schema::route::LOGIN_HEADER;
use hostd_schema::{JsonForm, ResolvedCall};
use tokio_util::sync::CancellationToken;

pub(crate) use self::blocking::Block;
use crate::admission::ConnectionPermit;
use crate::context::Shared;
use crate::expiry;
use crate::refused::Refused;
use crate::similar::meant_command;
use crate::{Caller, Device, Mode, Service, Submission, Trace};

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
    /// Cancelled when it has closed its side of the connection, if the frontend still answers after that.
    pub(crate) closed: Option<&'a CancellationToken>,
    /// For a plain call or a WebSocket of a site, the only plugin that it reaches.
    pub(crate) site: Option<&'a str>,
    /// See [`Submission::device`].
    pub(crate) device: Option<&'a Device>,
    /// See [`Submission::trace`].
    pub(crate) trace: Option<&'a Trace>,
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

/// The answer to a call.
pub(crate) enum Answered {
    Response(Response),
    /// The JSON of a read's reply. Only a caller that names a [`JsonForm`] gets this.
    Json(Vec<u8>),
}

impl Answered {
    /// For a call without a [`JsonForm`].
    fn into_response(self) -> Response {
        match self {
            Self::Response(response) => response,
            Self::Json(json) => Response::Reply(Reply::Bytes(json)),
        }
    }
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
        let mut call = self.look_up(call);
        let answered = self.run(&mut call, mode, if_blocking, None).await;
        answered.map(Answered::into_response)
    }

    /// [`Self::call`] for a caller that needs the names afterwards.
    async fn run(
        &self,
        call: &mut ResolvedCall,
        mode: Mode,
        if_blocking: IfBlocking,
        json_form: Option<JsonForm>,
    ) -> Result<Answered, CallError> {
        let only_reads = matches!(mode, Mode::ReadOnly);
        if is_unknown(call) {
            self.look_up_again(call).await?;
        }
        let wait_of = |call: &ResolvedCall| {
            let timeout = call.blocking()?.timeout;
            let may_block = call.is_read() || !only_reads;
            may_block.then_some(timeout)
        };
        let mut wait = wait_of(call);
        if wait.is_none() && matches!(if_blocking, IfBlocking::Announced(_)) {
            self.look_up_again(call).await?;
            wait = wait_of(call);
        }
        let result = match (wait, if_blocking) {
            (Some(wait), IfBlocking::Announce) => {
                let wait_ms = wait.map(|wait| {
                    wait.as_micros()
                        .div_ceil(1_000)
                        .try_into()
                        .unwrap_or(u64::MAX)
                });
                return Ok(Answered::Response(Response::Blocks { wait_ms }));
            }
            // Boxed because it is large, and few calls block.
            (Some(_), IfBlocking::Block) => {
                let block = Block {
                    expiry: expiry::Expiry::of(self.caller),
                    ..Block::default()
                };
                let ended = Box::pin(self.block(call, block)).await;
                ended.and_then(|it| it.ok_or_else(|| self.unfinished()))
            }
            (Some(_), IfBlocking::Announced(limit)) => {
                let block = Block {
                    limit: Some(limit),
                    ..Block::default()
                };
                let ended = Box::pin(self.block(call, block)).await;
                ended.and_then(|it| it.ok_or_else(|| self.unfinished()))
            }
            _ => {
                let submission = Submission {
                    json_form,
                    ..self.submission(mode, false)
                };
                let submitted = self.shared.submit(slice::from_mut(call), submission).await;
                let (revision, is_json) = (submitted.revision, submitted.is_json);
                match submitted.into_single() {
                    Ok(Reply::Bytes(json)) if is_json => return Ok(Answered::Json(json)),
                    result => result.map(|reply| (reply, revision)),
                }
            }
        };
        let response = match result {
            Ok((reply, revision)) if only_reads => Ok(Response::Read { reply, revision }),
            Ok((reply, _)) if self.site.is_some() => Ok(Response::Reply(without_login(reply))),
            Ok((reply, _)) => Ok(Response::Reply(reply)),
            Err(error) if only_reads && !call.is_read() && error.code() == "read_only" => {
                Ok(Response::Writes)
            }
            Err(error) => Err(error),
        };
        response.map(Answered::Response)
    }

    /// As [`Self::call`]. If the name is unknown, the error suggests a similar one.
    pub(crate) async fn call_with_advice(
        &self,
        call: Call,
        mode: Mode,
        if_blocking: IfBlocking,
    ) -> Result<Response, Refused> {
        let mut call = self.look_up(call);
        match self.run(&mut call, mode, if_blocking, None).await {
            Ok(answered) => Ok(answered.into_response()),
            Err(error) => Err(Box::pin(self.with_advice(&call.call, error)).await),
        }
    }

    /// As [`Self::call_with_advice`], for the handler of a route.
    pub(crate) async fn call_route(&self, call: Call, mode: Mode) -> Result<Answered, Refused> {
        let mut call = self.look_up(call);
        let form = Some(JsonForm::Route);
        match self.run(&mut call, mode, IfBlocking::Block, form).await {
            Ok(answered) => Ok(answered),
            Err(error) => Err(Box::pin(self.with_advice(&call.call, error)).await),
        }
    }

    async fn with_advice(&self, call: &Call, error: CallError) -> Refused {
        let (service, plugin) = (&self.shared.service, call.plugin.as_deref());
        let mut refused = Refused::from(error);
        if refused.code == "unknown_command"
            && let Some(meant) = meant_command(service, self.caller, plugin, &call.command).await
        {
            refused.message = format!("{}; did you mean '{meant}'?", refused.message);
        }
        refused
    }

    /// Looks a call's name up, and catches up before it takes the name for unknown.
    async fn resolve(&self, call: Call) -> Result<ResolvedCall, CallError> {
        let mut call = self.look_up(call);
        if is_unknown(&call) {
            self.look_up_again(&mut call).await?;
        }
        Ok(call)
    }

    fn look_up(&self, call: Call) -> ResolvedCall {
        let service = &self.shared.service;
        let command = service.resolve(call.plugin.as_deref(), &call.command);
        if let (Some(trace), Ok(command)) = (self.trace, &command) {
            trace.command.get_or_init(|| Arc::clone(&command.spec));
        }
        ResolvedCall { call, command }
    }

    /// The command may be newer than this node's state, and may block.
    async fn look_up_again(&self, resolved: &mut ResolvedCall) -> Result<(), CallError> {
        let (service, call) = (&self.shared.service, &resolved.call);
        Box::pin(service.catch_up(call.timeout_ms)).await?;
        resolved.command = service.resolve(call.plugin.as_deref(), &call.command);
        Ok(())
    }

    /// Runs a call once.
    pub(crate) async fn submit(
        &self,
        call: &mut ResolvedCall,
        mode: Mode,
        has_written: bool,
    ) -> Result<Replied, CallError> {
        let submission = self.submission(mode, has_written);
        let submitted = self.shared.submit(slice::from_mut(call), submission).await;
        let revision = submitted.revision;
        Ok((submitted.into_single()?, revision))
    }

    fn submission(&self, mode: Mode, has_written: bool) -> Submission<'_> {
        Submission {
            mode,
            has_written,
            permit: Some(self.permit),
            device: self.device,
            closed: self.closed,
            trace: self.trace,
            ..Submission::new(self.caller)
        }
    }
}

/// Removes the cookie's token from a route's response, because no script of a page may get it. This does not ask the schema, which
/// an upgrade can replace while the call runs.
fn without_login(mut reply: Reply) -> Reply {
    let is = |reply: &Reply, name: &str| match reply {
        Reply::Text(text) => text.eq_ignore_ascii_case(name),
        Reply::Bytes(bytes) => bytes.eq_ignore_ascii_case(name.as_bytes()),
        _ => false,
    };
    let is_login = |header: &Reply| matches!(header, Reply::Array(pair) if pair.first().is_some_and(|it| is(it, LOGIN_HEADER)));
    if let Reply::Map(fields) = &mut reply {
        for (name, value) in fields {
            if let (true, Reply::Array(headers)) = (is(name, "headers"), value) {
                headers.retain(|it| !is_login(it));
            }
        }
    }
    reply
}

fn is_unknown(call: &ResolvedCall) -> bool {
    matches!(&call.command, Err(rejection) if rejection.code == RejectionCode::UnknownCommand)
}
