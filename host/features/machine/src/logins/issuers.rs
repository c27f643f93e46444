//! Which plugins log users in.

use hostd_protocol::Claims;
use hostd_protocol::TimeNs;
use hostd_protocol::logins::issuer_and_user;
use hostd_store::Layers;

use crate::Fault;
use crate::logins::Logins;
use crate::plugins::catalogue::Catalogue;

impl Catalogue {
    /// Whether any plugin logs users in.
    pub fn has_issuer(&self) -> bool {
        self.logins().next().is_some()
    }

    /// Whether the plugin with this name logs users in.
    pub fn is_issuer(&self, plugin: &str) -> bool {
        self.logins_of(plugin).is_some()
    }

    pub(crate) fn logins(&self) -> impl Iterator<Item = (&str, Logins)> {
        (self.installed()).filter_map(|it| Some((&*it.name, it.record.logins?)))
    }

    pub(crate) fn logins_of(&self, plugin: &str) -> Option<Logins> {
        self.get(plugin)?.record.logins
    }

    /// Whether a caller's claims name a login that has ended, or is expired at `now`.
    pub(crate) fn has_login_ended(
        &self,
        layers: &Layers,
        (identity, claims): (&str, Option<&Claims>),
        now: TimeNs,
    ) -> Result<bool, Fault> {
        let Some(id) = Claims::login_of(claims) else {
            return Ok(false);
        };
        match issuer_and_user(identity).and_then(|(plugin, _)| self.logins_of(plugin)) {
            Some(logins) => Ok(!logins.has(layers, id, now)?),
            None => Ok(true),
        }
    }
}
