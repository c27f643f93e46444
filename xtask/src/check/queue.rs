//! Decides which step begins next, so that a run ends in time.

use std::time::Duration;

use super::rotation;
use super::steps::{Lane, Step};

/// The steps of a run that have not ended.
pub(super) struct Queue {
    waiting: Vec<&'static Step>,
    running: Vec<&'static Step>,
    cores: u32,
}

/// What a lane does next.
pub(super) enum Next {
    Run(&'static Step),
    /// Its checks may fit once other steps have ended.
    Wait,
    End,
}

impl Queue {
    /// Leaves out the rotating checks that cannot end `within` this time, so that nothing is built for them.
    pub(super) fn new(steps: &[&'static Step], cores: u32, within: Duration) -> Self {
        let mut queue = Self {
            waiting: steps.to_vec(),
            running: Vec::new(),
            cores,
        };
        let steps = steps.iter().filter(|step| queue.may_begin(step, within));
        queue.waiting = steps.copied().collect();
        queue
    }

    pub(super) fn waiting(&self) -> Vec<&'static Step> {
        self.waiting.clone()
    }

    /// A rotating check may begin only if it would end in the time that is `left`, even after all steps that are running or must
    /// still run.
    fn may_begin(&self, step: &Step, left: Duration) -> bool {
        let required = self.waiting.iter().filter(|it| !rotation::has(it));
        let before: Duration = required.chain(&self.running).map(|it| it.cost()).sum();
        !rotation::has(step) || before / self.cores + step.cost() <= left
    }

    /// Takes the first step of a lane that may begin.
    pub(super) fn next(&mut self, lane: Lane, left: Duration) -> Next {
        let may_begin = |step: &&Step| step.lane == lane && self.may_begin(step, left);
        if let Some(position) = self.waiting.iter().position(may_begin) {
            let step = self.waiting.remove(position);
            self.running.push(step);
            return Next::Run(step);
        }
        let fits_alone = |step: &&Step| step.lane == lane && step.cost() <= left;
        if self.waiting.iter().any(fits_alone) {
            Next::Wait
        } else {
            Next::End
        }
    }

    pub(super) fn end(&mut self, step: &Step) {
        self.running.retain(|it| it.name != step.name);
    }
}

#[cfg(test)]
mod tests {
    use super::super::steps;
    use super::*;

    fn step(name: &str) -> &'static Step {
        steps::all().find(|step| step.name == name).unwrap()
    }

    fn next(queue: &mut Queue, lane: Lane, left: Duration) -> &'static str {
        match queue.next(lane, left) {
            Next::Run(step) => step.name,
            Next::Wait => "wait",
            Next::End => "end",
        }
    }

    #[test]
    fn without_time_only_the_required_steps_begin() {
        let mut queue = Queue::new(&["sdks", "lint", "sim"].map(step), 2, Duration::MAX);
        assert_eq!(next(&mut queue, Lane::Nodes, Duration::ZERO), "lint");
        assert_eq!(next(&mut queue, Lane::Nodes, Duration::ZERO), "end");
        assert_eq!(next(&mut queue, Lane::Computing, Duration::ZERO), "end");
    }

    #[test]
    fn a_check_that_is_too_long_leaves_its_place_to_a_shorter_one() {
        let mut queue = Queue::new(&["sdks", "openapi"].map(step), 2, Duration::MAX);
        let left = step("openapi").cost();
        assert_eq!(next(&mut queue, Lane::Nodes, left), "openapi");
        assert_eq!(next(&mut queue, Lane::Nodes, left), "end");
    }

    #[test]
    fn a_check_waits_while_the_steps_of_other_lanes_would_make_it_late() {
        let (unit, openapi) = (step("unit"), step("openapi"));
        let enough = unit.cost() / 2 + openapi.cost();
        let mut queue = Queue::new(&[unit, openapi], 2, enough);
        assert_eq!(next(&mut queue, Lane::Nodes, enough), "openapi");

        let left = enough.saturating_sub(Duration::from_secs(1));
        assert_eq!(Queue::new(&[unit, openapi], 2, left).waiting().len(), 1);
        let mut queue = Queue::new(&[unit, openapi], 2, enough);
        assert_eq!(next(&mut queue, Lane::Nodes, left), "wait");
        assert_eq!(next(&mut queue, Lane::Computing, left), "unit");
        assert_eq!(next(&mut queue, Lane::Nodes, left), "wait");
        queue.end(unit);
        assert_eq!(next(&mut queue, Lane::Nodes, left), "openapi");
    }
}
