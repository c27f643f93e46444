//! Named arguments, typed replies, schemas and OpenAPI, with the shipped plugins.

use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::support::http::{ask, call, get};
use crate::support::story;

fn ensure_reply(address: &str, command: &str, arguments: &Value, expected: &Value) -> Result<()> {
    let reply = call(address, command, &arguments.to_string())?.json()?;
    ensure!(reply == *expected, "{command} {arguments}: {reply}");
    Ok(())
}

#[test]
fn a_follower_takes_named_arguments_and_types_the_reply() {
    story(3, |cluster| {
        let address = cluster.address(cluster.follower()?)?;
        let headers = [
            ("Content-Type", "application/json"),
            ("Idempotency-Key", "first"),
        ];
        for _ in 0..2 {
            let ticket = ask(&address, "POST", "/v1/call/ticket/ticket", &headers, b"{}")?;
            ensure!(ticket.text() == r#""1""#, "{}", ticket.text());
        }
        ensure_reply(&address, "ticket/ticket", &json!([]), &json!(2))?;

        let large = i64::MAX.to_string();
        let arguments = json!({ "increment": large, "key": "sum" });
        ensure_reply(&address, "kv@3/incrby", &arguments, &json!(large))?;
        ensure_reply(&address, "kv@3/get", &json!(["sum"]), &json!(large))?;
        ensure_reply(&address, "kv/get", &json!({ "key": "sum" }), &json!(null))?;

        for (arguments, field) in [
            (r#"{"key": "sum"}"#, "increment"),
            (r#"{"key": "sum", "increment": []}"#, "increment"),
            (r#"{"key": "sum", "increment": 1, "twice": true}"#, "twice"),
        ] {
            let refused = call(&address, "kv/incrby", arguments)?;
            let is_named = refused.status == 400 && refused.json()?["field"] == field;
            ensure!(is_named, "{arguments}: {}", refused.text());
        }
        for command in ["kv/gte", "vk/get"] {
            let named = call(&address, command, "{}")?;
            let positional = call(&address, command, "[]")?;
            ensure!(named.text() == positional.text(), "{}", named.text());
        }

        let schema = get(&address, "/v1/schema/ticket")?.json()?;
        ensure!(schema["commands"][0]["reply"] == "i64", "{schema}");
        let all = get(&address, "/openapi.json")?.json()?;
        ensure!(all["paths"]["/v1/call/kv/get"]["post"]["operationId"] == "kv_get");
        let one = get(&address, "/openapi.json?plugin=ticket")?.json()?;
        ensure!(one["paths"]["/v1/call/ticket/ticket"].is_object(), "{one}");
        ensure!(one["paths"]["/v1/call/kv/get"].is_null(), "{one}");
        Ok(())
    });
}

#[test]
fn a_plugin_without_a_schema_takes_named_arguments() {
    story(0, |cluster| {
        let mut launch = cluster.launch(1)?;
        let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("stories/data");
        launch.plugins = vec![data.join("kv-af22b3f.wasm")];
        cluster.start(launch)?;
        let address = cluster.address(1)?;
        ensure!(get(&address, "/v1/schema/kv")?.json()?["declared"] == false);
        ensure_reply(&address, "kv/incr", &json!({ "key": "n" }), &json!(1))?;
        ensure_reply(&address, "kv/get", &json!({ "key": "n" }), &json!("1"))
    });
}
