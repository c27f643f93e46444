//! Applies a round of erasure.

use std::sync::Arc;

use hostd_kernel::time::Moment;
use hostd_protocol::Reply;
use hostd_protocol::erasure::Round;

use super::Mark;
use crate::machine::Machine;

impl Machine {
    /// Replies nil if another round has overtaken this one.
    pub(crate) fn erase(&mut self, moment: &Moment<'_>, round: &Round) -> Reply {
        let state = &mut self.kernel.state;
        if round.follows != self.features.erasure.last.map_or(0, |mark| mark.index) {
            return Reply::Nil;
        }
        let rounds = Arc::make_mut(&mut self.features.erasure);
        if rounds.last.is_some() {
            (state.sessions).erase(rounds.steady, round.waited_ns, &state.limits);
        }
        let mark = Mark {
            index: moment.revision.index,
            time: moment.now,
        };
        rounds.add(mark, state.system.running.steady, round.held_since);
        rounds.save(&mut state.layers, moment.revision);
        Reply::Ok
    }
}
