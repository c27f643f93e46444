//! Routes and schedules in the schema, of a plugin that has its own types with the SDK's names.

use hostd_sdk::bindings::Guest;
use hostd_sdk::prelude::*;
use serde_json::json;

#[allow(
    clippy::wildcard_imports,
    reason = "the prelude must not make these names ambiguous"
)]
use own::*;

mod own {
    #[derive(hostd_sdk::Record)]
    pub(super) struct HttpResponse {
        pub(super) zone: Zone,
    }

    #[derive(hostd_sdk::Record)]
    pub(super) struct Zone(pub(super) u8);
}

struct Site;

#[plugin(name = "site")]
impl Site {
    /// Replies the plugin's own type.
    #[write(
        cron = "0 9 * * *",
        zone = "\"\\",
        missed = "latest",
        schema = r#"{"secret_reply": true}"#
    )]
    fn first() -> HttpResponse {
        HttpResponse { zone: Zone(1) }
    }

    /// Replies the SDK's type.
    #[write(route = "POST /{teamId}", headers = ["X-Event"], signature = "stripe", secret_file = "pay")]
    fn second(team_id: u8, x_event: &str) -> hostd_sdk::HttpResponse {
        hostd_sdk::HttpResponse::text(format!("{team_id} {x_event}"))
    }
}

#[test]
fn the_schema_has_triggers_and_the_sdks_response_keeps_its_name() {
    let schema: serde_json::Value = serde_json::from_str(&<Site as Guest>::schema()).unwrap();
    let [first, second] = [0, 1].map(|index| &schema["commands"][index]);
    assert_eq!(
        first["schedule"],
        json!({"cron": "0 9 * * *", "zone": "\"\\", "missed": "latest"})
    );
    let signature = json!({"style": "stripe", "secret": "pay"});
    assert_eq!(
        second["route"],
        json!({"method": "POST", "path": "/{teamId}", "headers": ["x-event"], "signature": signature})
    );
    assert_eq!(first["reply"], json!({"ref": "HttpResponse2"}));
    assert_eq!(second["reply"], json!({"ref": "HttpResponse"}));
}

#[test]
fn a_header_replaces_the_default() {
    let page = hostd_sdk::HttpResponse::text("<p>").with_header("Content-Type", "text/html");
    assert_eq!(page.headers, [("Content-Type".into(), "text/html".into())]);
}
