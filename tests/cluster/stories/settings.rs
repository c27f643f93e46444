//! An operator lists, sets and resets the settings of a plugin.

use anyhow::ensure;
use cluster_tests::WAIT_TIMEOUT;
use hostd_client::SettingValue;
use hostd_protocol::json::of_reply;
use serde_json::json;
use tokio::time::timeout;

use crate::support::http::{ask, get};
use crate::support::{connect, runtime, story_with};

const SECRET: &str = "hunter2";

#[test]
fn settings_are_changed_with_hostctl_and_over_http_and_secrets_are_never_shown() {
    story_with(&["tariff"], 1, |cluster| {
        let (hostctl, address) = (cluster.hostctl(), cluster.address(1)?);
        let words = |more: &[&'static str]| [&["plugin", "settings", "tariff"], more].concat();
        let quote = || hostctl.json(&["call", "quote"]);
        let file = cluster.directory().join("key");
        std::fs::write(&file, format!("{SECRET}\n"))?;
        let from_file = format!("api_key={}", file.display());
        let change = [
            &words(&["fee=300", "hold=5", "--from-file"])[..],
            &[&from_file],
        ]
        .concat();
        let table = hostctl.ok(change)?;
        ensure!(
            table.contains("(secret)") && table.contains("open|closed"),
            "{table}"
        );
        ensure!(quote()? == json!([300, 5]));
        ensure!(hostctl.call(&["has-key", SECRET])? == "1");

        let wrong = hostctl.run(words(&["hold=6", "fee=hunter2"]))?.stderr;
        ensure!(
            wrong.starts_with("invalid_argument: `fee` must be an integer"),
            "{wrong}"
        );
        let usage = hostctl.run(words(&[SECRET]))?.stderr;
        ensure!(usage.contains("SETTING=VALUE"), "{usage}");
        ensure!(quote()? == json!([300, 5]));

        let route = "/v1/settings/tariff";
        let post = |body: &str| ask(&address, "POST", route, &[], body.as_bytes());
        for wrong in [r#"{"set": {"fee": 19.99}}"#, r#"{"fee": 1}"#, "{}"] {
            ensure!(post(wrong)?.status == 400, "{wrong}");
        }
        let done = post(r#"{"set": {"fee": 400}, "reset": ["hold"]}"#)?.json()?;
        ensure!(done["changed"] == json!(["fee", "hold"]), "{done}");
        ensure!(quote()? == json!([400, 10]));
        let listed = get(&address, route)?.json()?;
        ensure!(listed == hostctl.json(&words(&[]))?, "{listed}");
        let fee = &listed[0];
        ensure!(
            fee["value"] == 400 && fee["default"] == 250 && fee["set"] == true,
            "{fee}"
        );
        ensure!(get(&address, "/v1/settings/nothing")?.status == 404);

        let log = hostctl.ok(["log", "show", "--plugin", "tariff"])?;
        ensure!(
            log.contains("tariff: fee=300 hold=5 api_key=(not shown)"),
            "{log}"
        );
        let audit = cluster.tails(1_000);
        ensure!(audit.contains("plugin settings tariff: fee=(not shown) hold=(default)"));
        let schema = hostctl.ok(["plugin", "schema", "tariff"])?;
        let changes = log
            .lines()
            .filter(|line| !line.contains("has-key"))
            .collect();
        for shown in [
            table,
            wrong,
            usage,
            listed.to_string(),
            changes,
            audit,
            schema,
        ] {
            ensure!(
                !shown.contains(SECRET) && !shown.contains("default-key"),
                "{shown}"
            );
        }
        Ok(())
    });
}

#[test]
fn a_live_query_follows_its_settings() {
    story_with(&["tariff"], 1, |cluster| {
        runtime()?.block_on(async {
            let client = connect(cluster).await?;
            let mut live = client.live("quote", [""; 0]);
            let mut next =
                async || anyhow::Ok(of_reply(&timeout(WAIT_TIMEOUT, live.next()).await???));
            ensure!(next().await? == json!([250, 10]));
            let both = ["fee", "hold"].map(|name| (name, SettingValue::Json("7".into())));
            client.change_settings("tariff", both).await?;
            ensure!(next().await? == json!([7, 7]));
            client
                .change_settings("tariff", [("fee", SettingValue::Default)])
                .await?;
            ensure!(next().await? == json!([250, 7]));
            let settings = client.settings("tariff").await?;
            ensure!(settings[1].value.as_deref() == Some("7"), "{settings:?}");
            Ok(())
        })
    });
}
