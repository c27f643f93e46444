//! Remembers which migrations have run on a plugin's data, and decides what that means for another version.
//!
//! It must not know: how rows are converted.

use std::collections::BTreeSet;
use std::sync::Arc;

use hostd_protocol::TimeNs;
use hostd_protocol::cluster_version::VERSION_CHANGES;
use hostd_protocol::migration::RanStep;
use hostd_schema::steps::{Chain, EDITED, Standing, Steps};
use hostd_schema::{Declarations, Finding, Once, Past, Report, Schema, Severity};
use hostd_store::{Key, Layers, Table, Writes, decode_with, encode_with};
use serde::{Deserialize, Serialize};

use crate::Fault;
use crate::plugins::catalogue::{Catalogue, Record};
use crate::plugins::migrations::chains::{backward, forward, guarded};
use crate::plugins::writers;
use crate::sandbox::Plugin;
use crate::time::Moment;

/// A plugin's row. A plugin that has never had a step or a conversion has none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// The oldest first. They are the steps of the version that runs, or ran last.
    pub steps: Vec<RanStep>,
    past: Past,
    /// When a version last took over that has other files for a step that has run, and when the newest of those steps ran.
    pub corrected: Option<[TimeNs; 2]>,
    /// The tables and fields that a rollback has taken out, such as `orders` or `users.phone`. The
    /// next version that has them gets their values. It follows the other fields in the row.
    #[serde(skip)]
    pub(crate) set_aside: BTreeSet<String>,
}

/// Whether a version may take steps back.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Way {
    /// An upgrade.
    Forward,
    /// A rollback before cluster version 17.
    Back,
    /// A rollback that counts the values that it would lose.
    BackGuarded,
}

impl Way {
    /// The way of a rollback if `reverts`, and of an upgrade otherwise.
    pub fn of(reverts: bool, cluster_version: u32) -> Self {
        match cluster_version {
            _ if !reverts => Self::Forward,
            VERSION_CHANGES.. => Self::BackGuarded,
            _ => Self::Back,
        }
    }
}

/// What a plugin's history means for a version that is to take over its data.
#[derive(Default)]
pub struct Review {
    /// `None` if neither version has steps and it is no rollback, or if conversions migrate the data.
    pub chain: Option<Arc<Chain>>,
    /// What stands in the version's way.
    pub report: Report,
}

fn key(plugin: u32) -> Key {
    Table::System.key(&[b"migrations", &plugin.to_be_bytes()])
}

/// Forgets the history of a plugin that is purged.
pub(crate) fn forget(layers: &Layers, plugin: u32, writes: &mut Writes) -> Result<(), Fault> {
    if layers.revision(&key(plugin))?.is_some() {
        writes.insert(key(plugin), None);
    }
    Ok(())
}

fn declarations(plugin: &Plugin) -> Declarations<'_> {
    let description = plugin.description();
    Declarations {
        schema: plugin.schema(),
        others: &plugin.other_conversions,
        version: description.state_version,
        reads: &description.reads_state_versions,
        migrates: &description.migrates_state_versions,
        converts_only_listed: plugin.converts_only_listed,
    }
}

fn finding(severity: Severity, step: &str, change: &str, advice: &str) -> Finding {
    Finding {
        severity,
        place: format!("step {step}"),
        change: change.to_owned(),
        advice: advice.to_owned(),
        callers: Vec::new(),
    }
}

/// Notices a first step that was written after the tables had changed.
fn late_start(stored: &Schema, next: &Plugin) -> Option<Finding> {
    let first = next.steps.all().get(..1)?;
    let lacking = Schema::recorded_by(first).ok()?.removed_since(stored);
    let change = format!(
        "is the first, and lacks {}, which the cluster has",
        lacking.first()?
    );
    let advice = format!(
        "if it was written after the tables had changed, delete the steps, and run `hostctl migration new NAME --from {}`",
        next.description().name
    );
    Some(finding(Severity::Warning, &first[0].name, &change, &advice))
}

impl History {
    /// That of the plugin with this id.
    pub fn of(layers: &Layers, plugin: u32) -> Result<Self, Fault> {
        let Some(row) = layers.get(&key(plugin))? else {
            return Ok(Self::default());
        };
        let (history, set_aside): (Self, Option<_>) = decode_with(&row.value)?;
        let set_aside = set_aside.unwrap_or_default();
        Ok(Self {
            set_aside,
            ..history
        })
    }

    fn save(&self, layers: &mut Layers, moment: &Moment<'_>, plugin: u32) {
        let row = encode_with(self, Some(&self.set_aside).filter(|it| !it.is_empty()));
        layers.set(key(plugin), Some(row.into()), moment.revision);
    }

    /// Notes that `next` is to take over from `running`, whose tables and fields are not set aside.
    pub(crate) fn set_aside(
        layers: &mut Layers,
        moment: &Moment<'_>,
        plugin: u32,
        [running, next]: [&Schema; 2],
        is_rollback: bool,
    ) -> Result<(), Fault> {
        let mut history = Self::of(layers, plugin)?;
        let before = history.set_aside.clone();
        history.set_aside.retain(|it| !running.has_place(it));
        if is_rollback {
            history.set_aside.extend(next.removed_since(running));
        }
        if history.set_aside != before {
            history.save(layers, moment, plugin);
        }
        Ok(())
    }

    fn standing(&self, version: &Plugin) -> Standing {
        let ran: Vec<_> = self.steps.iter().map(|it| &*it.name).collect();
        version.steps.standing(&ran)
    }

    /// The chain that has the seed rows for a version that takes over no data.
    pub(crate) fn seeds_for(&self, version: &Plugin) -> Option<Chain> {
        let first = match self.standing(version) {
            Standing::Pending(first) => first,
            Standing::Ahead(_) => return None,
            Standing::Diverged { .. } => 0,
        };
        let has_pending = first < version.steps.all().len();
        let chain = has_pending.then(|| forward(&Schema::default(), version, first));
        chain.filter(Chain::has_seeds)
    }

    /// With what the kept versions show of the time before cluster version 16.
    fn past(&self, record: &Record, running: Option<&Plugin>) -> Past {
        let (mut past, present) = (self.past.clone(), record.state_version);
        let mut kept = record.kept.iter().map(|it| it.state_version);
        if let Some(running) = running.map(declarations) {
            if let Some(before) = kept.rfind(|it| *it != present)
                && past == Past::default()
            {
                past.change([before, present], !running.reads.contains(&before));
            }
            past.add(&running);
        }
        past
    }

    /// Records a version that takes over. `record` and `running` are still those of the version before it.
    pub(crate) fn record(
        layers: &mut Layers,
        moment: &Moment<'_>,
        record: &Record,
        running: Option<&Plugin>,
        next: &Plugin,
        is_empty: bool,
    ) -> Result<(), Fault> {
        let (before, version) = (Self::of(layers, record.id)?, declarations(next));
        let steps = next
            .steps
            .names()
            .enumerate()
            .map(|(at, (name, checksum))| {
                let known = before.steps.get(at).filter(|it| it.name == name);
                let (index, time) = known.map_or((moment.revision.index, moment.now), |it| {
                    (it.index, it.time)
                });
                RanStep {
                    name: name.to_owned(),
                    checksum: checksum.to_owned(),
                    index,
                    time,
                }
            });
        let mut past = Past::default();
        if !is_empty {
            let present = record.state_version;
            past = before.past(record, running);
            let reads = version.version == present || version.reads.contains(&present);
            past.change([present, version.version], !reads);
        }
        past.add(&version);
        let steps = steps.collect();
        let edited = next.steps.edited(&before.steps).last();
        let edited = before.steps.iter().find(|it| Some(&*it.name) == edited);
        let corrected = edited.map(|it| [moment.now, it.time]).or(before.corrected);
        let after = Self {
            steps,
            past,
            corrected,
            set_aside: before.set_aside.clone(),
        };
        if after != before {
            after.save(layers, moment, record.id);
        }
        Ok(())
    }

    /// Checks a version against the history of a plugin that has data.
    pub fn review(
        layers: &Layers,
        catalogue: &Catalogue,
        record: &Record,
        (next, migrates): (&Plugin, bool),
        way: Way,
    ) -> Result<Review, Fault> {
        let reverts = way != Way::Forward;
        let history = Self::of(layers, record.id)?;
        let running = catalogue.by_id(record.id).map(|it| &*it.plugin);
        let mut report = Report::default();
        Once {
            running: running.map(declarations),
            next: declarations(next),
            present: record.state_version,
            past: &history.past(record, running),
            has_run: record.keeps(&next.digest()),
            writers: &writers::in_use(layers, record, running)?,
            language: next.language(),
        }
        .check(&mut report);
        let findings = &mut report.findings;
        let chain = match history.standing(next) {
            Standing::Pending(_) if next.steps.all().is_empty() && !reverts => None,
            Standing::Pending(first)
                if let Some(running) = running
                    && way == Way::BackGuarded
                    && first == next.steps.all().len() =>
            {
                Some(guarded(running, next, 0))
            }
            Standing::Pending(first) => {
                let last = writers::last_schema(layers, catalogue, record)?;
                if history.steps.is_empty() {
                    findings.extend(late_start(&last, next));
                }
                history.announce(&next.steps, first, reverts, findings);
                Some(forward(&last, next, first))
            }
            Standing::Ahead(undone) => {
                let running = running.filter(|_| reverts);
                history.take_back(running, next, way, &undone, findings)
            }
            Standing::Diverged {
                step,
                problem,
                advice,
            } => {
                findings.push(finding(Severity::Misreads, &step, &problem, &advice));
                None
            }
        };
        if let Some(chain) = chain.as_ref().filter(|it| migrates && !it.is_idle()) {
            let change = "cannot run in one deploy with the conversions of another schema version";
            let advice =
                "deploy the commits one after another, each with either steps or conversions";
            findings.push(finding(
                Severity::Misreads,
                &chain.steps.join(", "),
                change,
                advice,
            ));
        }
        let chain = chain.filter(|_| !migrates).map(Arc::new);
        findings.extend(chain.iter().flat_map(|it| it.findings.clone()));
        Ok(Review { chain, report })
    }

    /// Names the steps that will run, and those that were edited after they ran.
    fn announce(&self, steps: &Steps, first: usize, reverts: bool, findings: &mut Vec<Finding>) {
        for name in steps.edited(&self.steps).filter(|_| !reverts) {
            let advice = "it does not run again, so put a change of the data into a new step; or take it back with \
                          `hostctl rollback` first. If only `down` or the layout has changed, add --allow-edited-steps";
            findings.push(finding(Severity::Breaks, name, EDITED, advice));
        }
        for step in &steps.all()[first..] {
            findings.push(if let Some(why) = steps.why_final(step) {
                let advice = "the only way back is then the repair from the archive in docs/reference/plugins/migrations.md";
                finding(Severity::Warning, &step.name, &format!("runs, and cannot be rolled back: {why}"), advice)
            } else if let Some(limit) = Steps::limit_of_reverse(step) {
                finding(Severity::Warning, &step.name, &format!("runs; in a rollback, {limit}"), "")
            } else {
                finding(Severity::Safe, &step.name, "runs, and can be rolled back", "")
            });
        }
    }

    /// The chain that takes back the last steps. `running` has their code, and is `None` unless this is a rollback.
    fn take_back(
        &self,
        running: Option<&Plugin>,
        next: &Plugin,
        way: Way,
        undone: &[String],
        findings: &mut Vec<Finding>,
    ) -> Option<Chain> {
        let mut refuse = |step: &str, change: &str, advice: &str| {
            findings.push(finding(Severity::Misreads, step, change, advice));
            None
        };
        let Some(running) = running else {
            let advice = "deploy a commit that has it. To undo it, run `hostctl rollback` while the plugin runs, or keep its \
                          files and add a step that does the opposite";
            return refuse(
                &undone[0],
                "has run in this cluster, and the project lacks it",
                advice,
            );
        };
        for step in running
            .steps
            .all()
            .iter()
            .filter(|it| undone.contains(&it.name))
        {
            if let Some(why) = running.steps.why_final(step) {
                let advice = "if it only lacks `down`, add that, deploy it, and roll back again. Otherwise correct the data with a \
                              new step, or repair them from the archive: see docs/reference/plugins/migrations.md";
                return refuse(&step.name, &format!("cannot be rolled back: {why}"), advice);
            }
        }
        let chain = match way {
            Way::BackGuarded => guarded(running, next, undone.len()),
            _ => backward(running, next, undone.len()),
        };
        let (kept, ran) = self.steps.split_at(self.steps.len() - undone.len());
        let is_one_deploy = ran.iter().all(|it| it.index == ran[0].index)
            && kept.iter().all(|it| it.index != ran[0].index);
        if chain.revives_changed && !is_one_deploy {
            let change = "cannot be rolled back together with the steps of another deploy";
            return refuse(&undone[0], change, "roll back one deploy at a time");
        }
        let steps = running.steps.all().iter().rev();
        for step in steps.filter(|it| undone.contains(&it.name)) {
            findings.push(Steps::limit_of_reverse(step).map_or_else(
                || finding(Severity::Safe, &step.name, "is taken back", ""),
                |limit| {
                    finding(
                        Severity::Warning,
                        &step.name,
                        &format!("is taken back, but {limit}"),
                        "",
                    )
                },
            ));
        }
        Some(chain)
    }
}
