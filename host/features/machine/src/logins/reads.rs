//! Finds the login of a token, and tells a node when logins may have ended.

use hostd_kernel::plugins::catalogue::Catalogue;
use hostd_protocol::principal::{JWT_PREFIX, subject_at};
use hostd_protocol::{Claims, TimeNs};
use hostd_store::{Layers, Writes, decode};

use super::{Logins, Row, SHARDS, Stored, id_of};
use crate::Fault;
use crate::logins::issuers;

/// Who has a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    /// As access rules name it.
    pub identity: String,
    /// The claims of its calls, with the id of the login.
    pub claims: Claims,
    /// On the cluster's clock.
    pub expires: TimeNs,
}

impl Login {
    fn new(plugin: &str, id: &str, stored: &Stored) -> Self {
        Self {
            identity: format!("{JWT_PREFIX}{}", subject_at(Some(plugin), &stored.user)),
            claims: Claims {
                json: stored.claims.clone(),
                login: Some(id.into()),
            },
            expires: stored.expires,
        }
    }
}

impl Logins {
    /// The logins that some writes make. `plugin` is the name of their issuer.
    pub(crate) fn made_by(self, plugin: &str, writes: &Writes) -> Result<Vec<Login>, Fault> {
        let (prefix, mut made) = (self.key(Row::Login, &[]), Vec::new());
        for (key, row) in writes {
            if let Some((id, row)) = key.strip_prefix(&prefix[..]).zip(row.as_ref()) {
                made.push(Login::new(
                    plugin,
                    &String::from_utf8_lossy(id),
                    &decode(row)?,
                ));
            }
        }
        Ok(made)
    }
}

/// A number for each [shard](super::login_shard) of logins. It changes when one of them ends, and when a plugin loses all of its own.
pub type LoginGenerations = [u64; SHARDS];

/// Reads the logins that plugins have made.
pub struct LoginsReader<'a> {
    pub(crate) catalogue: &'a Catalogue,
    pub(crate) layers: &'a Layers,
    pub(crate) time: hostd_protocol::TimeNs,
}

impl LoginsReader<'_> {
    /// Whether any plugin logs users in.
    pub fn has_issuer(&self) -> bool {
        issuers::any(self.catalogue)
    }

    /// Whether the plugin with this name logs users in.
    pub fn is_issuer(&self, plugin: &str) -> bool {
        issuers::named(self.catalogue, plugin).is_some()
    }

    /// The login of a token, unless it is unknown, has ended, or is expired at `now`.
    pub fn find(&self, token: &str, now: TimeNs) -> Result<Option<Login>, Fault> {
        let id = id_of(self.layers, token)?;
        for (plugin, logins) in issuers::all(self.catalogue) {
            if let Some(stored) = logins.find(self.layers, &id, now.max(self.time))? {
                return Ok(Some(Login::new(plugin, &id, &stored)));
            }
        }
        Ok(None)
    }

    /// Whether a caller's claims name a login that has ended, or is expired at `now`.
    pub fn has_ended(
        &self,
        identity: &str,
        claims: Option<&Claims>,
        now: TimeNs,
    ) -> Result<bool, Fault> {
        issuers::has_login_ended(
            self.catalogue,
            self.layers,
            identity,
            claims,
            now.max(self.time),
        )
    }

    /// See [`LoginGenerations`].
    pub fn generations(&self) -> Result<LoginGenerations, Fault> {
        let mut generations: LoginGenerations = [0; SHARDS];
        for (_, logins) in issuers::all(self.catalogue) {
            let counts = logins.ended(self.layers, &Writes::new())?;
            for (generation, count) in generations.iter_mut().zip(counts) {
                let own = ((u64::from(logins.0) + 1) << 32) + u64::from(count);
                *generation = generation.rotate_left(17).wrapping_add(own);
            }
        }
        Ok(generations)
    }
}
