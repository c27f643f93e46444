//! The HTTP routes of a plugin: which command a request is for, its arguments, and the answer that its reply stands for.
//!
//! It must not know connections, logins or signatures. The gateway, the machine and script tests share it.

mod answer;
mod bind;
mod conditions;
mod form;
mod limits;
mod login_token;
mod path;
mod redirect;
mod rejection;
mod style;
#[cfg(test)]
mod tests;
mod validate;

pub use answer::{Answer, LOGIN_HEADER};
pub(crate) use bind::is_same_name;
pub use bind::{Request, Source};
pub use conditions::unchecked_condition;
pub use form::MULTIPART;
pub use limits::body_too_large;
pub use path::{Matched, Unmatched};
