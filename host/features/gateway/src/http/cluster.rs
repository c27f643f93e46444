//! The routes that describe the cluster: members, commands and plugins.

use axum::response::Response;
use hostd_protocol::json::of_status;
use hostd_protocol::json::{of_command, of_plugin};
use hostd_protocol::{Request as NodeRequest, Response as NodeResponse};
use serde_json::json;

use super::answer;
use super::client::HttpClient;
use super::route::{Route, array, object, text};
use crate::Service;
use crate::refused::Refused;

pub(super) fn routes<S: Service>() -> Vec<Route<S>> {
    let members = array(&json!({ "$ref": "#/components/schemas/Node" }));
    let usages = array(&json!({ "$ref": "#/components/schemas/Command" }));
    let installed = object(&[
        ("plugins", array(&object(&[("name", text())]))),
        (
            "limits",
            json!({ "type": "object", "additionalProperties": { "type": "integer" } }),
        ),
    ]);
    vec![
        Route::get("/v1/status", status::<S>)
            .named("status", "Show the status of each member")
            .answer("One object per member, sorted by id", &members)
            .tagged(),
        Route::get("/v1/commands", commands::<S>)
            .named("commands", "List the commands of all plugins")
            .answer("Commands with usage, access and arguments", &usages)
            .tagged(),
        Route::get("/v1/plugins", plugins::<S>)
            .named(
                "plugins",
                "List the plugins with their versions, and the cluster's limits",
            )
            .answer("Plugins, sorted by name", &installed)
            .tagged(),
    ]
}

/// `GET /v1/status`: a row for each member.
async fn status<S: Service>(
    client: HttpClient<S>,
    _: axum::extract::Request,
) -> Result<Response, Refused> {
    let NodeResponse::ClusterStatus(status) = client.ask(NodeRequest::ClusterStatus).await? else {
        return Err(Refused::misunderstood());
    };
    Ok(answer::document(&of_status(&status.0)))
}

/// `GET /v1/commands`: the commands of all plugins.
async fn commands<S: Service>(
    client: HttpClient<S>,
    _: axum::extract::Request,
) -> Result<Response, Refused> {
    let plugins = client.commands().await?;
    let commands = plugins.iter().flat_map(|plugin| {
        plugin.commands.iter().map(|command| {
            let mut value = of_command(command);
            value["plugin"] = json!(plugin.name);
            value
        })
    });
    Ok(answer::document(&commands.collect::<Vec<_>>()))
}

/// `GET /v1/plugins`: each plugin with its versions, and the limits.
async fn plugins<S: Service>(
    client: HttpClient<S>,
    _: axum::extract::Request,
) -> Result<Response, Refused> {
    match client.ask(NodeRequest::Plugins).await? {
        NodeResponse::Plugins(plugins, limits) => {
            let plugins: Vec<_> = plugins.iter().map(of_plugin).collect();
            Ok(answer::document(
                &json!({ "plugins": plugins, "limits": limits }),
            ))
        }
        _ => Err(Refused::misunderstood()),
    }
}
