//! `hostctl call --live`: prints the reply of a read now, and again whenever it changes.

use std::io;

use hostd_client::{CallError, CallOptions, Outcome, RejectionCode};
use hostd_data::error_message;
use hostd_protocol::json::of_reply;
use serde_json::{Value, json};

use crate::args::{Format, Global};
use crate::call::advice;
use crate::call::typed::{self, Declared};
use crate::call::watch::show_outages;
use crate::connect;
use crate::exit::{Exit, stop};
use crate::output::{self, reply};

/// Runs until a signal, a closed pipe or an error ends it.
pub(crate) async fn run(
    global: &Global,
    command: &str,
    mut arguments: Vec<Vec<u8>>,
    options: &CallOptions,
    is_typed: bool,
) -> Result<(), Exit> {
    let client = connect::builder(global)?.connect().await?;
    typed::decode_json(&client, command, options, &mut arguments).await?;
    let mut declared = None;
    if is_typed {
        declared = Declared::fetch(&client, command, options).await?;
    }
    show_outages();
    let mut live = client.live_with(command, arguments, options);
    let format = global.output;
    let printing = async {
        let error = loop {
            let outcome = match live.next().await {
                Ok(outcome) => outcome,
                Err(error) => break error,
            };
            let revision = live.revision().unwrap_or_default();
            if is_typed {
                Declared::refresh(&mut declared, &client, command, options).await;
            }
            let declared = declared.clone();
            output::aside(move || print(outcome, declared.as_ref(), revision, format)).await?;
        };
        if error.code() == "read_only" {
            return Err(Exit::Usage(format!(
                "{command} writes, and --live takes only commands that read; `hostctl commands` shows which do"
            )));
        }
        let plugin = options.plugin.as_deref();
        Err(advice::after_call(&client, plugin, command, error)
            .await
            .into())
    };
    stop::while_read(printing).await
}

fn print(
    outcome: Outcome,
    declared: Option<&Declared>,
    revision: u64,
    format: Format,
) -> io::Result<()> {
    match (format, outcome) {
        (Format::Json, outcome) => output::json(&document(&outcome, declared, revision)),
        (Format::Text, Ok(reply)) => {
            let typed = declared.map(|declared| declared.text(&reply));
            reply::print_among_others(&typed.unwrap_or(reply))
        }
        (Format::Text, Err(rejection)) => {
            let error = CallError::from(rejection);
            output::note(&format!("{}: {}", error.code(), error_message(&error)));
            Ok(())
        }
    }
}

fn document(outcome: &Outcome, declared: Option<&Declared>, revision: u64) -> Value {
    let revision = revision.to_string();
    match outcome {
        Ok(reply) => {
            let reply = declared.map_or_else(|| of_reply(reply), |declared| declared.json(reply));
            json!({ "revision": revision, "reply": reply })
        }
        Err(rejection) => {
            let (code, message) = (rejection.code.as_str(), &rejection.message);
            let mut rejected = json!({ "code": code, "message": message });
            if let RejectionCode::Rejected(own) = &rejection.code {
                rejected["plugin_code"] = own.as_str().into();
            }
            json!({ "revision": revision, "rejected": rejected })
        }
    }
}
