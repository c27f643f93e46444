//! A call with typed arguments and a typed reply.

use hostd_protocol::{CallError, Rejection, RejectionCode};
use hostd_schema::{Argument, Command, Kind, Schema};
use serde_bytes::ByteBuf;
use serde_json::Map;

use super::{Decode, Encode, Error, Json, Live};
use crate::{CallOptions, Client};

/// One plugin of a cluster, with the options of its calls.
#[derive(Clone, Debug)]
pub struct Plugin {
    pub(super) client: Client,
    name: &'static str,
    has_schema: bool,
    options: CallOptions,
}

impl Plugin {
    /// A plugin that has a schema can be given a later optional argument without the earlier ones.
    pub fn new(client: &Client, name: &'static str, has_schema: bool) -> Self {
        Self {
            client: client.clone(),
            name,
            has_schema,
            options: CallOptions::default(),
        }
    }

    /// The same plugin with other options. [`CallOptions::plugin`] can name a database, as `kv@3`.
    pub fn with(&self, options: CallOptions) -> Self {
        let plugin = options.plugin.or_else(|| self.options.plugin.clone());
        Self {
            client: self.client.clone(),
            options: CallOptions { plugin, ..options },
            ..*self
        }
    }

    /// Begins a call. Add all of the command's arguments in their order, also the absent ones.
    pub fn call(&self, command: &'static str) -> Call<'_> {
        Call {
            plugin: self,
            command,
            declared: Vec::new(),
            given: Map::new(),
        }
    }

    /// The name, perhaps with a database.
    pub(super) fn target(&self) -> &str {
        self.options.plugin.as_deref().unwrap_or(self.name)
    }
}

/// A call that is not sent yet.
#[must_use = "it does nothing until it is sent"]
pub struct Call<'a> {
    plugin: &'a Plugin,
    command: &'static str,
    declared: Vec<Argument>,
    given: Map<String, Json>,
}

impl Call<'_> {
    /// Adds an argument that must be given.
    pub fn required(self, name: &str, value: impl Encode) -> Self {
        self.add(name, Kind::Required, value.to_argument())
    }

    /// Adds a positional argument that may be absent.
    pub fn optional(self, name: &str, value: Option<impl Encode>) -> Self {
        let value = value.map(|value| value.to_argument());
        self.add(name, Kind::Optional, value.into())
    }

    /// Adds an argument that has one value or more.
    pub fn repeated(self, name: &str, values: impl IntoIterator<Item: Encode>) -> Self {
        let values = values.into_iter().map(|value| value.to_argument());
        self.add(name, Kind::Repeated, values.collect())
    }

    /// Adds an argument that follows a keyword.
    pub fn keyword(self, name: &str, keyword: &str, value: Option<impl Encode>) -> Self {
        let value = value.map(|value| value.to_argument());
        self.add(name, Kind::Keyword(keyword.into()), value.into())
    }

    /// Adds a keyword that stands alone.
    pub fn flag(self, name: &str, keyword: &str, is_set: bool) -> Self {
        self.add(name, Kind::Flag(keyword.into()), is_set.into())
    }

    fn add(mut self, name: &str, kind: Kind, value: Json) -> Self {
        self.declared.push(Argument {
            name: name.into(),
            kind,
            // The node checks the types.
            unchecked: true,
            ..Argument::default()
        });
        self.given.insert(name.into(), value);
        self
    }

    /// Sends the call, and decodes its reply.
    pub async fn send<T: Decode, E: From<Error>>(self) -> Result<T, E> {
        let (client, command, options) = (&self.plugin.client, self.command, self.options());
        let arguments = self.arguments().map_err(Error::Call)?;
        let reply = client.call_with(command, arguments, &options);
        let reply = reply.await.map_err(Error::Call)?;
        Ok(T::decode(reply.into()).map_err(Error::Mismatch)?)
    }

    /// Subscribes to the call, which must only read.
    pub fn live<T: Decode, E: From<Error>>(self) -> Live<T, E> {
        let (client, command, options) = (&self.plugin.client, self.command, self.options());
        Live::new(match self.arguments() {
            Ok(arguments) => client.live_with(command, arguments, &options),
            Err(error) => crate::Live::new(client, Err(error), &options),
        })
    }

    fn options(&self) -> CallOptions {
        CallOptions {
            plugin: Some(self.plugin.target().into()),
            ..self.plugin.options.clone()
        }
    }

    /// The arguments get their order from the same code as those of a call by name at a node.
    fn arguments(self) -> Result<Vec<ByteBuf>, CallError> {
        let schema = Schema {
            declared: self.plugin.has_schema,
            ..Schema::default()
        };
        let command = Command {
            arguments: self.declared,
            ..Command::default()
        };
        schema.positional(&command, &self.given).map_err(|invalid| {
            Rejection::new(RejectionCode::InvalidArgument, invalid.to_string()).into()
        })
    }
}
