//! Which plugins log users in.

use hostd_kernel::plugins::catalogue::Catalogue;
use hostd_protocol::logins::issuer_and_user;
use hostd_protocol::{Claims, TimeNs};
use hostd_store::Layers;

use super::Logins;
use crate::Fault;

/// Each with its name.
pub(crate) fn all(catalogue: &Catalogue) -> impl Iterator<Item = (&str, Logins)> {
    (catalogue.installed()).filter_map(|it| Some((&*it.name, Logins::of(it)?)))
}

pub(crate) fn any(catalogue: &Catalogue) -> bool {
    all(catalogue).next().is_some()
}

pub(crate) fn named(catalogue: &Catalogue, plugin: &str) -> Option<Logins> {
    Logins::of(catalogue.get(plugin)?)
}

/// Whether a caller's claims name a login that has ended, or is expired at `now`.
#[inline]
pub(crate) fn has_login_ended(
    catalogue: &Catalogue,
    layers: &Layers,
    identity: &str,
    claims: Option<&Claims>,
    now: TimeNs,
) -> Result<bool, Fault> {
    let Some(id) = Claims::login_of(claims) else {
        return Ok(false);
    };
    match issuer_and_user(identity).and_then(|(plugin, _)| named(catalogue, plugin)) {
        Some(logins) => Ok(!logins.has(layers, id, now)?),
        None => Ok(true),
    }
}
