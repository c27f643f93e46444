//! What nodes serve of sites, and what a deploy has to know of them.

use std::sync::Arc;

use hostd_kernel::plugins::catalogue::Catalogue;
use hostd_protocol::TimeNs;
use hostd_protocol::site::{Digest, Site};
use hostd_store::Layers;

use super::lasting::outlives_deploy;
use super::{Kind, Releases, Upkeep, last_digest, list, missing};
use crate::Fault;

/// Reads the sites and their files.
pub struct SitesReader<'a> {
    pub(crate) catalogue: &'a Catalogue,
    pub(crate) layers: &'a Layers,
}

impl SitesReader<'_> {
    /// The digest of a running plugin's site, followed by those of the replaced ones whose files are still served, the newest
    /// first. Empty if it has no site.
    pub fn digests(&self, plugin: &str) -> Result<Vec<Digest>, Fault> {
        let releases = Releases::of(self.layers, plugin)?.unwrap_or_default();
        let Some(site) = releases
            .site()
            .filter(|_| self.catalogue.get(plugin).is_some())
        else {
            return Ok(Vec::new());
        };
        let replaced = releases.all.iter().rev().filter(|it| it.replaced.is_some());
        Ok([site]
            .into_iter()
            .chain(replaced.filter_map(|it| it.site))
            .collect())
    }

    /// The first of these sites, with those files of the rest that outlive their deploy.
    pub fn served(&self, digests: &[Digest]) -> Result<Option<Site>, Fault> {
        let Some((first, replaced)) = digests.split_first() else {
            return Ok(None);
        };
        let mut site = list(self.layers, first)?;
        for digest in replaced {
            let files = list(self.layers, digest)?.files.into_iter();
            for (path, file) in files.filter(|(path, file)| outlives_deploy(path, file)) {
                site.files.entry(path).or_insert(file);
            }
        }
        Ok(Some(site))
    }

    /// The bytes of a piece, if the state has it.
    pub fn piece(&self, digest: &Digest) -> Result<Option<Arc<[u8]>>, Fault> {
        let row = self.layers.get(&Kind::Piece.key(digest))?;
        Ok(row.map(|it| it.value.into()))
    }

    /// The time from which a [sweep](hostd_protocol::site::SiteChange::Sweep) may find something to delete.
    pub fn sweep_due(&self) -> Result<Option<TimeNs>, Fault> {
        Ok(Upkeep::of(self.layers)?.due)
    }

    /// The site of a plugin, also of one that was removed.
    pub(crate) fn last_site(&self, plugin: &str) -> Result<Option<Site>, Fault> {
        let digest = last_digest(self.layers, plugin)?;
        digest.map(|it| list(self.layers, &it)).transpose()
    }

    /// Whether any version of a plugin may have a site.
    pub(crate) fn knows_sites_of(&self, plugin: &str) -> Result<bool, Fault> {
        Ok(Releases::of(self.layers, plugin)?.is_some())
    }

    pub(crate) fn missing_pieces(&self, site: &Site) -> Result<Vec<Digest>, Fault> {
        missing(self.layers, site)
    }
}
