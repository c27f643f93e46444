//! Who calls the handler of a signed route, and which answers take a delivery. It must not know how a signature is verified.

use std::fmt;

use hostd_protocol::Reply;
use hostd_protocol::principal::WEBHOOK_PREFIX;

use crate::document::{Command, Schema, Signature, SignatureStyle};

/// The header that tells apart two of GitHub's events with equal bodies. A redelivery keeps it. It is not signed.
pub const GITHUB_DELIVERY: &str = "x-github-delivery";

/// The idempotency key of a delivery in the log.
#[derive(Clone, Copy, Debug)]
pub struct DeliveryKey<'a> {
    /// Stands for the signed content. It has no tab.
    pub content: &'a str,
    /// Stands for [`GITHUB_DELIVERY`]. Other styles have none, and neither have keys from before cluster version 14.
    pub id: Option<&'a str>,
}

impl<'a> DeliveryKey<'a> {
    /// Reads a key as it is displayed.
    pub fn parse(key: &'a str) -> Self {
        let parts = key.split_once('\t');
        let (content, id) = parts.map_or((key, None), |(content, id)| (content, Some(id)));
        Self { content, id }
    }
}

impl fmt::Display for DeliveryKey<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.content)?;
        self.id.map_or(Ok(()), |id| write!(formatter, "\t{id}"))
    }
}

impl Command {
    /// Whether it handles a webhook in GitHub's style.
    pub fn is_for_github(&self) -> bool {
        self.signature()
            .is_some_and(|it| it.style == SignatureStyle::Github)
    }

    /// How its requests are signed, if it handles a webhook.
    pub fn signature(&self) -> Option<&Signature> {
        self.route.as_ref()?.signature.as_ref()
    }
}

impl Schema {
    /// The status, if a signed handler answers with an error. The sender then retries, so the call must have no effect.
    pub fn declining_status(&self, command: &Command, reply: &Reply) -> Option<u16> {
        command.signature()?;
        self.error_status(command, reply)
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
