//! `hostctl migration adopt`: moves a project from conversions to steps.

use std::path::PathBuf;

use hostd_project::steps::{Steps, remove_conversions};
use serde_json::json;

use super::new::{self, INITIAL, New};
use crate::args::Global;
use crate::exit::Exit;
use crate::output;

/// The name of the step, in a project that has others already.
const STEP: &str = "adopt";

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl migration adopt
  hostctl migration adopt --dir ~/shop

Removes the conversions of an SDK before 0.8 from the sources, and keeps each changed file as FILE.orig. Then it builds the plugin, \
and records its tables and collections in a step. The schema version stays, so a cluster that has not run the last conversion \
refuses the new build: deploy the old build there first.")]
pub(crate) struct Adopt {
    /// Directory of the plugin
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,
}

pub(super) fn run(global: &Global, Adopt { dir }: &Adopt) -> Result<(), Exit> {
    let steps = Steps::read(dir)?.steps;
    let edited = remove_conversions(dir)?;
    for edit in &edited {
        let lines: Vec<_> = edit.lines.iter().map(ToString::to_string).collect();
        output::note(&format!(
            "removed the conversions from {} (at line {}); {} has the old text",
            edit.file.display(),
            lines.join(", "),
            edit.original.display()
        ));
    }
    let name = if steps.is_empty() { INITIAL } else { STEP };
    let mut written = new::Written::default();
    if steps.iter().all(|it| it.short_name() != name) {
        written = new::write(global, &New::named(name, dir)).inspect_err(|_| {
            output::note("Remove any import that only the conversions have used, and run `hostctl migration adopt` again.");
        })?;
    }
    written.lines.push(
        "The project uses steps. A cluster that has not run its last conversion needs the old build first.".into(),
    );
    let files: Vec<_> = edited.iter().map(|it| &it.file).collect();
    let document = json!({"edited": files, "steps": written.documents});
    written.print(global.output, &document)
}
