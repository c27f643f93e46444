//! Fires due timers.

use hostd_protocol::{Access, Outcome, Reply, TimeNs};

use super::run::Origin;
use super::{Called, Machine};
use crate::Fault;
use crate::catalogue::Installed;
use crate::moment::Moment;
use crate::sandbox::Event;
use crate::store::Writes;
use crate::timers::{self, Timer};

/// Delay of a timer that becomes due while its plugin's writes wait.
const TIMER_WAIT_NS: TimeNs = 100_000_000;

impl Machine {
    /// Fires due timers, each as a command of its own: atomic, with a time and a generator of its
    /// own. The reply is how many fired.
    pub(super) fn wake(
        &mut self,
        moment: &Moment<'_>,
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        let mut fired = 0;
        while u64::from(fired) < self.state.limits.timers_per_wake
            && self.state.layers.overlay_bytes() <= self.state.limits.overlay_bytes_max
        {
            let first = self.state.timers.first(&self.state.layers)?;
            let Some(timer) = first.filter(|timer| timer.due <= moment.now) else {
                break;
            };
            fired += 1;
            let owner = self.state.catalogue.by_timers(timer.plugin);
            let owner = owner.map(|(installed, database)| (installed.clone(), database));
            let waits = owner
                .as_ref()
                .is_some_and(|(installed, _)| self.state.writes_wait(installed.id));
            self.remove_timer(moment, &timer, waits)?;
            let Some((installed, database)) = owner.filter(|_| !waits) else {
                continue;
            };
            let now = if fired == 1 {
                moment.now
            } else {
                self.state.advance(moment.now)
            };
            let firing = Moment { now, ..*moment };
            let origin = Origin {
                step: fired,
                database,
                principal: "",
            };
            self.fire(&firing, origin, &installed, timer.id, events)?;
        }
        Ok(Ok(Reply::Integer(i64::from(fired))))
    }

    /// Removes a timer that is due, or puts it off if its handler has to wait.
    fn remove_timer(
        &mut self,
        moment: &Moment<'_>,
        timer: &Timer,
        waits: bool,
    ) -> Result<(), Fault> {
        let layers = &self.state.layers;
        let mut removal = Writes::new();
        timers::cancel(layers, &mut removal, timer.plugin, &timer.id)?;
        if waits {
            let later = moment.now + TIMER_WAIT_NS;
            timers::set(layers, &mut removal, timer.plugin, &timer.id, later)?;
        }
        let counted = self.state.count(&removal)?;
        self.state.merge(removal, counted, moment.revision)
    }

    /// Runs the handler of a timer.
    fn fire(
        &mut self,
        moment: &Moment<'_>,
        origin: Origin<'_>,
        installed: &Installed,
        id: Vec<u8>,
        events: &mut Vec<Event>,
    ) -> Result<(), Fault> {
        let called = self.recorder.is_some().then(|| Called::Timer(id.clone()));
        let fuel_before = self.state.system.running.fuel;
        let outcome = self.run(
            moment,
            origin,
            installed,
            Access::Write,
            events,
            |instance, task| instance.wake(task, id),
        )?;
        if let Some(called) = called {
            let came_to = (&outcome, self.state.system.running.fuel - fuel_before);
            self.record_call(moment, "", Some(installed), called, came_to);
        }
        if let Err(rejection) = outcome
            && !self.rehearses
        {
            // As a string, whose line breaks are escaped: the plugin chose the message.
            let rejection = rejection.to_string();
            tracing::warn!(
                plugin = &*installed.name,
                rejection,
                "a timer's handler was rejected"
            );
        }
        Ok(())
    }
}
