//! Posts events to other services through the outbox. hostd retries each until it is answered, also after a change of
//! leader.
//!
//! An operator says where an endpoint is, and which file on the nodes has the secret that it shares with the receiver:
//!
//! ```text
//! hostctl endpoint add crm https://crm.example.com/hooks --plugin webhook --sign-with crm.key
//! ```
//!
//! hostd then signs each attempt by the convention of <https://www.standardwebhooks.com>, so the plugin never sees the
//! secret. The README of the recipes says how a receiver verifies that.

#![forbid(unsafe_code)]

use hostd_sdk::prelude::*;

/// The counter of all responses.
const DELIVERED: &str = "delivered";
/// The counter of responses whose status is not 2xx.
const REFUSED: &str = "refused";

struct Webhook;

#[plugin]
impl Webhook {
    /// Posts JSON to an endpoint, exactly as it is given.
    ///
    /// Replies once the request is stored, before it is sent. Events with the same `ORDER` key are sent one after another,
    /// and all others in parallel.
    #[write(example = r#"notify crm '{"type":"user.created"}' ORDER user/7"#)]
    fn notify(
        ctx: &Context,
        #[key] endpoint: &str,
        body: &[u8],
        #[keyword("ORDER")] order: Option<String>,
    ) {
        ctx.endpoint(endpoint)
            .post("")
            .header("content-type", "application/json")
            .body(body)
            .ordered_by(order.unwrap_or_default())
            .then(Self::ANSWERED, endpoint);
    }

    /// Takes effect once for each event, however often it was sent.
    #[response]
    fn answered(
        ctx: &Context,
        endpoint: String,
        response: Result<Response, Undelivered>,
    ) -> Result<()> {
        // If the retries have ended, the error keeps the request, for `hostctl outbox retry`.
        let response = response?;
        ctx.counter(DELIVERED).add(1);
        // hostd has retried what can get better, such as 429 and 5xx. Any other status is the receiver's last word.
        if !response.is_success() {
            ctx.counter(REFUSED).add(1);
            warn!(
                "{endpoint} refused an event with status {}",
                response.status()
            );
        }
        Ok(())
    }

    /// Counts the events that were answered, with any status.
    #[read(example = "delivered")]
    fn delivered(view: &View) -> i64 {
        view.counter(DELIVERED).get()
    }

    /// Counts the events that were answered with a status other than 2xx.
    #[read(example = "refused")]
    fn refused(view: &View) -> i64 {
        view.counter(REFUSED).get()
    }
}
