//! Hands a call of any route to the service.

use hostd_protocol::{Call, Response, database};

use super::refused::Refused;
use super::request::RequestMemory;
use crate::call::{Client, IfBlocking};
use crate::context::Shared;
use crate::similar::{known_plugins, similar};
use crate::{Caller, Mode, Service};

/// Runs a call, which blocks if it asks to. If the name is unknown, the error suggests a similar one.
pub(super) async fn submit<S: Service>(
    shared: &Shared<S>,
    caller: &Caller,
    memory: &RequestMemory,
    call: Call,
    mode: Mode,
) -> Result<Response, Refused> {
    let (plugin, command) = (call.plugin.clone(), call.command.clone());
    let client = Client {
        shared,
        caller,
        permit: &memory.connection(),
    };
    let answered = client.call(call, mode, IfBlocking::Block).await;
    let mut refused = match answered {
        Ok(answer) => return Ok(answer),
        Err(error) => Refused::from(error),
    };
    if refused.code == "unknown_command" {
        let plugins = known_plugins(&shared.service, caller).await;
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
