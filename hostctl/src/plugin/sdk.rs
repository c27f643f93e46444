//! `hostctl plugin sdk`: gives a plugin or a workspace a copy of the SDK that this program was built with.

use std::path::PathBuf;

use hostd_project::sdk::{self, VERSION};
use serde_json::{Value, json};

use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl plugin sdk
  hostctl plugin sdk ~/votes
  hostctl plugin sdk --no-testing

Replaces the plugin's copy of the SDK by the SDK that is part of this hostctl. Changes in the copy are lost. In a \
workspace it replaces the copy that the plugins share. In Rust it also points the dependencies in Cargo.toml to the \
copy, which has hostd-testing only if a crate depends on that. In TypeScript it sets the version of the \
JavaScript engine in package.json, and replaces a copy of the client in DIR/hostd-client.")]
pub(crate) struct Sdk {
    /// Directory of the plugin, or of a workspace
    #[arg(value_name = "DIR", default_value = ".")]
    directory: PathBuf,

    /// Add hostd-testing, for tests that are written in Rust, and the host's sources that it needs
    #[arg(long)]
    testing: bool,

    /// Remove hostd-testing, unless a test uses it
    #[arg(long, conflicts_with = "testing")]
    no_testing: bool,
}

pub(super) fn run(global: &Global, arguments: Sdk) -> Result<(), Exit> {
    let directory = &arguments.directory;
    let testing = (arguments.testing || arguments.no_testing).then_some(arguments.testing);
    let mut reports = Vec::new();
    for (language, copy) in sdk::copies(directory, arguments.testing)? {
        let before = sdk::version_of(&copy);
        let changed = sdk::update(directory, language, &copy, testing, output::note)?;
        let shown = copy.display();
        match global.output {
            Format::Json => reports.push(json!({
                "path": std::path::absolute(&copy)?.to_string_lossy(),
                "version": VERSION,
                "before": before,
                "changed": changed,
            })),
            Format::Text if changed => {
                let before = before
                    .filter(|before| before != VERSION)
                    .map_or_else(String::new, |before| format!(" (it was {before})"));
                output::line(&format!(
                    "the plugin uses SDK {VERSION} in {shown} now{before}; test it, and commit the changes"
                ))?;
            }
            Format::Text => output::line(&format!("{shown} is up to date: SDK {VERSION}"))?,
        }
    }
    if let Some((report, others)) = reports.split_first_mut() {
        if !others.is_empty() {
            report["others"] = Value::Array(others.to_vec());
        }
        output::json(&*report)?;
    }
    Ok(())
}
