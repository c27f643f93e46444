//! What a webhook's delivery needs beyond a plain call. It must not know how signatures are
//! verified.

use hostd_gateway::{Caller, Credential};
use hostd_protocol::{CallError, Once, hex};
use hostd_schema::{DeliveryKey, ResolvedCall};

use super::core::Core;
use crate::audit;

pub(super) fn is_delivery(caller: &Caller) -> bool {
    matches!(caller.credential, Some(Credential::Signature(..)))
}

/// The request id of a delivery; `None` for other callers.
pub(super) fn request_id(caller: &Caller) -> Option<Once> {
    let Some(Credential::Signature(content, id)) = &caller.credential else {
        return None;
    };
    let id = id.map(|id| hex(&id));
    let key = DeliveryKey {
        content: &hex(content),
        id: id.as_deref(),
    };
    Some(Once::Key(key.to_string()))
}

/// Writes the refusal of a delivery to its plugin's log, because no person reads the answer.
pub(super) fn log_refusal(core: &Core, caller: &Caller, call: &ResolvedCall, error: &CallError) {
    if is_delivery(caller)
        && let CallError::Rejected(rejection) = error
    {
        let view = core.views.latest();
        view.log_refusal(&call.call, &caller.identity, rejection);
    }
}

/// Writes a delivery that has found no space to the audit log, because no person reads the answer.
pub(super) fn note_failure(core: &Core, caller: &Caller, call: &ResolvedCall, error: &CallError) {
    if is_delivery(caller) && error.code() == "no_space" {
        core.audit.note(caller, &audit::name(call), Err(error));
    }
}
