//! The client of a request, through which every route reaches the service.

use std::sync::Arc;

use bytes::{Buf, Bytes};
use hostd_protocol::{Call, PluginDescription, Reply, Request, Response};

use super::body;
use super::request::{Connection, RequestContext, RequestMemory};
use super::site_login::Visit;
use crate::admission::ConnectionPermit;
use crate::audience::Audience;
use crate::call::named::{self, Typed};
use crate::call::{Client, IfBlocking};
use crate::context::Shared;
use crate::parse;
use crate::refused::Refused;
use crate::{Caller, Mode, Service, Trace};

/// A client that is admitted and identified, for one request.
pub(super) struct HttpClient<S> {
    pub(super) shared: Arc<Shared<S>>,
    pub(super) caller: Caller,
    pub(super) memory: RequestMemory,
    /// See [`Client::site`].
    pub(super) site: Option<Arc<str>>,
    visit: Option<Arc<Visit>>,
    connection: Arc<Connection>,
    trace: Arc<Trace>,
}

impl<S> TryFrom<RequestContext<S>> for HttpClient<S> {
    type Error = Refused;

    fn try_from(context: RequestContext<S>) -> Result<Self, Refused> {
        let caller = context.caller.ok_or_else(Refused::misunderstood)?;
        (context.trace.identity).get_or_init(|| Arc::clone(&caller.identity));
        Ok(Self {
            caller,
            trace: context.trace,
            shared: context.shared,
            memory: context.memory,
            site: context.visit.as_ref().map(|it| Arc::clone(&it.plugin)),
            visit: context.visit,
            connection: context.connection,
        })
    }
}

impl<S: Service> HttpClient<S> {
    /// Who reads its errors.
    pub(super) fn audience(&self) -> Audience {
        self.shared.sites.audience(self.site.is_some())
    }

    /// Reads the whole body.
    pub(super) async fn body(&self, request: axum::extract::Request) -> Result<Bytes, Refused> {
        body::read(request.into_body(), &self.shared.limits, None, &self.memory).await
    }

    /// Reads a body that is JSON. The result is UTF-8 without a byte order mark.
    pub(super) async fn json_body(
        &self,
        request: axum::extract::Request,
    ) -> Result<Bytes, Refused> {
        let mut body = self.body(request).await?;
        body.advance(body.len() - parse::json_text(&body, "the body")?.len());
        Ok(body)
    }

    /// Sends a request that is not a call.
    pub(super) async fn ask(&self, request: Request) -> Result<Response, Refused> {
        Ok(self.shared.service.handle(&self.caller, request).await?)
    }

    /// The plugins with their commands, if the client may list them.
    pub(super) async fn commands(&self) -> Result<Vec<PluginDescription>, Refused> {
        let may_list = || self.shared.service.may_list(&self.caller);
        match self.ask(Request::Commands).await? {
            Response::Commands(plugins) if plugins.is_empty() && !may_list() => {
                Err(Refused::forbidden(
                    "commands and schemas are not listed for visitors and end users; log in as a user of the cluster",
                ))
            }
            Response::Commands(plugins) => Ok(plugins),
            _ => Err(Refused::misunderstood()),
        }
    }

    /// Runs a call that may write.
    pub(super) async fn call(&self, call: Call) -> Result<Reply, Refused> {
        match self.submit(call, Mode::Pipeline).await? {
            Response::Reply(reply) => Ok(reply),
            _ => Err(Refused::misunderstood()),
        }
    }

    /// Runs a call, which blocks if it asks to. If the name is unknown, the error suggests a similar one.
    pub(super) async fn submit(&self, call: Call, mode: Mode) -> Result<Response, Refused> {
        let permit = self.memory.connection();
        let client = self.with(&permit);
        client.call_with_advice(call, mode, IfBlocking::Block).await
    }

    /// Runs a call with the named arguments in `body`, and returns the JSON of its typed reply.
    pub(super) async fn call_named(&self, call: Call, body: &[u8]) -> Result<Vec<u8>, Refused> {
        if !call.arguments.is_empty() {
            return Err(Refused::invalid(
                "the parameter arg cannot be combined with named arguments; put all arguments into the JSON object",
            ));
        }
        let named = named::parse(body, |bytes| self.memory.add(bytes))?;
        let permit = self.memory.connection();
        let client = self.with(&permit);
        match client
            .call_named(call, named, Mode::Pipeline, IfBlocking::Block)
            .await?
        {
            Typed::Reply(reply) => Ok(reply),
            Typed::NotRun(_) => Err(Refused::misunderstood()),
        }
    }

    pub(super) fn with<'a>(&'a self, permit: &'a Arc<ConnectionPermit>) -> Client<'a, S> {
        Client {
            shared: &self.shared,
            caller: &self.caller,
            permit,
            closed: Some(&self.connection.half_close.closed),
            site: self.site.as_deref(),
            device: self.visit.as_ref().map(|visit| &visit.device),
            trace: Some(&self.trace),
        }
    }
}
