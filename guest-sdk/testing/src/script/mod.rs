//! Golden scripts: files with calls and the replies that they must have.

mod breaches;
pub(crate) mod http;
mod invariants;
mod migrate;
pub(crate) mod outbox;
mod paths;
mod settings;
pub(crate) mod story;
mod transcript;
pub(crate) mod words;

use std::error::Error;
use std::io;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};

use hostd_machine::Engine;
use similar::TextDiff;
use tracing::subscriber::NoSubscriber;

use crate::engine::engine;
use crate::host::{Project, compile};
use story::Story;
pub use transcript::Transcript;

/// The output of a line, or why it cannot be run.
pub(crate) type Line<T = String> = Result<T, Box<dyn Error>>;

/// Runs every golden script (`*.script`) in a directory, each on a host of its own. If the project has an `app.toml`,
/// each host begins with what that [declares](crate::Host::of_project).
///
/// A script is a story, named after what happens in it. A line that begins with `>` is a call, as a
/// user would type it. Other lines are for the host:
///
/// - `advance 1h30m`, `advance to 2025-03-30`: time passes, timers fire, schedules run;
/// - `outage 3days`, `outage to 2025-03-30`: the same, but they are all late;
/// - `schedules`: shows when each schedule is due next;
/// - `http PUT /files/7 content-type=text/plain "body"`: sends a [request](crate::Host::http) to a route;
/// - `upgrade ../next`: upgrades to another version, which is found as for `install`;
/// - `from ../old`, as the first line: begins with another version, until `upgrade .` brings the one under test;
/// - `migrate cents accounts='{"id": 1, "balance": 5}'`: [runs a step](crate::Host::try_step) on these rows;
/// - `invariants`: shows the verdicts of the invariants. One that fails after any line is an error, unless this shows it;
/// - `breaches`: shows what the ownership checks have found in this block so far. A breach is an error, unless this shows it;
/// - `caller ada`, `end-user ada email=ada@example.com`: who the next calls come from, and with which claims;
/// - `login 1`: the next calls have the token that a reply has shown as `<login 1>`;
/// - `live seats 1`: shows when this read would run again as a live query;
/// - `settings fee=250 hold=15m`, `settings reset fee`, `settings`: set, reset and list the settings of the plugin;
/// - `failed`: shows the timers, jobs and requests that have failed;
/// - `retry`: makes these timers and jobs due again, for the next `advance`, and retries the requests;
/// - `install ticket`, `install ../other`: adds another [plugin](crate::plugin). A path is relative to the directory that
///   has `tests/scripts`, or else to that of the script;
/// - `calls`: shows the calls between plugins since the last time;
/// - `endpoint payments`: adds an endpoint;
/// - `requests`: shows the requests that would be sent now;
/// - `respond payments 200 "body"`, `fail payments`, `timeout payments`: end the oldest of them, or that with `id=N`;
/// - `restart`: the node stops and starts again;
/// - `events`: shows what was published since the last time.
///
/// The outcomes are after `---`. The format is that of the crate `goldenscript`. Refused calls are
/// shown as `(error)`. If `UPDATE_GOLDENFILES=1` is in the environment, the outcomes in the files
/// are replaced by those of this run, for review.
///
/// ```text
/// # A key is gone once its time has come.
/// > set session data EX 60
/// advance 1m
/// > get session
/// ---
/// OK
/// 1 timer
/// (nil)
/// ```
///
/// # Panics
/// When a script comes out otherwise than written, cannot be read, or there is none.
pub fn run_scripts(component: &[u8], directory: impl AsRef<Path>) {
    let directory = directory.as_ref();
    let scripts = scripts_in(directory)
        .unwrap_or_else(|error| panic!("cannot read {}: {error}", directory.display()));
    assert!(
        !scripts.is_empty(),
        "there are no scripts in {}",
        directory.display()
    );
    let mut failed = Vec::new();
    for script in scripts {
        // A panic is caught, so that the other scripts run too.
        let run = || transcribe(component, &script, transcript::is_blessed())?.check(&script);
        match std::panic::catch_unwind(AssertUnwindSafe(run)) {
            Ok(Ok(())) => {}
            Ok(Err(error)) => failed.push(format!("{}: {error}", script.display())),
            Err(_) => failed.push(format!(
                "{}: it ended with a panic (see above)",
                script.display()
            )),
        }
    }
    assert!(failed.is_empty(), "scripts failed:\n{}", failed.join("\n"));
}

/// Runs one golden script on its own host, and does not change the file. [`run_scripts`] describes
/// the format.
///
/// # Errors
/// When it cannot be read, has no calls, or a line of it cannot be run. If the plugin keeps its memory, the script runs twice:
/// with a new instance for each call, and with instances that last. It is an error if the outcomes differ.
///
/// # Panics
/// When the bytes are no plugin, or the plugin's timers never stop.
pub fn run_script(component: &[u8], script: impl AsRef<Path>) -> io::Result<Transcript> {
    transcribe(component, script.as_ref(), false)
}

/// As [`run_script`]. If `is_blessed`, the caller accepts new outcomes, so it is an error if they hide a failure.
#[doc(hidden)]
pub fn transcribe(component: &[u8], script: &Path, is_blessed: bool) -> io::Result<Transcript> {
    transcribe_in(&story::base_of(script), component, script, is_blessed)
}

/// As [`transcribe`], with the `app.toml` of a plugin's directory, wherever the script is.
#[doc(hidden)]
pub fn transcribe_in(
    directory: &Path,
    component: &[u8],
    script: &Path,
    is_blessed: bool,
) -> io::Result<Transcript> {
    let base = story::base_of(script);
    let project = Project::find(component, directory).map_err(io::Error::other)?;
    let run = |engine| {
        let story = Story::new(engine, component, base.clone(), project.clone());
        run_story(story.map_err(io::Error::other)?, script, is_blessed)
    };
    if !compile(component).is_ok_and(|plugin| plugin.keeps_memory(u32::MAX)) {
        return run(Engine::clone(&engine()));
    }
    let transcript = run(engine().with_new_instances())?;
    // The plugin's log has been shown.
    let lasting = || run(engine().with_lasting_instances());
    let lasting = tracing::subscriber::with_default(NoSubscriber::new(), lasting)?;
    if lasting.now == transcript.now {
        return Ok(transcript);
    }
    let [new, kept] = [transcript.now, lasting.now].map(|text| text.replace("\r\n", "\n"));
    Err(io::Error::other(format!(
        "the outcomes depend on what earlier calls have left in the plugin's memory, which a node drops at any time. Keep \
         that in the state, or let hostd reset the memory after each call: that needs a current SDK (`hostctl plugin sdk`), \
         and no declaration that the plugin keeps its memory\n{}",
        TextDiff::from_lines(&new, &kept)
            .unified_diff()
            .header("with new memory for each call", "with kept memory")
    )))
}

/// Refuses new outcomes that hide a failure, because their reviewer would accept it unseen. A script that passes is left alone.
fn run_story(mut story: Story, script: &Path, is_blessed: bool) -> io::Result<Transcript> {
    let transcript = Transcript::of(&mut story, script)?;
    let is_rewritten = is_blessed && transcript.now != transcript.written;
    match story.hidden_failure(&transcript.now) {
        Some(failure) if is_rewritten => Err(io::Error::other(format!(
            "a timer, job or schedule has failed: {failure}\nCorrect the plugin. If the failure is intended, add the line \
             `failed` after the `advance` or `outage`\n{}",
            transcript.diff(script)
        ))),
        _ => Ok(transcript),
    }
}

/// The golden scripts (`*.script`) in a directory, in order. Notepad saves one as `*.script.txt`, which counts too.
pub fn scripts_in(directory: impl AsRef<Path>) -> io::Result<Vec<PathBuf>> {
    let entries = std::fs::read_dir(directory)?;
    let mut scripts: Vec<PathBuf> = entries
        .filter_map(|entry| Some(entry.ok()?.path()))
        .filter(|path| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let name = Path::new(name.strip_suffix(".txt").unwrap_or(&name));
            name.extension()
                .is_some_and(|extension| extension == "script")
        })
        .collect();
    scripts.sort();
    Ok(scripts)
}
