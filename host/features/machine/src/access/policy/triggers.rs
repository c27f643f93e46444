//! Who may call the handlers of signed routes and of schedules, whatever the access rules allow.

use hostd_protocol::principal::WEBHOOK_PREFIX;
use hostd_protocol::{Claims, Rejection, RejectionCode};
use hostd_schema::CommandSpec;

/// Whether a caller is the verified delivery of a webhook. A user or a certificate can have such a name, but no claims.
pub(crate) fn is_delivery(identity: &str, claims: Option<&Claims>) -> bool {
    claims.is_some() && identity.starts_with(WEBHOOK_PREFIX)
}

/// Keeps signed handlers and their deliveries to each other, and scheduled commands to admins.
#[hostd_planted::site("signed-handler-is-open")]
pub(crate) fn check_trigger(
    identity: &str,
    claims: Option<&Claims>,
    spec: &CommandSpec,
    is_admin: impl FnOnce() -> bool,
) -> Result<(), Rejection> {
    let (plugin, command) = (spec.plugin(), spec.declared());
    let reason = if is_delivery(identity, claims) {
        let declared = command.signature();
        if declared.is_some_and(|it| {
            it.identity() == identity && claims == Some(&Claims::new(it.claims()))
        }) {
            return Ok(());
        }
        "does not declare the signature that was verified; if it was just upgraded, send the request again".to_owned()
    } else if let Some(route) = command.route.as_ref().filter(|it| it.signature.is_some()) {
        let (method, path) = (&route.method, &route.path);
        format!("handles a webhook; send a signed request to {method} /app/{plugin}{path}")
    } else if command.schedule.is_some() && !is_admin() {
        "runs on a schedule; only an admin can call it".to_owned()
    } else {
        return Ok(());
    };
    let message = format!("{plugin}.{} {reason}", command.name);
    Err(Rejection::new(RejectionCode::PermissionDenied, message))
}
