//! `hostctl migration status`: compares the steps that a cluster has run with those of a project.

use std::path::PathBuf;

use hostd_protocol::RejectionCode;
use hostd_protocol::migration::RanStep;
use hostd_schema::show_date;
use hostd_schema::steps::{Standing, Steps};
use serde_json::{Value, json};

use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::plugin::{find, package};
use crate::{connect, output, run_here};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl migration status                 compare the cluster with this project
  hostctl migration status --plugin shop   list what the cluster has run

A step is `ran`, `pending`, `edited` after it ran, or `missing` in the project. INDEX is the log entry with which it took effect. \
Exit codes: 0 the project can be deployed; 4 its steps do not begin with those of the cluster.")]
pub(crate) struct Status {
    /// Directory of the plugin
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,

    /// List the steps of this plugin of the cluster, and read no project
    #[arg(long, value_name = "NAME", conflicts_with = "dir")]
    plugin: Option<String>,
}

/// A line of the table.
struct Line<'a> {
    name: &'a str,
    state: &'static str,
    ran: Option<&'a RanStep>,
    /// `None` if the project does not show it.
    is_reversible: Option<bool>,
}

pub(super) fn run(global: &Global, status: &Status) -> Result<(), Exit> {
    let built = status
        .plugin
        .is_none()
        .then(|| package::compiled(&status.dir))
        .transpose()?;
    let own = built.as_ref().map(|it| &it.description().name);
    let name = own
        .or(status.plugin.as_ref())
        .expect("one of them is given");
    let ran = run_here(connect::with(global, async |client| {
        if own.is_none() {
            find(client, name).await?;
        }
        Ok(client.migration_steps(name).await?)
    }))?;
    let steps = built.as_ref().map(|it| it.steps());
    let lines = lines(&ran, steps);
    match global.output {
        Format::Json => output::json(&lines.iter().map(Line::json).collect::<Value>())?,
        Format::Text if lines.is_empty() => output::line(&format!(
            "{name} has no steps; `hostctl migration new initial` writes the first"
        ))?,
        Format::Text => output::table(
            &["STEP", "STATE", "TIME", ">INDEX", "ROLLBACK"],
            lines.iter().map(Line::cells).collect(),
        )?,
    }
    let names: Vec<_> = ran.iter().map(|it| &*it.name).collect();
    let message = match steps.map(|it| it.standing(&names)) {
        Some(Standing::Diverged { step, problem, advice }) if !ran.is_empty() => format!("the step {step} {problem}; {advice}"),
        Some(Standing::Ahead(_)) => "the cluster has run steps that the project lacks; use a commit that has them, or take them back with `hostctl rollback`".into(),
        _ => return Ok(()),
    };
    Err(Exit::rejected(
        RejectionCode::Rejected("incompatible_schema".into()),
        message,
    ))
}

/// The cluster's steps, and then those that only the project has.
fn lines<'a>(ran: &'a [RanStep], steps: Option<&'a Steps>) -> Vec<Line<'a>> {
    let own: Vec<_> = steps
        .iter()
        .flat_map(|it| it.names())
        .map(|it| it.0)
        .collect();
    let edited: Vec<_> = steps.iter().flat_map(|it| it.edited(ran)).collect();
    let pending = own
        .iter()
        .filter(|name| ran.iter().all(|it| it.name != **name));
    let all = (ran.iter().map(|it| (&*it.name, Some(it)))).chain(pending.map(|it| (*it, None)));
    let line = |(name, ran): (&'a str, Option<&'a RanStep>)| Line {
        name,
        ran,
        state: match ran {
            None => "pending",
            Some(_) if edited.contains(&name) => "edited",
            Some(_) if steps.is_some() && !own.contains(&name) => "missing",
            Some(_) => "ran",
        },
        is_reversible: steps.filter(|_| own.contains(&name)).map(|steps| {
            let step = steps.all().iter().find(|it| it.name == name);
            step.is_some_and(|it| steps.why_final(it).is_none())
        }),
    };
    all.map(line).collect()
}

impl Line<'_> {
    fn json(&self) -> Value {
        let (time, index) = self.ran.map(|it| (show_date(it.time), it.index)).unzip();
        json!({"name": self.name, "state": self.state, "time": time, "index": index, "reversible": self.is_reversible})
    }

    fn cells(&self) -> Vec<String> {
        let cells = [
            Some(self.name.to_owned()),
            Some(self.state.to_owned()),
            self.ran.map(|it| output::date(it.time)),
            self.ran.map(|it| it.index.to_string()),
            self.is_reversible
                .map(|it| if it { "yes" } else { "no" }.to_owned()),
        ];
        cells.map(|it| it.unwrap_or_else(|| "-".into())).into()
    }
}
