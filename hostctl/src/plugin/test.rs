//! `hostctl plugin test`: runs golden scripts against a plugin, in this process and by the code that a node runs.

use std::io;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};

use hostd_plugin_build::Language;
use hostd_testing::{scripts_in, transcribe_in};
use serde_json::{Value, json};

use super::{fuzz, package};
use crate::args::{Format, Global};
use crate::exit::Exit;
use crate::output::{self, Page};

/// Where a plugin has its scripts.
const SCRIPTS: &str = "tests/scripts";

/// How a script's file is called.
const EXTENSION: &str = "script";

/// Levels of directories that are searched for plugins to suggest. The search may begin in a home directory.
const SEARCH_DEPTH: usize = 3;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  hostctl plugin test
  hostctl plugin test ~/votes
  hostctl plugin test . votes_are_counted        only this script
  hostctl plugin test --bless                    accept the present replies
  hostctl plugin test . --component votes.wasm   a file that is built already

A script is a file tests/scripts/NAME.script. It has calls after `>`, `advance 1h`, `restart` and `events`, \
and after `---` the expected replies. `install ticket` adds another plugin, and `calls` shows the calls of it. \
`endpoint NAME` adds an endpoint, `requests` shows what is sent to it, and `respond NAME 200`, `fail NAME` and \
`timeout NAME` end a request.

The plugin's invariants are checked after each line. If it has any and no script is named, a short run of \
`hostctl plugin fuzz` follows, always with the same seed.

Exit codes: 0 all replies are as expected; 1 some are not, or an invariant fails; 4 the fuzzer has found something.

The JSON is {\"ok\": …, \"scripts\": [{\"name\", \"ok\", \"blessed\", \"error\", \"diff\"}]}, with \"fuzz\" if that has run.")]
pub(crate) struct Test {
    /// Directory of the plugin
    #[arg(value_name = "DIR", default_value = ".")]
    directory: PathBuf,

    /// Scripts to run, by name or file [default: all in tests/scripts]
    #[arg(value_name = "SCRIPT")]
    scripts: Vec<PathBuf>,

    /// Test this component instead of building the plugin
    #[arg(long, value_name = "FILE")]
    component: Option<PathBuf>,

    /// Write the present replies into the scripts that differ, for you to review
    #[arg(long)]
    bless: bool,

    /// Leave out the short run of the fuzzer
    #[arg(long)]
    no_fuzz: bool,
}

pub(super) fn run(global: &Global, arguments: Test) -> Result<(), Exit> {
    let scripts = chosen(&arguments)?;
    let plugin = package::for_tests(global, &arguments.directory, arguments.component.as_deref())?;
    let mut tested = Vec::new();
    for script in scripts {
        let outcome = run_one(&plugin.component, &script, &arguments)?;
        let one = Tested { script, outcome };
        if global.output == Format::Text {
            one.print()?;
        }
        tested.push(one);
    }
    let failed = tested.iter().filter(|one| one.has_failed()).count();
    let is_wanted = !arguments.no_fuzz && arguments.scripts.is_empty();
    let has_checks = !plugin.plugin.invariants().is_empty()
        || !hostd_machine::ownership_of(&plugin.plugin).is_empty();
    let fuzzes = is_wanted && failed == 0 && has_checks;
    let searched = fuzzes
        .then(|| fuzz::short(&plugin, &arguments.directory))
        .transpose()?;
    let has_finding = searched
        .as_ref()
        .is_some_and(|it| it.report.finding.is_some());
    let mut document = json!({
        "ok": failed == 0 && !has_finding,
        "scripts": tested.iter().map(Tested::to_json).collect::<Vec<_>>(),
    });
    let mut page = Page::default();
    if let Some(searched) = &searched {
        document["fuzz"] = searched.to_json(&[]);
        page.line(if has_finding {
            "FAILED   a short run of the fuzzer"
        } else {
            "fuzzed   a short run has found nothing"
        });
        searched.add_findings(&mut page);
    }
    let (passed, all_failed) = (tested.len() - failed, failed + usize::from(has_finding));
    page.line(&format!("{passed} passed, {all_failed} failed"));
    match global.output {
        Format::Json => output::json(&document)?,
        Format::Text => page.print()?,
    }
    if has_finding {
        let (directory, seed) = (arguments.directory.display(), fuzz::SHORT_SEED);
        return Err(Exit::Broken(format!(
            "`hostctl plugin fuzz {directory} --seed {seed} --steps {}` saves each finding as a script",
            fuzz::SHORT_STEPS
        )));
    }
    if failed == 0 {
        return Ok(());
    }
    let is_broken = |one: &&Tested| matches!(one.outcome, Outcome::Broken(_));
    let violates = |one: &&Tested| matches!(&one.outcome, Outcome::Broken(why) if why.contains(": invariant "));
    let violating = tested.iter().filter(violates).count();
    let breaches = |one: &&Tested| matches!(&one.outcome, Outcome::Broken(why) if why.contains("the line `breaches`"));
    let breaching = tested.iter().filter(breaches).count();
    let (count, why) = match tested.iter().filter(is_broken).count() {
        0 => (
            failed,
            "have other replies than expected; if the new ones are right, accept them with --bless",
        ),
        _ if breaching > 0 => (
            breaching,
            "break an ownership check; correct the command or the check. If the call is intended, show it with the line `breaches`",
        ),
        _ if violating > 0 && arguments.no_fuzz => (
            violating,
            "do not keep an invariant; correct the plugin. If the failure is intended, show it with the line `invariants`",
        ),
        _ if violating > 0 => (
            violating,
            "do not keep an invariant; correct the plugin. If the failure is intended, show it with the line `invariants`, and add --no-fuzz",
        ),
        broken => (broken, "cannot be run; correct them as their errors say"),
    };
    Err(Exit::Failed(format!(
        "{count} of {} scripts {why}",
        tested.len()
    )))
}

/// The files of the scripts to run.
fn chosen(arguments: &Test) -> Result<Vec<PathBuf>, Exit> {
    let directory = match arguments.directory.to_str() {
        // Shown without `./`.
        Some(".") => PathBuf::from(SCRIPTS),
        _ => arguments.directory.join(SCRIPTS),
    };
    let shown = directory.display();
    let all = scripts_in(&directory).map_err(|error| {
        let plugins = plugins_below(&arguments.directory, SEARCH_DEPTH);
        if !plugins.is_empty() {
            return Exit::Usage(format!(
                "cannot read {shown}: {error}; name one of these plugins: {}",
                plugins.join(", ")
            ));
        }
        Exit::Usage(format!(
            "cannot read {shown}: {error}; name the directory of a plugin that has golden scripts in {SCRIPTS}"
        ))
    })?;
    if all.is_empty() {
        return Err(Exit::Usage(format!(
            "{shown} has no scripts (*.{EXTENSION})"
        )));
    }
    if arguments.scripts.is_empty() {
        return Ok(all);
    }
    let find = |wanted: &PathBuf| {
        let named = directory.join(wanted).with_extension(EXTENSION);
        let listed = all.iter().find(|file| Path::new(&name(file)) == wanted);
        let found = [wanted, listed.unwrap_or(&named)]
            .into_iter()
            .find(|file| file.is_file())
            .cloned();
        found.ok_or_else(|| {
            let names: Vec<_> = all.iter().map(|file| name(file)).collect();
            Exit::Usage(format!(
                "there is no script {}; there are: {}",
                wanted.display(),
                names.join(", ")
            ))
        })
    };
    arguments.scripts.iter().map(find).collect()
}

/// The directories of plugins with scripts, such as those of a workspace.
fn plugins_below(directory: &Path, depth: usize) -> Vec<String> {
    let mut found = Vec::new();
    for entry in directory.read_dir().into_iter().flatten().flatten() {
        let (path, name) = (entry.path(), entry.file_name());
        let name = name.to_string_lossy();
        if name.starts_with('.') || ["target", "node_modules"].contains(&&*name) {
            continue;
        }
        if path.join(SCRIPTS).is_dir() && Language::of(&path).is_ok() {
            found.push(
                path.strip_prefix(".")
                    .unwrap_or(&path)
                    .display()
                    .to_string(),
            );
        } else if depth > 1 {
            found.extend(plugins_below(&path, depth - 1));
        }
    }
    found.sort();
    found
}

fn name(script: &Path) -> String {
    let stem = script.file_stem().unwrap_or_default().to_string_lossy();
    // Notepad saves `NAME.script.txt`.
    stem.strip_suffix(".script").unwrap_or(&stem).to_owned()
}

/// A script and its result.
struct Tested {
    script: PathBuf,
    outcome: Outcome,
}

enum Outcome {
    Passed,
    /// Its replies were accepted.
    Blessed,
    /// Its replies differ; how.
    Different(String),
    /// It could not run to its end; why.
    Broken(String),
}

fn run_one(component: &[u8], script: &Path, arguments: &Test) -> Result<Outcome, Exit> {
    let run = || transcribe_in(&arguments.directory, component, script, arguments.bless);
    let transcript = match std::panic::catch_unwind(AssertUnwindSafe(run)) {
        Ok(Ok(transcript)) => transcript,
        Ok(Err(error)) => return Ok(Outcome::Broken(error.to_string())),
        // The panic's message is on standard error.
        Err(_) => return Ok(Outcome::Broken("it ended with a panic; see above".into())),
    };
    if transcript.now == transcript.written {
        return Ok(Outcome::Passed);
    }
    for (code, limit) in [
        ("fuel_exhausted", "fuel_per_command"),
        ("memory_exceeded", "memory_bytes_max"),
    ] {
        if transcript.now.matches(code).count() > transcript.written.matches(code).count() {
            output::warn(&format!(
                "{} meets {code}; if the log shows no endless loop, the plugin can declare a higher {limit} in its `limits`",
                name(script)
            ));
        }
    }
    if arguments.bless {
        std::fs::write(script, transcript.now)?;
        return Ok(Outcome::Blessed);
    }
    Ok(Outcome::Different(transcript.diff(script)))
}

impl Tested {
    fn has_failed(&self) -> bool {
        matches!(self.outcome, Outcome::Different(_) | Outcome::Broken(_))
    }

    fn print(&self) -> io::Result<()> {
        let mut page = Page::default();
        let name = name(&self.script);
        match &self.outcome {
            Outcome::Passed => page.line(&format!("passed   {name}")),
            Outcome::Blessed => page.line(&format!("blessed  {name}")),
            Outcome::Different(why) | Outcome::Broken(why) => {
                page.line(&format!("FAILED   {name}"));
                page.lines(why);
            }
        }
        page.print()
    }

    fn to_json(&self) -> Value {
        let (diff, error) = match &self.outcome {
            Outcome::Different(diff) => (Some(diff), None),
            Outcome::Broken(error) => (None, Some(error)),
            Outcome::Passed | Outcome::Blessed => (None, None),
        };
        json!({
            "name": name(&self.script),
            "ok": !self.has_failed(),
            "blessed": matches!(self.outcome, Outcome::Blessed),
            "diff": diff,
            "error": error,
        })
    }
}
