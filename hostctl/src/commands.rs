//! `hostctl commands`: lists the commands of the cluster's plugins, or explains one.

use std::io;

use hostd_protocol::json::of_command;
use hostd_protocol::{Access, CommandDescription, PluginDescription, Rejection, RejectionCode};
use serde_json::{Value, json};

use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output::{self, Page};
use crate::{advice, connect};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl commands
  hostctl commands set
  hostctl commands kv.set -o json")]
pub(crate) struct Arguments {
    /// Explain this command; PLUGIN.COMMAND where two plugins have it
    command: Option<String>,
}

/// On a narrower terminal, a command's summary has a line of its own.
const ONE_LINE_WIDTH: usize = 120;

type Match<'a> = (&'a PluginDescription, &'a CommandDescription);

pub(crate) async fn run(global: &Global, arguments: Arguments) -> Result<(), Exit> {
    let client = connect::one_shot(global).await?;
    let plugins = client.commands().await;
    client.close().await;
    let plugins = plugins?;
    let found: Vec<Match<'_>> = plugins
        .iter()
        .flat_map(|plugin| plugin.commands.iter().map(move |command| (plugin, command)))
        .filter(|found| {
            arguments
                .command
                .as_ref()
                .is_none_or(|name| is_named(*found, name))
        })
        .collect();
    if let Some(name) = &arguments.command
        && found.is_empty()
    {
        let advice = advice::about_name(Some(&plugins), None, name);
        let message = format!("no plugin has the command {name:?}; {advice}");
        let rejection = Rejection::new(RejectionCode::UnknownCommand, message);
        return Err(Exit::Call(rejection.into()));
    }
    match (global.output, &arguments.command) {
        (Format::Json, _) => {
            output::json(&found.into_iter().map(to_json).collect::<Vec<_>>())?;
        }
        (Format::Text, None) => list(&plugins)?,
        (Format::Text, Some(_)) => explain(&found)?,
    }
    Ok(())
}

fn is_named((plugin, command): Match<'_>, name: &str) -> bool {
    name.eq_ignore_ascii_case(&command.name)
        || name.split_once('.').is_some_and(|(before, after)| {
            before == plugin.name && after.eq_ignore_ascii_case(&command.name)
        })
}

fn list(plugins: &[PluginDescription]) -> io::Result<()> {
    let mut page = Page::default();
    for (position, plugin) in plugins.iter().enumerate() {
        if position > 0 {
            page.line("");
        }
        page.line(&format!(
            "{} {}: {}",
            plugin.name, plugin.version, plugin.summary
        ));
        list_commands(&plugin.commands, &mut page);
    }
    page.print()
}

/// Adds a line for each command: how to call it, whether it reads or writes, and what it does.
pub(crate) fn list_commands(commands: &[CommandDescription], page: &mut Page) {
    if output::width().is_some_and(|width| width < ONE_LINE_WIDTH) {
        for command in commands {
            page.wrapped(
                "  ",
                &format!("{}  ({})", command.usage(), access(command.access)),
            );
            page.wrapped("      ", &command.summary);
        }
        return;
    }
    let usages: Vec<_> = commands.iter().map(CommandDescription::usage).collect();
    // One long usage does not move all summaries to the right.
    let width = usages
        .iter()
        .map(|usage| usage.chars().count())
        .filter(|width| *width <= 40)
        .max()
        .unwrap_or(0);
    for (usage, command) in usages.iter().zip(commands) {
        let access = access(command.access);
        page.wrapped(&format!("  {usage:width$}  {access:5}  "), &command.summary);
    }
}

fn explain(found: &[Match<'_>]) -> io::Result<()> {
    let mut page = Page::default();
    for (position, (plugin, command)) in found.iter().enumerate() {
        if position > 0 {
            page.line("");
        }
        page.line(&command.usage());
        page.line("");
        page.line(&command.summary);
        if !command.details.is_empty() {
            page.line("");
            page.lines(command.details.trim_end());
        }
        page.line("");
        page.line(&format!(
            "Command of the plugin {} {}. It {}.",
            plugin.name,
            plugin.version,
            match command.access {
                Access::Read => "reads",
                Access::Write => "writes",
            }
        ));
        let keys: Vec<&str> = command
            .arguments
            .iter()
            .filter(|argument| argument.is_key)
            .map(|argument| argument.name.as_str())
            .collect();
        page.line(&match keys.as_slice() {
            [] => "Access rules: no argument is a key, so callers need a rule for all keys."
                .to_owned(),
            keys => format!(
                "Access rules: callers need a rule for the keys in: {}.",
                keys.join(", ")
            ),
        });
        if !command.examples.is_empty() {
            page.line("");
            page.line("Examples:");
            for example in &command.examples {
                page.line(&format!("  {example}"));
            }
        }
    }
    page.print()
}

fn access(access: Access) -> &'static str {
    match access {
        Access::Read => "read",
        Access::Write => "write",
    }
}

fn to_json((plugin, command): Match<'_>) -> Value {
    let mut value = of_command(command);
    value["plugin"] = json!(plugin.name);
    value
}
