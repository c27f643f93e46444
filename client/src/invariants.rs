//! Audits: one node checks the invariants of a plugin in a read snapshot.

use std::time::Duration;

use hostd_protocol::invariants::AuditStep;
pub use hostd_protocol::invariants::{Checked, Failure, Verdict};
use hostd_protocol::{CallError, FailureCode, Request, Response};
use hostd_schema::Schema;

use crate::client::Client;
use crate::failure;
use crate::full_scan::{receive, send};
use crate::read::{Contents, Open, ReadSnapshot};

/// The shortest deadline of a step. Only fuel limits one run of an invariant, and a dead node ends the connection sooner.
const STEP_TIMEOUT: Duration = Duration::from_mins(5);

/// What an audit has found.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AuditReport {
    /// Log index of the last entry in the checked state.
    pub revision: u64,
    /// One for each invariant. It is empty if the plugin has none.
    pub checked: Vec<Checked>,
    /// How many runs all of them need, if the node knows the sizes of the tables.
    pub runs_planned: Option<u64>,
}

impl Client {
    /// Checks all invariants of a plugin, or one, in a state with every write that was acknowledged before. Needs the rule
    /// `admin`.
    ///
    /// It takes as long as it needs, and ends when the future is dropped. `progress` gets unfinished reports, in which an
    /// invariant without failures may still be broken.
    pub async fn audit(
        &self,
        plugin: &str,
        invariant: Option<&str>,
        mut progress: impl FnMut(&AuditReport),
    ) -> Result<AuditReport, CallError> {
        let opened = self.read_snapshot(Open {
            at: None,
            secrets: false,
            purpose: format!("plugin audit {plugin}"),
        });
        let (snapshot, contents) = opened.await?.map_err(|_| failure::unexpected())?;
        let request = Request::Audit(Box::new(AuditStep {
            snapshot: snapshot.number,
            plugin: plugin.to_owned(),
            invariant: invariant.map(str::to_owned),
        }));
        let within = self.inner.timeout.max(STEP_TIMEOUT);
        let report = async {
            loop {
                let Response::Audit { checked, is_done } =
                    step(&snapshot, &request, within).await?
                else {
                    return Err(failure::unexpected());
                };
                let report = AuditReport {
                    revision: contents.until.previous().index,
                    runs_planned: runs_planned(&contents, plugin, &checked),
                    checked,
                };
                if is_done {
                    return Ok(report);
                }
                progress(&report);
            }
        }
        .await;
        snapshot.close().await;
        report
    }
}

async fn step(
    snapshot: &ReadSnapshot,
    request: &Request,
    within: Duration,
) -> Result<Response, CallError> {
    let route = &snapshot.route;
    let answer = async { receive(route, &mut send(route, request)?, within).await }.await;
    match answer {
        // A node that stops ends the stream before the connection.
        Err(error) if error.code() == "timeout" => {
            let node = route.node.address();
            let message = format!(
                "the audit has no result, because contact with {node} was lost before its end; run it again"
            );
            Err(crate::Failure::new(FailureCode::Unreachable, message).into())
        }
        answer => answer,
    }
}

fn runs_planned(contents: &Contents, plugin: &str, checked: &[Checked]) -> Option<u64> {
    let plugin = contents.plugins.iter().find(|it| it.name == plugin)?;
    let schema: Schema = serde_json::from_str(&plugin.schema).ok()?;
    let runs = |checked: &Checked| -> Option<u64> {
        let Some(table) = &checked.table else {
            return Some(plugin.databases.len() as u64);
        };
        let at = schema.tables.iter().position(|it| it.name == *table)?;
        plugin
            .databases
            .iter()
            .map(|tables| tables.get(at)?.rows)
            .sum()
    };
    checked.iter().map(runs).sum()
}
