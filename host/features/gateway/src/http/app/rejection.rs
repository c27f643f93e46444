//! Gives an error the status and the body that its route declares.

use hostd_protocol::{Rejection, RejectionCode};
use hostd_schema::Schema;
use hostd_schema::route::{Answer, Matched};
use hyper::StatusCode;

use crate::refused::Refused;

/// The answer with the declared body, or else the error, perhaps with another status.
pub(super) fn declared(
    schema: &Schema,
    matched: &Matched<'_>,
    mut refused: Refused,
) -> Result<Answer, Refused> {
    let code = match (&refused.plugin_code, refused.status) {
        (Some(own), _) => RejectionCode::Rejected(own.clone()),
        (None, StatusCode::NOT_FOUND) if refused.code == "not_found" => RejectionCode::NotFound,
        (None, StatusCode::BAD_REQUEST) => RejectionCode::InvalidArgument,
        _ => return Err(refused),
    };
    let Some(declared) = matched.route.rejection(&code) else {
        return Err(refused);
    };
    if declared.body.is_none() {
        refused.status = StatusCode::from_u16(declared.status).unwrap_or(refused.status);
        return Err(refused);
    }
    let rejection = Rejection::new(code, refused.message.clone());
    (schema.rejection_answer(matched.command, &rejection)).ok_or(refused)
}
