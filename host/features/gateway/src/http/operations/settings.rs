//! `/v1/settings/{plugin}`: lists, sets and resets the settings of a plugin.

use axum::extract::Request;
use axum::response::Response;
use hostd_protocol::json::of_setting;
use hostd_protocol::settings::{CHANGE_BYTES_MAX, SettingValue, SettingsChange};
use hostd_protocol::{Request as NodeRequest, Response as NodeResponse};
use humantime::format_rfc3339_seconds;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::parameters::name;
use crate::Service;
use crate::call::named;
use crate::http::answer;
use crate::http::client::HttpClient;
use crate::http::route::{Route, array, boolean, object, text, text_or_null};
use crate::refused::Refused;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Body {
    set: Map<String, Value>,
    reset: Vec<String>,
}

pub(super) fn routes<S: Service>() -> Vec<Route<S>> {
    let settings = array(&object(&[
        ("name", text()),
        ("type", text()),
        ("summary", text()),
        ("value", json!({})),
        ("default", json!({})),
        ("secret", boolean()),
        ("set", boolean()),
        ("declared", boolean()),
        ("changed", text_or_null()),
        ("changed_by", text_or_null()),
    ]));
    let values = json!({ "type": "object", "additionalProperties": true });
    let members = json!({ "set": values, "reset": array(&text()) });
    let body = json!({ "type": "object", "properties": members, "additionalProperties": false });
    let names = object(&[("plugin", text()), ("changed", array(&text()))]);
    vec![
        Route::get("/v1/settings/{plugin}", list::<S>)
            .named("pluginSettings", "List the settings of a plugin")
            .answer("The settings; secret values are null", &settings),
        Route::post("/v1/settings/{plugin}", change::<S>)
            .named(
                "changePluginSettings",
                "Set and reset settings of a plugin, all or none",
            )
            .body(&body)
            .answer("Their names", &names),
    ]
}

async fn list<S: Service>(client: HttpClient<S>, request: Request) -> Result<Response, Refused> {
    let plugin = name(&request, 0)?;
    let NodeResponse::Settings(settings) = client.ask(NodeRequest::Settings { plugin }).await?
    else {
        return Err(Refused::misunderstood());
    };
    let shown = |setting| of_setting(setting, format_rfc3339_seconds);
    let settings: Vec<_> = settings.iter().map(shown).collect();
    Ok(answer::document(&settings))
}

async fn change<S: Service>(client: HttpClient<S>, request: Request) -> Result<Response, Refused> {
    let plugin = name(&request, 0)?;
    let bytes = client.json_body(request).await?;
    let parse = || named::parse(&bytes, |bytes| client.memory.add(bytes));
    let body = (bytes.len() <= CHANGE_BYTES_MAX).then(parse).transpose()?;
    // This error could quote a secret.
    let body = body.and_then(|members| serde_json::from_value::<Body>(members.into()).ok());
    let Some(Body { set, reset }) = body.filter(|it| it.set.len() + it.reset.len() > 0) else {
        return Err(Refused::invalid(
            r#"the body must be {"set": {"NAME": VALUE, …}, "reset": ["NAME", …]}, with at least one name and at most 1 MiB"#,
        ));
    };
    let set = set.into_iter();
    let set = set.map(|(name, json)| (name, SettingValue::Json(json.to_string())));
    let reset = reset.into_iter().map(|name| (name, SettingValue::Default));
    let values: Vec<_> = set.chain(reset).collect();
    let names: Vec<_> = values.iter().map(|(name, _)| name).collect();
    let done = json!({ "plugin": plugin, "changed": names });
    let change = Box::new(SettingsChange { plugin, values });
    client.ask(NodeRequest::ChangeSettings(change)).await?;
    Ok(answer::document(&done))
}
