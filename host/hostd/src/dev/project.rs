//! Deploys the environment `dev` of the project's `app.toml` to the node, with the same plan as `hostctl deploy`.
//!
//! It declares each plugin in the version that runs, so the plan activates none.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use hostd_app::{App, AppFile, FILE, endpoint};
use hostd_machine::View;
use hostd_pki::ADMIN;
use hostd_protocol::deploy::{
    Action, Application, Change, Confirmation, DeclaredPlugin, DeployRequest, Shown,
};
use hostd_protocol::outbox::OutboxChange;
use hostd_protocol::text::one_line;
use hostd_protocol::{Command, Response, hex};
use tokio::time::Instant;

use super::print::say;
use super::source::Source;
use crate::config::ConfigError;
use crate::node::Node;

/// The file in the data directory from which the secrets of users are derived, so that they stay the same in later runs.
const SEED: &str = "dev-seed";

const DEPLOY_TIMEOUT: Duration = Duration::from_secs(30);

/// The project's file.
pub(super) struct Project {
    /// The last version without a mistake.
    file: AppFile,
    /// The contents at the last look.
    seen: Option<Vec<u8>>,
    /// The plugins at the last attempt to apply the file; `None` if it has changed since.
    plugins: Option<Versions>,
    /// The warnings and remarks of that attempt, which the next one does not repeat.
    notes: Vec<String>,
}

/// The digest of each plugin, and whether it is being migrated.
type Versions = Vec<(Option<String>, bool)>;

/// Why the file cannot be applied.
type Problem = Box<dyn std::error::Error + Send + Sync>;

impl Project {
    /// The project of the first directory among the values of `--plugin`. Without any, that of the working directory.
    pub(super) fn find(named: &[PathBuf]) -> Result<Option<Self>, ConfigError> {
        let found = match named.iter().find(|path| path.is_dir()) {
            Some(directory) => AppFile::find(directory, None),
            None if named.is_empty() => AppFile::find(Path::new("."), None),
            None => Ok(None),
        };
        let found = found.map_err(|error| ConfigError::flag("hostd dev", error.to_string()))?;
        if found.is_none() && named.is_empty() {
            let advice = format!(
                "there is no {FILE} with plugins in this directory; name a plugin, as in --plugin ."
            );
            return Err(ConfigError::flag("--plugin", advice));
        }
        Ok(found.map(|file| Self {
            file,
            seen: None,
            plugins: None,
            notes: Vec::new(),
        }))
    }

    pub(super) fn has_site(&self) -> bool {
        self.file.dev().site.is_some()
    }

    /// The declared plugins.
    pub(super) fn sources(&self) -> Result<Vec<Source>, ConfigError> {
        let source = |plugin: &hostd_app::Plugin| {
            let source = match &plugin.path {
                Some(path) => Source::new(path),
                None => Source::shipped(Path::new(&plugin.name)),
            };
            source.map_err(|error| {
                let text = error.to_string();
                let why = text.trim_start_matches("--plugin ");
                ConfigError::flag("hostd dev", format!("{}: {why}", plugin.place))
            })
        };
        self.file.dev().plugins.iter().map(source).collect()
    }

    /// Reads the file again if it has changed, and returns whether it declares other plugins.
    pub(super) async fn reload(&mut self) -> bool {
        let path = self.file.path().to_owned();
        let read = || hostd_files::read(&path, hostd_files::TEXT_BYTES_MAX).ok();
        if read() == self.seen {
            return false;
        }
        tokio::time::sleep(super::SETTLE).await;
        self.seen = read();
        let parsed = self.seen.as_ref().map(|it| AppFile::parse(&path, it));
        let problem = match parsed {
            Some(Ok(file)) if file == self.file => return false,
            Some(Ok(file)) => {
                super::print::changed(&path);
                let plugins = |file: &AppFile| -> Vec<_> {
                    let all = file.dev().plugins.iter();
                    all.map(|it| (it.name.clone(), it.path.clone())).collect()
                };
                let has_others = plugins(&file) != plugins(&self.file);
                (self.file, self.plugins) = (file, None);
                return has_others;
            }
            Some(Err(error)) => error.to_string(),
            None => format!("{} cannot be read", path.display()),
        };
        say(&format!("the previous {FILE} stays in force: {problem}"));
        false
    }

    /// Applies the file if it or a running plugin has changed. Its mistakes are printed, for the author to correct.
    pub(super) async fn apply(&mut self, node: &Node, data: &Path) -> io::Result<()> {
        let view = node.replica.views().latest();
        let plugins = Some(versions(&view));
        if self.plugins == plugins {
            return Ok(());
        }
        self.plugins = plugins;
        // A deploy of the version that runs would cancel the migration.
        if self.plugins.iter().flatten().any(|it| it.1) {
            say(&format!("{FILE} is applied when the migration has ended"));
            return Ok(());
        }
        let app = self.file.dev();
        let running: Vec<_> = view.catalogue().plugins().map(|it| it.0).collect();
        let mut warnings = [app.unknown_names(&running), app.warnings()].concat();
        let advice = "no plugin of this name runs; does it build, and does it have this name?";
        let declared = app.plugins.iter();
        let missing = declared.filter(|it| view.catalogue().plugin(&it.name).is_none());
        warnings.extend(missing.map(|it| it.place.error(advice)));
        let mut notes: Vec<_> = warnings.iter().map(|it| format!("warning: {it}")).collect();
        let deployed = deploy(node, &view, app, &seed(data)?).await;
        notes.extend(deployed.iter().flatten().cloned());
        for note in notes.iter().filter(|it| !self.notes.contains(it)) {
            say(note);
        }
        self.notes = notes;
        if let Err(problem) = deployed {
            say(&one_line(&format!(
                "warning: cannot apply {FILE}: {problem}"
            )));
        }
        Ok(())
    }
}

fn versions(view: &View) -> Versions {
    let plugins = view.plugins().list().into_iter();
    plugins
        .map(|it| (it.digest, it.migration.is_some()))
        .collect()
}

/// Returns remarks for the author.
async fn deploy(node: &Node, view: &View, app: &App, seed: &[u8]) -> Result<Vec<String>, Problem> {
    let (mut application, mut remarks) = (app.application(endpoint::read_pem)?, Vec::new());
    for plugin in &app.plugins {
        if let Some(running) = view.catalogue().plugin(&plugin.name) {
            // The front end's own dev server has the pages.
            let site = app.site.as_ref().filter(|it| it.plugin == plugin.name);
            application.plugins.push(DeclaredPlugin {
                site: site.map(hostd_app::Site::without_files),
                ..plugin.declared(running)?
            });
        }
    }
    // With rules, the dashboard needs a login.
    let admin = (!app.rules.is_empty()).then_some(ADMIN);
    for name in admin
        .into_iter()
        .chain(app.users.iter().map(|it| &*it.name))
    {
        application.users.entry(name.into()).or_insert_with(|| {
            let secret = hex(&blake3::hash(&[seed, name.as_bytes()].concat()).as_bytes()[..16]);
            remarks.push(format!("{FILE}: user {name}, with the secret {secret}"));
            *blake3::hash(secret.as_bytes()).as_bytes()
        });
    }
    let deadline = Instant::now() + DEPLOY_TIMEOUT;
    let changes = plan_and_apply(node, view, application, deadline).await?;
    for endpoint in &app.endpoints {
        let name = &endpoint.name;
        let change = Box::new(if endpoint.has_url() {
            OutboxChange::Resume(Some(name.clone()))
        } else {
            remarks.push(format!(
                "{FILE}: endpoint {name} sends nothing until [env.dev.endpoints.{name}] has a url"
            ));
            OutboxChange::Pause(Some(name.clone()))
        });
        let principal = ADMIN.into();
        let command = Command::Outbox { principal, change };
        node.replica.write(command, deadline).await??;
    }
    changes.iter().for_each(print_change);
    Ok(remarks)
}

async fn plan_and_apply(
    node: &Node,
    view: &View,
    application: Application,
    deadline: Instant,
) -> Result<Vec<Change>, Problem> {
    let ask = |confirmation| {
        let request = DeployRequest {
            application: application.clone(),
            confirmation,
        };
        crate::service::deploy::deploy(&node.service.core, ADMIN, request, deadline)
    };
    let Response::Plan(plan) = ask(None).await? else {
        unreachable!("a request without a confirmation is answered with a plan")
    };
    // The plan would undo an upgrade that `hostctl` has just made.
    if versions(view) != versions(&node.replica.views().latest()) {
        return Err("a plugin has changed meanwhile; trying again".into());
    }
    if !plan.problems.is_empty() {
        return Err(plan.problems.join(". Also, ").into());
    }
    let confirmation = Confirmation {
        run: plan.last_run.checked_add(1).unwrap_or(1),
        last_run: plan.last_run,
        changes: plan.changes.clone(),
        allow_breaking: true,
        ..Confirmation::default()
    };
    ask(Some(confirmation)).await?;
    Ok(plan.changes)
}

fn print_change(change: &Change) {
    let item = &change.item;
    let text = match (change.action, &change.after) {
        (Action::Adopt | Action::Release, _) => return,
        (Action::Remove, _) => format!("removed {item}"),
        (Action::Defer, _) => format!("{item} {}", change.note),
        (_, Some(Shown::Text(value))) => format!("{item} = {value}"),
        _ => item.to_string(),
    };
    say(&one_line(&format!("{FILE}: {text}")));
}

fn seed(data: &Path) -> io::Result<Vec<u8>> {
    let path = data.join(SEED);
    if !path.exists() {
        let mut seed = [0; 32];
        getrandom::fill(&mut seed)?;
        hostd_files::replace_file(&path, &hex(&seed), 0o600)?;
    }
    std::fs::read(path)
}
