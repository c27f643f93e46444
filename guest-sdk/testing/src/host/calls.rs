//! Other plugins, and the calls that plugins make of each other.

use hostd_machine::{Catalogue, NestedCall};
use hostd_protocol::{Command, Outcome, RejectionCode};

use super::Host;

/// A call that a plugin made of another one.
#[derive(Clone, Debug, PartialEq)]
pub struct Call {
    /// 1 for a call by the plugin that the test called. Any other was made by the last call before it that is less deep.
    pub depth: usize,
    /// The callee, with its database if the caller named one, as in `kv@3`.
    pub plugin: String,
    /// The command, in lowercase.
    pub command: String,
    /// As a client would send them; `None` for those that are secret. Empty if hostd refused the call.
    pub arguments: Vec<Option<Vec<u8>>>,
    /// Its outcome.
    pub outcome: Outcome,
    /// Whether it succeeded, and so did all its callers. Otherwise its changes were dropped.
    pub took_effect: bool,
}

impl Call {
    pub(super) fn new(call: NestedCall, plugins: &Catalogue) -> Self {
        let secrets = match plugins.described(Some(&call.plugin), &call.command) {
            Some((_, description)) => description.secrets(&call.arguments),
            None => vec![true; call.arguments.len()],
        };
        let arguments = call.arguments.into_iter().zip(secrets);
        Self {
            depth: call.depth,
            plugin: call.plugin,
            command: call.command,
            arguments: arguments
                .map(|(argument, is_secret)| (!is_secret).then(|| argument.into_vec()))
                .collect(),
            outcome: call.outcome,
            took_effect: call.took_effect,
        }
    }

    /// The callee without its database.
    pub(crate) fn callee(&self) -> &str {
        hostd_protocol::database::split(&self.plugin).0
    }
}

impl Host {
    /// Installs another plugin, such as [`plugin("ticket")`](crate::plugin). [`Host::call`] reaches its commands by their
    /// names, or as `plugin.command`. It may use all endpoints that `app.toml` does not declare. If the file declares the
    /// plugin, this component takes its place.
    ///
    /// # Errors
    /// The reason why it was refused.
    pub fn install(&mut self, component: &[u8]) -> Result<(), String> {
        let plugin = self.prepare(component)?;
        let name = &plugin.description().name;
        if (self.app()).is_some_and(|app| app.plugins.iter().any(|it| it.name == *name)) {
            let running = self
                .view()
                .catalogue()
                .plugin(name)
                .map(hostd_machine::Plugin::digest);
            if running == Some(plugin.digest()) {
                return Ok(());
            }
            return self.upgrade(component);
        }
        let install = Command::Install {
            principal: "test".into(),
            component: component.to_vec(),
        };
        self.apply(install)
            .map_err(|rejection| rejection.to_string())?;
        self.endpoints()
            .iter()
            .try_for_each(|name| self.add_endpoint(name))
    }

    /// The calls that plugins have made of each other since the last time this was asked, in the order in which they began.
    pub fn calls(&mut self) -> Vec<Call> {
        self.calls_seen = 0;
        std::mem::take(&mut self.calls)
    }

    /// A plugin that was called since the last time this was asked, and is not installed.
    pub(crate) fn missing_callee(&mut self) -> Option<String> {
        let new = std::mem::replace(&mut self.calls_seen, self.calls.len());
        let view = self.view();
        let is_missing = |call: &&Call| {
            let is_unknown =
                matches!(&call.outcome, Err(error) if error.code == RejectionCode::UnknownCommand);
            is_unknown && view.catalogue().schema(call.callee()).is_none()
        };
        let missing = self.calls[new..].iter().find(is_missing)?;
        Some(missing.callee().to_owned())
    }
}
