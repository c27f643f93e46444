//! Calls with named arguments: a JSON object becomes the positional arguments of every other call, and the reply gets
//! the JSON of its declared type. The plugin's schema decides both.

use std::sync::Arc;

use hostd_protocol::{ARGUMENTS_MAX, Call, Consistency, Request, Response, database};
use hostd_schema::{Command, Invalid, JsonForm, Schema};
use hyper::StatusCode;
use serde_bytes::ByteBuf;
use serde_json::{Map, Value};

use super::{Answered, Client, IfBlocking};
use crate::refused::Refused;
use crate::{Mode, Service};

/// Values of one call, at any depth. This bounds the time that parsing takes from the connection's task.
const VALUES_MAX: usize = ARGUMENTS_MAX;

/// Memory of a parsed value besides its text, with the spare capacity of its container.
const VALUE_BYTES: usize = 64;

/// Memory of the first node of a parsed object's B-tree.
const OBJECT_BYTES: usize = 640;

/// Whether a JSON text is an object.
pub(crate) fn is_object(body: &[u8]) -> bool {
    body.trim_ascii_start().starts_with(b"{")
}

/// The schema of a plugin as a path names it: in any case, and perhaps with a database.
pub(crate) fn schema_of(service: &impl Service, plugin: &str) -> Option<Arc<Schema>> {
    service.schema(&database::split(plugin).0.to_ascii_lowercase())
}

/// The answer to a call with named arguments.
pub(crate) enum Typed {
    /// The text of its JSON.
    Reply(Vec<u8>),
    /// [`Response::Writes`] or [`Response::Blocks`].
    NotRun(Response),
}

impl<S: Service> Client<'_, S> {
    /// As [`Client::call`], with the arguments in `named`.
    pub(crate) async fn call_named(
        &self,
        call: Call,
        named: Map<String, Value>,
        mode: Mode,
        if_blocking: IfBlocking,
    ) -> Result<Typed, Refused> {
        let (schema, call) = self.with_arguments(call, named).await?;
        let mut call = self.look_up(call);
        let answer = self
            .run(&mut call, mode, if_blocking, Some(JsonForm::Typed))
            .await;
        let name = &call.call.command;
        let reply = match answer {
            Ok(Answered::Json(json)) => return Ok(Typed::Reply(json)),
            Ok(Answered::Response(Response::Reply(reply) | Response::Read { reply, .. })) => reply,
            Ok(Answered::Response(other)) => return Ok(Typed::NotRun(other)),
            Err(error) => {
                let refused = Box::pin(self.with_advice(&call.call, error)).await;
                return Err(with_field(refused, schema.command(name)));
            }
        };
        // The node may have applied an upgrade while the call ran. Then the reply is that of the new version.
        let newest = self.shared.service.schema(&schema.name);
        let mut schemas = newest.iter().chain([&schema]);
        let found = schemas.find_map(|it| Some((it, it.command(name)?)));
        let (schema, command) = found.ok_or_else(Refused::misunderstood)?;
        let dates = self.shared.service.cluster_info().dates;
        Ok(Typed::Reply(schema.reply_json_text(
            &command.reply,
            &reply,
            dates,
        )))
    }

    /// The call with the arguments in `named`, and the schema of its plugin.
    pub(super) async fn with_arguments(
        &self,
        mut call: Call,
        named: Map<String, Value>,
    ) -> Result<(Arc<Schema>, Call), Refused> {
        if call.plugin.is_none() {
            let resolved = self.resolve(call).await?;
            call = resolved.call;
            if let Ok(command) = resolved.command {
                call.plugin = Some(command.database_name());
                call.command.clone_from(&command.spec.description().name);
            }
        }
        let (schema, arguments) = self.positional(&call, named).await?;
        call.arguments = arguments;
        Ok((schema, call))
    }

    /// The arguments in the command's order, and the schema that gave it.
    async fn positional(
        &self,
        call: &Call,
        named: Map<String, Value>,
    ) -> Result<(Arc<Schema>, Vec<ByteBuf>), Refused> {
        let service = &self.shared.service;
        let convert = || -> Option<Result<_, Invalid>> {
            let schema = schema_of(service, call.plugin.as_deref()?)?;
            let command = schema.command(&call.command)?;
            let arguments = schema.positional(command, &named);
            Some(arguments.map(|arguments| (schema, arguments)))
        };
        let is_known = match convert() {
            Some(Ok(converted)) => return Ok(converted),
            Some(Err(_)) => true,
            None => false,
        };
        // An error about arguments tells of the schema, so it needs the right to list commands.
        Box::pin(service.handle(self.caller, Request::Commands)).await?;
        // The command or an argument may be newer than this node's state. A stale read must not need a leader to be refused.
        if !is_known || call.consistency != Consistency::Stale {
            Box::pin(service.catch_up(call.timeout_ms)).await?;
        }
        match convert() {
            Some(converted) => Ok(converted?),
            None => Err(Box::pin(self.unknown(call)).await),
        }
    }

    /// The error for a command without a schema, as other calls get it. It is asked for as a read, so that a command that
    /// is installed at this moment cannot write without its arguments.
    async fn unknown(&self, call: &Call) -> Refused {
        match self
            .call_with_advice(call.clone(), Mode::ReadOnly, IfBlocking::RunOnce)
            .await
        {
            Err(refused) if refused.code != "wrong_arity" => refused,
            _ => Refused::new(
                StatusCode::NOT_IMPLEMENTED,
                "unsupported",
                "this node has no schema of the command; send its arguments as a JSON array",
            ),
        }
    }
}

/// Adds the field to an error that begins with an argument's path in backticks, as those of the node's own checks do.
pub(crate) fn with_field(mut refused: Refused, command: Option<&Command>) -> Refused {
    if refused.code == "invalid_argument"
        && let Some(path) = Invalid::path_in(&refused.message)
        && let Some(command) = command
    {
        let (name, rest) = path.split_at(path.find(['.', '[']).unwrap_or(path.len()));
        let name = name.replace('-', "_");
        let mut arguments = command.arguments.iter();
        if arguments.any(|argument| argument.json_name() == name) {
            refused.field = Some(name + rest);
        }
    }
    refused
}

/// Parses named arguments. The result can be a hundred times larger than its text, so `take` is asked for its memory first.
pub(crate) fn parse(
    body: &[u8],
    take: impl FnOnce(usize) -> bool,
) -> Result<Map<String, Value>, Refused> {
    reserve(body, take)?;
    match hostd_protocol::json::parse(body) {
        Ok(Value::Object(named)) => Ok(named),
        Ok(_) => Err(Refused::invalid("the body must be a JSON object")),
        Err(error) => Err(Refused::invalid(format!(
            "the body is not valid JSON: {error}"
        ))),
    }
}

/// Asks `take` for the memory that parsing a JSON text needs.
pub(crate) fn reserve(body: &[u8], take: impl FnOnce(usize) -> bool) -> Result<(), Refused> {
    let (values, objects) = count(body);
    if values > VALUES_MAX {
        return Err(Refused::too_large(format!(
            "the body has too many JSON values; the limit is {VALUES_MAX}"
        )));
    }
    if !take(body.len() + values * VALUE_BYTES + objects * OBJECT_BYTES) {
        return Err(Refused::overloaded());
    }
    Ok(())
}

/// Upper bounds of the nested values and of the objects in a JSON text.
fn count(json: &[u8]) -> (usize, usize) {
    let (mut values, mut objects) = (0, 0);
    let mut in_string = false;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => in_string = !in_string,
            b'\\' => drop(bytes.next()),
            b',' | b'[' | b'{' if !in_string => {
                values += 1;
                objects += usize::from(*byte == b'{');
            }
            _ => {}
        }
    }
    (values, objects)
}

#[cfg(test)]
mod tests {
    use hostd_schema::Argument;

    use super::*;

    #[test]
    fn punctuation_in_strings_is_not_counted() {
        assert_eq!(count(br#"{"a":[1,2],"b":{"c":0}}"#), (5, 2));
        assert_eq!(count(br#"{"a":"{[,\",\\","b":1}"#), (2, 1));
    }

    #[test]
    fn only_an_argument_of_the_command_is_named_as_field() {
        let command = Command {
            arguments: vec![Argument {
                name: "new-order".into(),
                ..Argument::default()
            }],
            ..Command::default()
        };
        let field = |message| with_field(Refused::invalid(message), Some(&command)).field;
        let nested = field("`new-order.seats[2]` must be text");
        assert_eq!(nested.as_deref(), Some("new_order.seats[2]"));
        assert_eq!(field("`other` must be text"), None);
        assert_eq!(field("no such `new-order`"), None);
    }
}
