//! What a route lets in: how large a body, and from which pages. Nodes check this before they log a call, so no entry's result
//! depends on it.

use hostd_protocol::{Rejection, RejectionCode};
use serde_bytes::ByteBuf;

use super::Source;
use crate::{Command, CommandSpec, Schema};

/// Limit for the body of a strict plugin's write that declares none.
const STRICT_BODY_BYTES_MAX: u64 = 64 << 10;

/// Limit for the other arguments of a command whose body has a limit. The path, the query and the headers of a request have less.
const OTHERS_BYTES_MAX: u64 = 64 << 10;

/// The refusal of a body that is larger than its route allows.
pub fn body_too_large(bytes_max: u64) -> Rejection {
    let message = format!(
        "the body is larger than {bytes_max} bytes; send less, or give the route a higher `body_bytes_max`"
    );
    Rejection::new(RejectionCode::TooLarge, message)
}

impl Schema {
    /// The limit for the body of a command's route, if it has one of its own.
    pub fn body_bytes_max(&self, command: &Command) -> Option<u64> {
        // Only the sender of a webhook can sign a body, and the plugin's author has no say in its size.
        let is_signed = command.route.as_ref()?.signature.is_some();
        let has_default = self.is_strict() && command.writes && !is_signed;
        let default = has_default.then_some(STRICT_BODY_BYTES_MAX);
        command.body_bytes_max.or(default)
    }
}

impl Command {
    /// Whether pages of other origins may post to its route.
    pub fn is_cross_origin(&self) -> bool {
        self.cross_origin && self.route.as_ref().is_some_and(|it| it.method == "POST")
    }
}

impl CommandSpec {
    /// Checks the limit of the command's route. It also holds for a call that does not use the route.
    pub fn check_body(&self, arguments: &[ByteBuf]) -> Result<(), Rejection> {
        let command = self.declared();
        let (Some(route), Some(max)) = (&command.route, self.schema().body_bytes_max(command))
        else {
            return Ok(());
        };
        if crate::arguments_bytes(arguments) <= max.min(OTHERS_BYTES_MAX) {
            return Ok(());
        }
        let (mut body, mut others) = (0, 0);
        for (index, word) in self.description().indexes(arguments).zip(arguments) {
            let argument = index.and_then(|index| command.arguments.get(index));
            if argument.is_some_and(|it| route.source(it) == Source::Body) {
                body += word.len() as u64;
            } else {
                // An empty word takes space in the log too.
                others += word.len() as u64 + 1;
            }
        }
        if body > max {
            return Err(body_too_large(max));
        }
        if others > OTHERS_BYTES_MAX {
            let message = format!(
                "the arguments other than `body` are larger than {OTHERS_BYTES_MAX} bytes; send less"
            );
            return Err(Rejection::new(RejectionCode::TooLarge, message));
        }
        Ok(())
    }
}
