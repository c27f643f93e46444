//! The client of a request, through which every route reaches the service.

use std::sync::Arc;

use axum::extract::rejection::ExtensionRejection;
use axum::extract::{Extension, FromRequestParts};
use bytes::Bytes;
use hostd_protocol::{Call, PluginDescription, Reply, Request, Response, database};
use hyper::http::request::Parts;

use super::body;
use super::refused::Refused;
use super::request::RequestMemory;
use crate::call::{Client, IfBlocking};
use crate::context::Shared;
use crate::similar::{known_plugins, similar};
use crate::{Caller, Mode, Service};

/// A client that is admitted and identified, for one request.
pub(super) struct HttpClient<S> {
    pub(super) shared: Arc<Shared<S>>,
    caller: Caller,
    pub(super) memory: RequestMemory,
}

impl<S: Service> FromRequestParts<Arc<Shared<S>>> for HttpClient<S> {
    type Rejection = ExtensionRejection;

    async fn from_request_parts(
        parts: &mut Parts,
        shared: &Arc<Shared<S>>,
    ) -> Result<Self, Self::Rejection> {
        let Extension(caller) = Extension::from_request_parts(parts, shared).await?;
        let Extension(memory) = Extension::from_request_parts(parts, shared).await?;
        Ok(Self {
            shared: Arc::clone(shared),
            caller,
            memory,
        })
    }
}

impl<S: Service> HttpClient<S> {
    /// Reads the whole body.
    pub(super) async fn body(&self, request: axum::extract::Request) -> Result<Bytes, Refused> {
        body::read(request.into_body(), &self.shared.limits, &self.memory).await
    }

    /// Sends a request that is not a call.
    pub(super) async fn ask(&self, request: Request) -> Result<Response, Refused> {
        Ok(self.shared.service.handle(&self.caller, request).await?)
    }

    /// The plugins with their commands, if the client may list them.
    pub(super) async fn commands(&self) -> Result<Vec<PluginDescription>, Refused> {
        match self.ask(Request::Commands).await? {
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
        let (plugin, command) = (call.plugin.clone(), call.command.clone());
        let client = Client {
            shared: &self.shared,
            caller: &self.caller,
            permit: &self.memory.connection(),
        };
        let answered = client.call(call, mode, IfBlocking::Block).await;
        let mut refused = match answered {
            Ok(answer) => return Ok(answer),
            Err(error) => Refused::from(error),
        };
        if refused.code == "unknown_command" {
            let plugins = known_plugins(&self.shared.service, &self.caller).await;
            let plugin = plugin.unwrap_or_default();
            let known = plugins
                .iter()
                .find(|known| known.name.eq_ignore_ascii_case(database::split(&plugin).0));
            let meant = match known {
                Some(known) => {
                    let commands = known.commands.iter();
                    similar(&command, commands.map(|command| command.name.as_str()))
                }
                None => similar(&plugin, plugins.iter().map(|plugin| plugin.name.as_str())),
            };
            if let Some(meant) = meant {
                refused.message = format!("{}; did you mean '{meant}'?", refused.message);
            }
        }
        Err(refused)
    }
}
