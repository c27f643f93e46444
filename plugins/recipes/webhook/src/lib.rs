//! Posts events to other services through the outbox. hostd retries each until it is answered, also after a change of
//! leader. An event that the receiver does not accept, as with 401, is kept: `hostctl outbox retry` sends it again.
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

/// The counter of responses with 2xx.
const DELIVERED: &str = "delivered";
/// The counter of responses with [`GONE`].
const REFUSED: &str = "refused";

/// The status with which a receiver says that it wants no more events.
const GONE: u16 = 410;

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
        // Each error keeps the request, for `hostctl outbox retry`.
        let response = response?;
        if response.status() == GONE {
            ctx.counter(REFUSED).add(1);
            warn!("{endpoint} wants no more events");
            return Ok(());
        }
        response.error_for_status()?;
        ctx.counter(DELIVERED).add(1);
        Ok(())
    }

    /// Counts the events that were accepted, with 2xx.
    #[read(example = "delivered")]
    fn delivered(view: &View) -> i64 {
        view.counter(DELIVERED).get()
    }

    /// Counts the events that were refused for good, with 410 Gone.
    #[read(example = "refused")]
    fn refused(view: &View) -> i64 {
        view.counter(REFUSED).get()
    }
}
