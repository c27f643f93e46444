//! HTTP requests to the outside world.
//!
//! A command does not wait for a request. It adds it to the outbox, together with its writes. The leader then sends it at
//! least once, always with the same header `Idempotency-Key`. The response goes to a method with
//! [`#[response]`](macro@crate::response), which takes effect exactly once.
//!
//! ```no_run
//! use hostd_sdk::prelude::*;
//!
//! struct Shop;
//!
//! #[plugin]
//! impl Shop {
//!     /// Charges an order.
//!     #[write]
//!     fn pay(ctx: &Context, order: u64, cents: u32) {
//!         let request = ctx.endpoint("payments").post("/charges");
//!         request.form([("amount", cents)]).then(Self::CHARGED, &order);
//!     }
//!
//!     #[response]
//!     fn charged(ctx: &Context, order: u64, response: Result<Response, Undelivered>) -> Result<()> {
//!         // Only 402 is a decline. After any other failure the card may be charged, so an error keeps the request.
//!         let response = response?;
//!         let is_declined = response.status() == 402;
//!         if !is_declined {
//!             response.error_for_status()?;
//!         }
//!         ctx.map::<u64, bool>("paid").insert(&order, &!is_declined);
//!         Ok(())
//!     }
//! }
//! # fn main() {}
//! ```

mod handler;
mod json;
mod pending;
mod request;
mod response;

pub use handler::{AsContext, Handler};
#[doc(hidden)]
pub use handler::{Ended, HandlerResult};
pub use json::{FromJson, ToJson};
pub use pending::{Pending, PendingRequest};
pub use request::{Endpoint, Request};
pub use response::{Response, Undelivered};
