//! YzmaDB's routes to join and to leave a cluster.
//!
//! A node of hostd joins when it is started with `--join`. Two clusters that both have data cannot become one. So
//! `/cluster/join` adds no node: it waits until the given nodes are members, and says whether they are.

use std::time::Duration;

use axum::extract::Request;
use axum::response::Response;
use hostd_protocol::{MemberChange, Request as NodeRequest, Response as NodeResponse};
use hyper::StatusCode;
use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::client::HttpClient;
use super::keys::{YzmaRefused, done};
use crate::Service;
use crate::refused::Refused;
use crate::shown::word;

/// How long to wait for peers that are joining, and the interval between two looks.
const TIMEOUT: Duration = Duration::from_secs(10);
const LOOK: Duration = Duration::from_millis(100);

/// Peers that one request may name.
const PEERS_MAX: usize = 64;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Join {
    /// Addresses, `host:port`.
    peers: Vec<String>,
}

/// `POST /cluster/join`: waits until all peers are members.
pub(super) async fn join<S: Service>(
    client: HttpClient<S>,
    request: Request,
) -> Result<Response, YzmaRefused> {
    let body = client.json_body(request).await?;
    let Join { peers } = serde_json::from_slice(&body).map_err(|error| {
        Refused::invalid(format!(
            "the body must be {{\"Peers\": [\"host:port\", …]}}: {error}"
        ))
    })?;
    if peers.is_empty() || peers.len() > PEERS_MAX {
        return Err(Refused::invalid(format!("name 1 to {PEERS_MAX} peers")).into());
    }
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let NodeResponse::Members(members) = client.ask(NodeRequest::Members).await? else {
            return Err(Refused::misunderstood().into());
        };
        let missing = peers
            .iter()
            .find(|peer| members.iter().all(|member| member.address != **peer));
        let Some(missing) = missing else {
            let members = members.iter().map(|member| &member.address);
            let data = json!({ "Members": members.collect::<Vec<_>>() });
            return Ok(done(&data));
        };
        if Instant::now() + LOOK >= deadline || *client.shared.stop.borrow() {
            let message = format!(
                "{} is not a member of this cluster; start that node with an empty data directory and --join ADDRESS, \
                 where ADDRESS is a member's",
                word(missing.as_bytes())
            );
            return Err(Refused::new(StatusCode::CONFLICT, "not_a_member", message).into());
        }
        sleep(LOOK).await;
    }
}

/// `POST /cluster/leave`: removes this node from its cluster.
pub(super) async fn leave<S: Service>(
    client: HttpClient<S>,
    _: Request,
) -> Result<Response, YzmaRefused> {
    let own = NodeRequest::Status { all: false };
    let own = match client.ask(own).await? {
        NodeResponse::Status(rows) => rows.first().map(|row| row.id),
        _ => None,
    };
    let own = own.ok_or_else(Refused::misunderstood)?;
    let remove = NodeRequest::Member(MemberChange::Remove(own));
    match client.ask(remove).await? {
        NodeResponse::Done => Ok(done(&json!({ "Left": own }))),
        _ => Err(Refused::misunderstood().into()),
    }
}
