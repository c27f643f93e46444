//! A call that is resolved: its name is looked up once, and the result says what a node must know to route it.
//!
//! Frontends resolve calls. Access checks, batching, metrics, blocking and the encoding of the reply all read the result,
//! so none of them knows a plugin's commands.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use hostd_protocol::cause::OverLimit;
use hostd_protocol::{
    ARGUMENTS_MAX, Access, Call, CommandDescription, PluginDescription, Rejection, RejectionCode,
    database,
};
use serde_bytes::ByteBuf;

use crate::document::{Command, Schema};
use crate::redis::{self, BlockedCall, CallKeys, ReplyShape};

/// What each argument counts for the limit `arguments_bytes_max`, besides its bytes.
const ARGUMENT_BYTES: usize = 32;

/// A command as one version of a plugin declares it.
#[derive(Debug)]
pub struct CommandSpec {
    schema: Arc<Schema>,
    position: usize,
    description: CommandDescription,
    takes_passwords: bool,
    is_among_passwords: bool,
}

/// What a command's name means on this node at present.
#[derive(Clone, Debug)]
pub struct ResolvedCommand {
    /// The command.
    pub spec: Arc<CommandSpec>,
    /// The database of its plugin that the caller means.
    pub database: u32,
    /// The limit that is in force for its plugin.
    pub arguments_bytes_max: u64,
}

/// A call with its command.
#[derive(Clone, Debug)]
pub struct ResolvedCall {
    /// As the client has sent it. The log keeps these names, and each node resolves them again when it applies them.
    pub call: Call,
    /// The command, or why this node knows none.
    pub command: Result<ResolvedCommand, Rejection>,
}

impl CommandSpec {
    /// The commands of a plugin, in their order. `schema` must have been made from this description.
    pub fn all_of(description: &PluginDescription, schema: &Arc<Schema>) -> Vec<Arc<Self>> {
        let has_passwords = schema.has_passwords();
        let spec = |(position, description): (usize, &CommandDescription)| {
            let arguments = || schema.commands[position].arguments.iter();
            Arc::new(Self {
                schema: Arc::clone(schema),
                position,
                description: description.clone(),
                takes_passwords: has_passwords
                    && arguments().any(|it| schema.contains_password(&it.ty)),
                is_among_passwords: has_passwords,
            })
        };
        description.commands.iter().enumerate().map(spec).collect()
    }

    /// The name of its plugin.
    pub fn plugin(&self) -> &str {
        &self.schema.name
    }

    /// The schema of its plugin.
    pub fn schema(&self) -> &Arc<Schema> {
        &self.schema
    }

    /// Its name, access and arguments.
    pub fn description(&self) -> &CommandDescription {
        &self.description
    }

    /// Its part of the schema.
    pub fn declared(&self) -> &Command {
        &self.schema.commands[self.position]
    }

    /// Whether its arguments can have passwords.
    pub fn takes_passwords(&self) -> bool {
        self.takes_passwords
    }

    /// The keys of a call: by [`Command::keys`], or else by the arguments that the description marks as keys.
    pub fn keys<'a, A: AsRef<[u8]>>(&self, arguments: &'a [A]) -> CallKeys<'a> {
        let Command { keys, options, .. } = self.declared();
        redis::keys_of(keys, options.as_ref(), &self.description, arguments)
    }

    /// The Redis type of the reply to a call with so many arguments.
    pub fn reply_shape(&self, argument_count: usize) -> ReplyShape {
        let declared = self.declared().redis_reply;
        declared.map_or(ReplyShape::Plain, |reply| reply.shape(argument_count))
    }

    /// How a call blocks while its reply is nil. `None` if it does not ask to, or if its arguments do not fit the
    /// declaration: then it runs once, and the plugin says what is wrong.
    pub fn blocking<'a, A: AsRef<[u8]>>(&'a self, arguments: &'a [A]) -> Option<BlockedCall<'a>> {
        let declared = self.declared();
        let (blocks, options) = (declared.blocks.as_ref()?, declared.options.as_ref());
        blocks.of(&declared.keys, options, &self.description, arguments)
    }

    /// Checks the number of arguments. Unlike the description, it knows that a repeated one can be optional.
    pub fn check_arity(&self, count: usize) -> Result<(), String> {
        match self.declared().arguments.split_last() {
            Some((last, required)) if last.optional && count == required.len() => Ok(()),
            _ => self.description.check_arity(count),
        }
    }

    /// Checks the number and the size of arguments.
    pub fn check_sizes(&self, arguments: &[ByteBuf], bytes_max: u64) -> Result<(), Rejection> {
        if arguments.len() > ARGUMENTS_MAX {
            let message = format!("there are more than {ARGUMENTS_MAX} arguments");
            return Err(Rejection::new(RejectionCode::TooLarge, message));
        }
        if arguments_bytes(arguments) > bytes_max {
            return Err(OverLimit::Arguments(bytes_max).into());
        }
        self.check_arity(arguments.len())
            .map_err(|reason| Rejection::new(RejectionCode::WrongArity, reason))
    }
}

/// The size of arguments as the limit `arguments_bytes_max` counts it.
pub fn arguments_bytes(arguments: &[ByteBuf]) -> u64 {
    let sizes = arguments.iter().map(|word| word.len() + ARGUMENT_BYTES);
    sizes.sum::<usize>() as u64
}

impl ResolvedCommand {
    /// The name of its plugin with the database, such as `kv@3`.
    pub fn database_name(&self) -> String {
        database::name(self.spec.plugin(), self.database)
    }
}

impl ResolvedCall {
    /// The command, if it is known.
    pub fn spec(&self) -> Option<&Arc<CommandSpec>> {
        self.command.as_ref().ok().map(|command| &command.spec)
    }

    /// Whether the command is known, and only reads.
    pub fn is_read(&self) -> bool {
        self.spec()
            .is_some_and(|spec| spec.description.access == Access::Read)
    }

    /// Whether the command is known, and its arguments can have passwords.
    pub fn takes_passwords(&self) -> bool {
        self.spec().is_some_and(|spec| spec.takes_passwords)
    }

    /// Whether a client may have put a password anywhere into this call: the command is unknown, or its plugin has passwords.
    pub fn may_have_password(&self) -> bool {
        self.spec().is_none_or(|spec| spec.is_among_passwords)
    }

    /// Whether the command is known, and its route limits its body.
    pub fn has_body_limit(&self) -> bool {
        self.spec()
            .is_some_and(|spec| spec.schema.body_bytes_max(spec.declared()).is_some())
    }

    /// See [`CommandSpec::reply_shape`].
    pub fn reply_shape(&self) -> ReplyShape {
        let shape = |spec: &Arc<CommandSpec>| spec.reply_shape(self.call.arguments.len());
        self.spec().map_or(ReplyShape::Plain, shape)
    }

    /// See [`CommandSpec::blocking`].
    pub fn blocking(&self) -> Option<BlockedCall<'_>> {
        self.spec()?.blocking(&self.call.arguments)
    }

    /// A call of another command of the same plugin and database, made of a name and arguments. `None` if this command is
    /// unknown, or if the name is not text.
    pub fn sibling(&self, words: Vec<Vec<u8>>) -> Option<Call> {
        let mut words = words.into_iter();
        Some(Call {
            plugin: Some(self.command.as_ref().ok()?.database_name()),
            command: String::from_utf8(words.next()?).ok()?,
            arguments: words.map(ByteBuf::from).collect(),
            consistency: self.call.consistency,
            once: None,
            timeout_ms: self.call.timeout_ms,
        })
    }
}
