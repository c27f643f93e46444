//! What a plugin has to do with others: what it calls, who calls it, its handlers of responses, its routes and its schedules.

use hostd_client::Client;
use hostd_protocol::{CallError, Consistency, PluginInfo};
use hostd_schema::{Missed, Route, Schedule, Schema};
use serde_json::{Value, json};

/// The schemas of the plugins that run.
pub(super) async fn schemas_of(
    client: &Client,
    plugins: &[PluginInfo],
    consistency: Consistency,
) -> Result<Vec<Schema>, CallError> {
    let mut all = Vec::new();
    for plugin in plugins.iter().filter(|plugin| plugin.digest.is_some()) {
        match client.schema(&plugin.name, consistency).await {
            Ok(schema) => all.push(schema),
            // It was removed meanwhile.
            Err(CallError::Rejected(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(all)
}

/// The relations of one plugin.
#[derive(Default)]
pub(super) struct Relations {
    calls: Vec<String>,
    /// Each plugin with the commands that it calls.
    called_by: Vec<(String, Vec<String>)>,
    handlers: Vec<String>,
    /// Each after its command, and with its whole path.
    routes: Vec<(String, Route)>,
    schedules: Vec<(String, Schedule)>,
}

impl Relations {
    /// Those of a plugin among these. It can have callers without being installed.
    pub(super) fn of(plugin: &str, schemas: &[Schema]) -> Self {
        let mut relations = Self::default();
        for schema in schemas {
            if schema.name == plugin {
                relations.calls.clone_from(&schema.calls);
                let handlers = schema.handlers.iter();
                relations.handlers = handlers.map(|handler| handler.name.clone()).collect();
                for command in &schema.commands {
                    if let Some(mut route) = command.route.clone() {
                        route.path = format!("/app/{plugin}{}", route.path);
                        relations.routes.push((command.name.clone(), route));
                    }
                    if let Some(schedule) = command.schedule.clone() {
                        relations.schedules.push((command.name.clone(), schedule));
                    }
                }
                continue;
            }
            let commands: Vec<_> = schema.calls_to(plugin).map(str::to_owned).collect();
            if !commands.is_empty() {
                relations.called_by.push((schema.name.clone(), commands));
            }
        }
        relations
    }

    /// Labels and their texts, without the empty ones.
    pub(super) fn lines(&self) -> impl Iterator<Item = (&'static str, String)> {
        let callers = self.called_by.iter();
        let callers = callers.map(|(name, commands)| format!("{name} ({})", commands.join(" ")));
        let lines = [
            ("calls", self.calls.join(" ")),
            ("called by", callers.collect::<Vec<_>>().join(", ")),
            ("handlers", self.handlers.join(" ")),
        ];
        let routes = self.routes.iter().map(|(command, route)| {
            let signed = route
                .signature
                .as_ref()
                .map(|it| format!(", signed with the secret file {}", it.secret));
            (
                "route",
                format!("{route} -> {command}{}", signed.unwrap_or_default()),
            )
        });
        let schedules = self.schedules.iter().map(|(command, schedule)| {
            let missed = match schedule.missed {
                Missed::All => "",
                Missed::Latest => ", only the latest of missed runs",
            };
            ("schedule", format!("{schedule} -> {command}{missed}"))
        });
        lines
            .into_iter()
            .filter(|(_, text)| !text.is_empty())
            .chain(routes)
            .chain(schedules)
    }

    /// Adds the lists that are not empty to a plugin's object.
    pub(super) fn add_to(&self, plugin: &mut Value) {
        let callers = self.called_by.iter();
        let callers = callers.map(|(name, commands)| json!({"plugin": name, "commands": commands}));
        let lists = [
            ("calls", json!(self.calls)),
            ("called_by", callers.collect()),
            ("handlers", json!(self.handlers)),
            ("routes", self.routes.iter().map(with_command).collect()),
            (
                "schedules",
                self.schedules.iter().map(with_command).collect(),
            ),
        ];
        for (name, list) in lists {
            if list != json!([]) {
                plugin[name] = list;
            }
        }
    }
}

fn with_command((command, declared): &(String, impl serde::Serialize)) -> Value {
    let mut json = json!(declared);
    json["command"] = json!(command);
    json
}
