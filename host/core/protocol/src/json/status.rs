//! The JSON of `hostctl status` and `GET /v1/status`.

use serde::Serialize;

use crate::status::{ClusterStatus, MemberStatus};

#[derive(Serialize)]
struct Row<'a> {
    #[serde(flatten)]
    member: &'a MemberStatus,
    #[serde(skip_serializing_if = "Option::is_none")]
    dates_ahead_ms: Option<i64>,
}

/// A `Value` sorts its members, so ordinary rows do not become one.
#[derive(Serialize)]
#[serde(untagged)]
enum Shown<'a> {
    Ordinary(Row<'a>),
    Degraded(serde_json::Value),
}

/// An object for each member, with its [degraded](MemberStatus::degraded) health.
pub fn of_status(status: &ClusterStatus) -> Vec<impl Serialize> {
    let shown = |member| {
        let row = Row {
            member,
            dates_ahead_ms: status.dates_ahead_ms,
        };
        let Some(health) = member.degraded() else {
            return Shown::Ordinary(row);
        };
        let mut row = serde_json::json!(row);
        row["health"] = health.into();
        Shown::Degraded(row)
    };
    status.members.iter().map(shown).collect()
}
