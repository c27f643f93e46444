//! The sites of plugins: which one is served, which ones are kept, and the pieces of their files.
//!
//! A release pairs a site with a version of its plugin. A deploy names the next one, and [`follow_version`] serves it in the
//! command in which that version takes over. So no state has the pages of one deploy and the code of another.
//!
//! Except for `commands` and `reads`, it must not know: plugins, deploys, and HTTP.

mod commands;
mod lasting;
pub(crate) mod reads;

use hostd_kernel::state::{State, VersionChange};
use hostd_kernel::time::Moment;
use hostd_protocol::site::{Digest, Rules, Site};
use hostd_protocol::text::show_size;
use hostd_protocol::{TimeNs, hex};
use hostd_store::{Key, Layers, Table, encode};
use serde::{Deserialize, Serialize};

use crate::Fault;

/// The kinds of rows of [`Table::Site`]. Each is the first byte of its keys.
#[derive(Clone, Copy)]
enum Kind {
    /// [`Releases`], by plugin.
    Releases = 0,
    /// A [`Site`], by digest.
    List = 1,
    /// Bytes, by digest.
    Piece = 2,
    /// The time and the size of a piece's upload, by digest, until a site has the piece.
    Upload = 3,
    /// The only [`Upkeep`].
    Upkeep = 4,
}

impl Kind {
    fn key(self, name: &[u8]) -> Key {
        Table::Site.key(&[&[self as u8], name])
    }
}

/// A site with the version of the plugin that goes with it.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Release {
    component: Digest,
    /// `None` if this version has no site.
    site: Option<Digest>,
    /// When it was replaced, as long as browsers with its pages still get its files.
    replaced: Option<TimeNs>,
}

/// What a plugin has had, has, and is about to get.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Releases {
    /// The last one is served.
    all: Vec<Release>,
    /// The one whose version does not run yet.
    waiting: Option<Release>,
}

/// What tells when to delete rows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Upkeep {
    /// The time of the next sweep.
    due: Option<TimeNs>,
    /// Size of the uploaded pieces that no site has.
    uploaded_bytes: u64,
}

impl Releases {
    fn of(layers: &Layers, plugin: &str) -> Result<Option<Self>, Fault> {
        layers.value(&Kind::Releases.key(plugin.as_bytes()))
    }

    /// The site that is served.
    fn site(&self) -> Option<Digest> {
        self.all.last()?.site
    }

    fn serve(&mut self, component: Digest, site: Option<Digest>, now: TimeNs) {
        if let Some(last) = self.all.last_mut() {
            last.replaced = Some(now);
        }
        self.all
            .retain(|it| (it.component, it.site) != (component, site));
        self.all.push(Release {
            component,
            site,
            replaced: None,
        });
    }

    fn save(&self, layers: &mut Layers, moment: &Moment<'_>, plugin: &str) -> Result<(), Fault> {
        layers.set_value(Kind::Releases.key(plugin.as_bytes()), self, moment.revision);
        sweep_soon(layers, moment)
    }
}

impl Upkeep {
    fn of(layers: &Layers) -> Result<Self, Fault> {
        Ok(layers.value(&Kind::Upkeep.key(&[]))?.unwrap_or_default())
    }

    fn add_due(&mut self, time: TimeNs) {
        self.due = Some(self.due.map_or(time, |due| due.min(time)));
    }

    fn save(&self, layers: &mut Layers, moment: &Moment<'_>) {
        layers.set_value(Kind::Upkeep.key(&[]), self, moment.revision);
    }
}

pub(crate) fn sweep_soon(layers: &mut Layers, moment: &Moment<'_>) -> Result<(), Fault> {
    let mut upkeep = Upkeep::of(layers)?;
    upkeep.add_due(moment.now);
    upkeep.save(layers, moment);
    Ok(())
}

fn digest_of(site: &Site) -> Digest {
    *blake3::hash(&encode(site)).as_bytes()
}

/// A site in one line, with the start of its digest.
pub(crate) fn label(site: &Site) -> String {
    let sizes = site.files.values().map(|it| it.plain.bytes);
    let (api, size) = (&site.api, show_size(sizes.fold(0, u64::saturating_add)));
    let digest = hex(&digest_of(site)[..4]);
    let rules = &site.rules;
    let fallback =
        (rules.fallback.iter()).map(|(page, status)| format!(", fallback {page} ({status})"));
    let counts = [
        (rules.redirects.len(), "redirect"),
        (rules.headers.len(), "header"),
        (rules.types.len(), "type"),
    ];
    let counts = counts.into_iter().filter(|it| it.0 > 0);
    let counts = counts
        .map(|(count, what)| format!(", {count} {what}{}", if count == 1 { "" } else { "s" }));
    let rules: String = fallback.chain(counts).collect();
    match site.files.len() {
        0 if rules.is_empty() => format!("no pages, API at {api}"),
        1 => format!("1 file, {size}, API at {api}{rules} ({digest})"),
        count => format!("{count} files, {size}, API at {api}{rules} ({digest})"),
    }
}

/// The site with this digest, unless a sweep has deleted it.
pub(crate) fn stored_list(layers: &Layers, digest: &Digest) -> Result<Option<Site>, Fault> {
    layers.value(&Kind::List.key(digest))
}

fn list(layers: &Layers, digest: &Digest) -> Result<Site, Fault> {
    let site = stored_list(layers, digest)?;
    site.ok_or_else(|| Fault::Corrupt("a site without its list of files".into()))
}

/// The pieces of a site that the state lacks, each once.
fn missing(layers: &Layers, site: &Site) -> Result<Vec<Digest>, Fault> {
    let mut missing = Vec::new();
    for digest in site.pieces().collect::<std::collections::BTreeSet<_>>() {
        if layers.revision(&Kind::Piece.key(digest))?.is_none() {
            missing.push(*digest);
        }
    }
    Ok(missing)
}

/// Serves the site of a version that takes over: the one deployed with it, or the one that it had last. Any other version keeps
/// the present site.
fn follow_version(
    layers: &mut Layers,
    moment: &Moment<'_>,
    plugin: &str,
    component: Digest,
) -> Result<(), Fault> {
    let Some(mut releases) = Releases::of(layers, plugin)? else {
        return Ok(());
    };
    let waiting = releases.waiting.take_if(|it| it.component == component);
    let mut known = releases.all.iter().chain(&waiting);
    let own = known.rfind(|it| it.component == component);
    let site = own.map_or(releases.site(), |it| it.site);
    releases.serve(component, site, moment.now);
    releases.save(layers, moment, plugin)
}

/// Follows what the kernel has done to the versions of plugins.
#[inline]
pub(crate) fn follow_versions(state: &mut State, moment: &Moment<'_>) -> Result<(), Fault> {
    let layers = &mut state.layers;
    for (plugin, change) in state.version_changes.drain(..) {
        match change {
            VersionChange::Activated(digest) => follow_version(layers, moment, &plugin, digest)?,
            VersionChange::Forgotten => forget_version(layers, moment, &plugin)?,
            VersionChange::Purged => forget(layers, moment, &plugin)?,
        }
    }
    Ok(())
}

/// Has the site of a version deleted that is no longer kept for a rollback.
fn forget_version(layers: &mut Layers, moment: &Moment<'_>, plugin: &str) -> Result<(), Fault> {
    Releases::of(layers, plugin)?.map_or(Ok(()), |_| sweep_soon(layers, moment))
}

/// Forgets the sites of a plugin that is purged.
fn forget(layers: &mut Layers, moment: &Moment<'_>, plugin: &str) -> Result<(), Fault> {
    if Releases::of(layers, plugin)?.is_none() {
        return Ok(());
    }
    layers.set(Kind::Releases.key(plugin.as_bytes()), None, moment.revision);
    sweep_soon(layers, moment)
}

/// The digest of a plugin's site, also if the plugin was removed.
pub(crate) fn last_digest(layers: &Layers, plugin: &str) -> Result<Option<Digest>, Fault> {
    Ok(Releases::of(layers, plugin)?.and_then(|it| it.site()))
}

/// Reduces the sites that were replaced from the time `since` on to the files that old pages need. No version comes back with these
/// sites, and the next sweep deletes their other files.
pub(crate) fn withdraw(
    layers: &mut Layers,
    moment: &Moment<'_>,
    plugin: &str,
    since: TimeNs,
) -> Result<(), Fault> {
    let Some(mut releases) = Releases::of(layers, plugin)? else {
        return Ok(());
    };
    let served = releases.site();
    for release in &mut releases.all {
        if let Some(digest) = release.site.filter(|it| Some(*it) != served)
            && release.replaced.is_some_and(|time| time >= since)
        {
            let mut site = list(layers, &digest)?;
            site.files
                .retain(|path, file| lasting::outlives_deploy(path, file));
            site.rules = Rules::default();
            let digest = digest_of(&site);
            layers.set_value(Kind::List.key(&digest), &site, moment.revision);
            // No component has this digest.
            (release.component, release.site) = (Digest::default(), Some(digest));
        }
    }
    releases.save(layers, moment, plugin)
}
