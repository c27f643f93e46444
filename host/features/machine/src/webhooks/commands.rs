//! Runs the delivery of a webhook that a node has verified, unless the same delivery has taken effect.
//!
//! A delivery is a call. Its principal says what was verified, and its idempotency key is a [`DeliveryKey`].

use std::sync::Arc;

use hostd_kernel::observer::{Cause, Label};
use hostd_kernel::sandbox::Event;
use hostd_kernel::time::Moment;
use hostd_protocol::{Outcome, Rejection, RejectionCode};
use hostd_schema::{Deduplicate, DeliveryKey};

use super::deliveries::{self, Delivery, First, SWEPT_BY_DELIVERY};
use crate::Fault;
use crate::access::policy;
use crate::machine::Machine;
use crate::machine::call::Call;

impl Machine {
    /// The outcome of a call whose principal is that of a webhook.
    #[hostd_planted::site("remember-rejected-delivery", "upgrade-forgets-deliveries")]
    pub(crate) fn deliver(
        &mut self,
        moment: &Moment<'_>,
        call: &Call<'_>,
        key: &str,
        events: &mut Vec<Event>,
    ) -> Result<Outcome, Fault> {
        let catalogue = Arc::clone(&self.kernel.state.catalogue);
        let target = match catalogue.resolve(call.plugin, call.command) {
            Ok(target) => target,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let (installed, command) = (&target.installed, target.spec.declared());
        // The node may have verified it for another version of the plugin.
        if let Err(rejection) = policy::judge_trigger(
            &self.features.policy,
            self.cluster_version(),
            call.principal,
            call.claims,
            &target.spec,
        ) {
            return Ok(Err(self.refuse_delivery(moment, call, rejection)));
        }
        let layers = &mut self.kernel.state.layers;
        deliveries::sweep(layers, moment.now, SWEPT_BY_DELIVERY, moment.revision)?;
        let DeliveryKey { content, id } = DeliveryKey::parse(key);
        let without_id = Delivery::new(installed.id, call.principal, call.claims, content);
        let with_id = id.map(|id| without_id.with_id(id));
        let delivery = with_id.as_ref().unwrap_or(&without_id);
        let layers = &self.kernel.state.layers;
        let mut first = delivery.first(layers)?;
        if first.is_none() && command.is_for_github() {
            if id.is_none() || command.deduplicate == Some(Deduplicate::Body) {
                first = without_id.first_with_any_id(layers)?;
            } else if let Some(earlier) = without_id.first(layers)? {
                self.refuse_delivery(moment, call, first_id_is_unknown());
                first = Some(earlier);
            }
        }
        if let Some(first) = first {
            // A handler that is gone was renamed by an upgrade.
            let is_of_other = first.command != command.name
                && catalogue
                    .resolve(Some(&installed.name), &first.command)
                    .is_ok();
            return Ok(if is_of_other {
                Err(self.refuse_delivery(moment, call, taken_by(&first.command)))
            } else {
                Ok(first.reply)
            });
        }
        if let Some(rejection) =
            delivery.over_limit(&self.kernel.state.layers, &self.kernel.state.limits)?
        {
            return Ok(Err(self.refuse_delivery(moment, call, rejection)));
        }
        let schema = target.spec.schema();
        let reply = match self.call_and_record(moment, call, events)?.outcome {
            Ok(reply) if schema.declining_status(command, &reply).is_none() => reply,
            rejected => return Ok(rejected),
        };
        let first = First {
            command: command.name.clone(),
            reply,
        };
        delivery.remember(&first, &mut self.kernel.state.layers, moment)?;
        Ok(Ok(first.reply))
    }

    /// Passes on the rejection of a call that does not reach its plugin. That of a delivery is kept
    /// in the plugin's logs, because no person reads it.
    #[cold]
    pub(crate) fn refuse_delivery(
        &mut self,
        moment: &Moment<'_>,
        call: &Call<'_>,
        rejection: Rejection,
    ) -> Rejection {
        let catalogue = Arc::clone(&self.kernel.state.catalogue);
        if policy::is_delivery(call.principal, call.claims)
            && let Ok(target) = catalogue.resolve(call.plugin, call.command)
        {
            let label = Label {
                plugin: &target.installed.name,
                cause: Cause::Unattended(&target.description().name),
                caller: call.principal,
            };
            self.kernel.log_failure(moment, label, &rejection);
        }
        rejection
    }
}

/// A redelivery must not run twice across an upgrade, but this may be a new event. Only an operator can tell.
fn first_id_is_unknown() -> Rejection {
    let message = "a delivery was taken for a duplicate and has not run: the same body took effect before cluster version 14, \
                   which kept no X-GitHub-Delivery. If GitHub lists it as a new event, make its change by hand";
    Rejection::new(RejectionCode::Rejected("duplicate".into()), message)
}

/// Another handler's reply would tell the sender that this one has run.
fn taken_by(command: &str) -> Rejection {
    let message = format!(
        "the handler {command} has taken this delivery; if both must get it, give each its own secret file"
    );
    Rejection::new(RejectionCode::Rejected("duplicate".into()), message)
}
