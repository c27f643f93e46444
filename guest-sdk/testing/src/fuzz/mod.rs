//! Searches for a sequence of calls, webhooks, responses and waits after which a plugin is wrong: stateful property-based
//! testing, as `hostctl plugin fuzz` does it.
//!
//! | file | what it does |
//! |---|---|
//! | `step`, `input` | what can happen, and its line in a script |
//! | `run`, `world` | takes steps, judges them, and notes the rows, requests and replies |
//! | `learn`, `dictionary`, `model` | what the author's scripts and source files tell about the inputs |
//! | `generate`, `fill`, `values` | choose a step, and its values |
//! | `callers` | chooses who calls, under the access rules of `app.toml` |
//! | `search` | keeps the sequences that have shown something new, and goes on from them |
//! | `shrink`, `finding` | make a short script of a sequence that fails |

mod callers;
mod dictionary;
mod fill;
mod finding;
mod generate;
mod input;
mod learn;
mod model;
mod monitors;
mod random;
mod run;
mod search;
mod shrink;
mod step;
mod values;
mod world;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use hostd_machine::Called;
use hostd_schema::Schema;
use tracing::subscriber::{NoSubscriber, with_default};

use crate::host::compile;
use crate::{lookup, scripts_in};
use dictionary::Dictionary;
pub use finding::Finding;
use finding::Stage;
use generate::Generator;
use learn::Learner;
use model::Model;
pub use run::Tally;
use run::{Known, Run};
use search::{Search, Stop};

/// A plugin could take the names of its endpoints from its callers.
const SETUP_LINES_MAX: usize = 24;

/// What to fuzz.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// The plugin's directory, with its source files and `tests/scripts`.
    pub directory: PathBuf,
    /// The same seed gives the same runs for the same files.
    pub seed: u64,
    /// An older version that each run begins with and upgrades, as the line `from` names it.
    pub from: Option<String>,
}

/// How far a campaign has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Progress {
    /// Sequences, each from an empty state.
    pub runs: u64,
    /// The steps of all of them. Each timer that fires counts as one.
    pub steps: u64,
    /// Different paths through the plugin and changes of its rows. While they grow, it is worth going on.
    pub behaviours: usize,
}

/// The result of a campaign.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// How far it came.
    pub progress: Progress,
    /// For each command and handler, also those that never ran.
    pub tallies: BTreeMap<String, Tally>,
    /// It ends at the first.
    pub finding: Option<Finding>,
    /// The commands that the rules of `app.toml` allow to nobody but admins.
    pub closed_commands: Vec<String>,
}

/// Fuzzes a plugin until it finds something, or `goes_on` returns false. That is asked before each run.
///
/// # Errors
/// If a component is no plugin, a script cannot be read, or `app.toml` has a mistake.
pub fn fuzz(
    component: &[u8],
    options: &Options,
    goes_on: &mut dyn FnMut(Progress) -> bool,
) -> Result<Report, String> {
    let plugin = compile(component)?;
    let schema = plugin.schema().clone();
    let mut stage = Stage::new(component, &options.directory)?;
    let closed = stage
        .project
        .as_ref()
        .map(|it| it.app.closed_commands(&plugin));
    // The plugin's log is shown only for the script of a finding.
    let (mut report, shrunk) = with_default(NoSubscriber::new(), || {
        let mut search = prepare(&mut stage, &schema, options)?;
        let mut found = None;
        while found.is_none() && goes_on(progress(&search)) {
            match search.run_once() {
                Err(Stop::Found(fault)) => found = Some(fault),
                Err(Stop::Needs(line)) if stage.setup.len() < SETUP_LINES_MAX => {
                    stage.setup.push(line);
                    let Ok(story) = stage.story() else {
                        stage.setup.pop();
                        continue;
                    };
                    let run = Run::new(story, search.run.known.clone());
                    search.run.tallies = std::mem::replace(&mut search.run, run).tallies;
                }
                _ => {}
            }
        }
        let tally = |name: String| {
            let tally = search.run.tallies.get(&name).cloned();
            (name, tally.unwrap_or_default())
        };
        let report = Report {
            progress: progress(&search),
            tallies: entry_points(&schema).map(tally).collect(),
            finding: None,
            closed_commands: closed.unwrap_or_default(),
        };
        Ok::<_, String>((report, found.map(|fault| stage.shrink(search.run, fault))))
    })?;
    report.finding = shrunk
        .map(|(fault, lines)| stage.finding(fault, lines))
        .transpose()?;
    Ok(report)
}

fn progress(search: &Search) -> Progress {
    Progress {
        runs: search.runs,
        steps: search.steps,
        behaviours: search.behaviours(),
    }
}

/// The names of the commands and handlers.
fn entry_points(schema: &Schema) -> impl Iterator<Item = String> {
    let commands = schema.commands.iter().map(|it| it.name.clone());
    commands.chain(Called::handler_labels(schema))
}

/// Learns from the scripts of each version, and gives the stage the setup of all of them.
fn prepare(stage: &mut Stage<'_>, schema: &Schema, options: &Options) -> Result<Search, String> {
    let scripts_of = |directory: &Path| scripts_in(directory.join("tests/scripts")).ok();
    let own = scripts_of(&options.directory).unwrap_or_default();
    let blank = Known {
        dictionary: Rc::new(Dictionary::new(&options.directory, schema)),
        ..Known::default()
    };
    let (mut known, mut last_id) = (blank.clone(), 0);
    let mut learn = |stage: &Stage<'_>, scripts: &[PathBuf]| {
        let mut learner = Learner {
            run: Run::new(stage.story()?, blank.clone()),
            model: Model::default(),
            known: &mut known,
            steps: &mut last_id,
        };
        scripts.iter().try_for_each(|file| learner.script(file))?;
        Ok::<_, String>(Generator::new(learner.finish()))
    };
    let mut generators = vec![learn(stage, &own)?];
    if let Some(old) = &options.from {
        stage.setup.push(format!("from {}", step::argument(old)));
        let scripts = scripts_of(&options.directory.join(old));
        generators.push(learn(stage, &scripts.unwrap_or(own))?);
    }
    for line in generators.iter().flat_map(|it| &it.model.setup) {
        if !stage.setup.contains(line) {
            stage.setup.push(line.clone());
        }
    }
    let mut story = stage.story()?;
    for (callee, _) in schema.calls.iter().filter_map(|it| it.split_once('.')) {
        if story.host.view().catalogue().schema(callee).is_none()
            && lookup::find(callee, &options.directory).is_ok()
        {
            stage.setup.push(format!("install {callee}"));
            story = stage.story()?;
        }
    }
    Ok(Search::new(
        Run::new(story, known),
        generators,
        options.seed,
        last_id,
    ))
}
