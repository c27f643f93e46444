//! Applies responses and operators' changes to the outbox.

use hostd_protocol::Outcome;
use hostd_protocol::outbox::{Delivery, OutboxChange};

use super::Machine;
use crate::Fault;
use crate::moment::Moment;
use crate::sandbox::Event;

impl Machine {
    /// Ends a request. The reply is 1 if this did, and 0 if it had ended before. `migrating` and `no_space` (the overlay
    /// is full) leave it as it is, and the leader proposes the same again later.
    pub(super) fn respond(
        &mut self,
        _moment: &Moment<'_>,
        _delivery: Delivery,
        _events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        todo!()
    }

    /// Runs an operator's command.
    pub(super) fn change_outbox(
        &mut self,
        _moment: &Moment<'_>,
        _principal: &str,
        _change: OutboxChange,
    ) -> Result<Outcome, Fault> {
        todo!()
    }
}
