//! Begins and ends entries and their commands, and applies the commands that concern the cluster
//! itself.

use std::ops::Range;
use std::sync::Arc;

use hostd_protocol::cluster_version::VERSION_DATES;
use hostd_protocol::{Batch, EngineIdentity, Limits, Outcome, Reply, Revision};

use super::Kernel;
use super::run::Allowance;
use crate::sandbox::Engine;
use crate::state::system::Bootstrap;
use crate::time::Moment;
use crate::{Fault, Position};

impl Kernel {
    /// Begins the entry at `position`, which must follow the one before.
    #[hostd_planted::site("apply-twice")]
    pub fn begin_entry(&mut self, position: Position) -> Result<(), Fault> {
        self.cursor.begin_entry(position.index);
        self.set_timer(0);
        // A cluster's log starts at 0 or 1, depending on the consensus.
        let follows = match self.state.position {
            Some(last) => position.index == last.index + 1,
            None => position.index <= 1,
        };
        if !follows {
            return Err(Fault::Misuse(format!(
                "entry {} applied after {:?}",
                position.index, self.state.position
            )));
        }
        self.entry = Some(position);
        Ok(())
    }

    /// Begins a command of the batch in the entry at `index`, and gives it its revision, time and
    /// seed.
    #[inline]
    pub fn begin_command<'a>(&mut self, index: u64, batch: &'a Batch, position: u32) -> Moment<'a> {
        if position == 0 {
            self.allowance = Allowance::default();
            self.turns.clear();
        }
        let moment = Moment {
            revision: Revision { index, position },
            now: self.state.advance(batch.time + u64::from(position)),
            seed: &batch.seed,
        };
        self.cursor.begin_command(moment.revision, batch);
        self.set_timer(0);
        moment
    }

    /// Ends a command. Its reply stays in memory until the batch ends, and so counts against the
    /// later ones.
    #[inline]
    pub fn end_command(&mut self, outcome: &Outcome) {
        self.allowance.reply_bytes += outcome.as_ref().map_or(0, Reply::size_bytes);
    }

    /// Ends the entry that [`Self::begin_entry`] has begun. The caller must have taken the
    /// [changes of versions](crate::state::State::version_changes).
    pub fn end_entry(&mut self) -> Result<(), Fault> {
        let position = self.entry.take().expect("an entry has begun");
        assert!(
            self.state.version_changes.is_empty(),
            "a change of a plugin's versions was not taken"
        );
        self.state.position = Some(position);
        self.state.settle_timers()?;
        self.state.track_sizes();
        Ok(())
    }

    /// Stores the cluster's members, so that snapshots contain them.
    pub fn set_membership(&mut self, position: Position, members: &[u8]) {
        let (layers, revision) = (&mut self.state.layers, Revision::start_of(position.index));
        self.state.system.set_membership(members, layers, revision);
    }

    /// Fixes what every replica must agree on. Only the first bootstrap counts: two nodes may have tried to bootstrap the
    /// cluster at the same time.
    pub fn bootstrap(
        &mut self,
        moment: &Moment<'_>,
        cluster: String,
        engine: EngineIdentity,
        limits: Limits,
    ) -> Result<Outcome, Fault> {
        if self.state.system.bootstrap.is_some() {
            return Ok(Ok(Reply::Ok));
        }
        self.engine.check_supported(&engine)?;
        Engine::check_limits(&limits)?;
        let bootstrap = Bootstrap {
            cluster,
            engine,
            limits: limits.clone(),
            time: moment.now,
        };
        let layers = &mut self.state.layers;
        self.state
            .system
            .bootstrap(bootstrap, layers, moment.revision);
        self.state.limits = Arc::new(limits);
        self.state.follow_cluster_version();
        Ok(Ok(Reply::Ok))
    }

    /// The cluster versions that `engine` adds to the one in force. None if two leaders have asked
    /// for it.
    pub fn gained_versions(&self, engine: &EngineIdentity) -> Result<Range<u32>, Fault> {
        let runs = self.state.system.engine();
        if runs.is_none_or(|runs| engine.rules <= runs.rules) {
            return Ok(0..0);
        }
        self.engine.check_supported(engine)?;
        Ok(self.cluster_version() + 1..engine.rules + 1)
    }

    /// Raises the cluster version, which must [gain](Self::gained_versions) by that.
    pub fn raise_cluster_version(&mut self, moment: &Moment<'_>, engine: EngineIdentity) {
        assert!(
            engine.rules > self.state.system.cluster_version(),
            "the cluster version only rises"
        );
        self.instances.clear();
        let state = &mut self.state;
        (state.system).set_engine(engine, &mut state.layers, moment.revision);
        state.follow_cluster_version();
        self.plugins(moment).add_all_databases();
    }

    /// Sets what is added to the cluster's time to get the date.
    pub fn correct_dates(&mut self, moment: &Moment<'_>, correction: i64) -> Result<(), Fault> {
        if self.cluster_version() >= VERSION_DATES {
            let mut dates = self.state.system.dates;
            let by = dates.correction().abs_diff(correction);
            dates.correct(correction, moment.now);
            let (layers, revision) = (&mut self.state.layers, moment.revision);
            self.state.system.set_dates(dates, layers, revision);
            self.schedules(moment).follow_dates(by)?;
        }
        Ok(())
    }
}
