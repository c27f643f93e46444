//! Prints the routes and schedules of each plugin, and again when they change.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use hostd_machine::View;
use hostd_schema::Command;

use super::print::say;

/// The lines that were last printed for each plugin.
#[derive(Default)]
pub(super) struct Triggers(BTreeMap<String, Vec<String>>);

impl Triggers {
    pub(super) fn report(&mut self, view: &View, address: SocketAddr) {
        for (plugin, _) in view.catalogue().plugins() {
            let schema = view.catalogue().schema(&plugin.name);
            let commands = schema.iter().flat_map(|schema| &schema.commands);
            let lines: Vec<_> = commands
                .filter_map(|it| line(&plugin.name, it, address))
                .collect();
            let printed = self.0.entry(plugin.name.clone()).or_default();
            if *printed != lines && !lines.is_empty() {
                say(&lines.join("\n"));
            }
            *printed = lines;
        }
    }
}

fn line(plugin: &str, command: &Command, address: SocketAddr) -> Option<String> {
    let name = &command.name;
    if let Some(schedule) = &command.schedule {
        return Some(format!("schedule: {schedule}  ->  {plugin}.{name}"));
    }
    let route = command.route.as_ref()?;
    let (method, path) = (&route.method, &route.path);
    let signed = command.signature().map_or_else(String::new, |it| {
        format!(", signed with the secret `{}`", it.secret)
    });
    Some(format!(
        "route: {method} http://{address}/app/{plugin}{path}  ->  {name}{signed}"
    ))
}
