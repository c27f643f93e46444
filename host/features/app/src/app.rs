//! What the file declares for one environment.

use std::collections::BTreeSet;
use std::path::Path;

use hostd_machine::policy;
use hostd_protocol::cluster_version::VERSION_LATEST;
use hostd_protocol::deploy::Application;
use hostd_protocol::{PluginDescription, RulesFileError, check_new_identity, read_rules, text};

use crate::endpoint::{Endpoint, exposes_secrets};
use crate::error::{Error, Place};
use crate::plugin::{self, Plugin};
use crate::secret::Secret;
use crate::site::Site;
use crate::tree::{DEV, Node};

/// The cluster stores a fast hash of a user's secret, which protects no short one.
const SECRET_CHARS_MIN: usize = 32;

/// An application in one environment. Its lists are in the order of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct App {
    /// The name by which a cluster knows what this application has declared.
    pub name: String,
    /// `None` if the file has no environments to deploy.
    pub environment: Option<String>,
    /// The plugins.
    pub plugins: Vec<Plugin>,
    /// The access rules, each once.
    pub rules: Vec<Rule>,
    /// The endpoints.
    pub endpoints: Vec<Endpoint>,
    /// The users.
    pub users: Vec<User>,
    /// The site, if there is one.
    pub site: Option<Site>,
}

/// A declared access rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// The rule.
    pub rule: hostd_protocol::Rule,
    /// Where it is declared.
    pub place: Place,
}

/// A declared user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// The user's name.
    pub name: String,
    /// `None` only in the environment `dev`, where `hostd dev` then makes one.
    pub secret: Option<Secret>,
    /// Where it is declared.
    pub place: Place,
}

impl App {
    /// `root` has the values of the environment already.
    pub(crate) fn parse(root: &Node, environment: Option<&str>) -> Result<Self, Error> {
        let missing = || {
            root.place
                .error("the application needs a name; begin the file with: name = \"NAME\"")
        };
        let name = root.get("name").ok_or_else(missing)?;
        let rules = root.get("rules").map_or(&[][..], Node::items).iter();
        let mut rules: Vec<_> = rules.map(Rule::parse).collect::<Result<_, _>>()?;
        let mut seen = BTreeSet::new();
        rules.retain(|declared| seen.insert(declared.rule.clone()));
        let name = plugin::name(name.text()?, &name.place)?;
        let plugins = section(root, "plugins", environment, Plugin::parse)?;
        let site = root.get("site").map(|it| Site::parse(it, &plugins));
        Ok(Self {
            name,
            environment: environment.map(str::to_owned),
            site: site.transpose()?,
            plugins,
            rules,
            endpoints: section(root, "endpoints", environment, Endpoint::parse)?,
            users: section(root, "users", environment, User::parse)?,
        })
    }

    /// What a cluster is asked for, with the secrets read. It lacks the users without a secret, and the plugins, which
    /// [`Plugin::declared`] makes once they are built. `read_ca` is as in [`Endpoint::resolve`].
    pub fn application(
        &self,
        read_ca: impl Fn(&Path) -> Result<String, String>,
    ) -> Result<Application, Error> {
        let users = self.users.iter().filter(|it| it.secret.is_some());
        let users = users.map(|it| Ok((it.name.clone(), it.digest()?)));
        let endpoints = self.endpoints.iter().map(|it| it.resolve(&read_ca));
        Ok(Application {
            name: self.name.clone(),
            environment: self.environment.clone().filter(|it| it != DEV),
            plugins: Vec::new(),
            rules: self.rules.iter().map(|it| it.rule.clone()).collect(),
            users: users.collect::<Result<_, Error>>()?,
            endpoints: endpoints.collect::<Result<_, _>>()?,
        })
    }

    /// The rules and the endpoints that name a plugin or a command that is not among `plugins`.
    pub fn unknown_names(&self, plugins: &[&PluginDescription]) -> Vec<Error> {
        let find = |name: &str, place: &Place| {
            let found = plugins.iter().find(|plugin| plugin.name == name);
            let known = plugins.iter().map(|plugin| plugin.name.as_str());
            found.ok_or_else(|| place.unknown("plugin", name, known))
        };
        let mut errors = Vec::new();
        for declared @ Rule { rule, place } in &self.rules {
            if let Some(caller) = rule.identity.strip_prefix(policy::PLUGIN_PREFIX) {
                errors.extend(find(caller, place).err());
            }
            if let Some((plugin, _)) = rule.grant.command() {
                errors.extend(
                    find(plugin, place).map_or_else(Some, |it| declared.unknown_command(it)),
                );
            }
        }
        for endpoint in &self.endpoints {
            let named = endpoint.unresolved().0.plugins.iter();
            errors.extend(named.filter_map(|name| find(name, &endpoint.place).err()));
        }
        errors
    }

    /// An error for each value from a variable or a file that cannot be read.
    pub fn missing_secrets(&self) -> Vec<Error> {
        let settings = self.plugins.iter().flat_map(|it| &it.settings);
        let urls = self
            .endpoints
            .iter()
            .filter_map(|it| it.hidden_url.as_ref());
        let users = self.users.iter().filter_map(|it| it.secret.as_ref());
        let others = urls.chain(users).filter_map(|it| it.read().err());
        settings
            .filter_map(|it| it.read().err())
            .chain(others)
            .collect()
    }

    /// What is allowed, but probably not meant.
    pub fn warnings(&self) -> Vec<Error> {
        let rules = self.rules.iter();
        let rules = rules.filter_map(|it| Some(it.place.error(it.rule.warning()?)));
        let endpoints = self.endpoints.iter().filter_map(|endpoint| {
            let (settings, options) = endpoint.unresolved();
            let url = exposes_secrets(settings, options)?;
            let message = format!("{url} is not encrypted, so others on the network can read the secrets; use https://");
            Some(endpoint.place.error(message))
        });
        rules.chain(endpoints).collect()
    }
}

fn section<T>(
    root: &Node,
    key: &str,
    environment: Option<&str>,
    parse: fn(&Node, Option<&str>) -> Result<T, Error>,
) -> Result<Vec<T>, Error> {
    let entries = root.entries_of(key)?.iter();
    entries.map(|node| parse(node, environment)).collect()
}

impl Rule {
    fn parse(node: &Node) -> Result<Self, Error> {
        let place = node.place.clone();
        let rules = read_rules(node.text()?.as_bytes()).map_err(|error| match error {
            RulesFileError::Line { error, .. } => place.error(error.to_string()),
            RulesFileError::Text(_) => place.error("a rule cannot have the character U+0000"),
        })?;
        let Ok([rule]) = <[_; 1]>::try_from(rules) else {
            return Err(node.error("must be a list with one rule in each text"));
        };
        policy::check_new_rule(VERSION_LATEST, &rule).map_err(|why| place.error(why))?;
        Ok(Self { rule, place })
    }

    /// An error if the rule is for this plugin, and names a command that it lacks.
    pub(crate) fn unknown_command(&self, plugin: &PluginDescription) -> Option<Error> {
        let (name, command) = self.rule.grant.command()?;
        let known = plugin.commands.iter().map(|known| known.name.as_str());
        let is_unknown = name == plugin.name
            && !hostd_protocol::policy::COMMAND_GROUPS.contains(&command)
            && !known.clone().any(|it| it == command);
        is_unknown.then(|| {
            self.place
                .unknown(&format!("command of {name}:"), command, known)
        })
    }
}

impl User {
    fn parse(node: &Node, environment: Option<&str>) -> Result<Self, Error> {
        node.check_keys(&["secret"])?;
        check_new_identity(&node.key).map_err(|why| node.place.error(why))?;
        if policy::is_reserved(&node.key, VERSION_LATEST) {
            return Err(node.error("is the name of a plugin or an end user; choose another one"));
        }
        let secret = node.get("secret").map(Secret::parse).transpose()?;
        if secret.is_none() && environment != Some(DEV) {
            return Err(node.lacks("secret", environment));
        }
        Ok(Self {
            name: node.key.clone(),
            secret,
            place: node.place.clone(),
        })
    }

    /// Reads the secret, and returns the digest that the cluster stores.
    ///
    /// # Errors
    /// The secret is missing or short, or has a character that not all clients can send.
    pub fn digest(&self) -> Result<[u8; 32], Error> {
        let source = self.secret.as_ref();
        let source = source.ok_or_else(|| self.place.error("the user has no secret"))?;
        let value = source.read()?;
        let secret = text::secret(&value);
        if secret.len() < SECRET_CHARS_MIN || !secret.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(source.error(&format!(
                "must have at least {SECRET_CHARS_MIN} random characters of ASCII, and no space; `openssl rand -hex 24` makes such a secret"
            )));
        }
        Ok(*blake3::hash(secret.as_bytes()).as_bytes())
    }
}
