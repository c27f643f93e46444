//! Stores pieces, publishes sites, and deletes what nothing needs. All numbers here are fixed by the cluster version.

use std::collections::BTreeSet;

use hostd_kernel::time::Moment;
use hostd_protocol::site::{self, Digest, PIECE_BYTES, Publication, SiteChange, UPLOAD_BYTES_MAX};
use hostd_protocol::{Outcome, Rejection, RejectionCode, Reply, TimeNs};
use hostd_store::{Key, Layers, Span, Writes, decode, encode, prefix_end};
use serde_bytes::ByteBuf;

use super::{Kind, Release, Releases, Upkeep, digest_of, label, list, missing};
use crate::Fault;
use crate::machine::Machine;

const HOUR_NS: TimeNs = 3_600_000_000_000;

/// How long an uploaded piece waits for its deploy.
const UPLOAD_NS: TimeNs = HOUR_NS;

/// Size of all pieces that wait so.
const UPLOADED_BYTES_MAX: u64 = 4 * site::BYTES_MAX;

/// How long the files of a replaced site are still served, and of how many such sites.
const REPLACED_NS: TimeNs = 7 * 24 * HOUR_NS;
const REPLACED_MAX: usize = 10;

impl Machine {
    pub(crate) fn change_sites(
        &mut self,
        moment: &Moment<'_>,
        change: &SiteChange,
    ) -> Result<Outcome, Fault> {
        match change {
            SiteChange::Upload(pieces) => self.upload_pieces(moment, pieces),
            SiteChange::RollBack(plugin) => self.roll_back_site(moment, plugin),
            SiteChange::Sweep => self.sweep_sites(moment).map(|()| Ok(Reply::Ok)),
        }
    }

    fn upload_pieces(&mut self, moment: &Moment<'_>, pieces: &[ByteBuf]) -> Result<Outcome, Fault> {
        let bytes: usize = pieces.iter().map(|it| it.len()).sum();
        if bytes > UPLOAD_BYTES_MAX
            || pieces
                .iter()
                .any(|it| !(1..=PIECE_BYTES).contains(&it.len()))
        {
            let message = format!(
                "an upload has at most {UPLOAD_BYTES_MAX} bytes, in pieces of 1 to {PIECE_BYTES}"
            );
            return Ok(Err(Rejection::new(RejectionCode::TooLarge, message)));
        }
        let layers = &mut self.kernel.state.layers;
        let mut upkeep = Upkeep::of(layers)?;
        if upkeep.uploaded_bytes + bytes as u64 > UPLOADED_BYTES_MAX {
            let message = "unfinished deploys have left 1 GiB of pages; deploy again in an hour, when these are deleted";
            return Ok(Err(Rejection::new(RejectionCode::NoSpace, message)));
        }
        if layers.overlay_bytes() > self.kernel.state.limits.overlay_bytes_max {
            let message =
                "too much was changed since the last checkpoint; go on after the next one";
            return Ok(Err(Rejection::new(RejectionCode::NoSpace, message)));
        }
        for piece in pieces {
            let (digest, size) = (*blake3::hash(piece).as_bytes(), piece.len() as u64);
            if layers.revision(&Kind::Piece.key(&digest))?.is_none() {
                layers.set(
                    Kind::Piece.key(&digest),
                    Some(piece[..].into()),
                    moment.revision,
                );
                layers.set_value(
                    Kind::Upload.key(&digest),
                    &(moment.now, size),
                    moment.revision,
                );
                upkeep.uploaded_bytes += size;
            }
        }
        upkeep.add_due(moment.now + UPLOAD_NS);
        upkeep.save(layers, moment);
        Ok(Ok(Reply::Ok))
    }

    /// Serves a site now if its version runs, and otherwise once it does.
    #[hostd_planted::site("pages-switch-early")]
    pub(crate) fn publish_site(
        &mut self,
        moment: &Moment<'_>,
        publication: &Publication,
    ) -> Result<Outcome, Fault> {
        let (plugin, component) = (&publication.plugin, publication.component);
        let (layers, mut digest) = (&mut self.kernel.state.layers, None);
        if let Some(site) = &publication.site {
            if let Err(problem) = site.check() {
                return Ok(Err(Rejection::new(RejectionCode::InvalidArgument, problem)));
            }
            if !missing(layers, site)?.is_empty() {
                let message =
                    "the cluster lacks some files of the site; deploy again, which uploads them";
                return Ok(Err(Rejection::new(RejectionCode::NotFound, message)));
            }
            let key = Kind::List.key(digest.insert(digest_of(site)));
            layers.set_value(key, site, moment.revision);
        }
        let mut releases = Releases::of(layers, plugin)?.unwrap_or_default();
        let active = self
            .kernel
            .state
            .catalogue
            .record(plugin)
            .and_then(|it| it.active);
        if active == Some(component) {
            releases.waiting = None;
            releases.serve(component, digest, moment.now);
        } else {
            releases.waiting = Some(Release {
                component,
                site: digest,
                replaced: None,
            });
        }
        releases.save(layers, moment, plugin)?;
        Ok(Ok(Reply::Ok))
    }

    /// The reply describes the site that is served from now on.
    fn roll_back_site(&mut self, moment: &Moment<'_>, plugin: &str) -> Result<Outcome, Fault> {
        let layers = &mut self.kernel.state.layers;
        let mut releases = Releases::of(layers, plugin)?.unwrap_or_default();
        let active = self
            .kernel
            .state
            .catalogue
            .record(plugin)
            .and_then(|it| it.active);
        let mut earlier = releases.all.iter().rev().skip(1);
        let Some((component, site)) =
            earlier.find_map(|it| Some((it.component, it.site?)).filter(|it| Some(it.0) == active))
        else {
            let message = format!(
                "the cluster keeps no other pages of the version of '{plugin}' that runs; without --pages, pages and plugin go \
                 back together"
            );
            return Ok(Err(Rejection::new(RejectionCode::NotFound, message)));
        };
        releases.serve(component, Some(site), moment.now);
        releases.save(layers, moment, plugin)?;
        Ok(Ok(Reply::Text(label(&list(layers, &site)?))))
    }

    /// Drops the releases that are no longer kept, and then the lists and pieces that no release has and no rollback needs.
    fn sweep_sites(&mut self, moment: &Moment<'_>) -> Result<(), Fault> {
        let mut sites = self.remembered_sites()?;
        let (state, now) = (&mut self.kernel.state, moment.now);
        let layers: &Layers = &state.layers;
        let (mut writes, mut upkeep) = (Writes::new(), Upkeep::default());
        for key in keys(layers, Kind::Releases)? {
            let mut releases: Releases = layers.value(&key)?.unwrap_or_default();
            let record = state.catalogue.record(&String::from_utf8_lossy(name(&key)));
            let moving = record.and_then(|it| state.migrations.get(&it.id));
            releases
                .waiting
                .take_if(|it| moving.is_none_or(|moving| moving.row.to != it.component));
            releases.prune(now, |component| {
                record.is_some_and(|it| it.keeps(component))
            });
            for release in releases.all.iter().chain(&releases.waiting) {
                sites.extend(release.site);
                if let Some(replaced) = release.replaced {
                    upkeep.add_due(replaced + REPLACED_NS);
                }
            }
            if releases.waiting.is_some() {
                // Its migration may fail.
                upkeep.add_due(now + UPLOAD_NS);
            }
            let is_needed = releases.waiting.is_some() || !releases.all.is_empty();
            writes.insert(key, is_needed.then(|| encode(&releases).into()));
        }
        let mut pieces = BTreeSet::<Digest>::new();
        for site in &sites {
            pieces.extend(list(layers, site)?.pieces());
        }
        for key in keys(layers, Kind::Upload)? {
            let row = layers.get(&key)?;
            let (time, size): (TimeNs, u64) = row
                .map(|it| decode(&it.value))
                .transpose()?
                .unwrap_or_default();
            if now < time + UPLOAD_NS && pieces.insert(digest(&key)?) {
                upkeep.uploaded_bytes += size;
                upkeep.add_due(time + UPLOAD_NS);
            } else {
                writes.insert(key, None);
            }
        }
        for (kind, needed) in [(Kind::List, &sites), (Kind::Piece, &pieces)] {
            for key in keys(layers, kind)? {
                if !needed.contains(&digest(&key)?) {
                    writes.insert(key, None);
                }
            }
        }
        upkeep.save(&mut state.layers, moment);
        state.layers.merge(writes, moment.revision)
    }
}

impl Releases {
    /// Keeps what browsers may still ask for, and for a rollback the last release of each version that `is_kept`.
    fn prune(&mut self, now: TimeNs, is_kept: impl Fn(&Digest) -> bool) {
        let (mut seen, mut kept) = (BTreeSet::new(), Vec::new());
        for (age, mut release) in self.all.drain(..).rev().enumerate() {
            release
                .replaced
                .take_if(|time| age > REPLACED_MAX || *time + REPLACED_NS <= now);
            let is_last = seen.insert(release.component) && is_kept(&release.component);
            if age == 0 || is_last || release.replaced.is_some() {
                kept.insert(0, release);
            }
        }
        self.all = kept;
    }
}

fn keys(layers: &Layers, kind: Kind) -> Result<Vec<Key>, Fault> {
    let start = kind.key(&[]);
    let end = prefix_end(&start);
    let span = Span {
        keys_only: true,
        ..Span::new(&start, &end)
    };
    layers.rows(span)?.map(|item| Ok(item?.0)).collect()
}

/// What follows the table and the kind.
fn name(key: &[u8]) -> &[u8] {
    key.get(2..).unwrap_or_default()
}

fn digest(key: &[u8]) -> Result<Digest, Fault> {
    let digest = name(key).try_into();
    digest.map_err(|_| Fault::Corrupt("the key of a site's row".into()))
}
