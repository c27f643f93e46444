//! Who calls the handler of a signed route, and which answers take a delivery. It must not know how a signature is verified.

use hostd_protocol::Reply;
use hostd_protocol::principal::WEBHOOK_PREFIX;

use crate::document::{Command, Schema, Signature, SignatureStyle};
use crate::time::Dates;

impl Command {
    /// How its requests are signed, if it handles a webhook.
    pub fn signature(&self) -> Option<&Signature> {
        self.route.as_ref()?.signature.as_ref()
    }
}

impl Schema {
    /// The status, if a signed handler answers with an error. The sender then retries, so the call must have no effect.
    pub fn declining_status(&self, command: &Command, reply: &Reply) -> Option<u16> {
        command.signature()?;
        if *reply != Reply::Nil && !self.replies_with_response(command) {
            return None;
        }
        // Of the replies that pass `check_answer`, only an absent option has no answer.
        let answer = self.route_answer(command, reply.clone(), Dates::default());
        Some(answer.map_or(404, |it| it.status)).filter(|status| *status >= 400)
    }
}

impl Signature {
    /// The caller of a verified delivery.
    pub fn identity(&self) -> String {
        [WEBHOOK_PREFIX, &self.secret].concat()
    }

    /// That caller's claims in the log: what the node has verified.
    pub fn claims(&self) -> &'static str {
        match self.style {
            SignatureStyle::Standard => r#"{"signature":"standard"}"#,
            SignatureStyle::Stripe => r#"{"signature":"stripe"}"#,
            SignatureStyle::Github => r#"{"signature":"github"}"#,
        }
    }
}
