//! What `hostctl call` does with the types that a command declares: typed replies, and JSON arguments from files.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use encoding_rs::Encoding;
use hostd_client::{CallOptions, Client};
use hostd_protocol::past::Moment;
use hostd_protocol::{CallError, CommandDescription, PluginDescription, Reply, database, text};
use hostd_schema::{Dates, Schema, Type};
use serde_json::Value;

use crate::exit::Exit;

/// A command with its plugin's schema.
#[derive(Clone)]
pub(crate) struct Declared {
    description: CommandDescription,
    schema: Schema,
    dates: Dates,
}

impl Declared {
    /// `None` if no plugin has the command. The call then gets the node's own error.
    pub(crate) async fn fetch(
        client: &Client,
        command: &str,
        options: &CallOptions,
    ) -> Result<Option<Self>, CallError> {
        let Some((plugin, description)) = find(&client.commands().await?, command, options) else {
            return Ok(None);
        };
        let (schema, correction) = client
            .schema_with_correction(&plugin, options.consistency)
            .await?;
        Ok(Some(Self {
            description,
            schema,
            dates: Dates(correction),
        }))
    }

    /// As [`Declared::fetch`], at a moment of the past.
    pub(crate) fn at(moment: &Moment, command: &str, options: &CallOptions) -> Option<Self> {
        let (plugin, description) = find(&moment.commands, command, options)?;
        Some(Self {
            description,
            schema: hostd_past::schema(moment, &plugin).ok()?,
            dates: Dates(moment.time_correction_ns),
        })
    }

    /// As [`decode_json`], by these types.
    pub(crate) fn decode_json(&self, arguments: &mut [Vec<u8>]) -> Result<(), Exit> {
        decode(&self.description, &self.schema, arguments)
    }

    /// Fetches the types for a reply that has just come, because the plugin may have been upgraded. If that fails, the
    /// `known` ones stay: a write has taken effect, and its reply must be printed.
    pub(crate) async fn refresh(
        known: &mut Option<Self>,
        client: &Client,
        command: &str,
        options: &CallOptions,
    ) {
        if let Ok(Some(newest)) = Self::fetch(client, command, options).await {
            *known = Some(newest);
        }
    }

    pub(crate) fn blocks(&self) -> bool {
        let command = self.schema.command(&self.description.name);
        command.is_some_and(|command| command.blocks.is_some())
    }

    /// The reply as a call with named arguments gets it over HTTP.
    pub(crate) fn json(&self, reply: &Reply) -> Value {
        let command = self.schema.command(&self.description.name);
        let ty = command.map_or(&Type::Any, |command| &command.reply);
        self.schema.reply_json(ty, reply, self.dates)
    }

    /// The values of [`Declared::json`], to be printed as text.
    pub(crate) fn text(&self, reply: &Reply) -> Reply {
        with_values(reply, self.json(reply))
    }
}

/// Makes a reply of typed JSON. What JSON cannot show is taken from `plain`: bytes, `OK`, and the order of fields.
fn with_values(plain: &Reply, typed: Value) -> Reply {
    match (plain, typed) {
        (Reply::Bytes(_) | Reply::Ok, _) => plain.clone(),
        // Text is printed as text, also where the type is bytes and JSON has Base64.
        (Reply::Text(text), Value::String(typed)) if typed == STANDARD.encode(text) => {
            plain.clone()
        }
        (Reply::Array(plain), Value::Array(typed)) => {
            let items = plain.iter().zip(typed);
            Reply::Array(
                items
                    .map(|(plain, typed)| with_values(plain, typed))
                    .collect(),
            )
        }
        // JSON has a list of pairs for a map whose keys cannot be names.
        (Reply::Map(plain), Value::Array(typed)) => {
            let pair = |((key, value), mut typed): (&(Reply, Reply), Value)| {
                let mut take = |at| typed.get_mut(at).map(Value::take).unwrap_or_default();
                (with_values(key, take(0)), with_values(value, take(1)))
            };
            Reply::Map(plain.iter().zip(typed).map(pair).collect())
        }
        (_, Value::Object(mut typed)) => {
            let mut pairs = Vec::new();
            if let Reply::Map(plain) = plain {
                for (key, plain) in plain {
                    let name = match key {
                        Reply::Text(name) => name.clone(),
                        Reply::Bytes(name) => String::from_utf8_lossy(name).into_owned(),
                        Reply::Integer(number) => number.to_string(),
                        _ => continue,
                    };
                    if let Some(typed) = typed.remove(&name) {
                        pairs.push((key.clone(), with_values(plain, typed)));
                    }
                }
            }
            let rest = typed.into_iter();
            pairs.extend(
                rest.map(|(name, typed)| (Reply::Text(name), with_values(&Reply::Nil, typed))),
            );
            Reply::Map(pairs)
        }
        (_, Value::Array(typed)) => {
            let items = typed.into_iter();
            Reply::Array(items.map(|typed| with_values(&Reply::Nil, typed)).collect())
        }
        (_, Value::Null) => Reply::Nil,
        (_, Value::String(text)) => Reply::Text(text),
        (_, scalar) => Reply::Text(scalar.to_string()),
    }
}

/// Converts the JSON arguments that begin with a byte order mark to plain UTF-8. Text and bytes are data, and keep theirs.
pub(crate) async fn decode_json(
    client: &Client,
    command: &str,
    options: &CallOptions,
    arguments: &mut [Vec<u8>],
) -> Result<(), Exit> {
    if !arguments.iter().any(|it| Encoding::for_bom(it).is_some()) {
        return Ok(());
    }
    // Without a schema, the arguments go to the node as they are.
    let plugins = client.commands().await.unwrap_or_default();
    let Some((plugin, description)) = find(&plugins, command, options) else {
        return Ok(());
    };
    let Ok(schema) = client.schema(&plugin, options.consistency).await else {
        return Ok(());
    };
    decode(&description, &schema, arguments)
}

fn decode(
    description: &CommandDescription,
    schema: &Schema,
    arguments: &mut [Vec<u8>],
) -> Result<(), Exit> {
    let indexes: Vec<_> = description.indexes(arguments).collect();
    for (index, argument) in indexes.into_iter().zip(arguments) {
        let declared = schema
            .command(&description.name)
            .and_then(|command| command.arguments.get(index?));
        if let Some(declared) = declared
            && !declared.unchecked
            && schema.is_compound(schema.resolve(&declared.ty))
            && Encoding::for_bom(argument).is_some()
        {
            let json = text::decode(argument)
                .map_err(|error| Exit::invalid(format!("`{}`: {error}", declared.name)))?;
            *argument = json.into_bytes();
        }
    }
    Ok(())
}

/// The command that a call names, with the name of its plugin.
fn find(
    plugins: &[PluginDescription],
    command: &str,
    options: &CallOptions,
) -> Option<(String, CommandDescription)> {
    let find = |wanted: Option<&str>, name: &str| {
        let mut plugins = plugins.iter().filter(|plugin| {
            wanted.is_none_or(|wanted| database::split(wanted).0.eq_ignore_ascii_case(&plugin.name))
        });
        plugins.find_map(|plugin| {
            let found = plugin
                .commands
                .iter()
                .find(|known| known.name.eq_ignore_ascii_case(name))?;
            Some((plugin.name.clone(), found.clone()))
        })
    };
    let qualified = || {
        command
            .split_once('.')
            .and_then(|(plugin, name)| find(Some(plugin), name))
    };
    find(options.plugin.as_deref(), command).or_else(qualified)
}
