//! Who reads an error. The visitors of a site can do nothing about the cluster, so they get plain words in place of advice for
//! its operators. This is decided at the edge, because the texts of rejections are part of the cluster version.
//! It must not know how a frontend sends an error.

use std::collections::BTreeSet;
use std::time::Duration;

use hostd_protocol::cause::NotAllowed;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::refused::Refused;

/// Words that only advice for operators has.
const OPERATOR_WORDS: [&str; 8] = [
    "hostctl ",
    "hostd ",
    " --",
    "app.toml",
    "access rules",
    "an admin",
    "body_bytes_max",
    "`ignore-unknown`",
];

/// Different messages that are logged in a [`LOG_PERIOD`]. Any visitor can cause one.
const LOGGED_MAX: usize = 20;
const LOG_PERIOD: Duration = Duration::from_mins(1);

const LATER: &str = "this is not available at present; try again later";

/// The readers of a connection's errors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    Operators,
    Visitors,
}

impl Audience {
    /// The error with the message for these readers. Its code, by which programs decide, stays the same.
    pub(crate) fn adapt(self, mut refused: Refused) -> Refused {
        let is_of_plugin = refused.plugin_code.is_some();
        if let Some(plain) = self.replacement(&refused.code, is_of_plugin, &refused.message) {
            plain.clone_into(&mut refused.message);
        }
        refused
    }

    /// What these readers get in place of a message, if not the message itself. Advice that they do not get is logged.
    pub(crate) fn replacement(
        self,
        code: &str,
        is_of_plugin: bool,
        message: &str,
    ) -> Option<&'static str> {
        if self == Self::Operators {
            return None;
        }
        let plain = match code {
            // These are always about the cluster, and the node reports their causes itself.
            "no_leader" | "no_quorum" | "unreachable" | "no_space" | "migrating" => {
                return Some(LATER);
            }
            "timeout" => return Some("this took too long; reload the page to see if it was done"),
            "fault" => "something went wrong; reload the page to see if this was done",
            "fuel_exhausted" | "memory_exceeded" | "too_large" => "this is too much at once",
            "trapped" => "something went wrong, and this was not done",
            "invalid_argument" => "this request is not valid; reload the page",
            "unauthenticated" => "log in first",
            "permission_denied" => "you are not allowed to do this",
            "not_found" => "this was not found",
            "unknown_command" | "unsupported" => "this is not available; reload the page",
            _ => LATER,
        };
        // A plugin may pass on a rejection of hostd. Its own texts may have any of the other words.
        let words = &OPERATOR_WORDS[..if is_of_plugin {
            1
        } else {
            OPERATOR_WORDS.len()
        }];
        // The messages of traps are all for the plugin's developer.
        let is_internal = matches!(code, "fault" | "trapped");
        if !is_internal && !words.iter().any(|word| message.contains(word)) {
            return None;
        }
        // The refusal of an access rule quotes a key, and is in `refused.log`.
        if NotAllowed::of(message).is_none() && is_due(message) {
            tracing::warn!(code, reason = message, "a site has refused a request");
        }
        Some(plain)
    }
}

/// Whether to log a message: once in a period, and only the first few.
fn is_due(message: &str) -> bool {
    static LOGGED: Mutex<Option<(Instant, BTreeSet<String>)>> = Mutex::new(None);
    let mut period = LOGGED.lock();
    period.take_if(|(start, _)| start.elapsed() >= LOG_PERIOD);
    let (_, logged) = period.get_or_insert_with(|| (Instant::now(), BTreeSet::new()));
    logged.len() < LOGGED_MAX && logged.insert(message.to_owned())
}

#[cfg(test)]
mod tests {
    use hostd_protocol::cause::RejectionCause;
    use hostd_protocol::{CallError, Rejection, RejectionCode};

    use super::*;

    #[test]
    fn visitors_read_the_words_of_a_plugin_but_no_advice_that_it_passes_on() {
        let read = |rejection: Rejection| {
            let refused = Refused::from(CallError::from(rejection));
            Audience::Visitors.adapt(refused).message
        };
        let own = "only an admin may post --- sorry";
        let code = RejectionCode::Rejected("no".into());
        assert_eq!(read(Rejection::new(code, own)), own);
        let (endpoint, plugin) = ("mail", "blog");
        let passed_on = read(RejectionCause::NoEndpoint { endpoint, plugin }.into());
        assert!(!passed_on.contains("hostctl"), "{passed_on}");
    }
}
