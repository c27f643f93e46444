//! Keeps the node as the project's `app.toml` declares it for the environment `dev`. It removes what the file once declared, also
//! in an earlier run, and leaves alone what was made by hand.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use hostd_app::{App, AppFile, Error, FILE, endpoint};
use hostd_machine::View;
use hostd_pki::ADMIN;
use hostd_protocol::outbox::OutboxChange;
use hostd_protocol::settings::{SettingValue, SettingsChange};
use hostd_protocol::{Command, Grant, PluginChange, PolicyChange, RejectionCode, Rule, hex};
use hostd_replica::Replica;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::print::say;
use super::source::Source;
use crate::config::ConfigError;

/// The file in the data directory that has the [`Record`].
const RECORD: &str = "dev-app.json";

const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// The project's file.
pub(super) struct Project {
    /// The last version without a mistake.
    file: AppFile,
    /// The contents at the last look.
    seen: Option<Vec<u8>>,
    /// The digests of the plugins at the last time that the file was applied; `None` if it has changed since.
    plugins: Option<Vec<[u8; 32]>>,
    /// What this process has applied, and the warnings that were printed for it.
    applied: Declared,
    warnings: Vec<Error>,
}

/// What later runs need to know.
#[derive(Default, Serialize, Deserialize)]
struct Record {
    /// The secrets of users are derived from it, so that they stay the same.
    key: [u8; 32],
    declared: BTreeSet<Item>,
}

/// Something that the file declares. Items are made in this order, and removed in the opposite one.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Item {
    /// The rule that lets `hostctl` and `hostd dev` in when there are others.
    Admin,
    Rule(Rule),
    User(String),
    Endpoint(String),
    Plugin(String),
    /// These have the name of the plugin first.
    Setting(String, String),
    Limit(String, String),
}

/// The commands that make each item, and a remark for the author. An item without commands stays as it is.
type Declared = BTreeMap<Item, (Vec<Command>, String)>;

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
            applied: Declared::new(),
            warnings: Vec::new(),
        }))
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
    pub(super) async fn apply(&mut self, replica: &Replica, data: &Path) -> io::Result<()> {
        let view = replica.views().latest();
        let names = view.descriptions().into_iter().map(|it| it.name);
        let running: Vec<_> = names
            .filter_map(|it| view.catalogue().plugin(&it))
            .collect();
        let digests = Some(running.iter().map(|it| it.digest()).collect());
        if self.plugins == digests {
            return Ok(());
        }
        self.plugins = digests;
        let (app, mut record) = (self.file.dev(), Record::read(data)?);
        let descriptions: Vec<_> = running.iter().map(|it| it.description()).collect();
        let mut warnings = [app.unknown_names(&descriptions), app.warnings()].concat();
        let mut declared = plugins(app, &view, &mut warnings);
        declared.extend(access(app, &record.key, &mut warnings));
        declared.extend(endpoints(app, &mut warnings));
        for warning in warnings.iter().filter(|it| !self.warnings.contains(it)) {
            say(&format!("warning: {warning}"));
        }
        self.warnings = warnings;

        let old = record.declared.iter().rev();
        let gone: Vec<_> = old
            .filter(|it| !declared.contains_key(it))
            .cloned()
            .collect();
        for item in gone {
            if run(replica, &item, item.removal(), true).await {
                say(&format!("{FILE}: removed {item}"));
                record.declared.remove(&item);
            }
        }
        let made = declared.iter().filter(|(item, (commands, _))| match item {
            Item::Plugin(name) => view.catalogue().plugin(name).is_some(),
            _ => !commands.is_empty(),
        });
        record.declared.extend(made.map(|(item, _)| item.clone()));
        record.write(data)?;
        for (item, made @ (commands, remark)) in &declared {
            let mut is_done = !commands.is_empty();
            for command in commands {
                is_done = is_done && run(replica, item, command.clone(), false).await;
            }
            if is_done && self.applied.get(item) != Some(made) {
                say(&format!("{FILE}: {item}{remark}"));
            }
        }
        self.applied = declared;
        Ok(())
    }
}

/// Returns whether the command has done its work.
async fn run(replica: &Replica, item: &Item, command: Command, is_removal: bool) -> bool {
    let problem = match replica.write(command, Instant::now() + WRITE_TIMEOUT).await {
        Ok(Ok(_)) => return true,
        Ok(Err(gone)) if is_removal && gone.code == RejectionCode::NotFound => return true,
        // Rules that were made by hand still need it.
        Ok(Err(_)) if is_removal && *item == Item::Admin => return false,
        Ok(Err(rejection)) => rejection.to_string(),
        Err(failure) => failure.to_string(),
    };
    let verb = if is_removal { "remove" } else { "apply" };
    say(&format!("warning: {FILE}: cannot {verb} {item}: {problem}"));
    false
}

fn plugins(app: &App, view: &View, warnings: &mut Vec<Error>) -> Declared {
    let mut declared = Declared::new();
    for plugin in &app.plugins {
        let (name, running) = (&plugin.name, view.catalogue().plugin(&plugin.name));
        if running.is_none() {
            let advice = "no plugin of this name runs; does it build, and does it have this name?";
            warnings.push(plugin.place.error(advice));
        }
        declared.insert(Item::Plugin(name.clone()), Default::default());
        let values = running.and_then(|it| or_warn(plugin.resolve(it), warnings));
        for setting in &plugin.settings {
            let value = values.iter().flatten().filter(|it| it.0 == setting.name);
            let commands = value.map(|(setting, value)| set(name, setting, value.clone()));
            let item = Item::Setting(name.clone(), setting.name.clone());
            declared.insert(item, (commands.collect(), String::new()));
        }
        for (limit_name, value) in &plugin.limits {
            let command = running.map(|_| limit(name, limit_name, Some(*value)));
            let item = Item::Limit(name.clone(), limit_name.clone());
            declared.insert(item, (Vec::from_iter(command), format!(" = {value}")));
        }
    }
    declared
}

fn access(app: &App, key: &[u8; 32], warnings: &mut Vec<Error>) -> Declared {
    let allow = |rule| (vec![policy(PolicyChange::Allow(vec![rule]))], String::new());
    let put = |name: &str, secret| {
        policy(PolicyChange::PutUser {
            name: name.into(),
            secret,
        })
    };
    let made_up = |name: &str| {
        let secret = hex(&blake3::keyed_hash(key, name.as_bytes()).as_bytes()[..16]);
        let command = put(name, *blake3::hash(secret.as_bytes()).as_bytes());
        (vec![command], format!(", with the secret {secret}"))
    };
    let mut declared = Declared::new();
    if !app.rules.is_empty() {
        declared.insert(Item::Admin, allow(admin()));
        // With rules, the dashboard needs a login.
        declared.insert(Item::User(ADMIN.into()), made_up(ADMIN));
    }
    for rule in app
        .rules
        .iter()
        .map(|it| &it.rule)
        .filter(|it| **it != admin())
    {
        declared.insert(Item::Rule(rule.clone()), allow(rule.clone()));
    }
    for user in &app.users {
        let made = if user.secret.is_some() {
            let command = or_warn(user.digest(), warnings).map(|it| put(&user.name, it));
            (Vec::from_iter(command), String::new())
        } else {
            made_up(&user.name)
        };
        declared.insert(Item::User(user.name.clone()), made);
    }
    declared
}

fn endpoints(app: &App, warnings: &mut Vec<Error>) -> Declared {
    let mut declared = Declared::new();
    for endpoint in &app.endpoints {
        let name = &endpoint.name;
        let (switch, remark) = if endpoint.has_url() {
            (OutboxChange::Resume(Some(name.clone())), String::new())
        } else {
            let remark =
                format!(", which sends nothing until [env.dev.endpoints.{name}] has a url");
            (OutboxChange::Pause(Some(name.clone())), remark)
        };
        let resolved = or_warn(endpoint.resolve(endpoint::read_pem), warnings);
        let changes = resolved
            .map(|(settings, options)| [OutboxChange::SetEndpointWith(settings, options), switch]);
        let commands = changes.into_iter().flatten().map(outbox).collect();
        declared.insert(Item::Endpoint(name.clone()), (commands, remark));
    }
    declared
}

fn or_warn<T>(result: Result<T, Error>, warnings: &mut Vec<Error>) -> Option<T> {
    result.map_err(|error| warnings.push(error)).ok()
}

fn admin() -> Rule {
    Rule {
        identity: ADMIN.into(),
        grant: Grant::Admin,
    }
}

fn policy(change: PolicyChange) -> Command {
    let principal = ADMIN.into();
    Command::Policy { principal, change }
}

fn outbox(change: OutboxChange) -> Command {
    let (principal, change) = (ADMIN.into(), Box::new(change));
    Command::Outbox { principal, change }
}

fn set(plugin: &str, name: &str, value: SettingValue) -> Command {
    let (plugin, values) = (plugin.into(), vec![(name.into(), value)]);
    let (principal, change) = (ADMIN.into(), Box::new(SettingsChange { plugin, values }));
    Command::Settings { principal, change }
}

fn limit(plugin: &str, name: &str, value: Option<u64>) -> Command {
    let (plugin, values) = (Some(plugin.into()), vec![(name.into(), value)]);
    let (principal, change) = (ADMIN.into(), PluginChange::Limit { plugin, values });
    Command::Plugin { principal, change }
}

impl Item {
    fn removal(&self) -> Command {
        match self.clone() {
            Self::Admin => policy(PolicyChange::Revoke(vec![admin()])),
            Self::Rule(rule) => policy(PolicyChange::Revoke(vec![rule])),
            Self::User(name) => policy(PolicyChange::RemoveUser { name }),
            Self::Endpoint(name) => outbox(OutboxChange::RemoveEndpoint(name)),
            Self::Plugin(plugin) => Command::Plugin {
                principal: ADMIN.into(),
                change: PluginChange::Remove {
                    plugin,
                    purge: false,
                },
            },
            Self::Setting(plugin, name) => set(&plugin, &name, SettingValue::Default),
            Self::Limit(plugin, name) => limit(&plugin, &name, None),
        }
    }
}

impl fmt::Display for Item {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Admin => write!(formatter, "rule {}", admin()),
            Self::Rule(rule) => write!(formatter, "rule {rule}"),
            Self::User(name) => write!(formatter, "user {name}"),
            Self::Endpoint(name) => write!(formatter, "endpoint {name}"),
            Self::Plugin(name) => write!(formatter, "plugin {name}"),
            Self::Setting(plugin, name) => write!(formatter, "setting {plugin}.{name}"),
            Self::Limit(plugin, name) => write!(formatter, "limit {plugin}.{name}"),
        }
    }
}

impl Record {
    fn read(data: &Path) -> io::Result<Self> {
        let path = data.join(RECORD);
        if !path.exists() {
            let mut record = Self::default();
            getrandom::fill(&mut record.key)?;
            return Ok(record);
        }
        serde_json::from_slice(&std::fs::read(&path)?).map_err(|error| {
            io::Error::other(format!("{}: {error}; delete this file", path.display()))
        })
    }

    fn write(&self, data: &Path) -> io::Result<()> {
        hostd_files::replace_file(&data.join(RECORD), &serde_json::to_string(self)?, 0o600)
    }
}
