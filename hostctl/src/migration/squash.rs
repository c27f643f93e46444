//! `hostctl migration squash`: replaces old steps by one.

use std::path::PathBuf;

use hostd_project::steps::Steps;
use serde_json::json;

use crate::args::Global;
use crate::exit::Exit;
use crate::{confirm, output, run_here};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl migration squash cents
  hostctl migration squash 20270104093000_cents --dir ~/shop --yes

The file of STEP then creates the tables as they are after it, with their seed rows. Every cluster must have run the replaced \
steps, and they can no longer be rolled back.")]
pub(crate) struct Squash {
    /// The last step to replace, with or without its number
    step: String,

    /// Directory of the plugin
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,

    /// Delete the replaced files without asking
    #[arg(long)]
    yes: bool,
}

const CONSEQUENCE: &str =
    "Every cluster must have run the replaced steps, and they can no longer be rolled back.";

pub(super) fn run(global: &Global, arguments: &Squash) -> Result<(), Exit> {
    let squashed = Steps::read(&arguments.dir)?.squash(&arguments.step)?;
    let (file, deleted) = (
        squashed.file.display(),
        output::counted(squashed.obsolete.len() as u64, "file"),
    );
    let effect = format!("This rewrites {file}, and deletes {deleted}. {CONSEQUENCE}");
    if !arguments.yes {
        match run_here(async { Ok(confirm::ask(&effect).await?) })? {
            Some(true) => {}
            Some(false) => return Err(Exit::Usage("nothing was changed".into())),
            None => return Err(Exit::Usage(format!("{effect} To go on, add --yes"))),
        }
    }
    squashed.write()?;
    let document = json!({"file": squashed.file, "deleted": squashed.obsolete});
    Ok(output::result(
        global.output,
        &document,
        &format!("rewrote {file}, and deleted {deleted}. {CONSEQUENCE}"),
    )?)
}
