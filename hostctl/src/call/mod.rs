//! `hostctl call`: calls a command of a plugin and prints its reply.
//!
//! The other commands that use plugins as a client does are here too: `commands`, `watch`, `follow` and `bench`.

pub(crate) mod advice;
pub(crate) mod bench;
pub(crate) mod commands;
pub(crate) mod follow;
mod live;
mod typed;
pub(crate) mod watch;

use std::ffi::OsString;
use std::io::ErrorKind;
use std::os::unix::ffi::OsStringExt;

use hostd_client::{ARGUMENTS_BYTES_MAX, CallError, CallOptions, Client, Reply};
use hostd_data::DataError;
use hostd_past::Past;
use hostd_protocol::RejectionCode;
use tokio::signal::unix::SignalKind;

use self::typed::Declared;
use crate::args::{Format, Global, Read};
use crate::exit::{Exit, stop};
use crate::output::{self, reply};
use crate::past::{self, At};
use crate::{connect, files};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl call ticket
  hostctl call set greeting hello EX 60
  hostctl call get greeting --read stale
  hostctl call incrby hits -5
  hostctl call set picture --stdin < picture.png
  hostctl call get picture --raw > copy.png
  hostctl call -- set \"$key\" \"$value\"         in scripts: no value is an option
  hostctl call incr orders --key order-4711   repeated, it changes nothing
  hostctl call get greeting --live            now, and whenever it changes
  hostctl call order 7 --typed                times as dates, not nanoseconds
  hostctl call get greeting --at '10m ago'    as it was then

Every node takes calls and passes writes on to the leader. hostctl tries again when a node does not \
answer; a write still takes effect once.

Text is printed with a line break at its end, and other bytes exactly as they are. Ctrl-C and SIGTERM withdraw a call that blocks.

With --at or --before, admins read the past: from a node as far as its log reaches, and otherwise from the cluster's \
archive. The command must only read, and its reply lacks secret fields.

With --live it runs until you stop it, also when nodes restart. Nil is an empty line, an empty line ends an array or a map, \
and rejections go to standard error. With -o json, each line has a revision, and reply or rejected.")]
pub(crate) struct Call {
    /// Name of the command, in upper or lower case; PLUGIN.COMMAND where two plugins have it
    command: String,

    /// Arguments of the command
    #[arg(value_name = "ARG", allow_negative_numbers = true)]
    arguments: Vec<OsString>,

    /// Read the last argument from standard input
    #[arg(long)]
    stdin: bool,

    /// The plugin that has the command, where several have one of this name
    #[arg(long, value_name = "NAME")]
    plugin: Option<String>,

    /// How fresh a read must be
    #[arg(long, value_enum, value_name = "HOW", default_value = "linearizable", conflicts_with_all = ["at", "before"])]
    read: Read,

    /// Idempotency key: of all writes with the same key one takes effect, and all get its reply
    #[arg(long = "key", value_name = "IDEMPOTENCY-KEY", conflicts_with_all = ["at", "before", "archive"])]
    idempotency_key: Option<String>,

    /// Print the reply of a read now, and again whenever it changes
    #[arg(long, conflicts_with_all = ["idempotency_key", "at", "before", "archive"])]
    live: bool,

    /// Print the reply by its declared type: times as dates, and typed JSON with -o json
    #[arg(long)]
    typed: bool,

    /// Add no line break to the end of the reply
    #[arg(long, conflicts_with = "live")]
    raw: bool,

    #[command(flatten)]
    at: At,
}

pub(crate) async fn run(global: &Global, call: Call) -> Result<(), Exit> {
    if call.command.trim().contains(char::is_whitespace) {
        // The node's error would repeat it, with the values.
        let advice = "the name of a command has no spaces; give the name and each argument as words of their own";
        return Err(Exit::rejected(
            RejectionCode::UnknownCommand,
            advice.to_owned(),
        ));
    }
    if call.raw {
        Exit::refuse_json(global.output, "the bare reply with --raw")?;
    }
    let print = |reply: &Reply, declared: Option<Declared>| match (declared, global.output) {
        (Some(declared), Format::Json) => output::json(&declared.json(reply)),
        (None, Format::Json) => reply::print(reply, Format::Json),
        (Some(declared), Format::Text) => reply::print_text(&declared.text(reply), call.raw),
        (None, Format::Text) => reply::print_text(reply, call.raw),
    };
    let mut arguments: Vec<Vec<u8>> = call
        .arguments
        .into_iter()
        .map(OsStringExt::into_vec)
        .collect();
    if call.stdin {
        let last = hostd_files::read_from(files::standard_input()?, ARGUMENTS_BYTES_MAX as u64);
        arguments.push(last.map_err(|error| match error.kind() {
            ErrorKind::FileTooLarge => Exit::too_large(format!("standard input: {error}")),
            _ => error.into(),
        })?);
    }
    let options = CallOptions {
        plugin: call.plugin,
        consistency: call.read.into(),
        key: call.idempotency_key,
        timeout: None,
    };
    if let Some((target, source)) = call.at.chosen() {
        let then = async |past: &mut Past| {
            let moment = past.moment(target).await?;
            let declared = Declared::at(&moment, &call.command, &options);
            if let Some(declared) = &declared {
                declared.decode_json(&mut arguments)?;
            }
            let read = hostd_protocol::Call {
                plugin: options.plugin.clone(),
                command: call.command.clone(),
                arguments: arguments.into_iter().map(Into::into).collect(),
                consistency: options.consistency,
                once: None,
                timeout_ms: 0,
            };
            let mut answer = past.call(&moment, read).await;
            if let Err(DataError::Call(CallError::Rejected(rejection))) = &mut answer {
                advice::in_the_past(
                    rejection,
                    &moment.commands,
                    options.plugin.as_deref(),
                    &call.command,
                );
            }
            Ok(print(&answer?, declared.filter(|_| call.typed))?)
        };
        return past::with(global, source, then).await;
    }
    if call.live {
        return live::run(global, &call.command, arguments, &options, call.typed).await;
    }
    let client = connect::one_shot(global).await?;
    typed::decode_json(&client, &call.command, &options, &mut arguments).await?;
    let mut declared = None;
    if call.typed {
        // Before the call, so that a write does not take effect if its reply cannot be typed.
        declared = Declared::fetch(&client, &call.command, &options).await?;
    }
    let ended = tokio::select! {
        biased;
        answer = client.call_with(&call.command, arguments, &options) => Ok(answer),
        signal = stop::signalled()? => Err(Some(signal)),
        () = stop::hung_up()? => Err(Some(SignalKind::hangup())),
        () = unread_and_blocking(&client, &call.command, &options) => Err(None),
    };
    let mut answer = match ended {
        Ok(answer) => answer,
        Err(signal) => {
            // Otherwise the node goes on waiting for some seconds, and may take an element for nobody.
            client.close().await;
            return signal.map_or(Ok(()), |signal| stop::die_of(signal));
        }
    };
    if let Err(error) = answer {
        let plugin = options.plugin.as_deref();
        answer = Err(advice::after_call(&client, plugin, &call.command, error).await);
    } else if call.typed {
        Declared::refresh(&mut declared, &client, &call.command, &options).await;
    }
    client.close().await;
    Ok(print(&answer?, declared)?)
}

/// Completes when the reader has gone, if the command can block. Any other call goes on: its effect may be wanted.
async fn unread_and_blocking(client: &Client, command: &str, options: &CallOptions) {
    output::closed().await;
    let declared = Declared::fetch(client, command, options).await;
    if !declared.is_ok_and(|it| it.is_some_and(|it| it.blocks())) {
        std::future::pending::<()>().await;
    }
}
