//! `hostctl commands`: lists the commands of the cluster's plugins, or explains one.

use std::io;

use hostd_client::Client;
use hostd_protocol::json::of_command;
use hostd_protocol::{Access, CommandDescription, Consistency, PluginDescription, RejectionCode};
use hostd_schema::{Keys, Schema};
use serde_json::{Value, json};

use crate::args::{Format, Global};
use crate::call::advice;
use crate::exit::Exit;
use crate::output::{self, Page};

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

pub(crate) async fn run(
    global: &Global,
    client: &Client,
    arguments: Arguments,
) -> Result<(), Exit> {
    let plugins = client.commands().await?;
    let mut declared = Vec::new();
    if let (Format::Text, Some(name)) = (global.output, &arguments.command) {
        for plugin in &plugins {
            if plugin
                .commands
                .iter()
                .any(|command| is_named((plugin, command), name))
            {
                declared.extend(client.schema(&plugin.name, Consistency::Stale).await);
            }
        }
    }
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
        return Err(Exit::rejected(RejectionCode::UnknownCommand, message));
    }
    match (global.output, &arguments.command) {
        (Format::Json, _) => {
            output::json(&found.into_iter().map(to_json).collect::<Vec<_>>())?;
        }
        (Format::Text, None) => list(&plugins)?,
        (Format::Text, Some(_)) => explain(&found, &declared)?,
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

/// Which access rule a command needs. `declared` are the key specifications in its schema.
fn needed_rule(command: &CommandDescription, declared: &[Keys]) -> String {
    let keys = command.arguments.iter().filter(|argument| argument.is_key);
    let keys: Vec<&str> = keys.map(|argument| argument.name.as_str()).collect();
    if declared.contains(&Keys::Any) {
        "it can reach any key, so callers need a rule for all keys".into()
    } else if declared
        .iter()
        .any(|keys| matches!(keys, Keys::Patterns(_)))
    {
        "callers need a rule for each key of a call, and for all keys if it has a pattern".into()
    } else if !declared.is_empty() {
        "callers need a rule for each key of a call".into()
    } else if keys.is_empty() {
        "no argument is a key, so callers need a rule for all keys".into()
    } else {
        format!("callers need a rule for the keys in: {}", keys.join(", "))
    }
}

fn explain(found: &[Match<'_>], schemas: &[Schema]) -> io::Result<()> {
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
        let schema = schemas.iter().find(|schema| schema.name == plugin.name);
        let declared = schema.and_then(|schema| schema.command(&command.name));
        let declared = declared.map_or(&[][..], |declared| &declared.keys);
        page.line(&format!(
            "Access rules: {}.",
            needed_rule(command, declared)
        ));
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
