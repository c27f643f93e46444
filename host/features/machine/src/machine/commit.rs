//! Commits through the kernel, and shows the changes to the features that follow them.

use hostd_kernel::apply::{Changes, Kernel, Part, Ran, Run};
use hostd_kernel::observer::Cause;
use hostd_kernel::plugins::catalogue::Installed;
use hostd_kernel::sandbox::Event;
use hostd_kernel::time::Moment;
use hostd_protocol::{Outcome, Rejection};
use hostd_schema::Dates;
use hostd_store::Writes;

use super::Machine;
use super::record::Recorder;
use crate::Fault;
use crate::bulk::commands::Bulk;
use crate::features::Features;
use crate::logins::Logins;
use crate::watch::Collector;

/// How a call has ended.
pub(crate) struct Committed {
    pub(crate) outcome: Outcome,
    pub(crate) has_made_login: bool,
    pub(crate) has_drawn_secret: bool,
}

impl From<Rejection> for Committed {
    fn from(rejection: Rejection) -> Self {
        Self {
            outcome: Err(rejection),
            has_made_login: false,
            has_drawn_secret: false,
        }
    }
}

/// The parts of the machine that follow each commit.
struct Followers<'a> {
    features: &'a mut Features,
    collector: &'a mut Collector,
    recorder: Option<&'a mut Recorder>,
    /// Whether a timer's handler has made the changes.
    is_timer: bool,
}

impl Machine {
    /// Commits a run. If its writes exceed a limit, nothing takes effect and the outcome is a
    /// rejection.
    pub(crate) fn commit(
        &mut self,
        moment: &Moment<'_>,
        run: &Run<'_>,
        ran: Ran,
        events: &mut Vec<Event>,
    ) -> Result<Committed, Fault> {
        let (has_drawn_secret, mut has_made_login) = (ran.has_drawn_secret, false);
        let earlier = events.len();
        let (kernel, mut followers) = self.followers();
        followers.is_timer = matches!(run.cause, Cause::Timer(_));
        let outcome = kernel.commit(moment, run, ran, events, &mut |kernel, changes| {
            let mut logins = changes
                .parts
                .iter()
                .filter_map(|it| Logins::of(it.installed));
            has_made_login = logins.any(|it| it.gets_one_from(changes.writes));
            followers.note(kernel, moment, changes)
        })?;
        if let published @ [_, ..] = &events[earlier..] {
            self.collector.note_events(published);
            if let Some(recorder) = &mut self.recorder {
                recorder.note_events(published);
            }
        }
        Ok(Committed {
            outcome,
            has_made_login,
            has_drawn_secret,
        })
    }

    /// Commits what an admin writes to the tables of these plugins.
    pub(crate) fn commit_rows(
        &mut self,
        moment: &Moment<'_>,
        plugins: &[&Installed],
        writes: Writes,
    ) -> Result<Result<(), Rejection>, Fault> {
        let (kernel, mut followers) = self.followers();
        kernel.commit_rows(moment, plugins, writes, &mut |kernel, changes| {
            followers.note(kernel, moment, changes)
        })
    }

    fn followers(&mut self) -> (&mut Kernel, Followers<'_>) {
        let followers = Followers {
            features: &mut self.features,
            collector: &mut self.collector,
            recorder: self.recorder.as_mut(),
            is_timer: false,
        };
        (&mut self.kernel, followers)
    }
}

impl Followers<'_> {
    fn note(
        &mut self,
        kernel: &mut Kernel,
        moment: &Moment<'_>,
        changes: &Changes<'_>,
    ) -> Result<(), Fault> {
        for (number, part) in changes.parts.iter().enumerate() {
            // What a timer's handler removes has expired. What its callees remove has not.
            let has_expired = self.is_timer && number == 0;
            self.note_watched(kernel, moment, part, changes.writes, has_expired)?;
            if kernel.state.kept.watches_writes() {
                Bulk::new(kernel, moment).watch_for_kept(part.installed, changes.writes)?;
            }
            if let Some(replaced) = &part.replaced {
                Bulk::new(kernel, moment).follow_databases(replaced);
            }
        }
        if let Some(recorder) = &mut self.recorder {
            recorder.note(&kernel.state.layers, changes)?;
        }
        self.features.outbox.note(changes.writes)
    }

    /// Notes a plugin's part of the writes for watchers, and for transactions that depend on its keys.
    fn note_watched(
        &mut self,
        kernel: &mut Kernel,
        moment: &Moment<'_>,
        part: &Part<'_>,
        writes: &Writes,
        expired: bool,
    ) -> Result<(), Fault> {
        if part.replaced.is_some() {
            let both = part.installed.databases.iter().zip(part.databases());
            for (number, _) in both
                .enumerate()
                .filter(|(_, (old, new))| old.space != new.space)
            {
                self.collector.note_database(part.installed, number);
            }
        }
        let installed = part.after();
        let (layers, version) = (&*kernel.state.layers, kernel.cluster_version());
        if installed.plugin.watched().is_empty() {
            // Only the change feed needs these writes, and it keeps no values.
            return (self.collector).note(
                installed,
                layers,
                writes,
                expired,
                Dates::default(),
                version,
            );
        }
        let dates = kernel.schema_dates(moment);
        (self.collector).note(installed, layers, writes, expired, dates, version)?;
        let is_shown = |row_key: &[u8]| {
            let own = installed.own_key(row_key);
            own.is_some_and(|(_, key)| installed.plugin.watched().of(key).is_some())
        };
        let removals = &mut kernel.state.system.removals;
        removals.note(writes, is_shown, moment.revision.index);
        Ok(())
    }
}
