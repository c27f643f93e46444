//! Rejections with a status and a body of their own.
//!
//! A rejection has only a code and a message, in the log's replies and in every protocol. So the plugin puts the value encoding
//! of a body into the message, the machine replaces that with JSON, and the route sends the JSON with the declared status.

use hostd_protocol::{Rejection, RejectionCode, json};

use super::Answer;
use crate::value::from_hex;
use crate::{Command, Dates, Route, RouteRejection, Schema, Type};

/// Begins a plugin's message that is a body. The value encoding follows, in hexadecimal.
const MARKER: &str = "hostd-body:";

/// Limit for the JSON of a body. Rejections are kept for retries, and appear in logs.
const BODY_BYTES_MAX: usize = 8 << 10;

impl Route {
    /// The types of the bodies of its rejections.
    pub fn rejection_bodies(&self) -> impl Iterator<Item = &Type> {
        self.rejections.iter().flat_map(|it| &it.body)
    }

    /// How it answers a rejection with this code, if it declares that.
    pub fn rejection(&self, code: &RejectionCode) -> Option<&RouteRejection> {
        let code = match code {
            RejectionCode::Rejected(own) => own,
            RejectionCode::NotFound | RejectionCode::InvalidArgument => code.as_str(),
            _ => return None,
        };
        self.rejections.iter().find(|it| it.code == code)
    }
}

impl Schema {
    /// What callers get if a plugin has put a body into this rejection: its JSON, or a trap if that cannot be kept whole.
    /// `None` for other rejections, and for a plugin that declares no body, whose messages are only text.
    pub fn rejection_with_body(
        &self,
        command: &str,
        code: &RejectionCode,
        message: &str,
    ) -> Option<Rejection> {
        let hex = message.strip_prefix(MARKER)?;
        self.routes()
            .find_map(|(_, route)| route.rejection_bodies().next())?;
        let route = self.command(command).and_then(|it| it.route.as_ref());
        let declared = route.and_then(|route| route.rejection(code));
        let json = match declared.and_then(|it| it.body.as_ref()) {
            Some(ty) => self.body_json(ty, hex),
            None => Err("the command's route declares no body for its code".into()),
        };
        Some(match json {
            Ok(json) => Rejection::new(code.clone(), json),
            Err(problem) => Rejection::new(
                RejectionCode::Trapped,
                format!("the body of a rejection is refused: {problem}"),
            ),
        })
    }

    fn body_json(&self, ty: &Type, hex: &str) -> Result<String, String> {
        let too_large = || format!("it has more than {BODY_BYTES_MAX} bytes; make it shorter");
        // No value's encoding is five times as long as its JSON.
        if hex.len() > 2 * 5 * BODY_BYTES_MAX {
            return Err(too_large());
        }
        let bytes = from_hex(hex).ok_or("it is not in hexadecimal")?;
        let json = self.value_json(ty, &bytes, Dates::default());
        let json = json.map_err(|invalid| invalid.to_string())?.to_string();
        if json.len() > BODY_BYTES_MAX {
            return Err(too_large());
        }
        Ok(json)
    }

    /// The answer to a rejection for which the route declares a body. `None` if the message is no such body, as when a table
    /// or a callee has used the same code.
    pub fn rejection_answer(&self, command: &Command, rejection: &Rejection) -> Option<Answer> {
        let route = command.route.as_ref()?;
        let declared = route.rejection(&rejection.code)?;
        let ty = declared.body.as_ref()?;
        let json = json::parse(rejection.message.as_bytes()).ok()?;
        self.encode_json(ty, &json, Dates::default()).ok()?;
        let head = Answer {
            status: declared.status,
            ..Answer::default()
        };
        Some(head.with_json(self.styled(route, ty, json).to_string().into()))
    }
}
