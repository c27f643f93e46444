//! `hostctl plugin remove`: removes a plugin, with or without its state, unless that breaks something without consent.

use std::path::Path;

use hostd_client::Client;
use hostd_protocol::outbox::{OutboxQuery, REQUESTS_MAX};
use hostd_protocol::{CallError, Consistency, PluginChange, PluginInfo, RejectionCode};
use hostd_schema::{Finding, Report, Severity};
use serde_json::json;

use super::calls::schemas_of;
use super::compatibility;
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output::{self, counted};

/// Pages of an endpoint's pending requests, and of its failed ones, in which those of the plugin are counted.
const PAGES_MAX: usize = 10;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --purge the cluster keeps the state. `hostctl plugin rollback NAME` starts the version again that ran last, and \
`hostctl plugin install` another one, which is checked as in an upgrade. Timers that were due in between run then. A node's \
--plugin installs it again only after --purge.

If other plugins call it, or it has requests in the outbox, hostctl says what would break and ends with 4, unless you \
add --allow-breaking.")]
pub(crate) struct Remove {
    /// Name of the plugin
    name: String,
    /// Delete its state and its kept versions too; this cannot be undone
    #[arg(long)]
    purge: bool,
    /// Go on although other plugins call it, or it has requests in the outbox
    #[arg(long)]
    allow_breaking: bool,
}

pub(super) async fn run(global: &Global, client: &Client, remove: Remove) -> Result<(), Exit> {
    let name = &remove.name;
    let (plugins, _) = client.plugins().await?;
    let is_known = plugins.iter().any(|plugin| plugin.name == *name);
    let stem = Path::new(name).file_stem().unwrap_or_default();
    if let Some(meant) = plugins
        .iter()
        .find(|it| !is_known && stem.eq_ignore_ascii_case(&it.name))
    {
        return Err(Exit::not_found(format!(
            "no plugin is named '{name}'; did you mean {}?",
            meant.name
        )));
    }
    let report = if is_known {
        check(client, &plugins, name).await?
    } else {
        Report::default()
    };
    let page = compatibility::page(&report, false);
    if report.has(Severity::Breaks) && !remove.allow_breaking {
        // The refusal decides the exit code, even if nobody reads the output.
        let _ = match global.output {
            Format::Text => page.print(),
            Format::Json => output::json(
                &json!({ "result": "refused", "plugin": name, "findings": report.findings }),
            ),
        };
        let message = format!(
            "removing {name} is a breaking change, so nothing was changed; if you are ready for it, repeat the command \
             with --allow-breaking"
        );
        let code = RejectionCode::Rejected("breaking_changes".into());
        return Err(Exit::rejected(code, message));
    }
    let change = PluginChange::Remove {
        plugin: name.clone(),
        purge: remove.purge,
    };
    client.change_plugins(change).await?;
    page.note();
    if !is_known {
        // Not an error: a removal may be repeated.
        output::note(&format!("no plugin is named '{name}'; nothing to do"));
    } else if remove.purge {
        output::note(&format!(
            "note: a node that has {name} in --plugin installs it again at its next start, without data"
        ));
    } else {
        plugins
            .iter()
            .filter(|it| it.name == *name)
            .for_each(|it| output::note(&format!("note: {}", kept(it))));
    }
    Ok(output::result(global.output, &"OK", "OK")?)
}

/// Says that a plugin is removed, and how to start it without its file.
pub(super) fn kept(plugin: &PluginInfo) -> String {
    let name = &plugin.name;
    let way_back = plugin.versions.last().map_or_else(
        || "`hostctl plugin install FILE` starts it again".to_owned(),
        |last| {
            format!(
                "`hostctl plugin rollback {name}` starts {} again",
                last.version
            )
        },
    );
    format!("{name} is removed, and its data are kept; {way_back}")
}

/// What the removal means for other plugins and for the outbox.
async fn check(client: &Client, plugins: &[PluginInfo], name: &str) -> Result<Report, CallError> {
    let schemas = schemas_of(client, plugins, Consistency::Linearizable).await?;
    let mut report = Report::of_removal(&Vec::from_iter(&schemas), name);
    check_outbox(client, name, &mut report).await?;
    Ok(report)
}

/// Adds to a report the requests that a removal would leave without their handlers.
pub(crate) async fn check_outbox(
    client: &Client,
    name: &str,
    report: &mut Report,
) -> Result<(), CallError> {
    for status in client.endpoints().await? {
        let endpoint = &status.endpoint.name;
        if status.pending + status.failed == 0 {
            continue;
        }
        let requests = match count_requests(client, endpoint, name).await? {
            (count, true) if count > 0 => counted(count, "request"),
            (count, false) if count > 0 => format!("at least {}", counted(count, "request")),
            (_, false) if status.endpoint.plugins.contains(name) => "any requests".to_owned(),
            _ => continue,
        };
        report.findings.push(Finding {
            severity: Severity::Breaks,
            place: format!("{requests} to {endpoint}"),
            change: "no handler runs; pending requests are still sent, and those with a handler are then kept as failed".into(),
            advice: format!("let them end first, or drop them; `hostctl outbox list {endpoint}` shows them"),
            callers: Vec::new(),
        });
    }
    Ok(())
}

/// The number of a plugin's requests to an endpoint, and whether all were counted.
async fn count_requests(
    client: &Client,
    endpoint: &str,
    plugin: &str,
) -> Result<(u64, bool), CallError> {
    let (mut count, mut is_complete) = (0, true);
    for failed in [false, true] {
        let mut next = Some(0);
        for _ in 0..PAGES_MAX {
            let Some(from) = next else { break };
            let query = OutboxQuery {
                endpoint: endpoint.to_owned(),
                failed,
                from,
                count: REQUESTS_MAX as u32,
            };
            let page = client.outbox_requests(query).await?;
            let requests = page.requests.iter();
            count += requests.filter(|request| request.plugin == plugin).count() as u64;
            next = page.next;
        }
        is_complete &= next.is_none();
    }
    Ok((count, is_complete))
}
