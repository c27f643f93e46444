//! Finds the sites that frontends serve, logs changes of them, and has what nothing needs deleted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hostd_machine::{Fault, View};
use hostd_protocol::site::{Digest, Site, SiteChange, UPLOAD_BYTES_MAX};
use hostd_protocol::{CallError, Command, FailureCode, Response, hex};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::core::{Core, TIMEOUT, TIMEOUT_MAX, failure, unreadable};

/// Time between two looks at whether a sweep is due.
const SWEEP_EVERY: Duration = Duration::from_secs(10);

/// The decoded site of each plugin, after the digests of which it is made.
type Cache = BTreeMap<String, (Vec<Digest>, Arc<Site>)>;

/// The sites that this node serves. Clones share the cache.
#[derive(Clone, Default)]
pub(crate) struct Sites(Arc<Mutex<Cache>>);

impl Sites {
    /// It reads what this node has applied, so it needs no leader.
    pub(super) fn site(
        &self,
        core: &Core,
        plugin: Option<&str>,
    ) -> Result<Option<(String, Arc<Site>)>, CallError> {
        core.replica.check_not_removed()?;
        core.replica.check_served()?;
        let view = core.views.latest();
        let names = view.catalogue().plugins().map(|it| it.0.name.as_str());
        let mut found = None;
        for name in names.filter(|name| plugin.is_none_or(|it| it == *name)) {
            if let Some(site) = self.site_of(&view, name).map_err(fault)?
                && found.replace((name.to_owned(), site)).is_some()
            {
                let message = "the cluster has several sites; give each a host name with --site-host PLUGIN=HOST";
                return Err(failure(FailureCode::InvalidArgument, message));
            }
        }
        Ok(found)
    }

    fn site_of(&self, view: &View, plugin: &str) -> Result<Option<Arc<Site>>, Fault> {
        let digests = view.sites().digests(plugin)?;
        let mut cache = self.0.lock();
        if let Some((_, site)) = cache.get(plugin).filter(|it| it.0 == digests) {
            return Ok(Some(Arc::clone(site)));
        }
        let site = view.sites().served(&digests)?.map(Arc::new);
        match &site {
            Some(site) => cache.insert(plugin.to_owned(), (digests, Arc::clone(site))),
            None => cache.remove(plugin),
        };
        Ok(site)
    }

    /// Runs as long as the node does. Only the leader logs a sweep, and only if one is due. A node without an origin for sites warns
    /// once if there is one.
    pub(crate) async fn sweep(self, core: Arc<Core>, has_origin: bool) {
        let mut may_warn = !has_origin;
        loop {
            sleep(SWEEP_EVERY).await;
            if may_warn
                && core.replica.check_served().is_ok()
                && core.replica.check_not_removed().is_ok()
                && !matches!(self.site(&core, None), Ok(None))
            {
                tracing::warn!(
                    "a site is deployed, but this node does not serve it; start it with --site-listen or --site-host"
                );
                may_warn = false;
            }
            let due = core.views.latest().sites().sweep_due().ok().flatten();
            if core.replica.is_leader() && due.is_some_and(|due| due <= core.replica.now()) {
                let (principal, change) = (None, SiteChange::Sweep);
                let command = Command::Site { principal, change };
                // If this fails, the sweep stays due.
                drop(core.replica.write(command, Instant::now() + TIMEOUT).await);
            }
        }
    }
}

pub(super) fn site_deploy(core: &Core, plugin: &str) -> Option<String> {
    let view = core.views.latest();
    let component = view.catalogue().plugin(plugin)?.digest();
    let sites = view.sites().digests(plugin).map_err(fault).ok()?;
    Some(hex(&[&component[..8], &sites.first()?[..8]].concat()))
}

pub(super) fn site_piece(core: &Core, digest: &Digest) -> Option<Arc<[u8]>> {
    core.views
        .latest()
        .sites()
        .piece(digest)
        .map_err(fault)
        .ok()?
}

pub(super) async fn change_sites(
    core: &Core,
    principal: &str,
    change: SiteChange,
) -> Result<Response, CallError> {
    if change.size_bytes() > UPLOAD_BYTES_MAX {
        return Err(failure(
            FailureCode::TooLarge,
            "an upload of pages has at most 256 KiB; send several",
        ));
    }
    let principal = Some(principal.to_owned());
    let command = Command::Site { principal, change };
    let outcome = core.replica.write(command, Instant::now() + TIMEOUT_MAX);
    Ok(Response::Reply(outcome.await??))
}

fn fault(fault: Fault) -> CallError {
    unreadable(fault, "a site cannot be read")
}
