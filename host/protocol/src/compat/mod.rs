//! The forms that only older programs and older logs use, and their conversion from and to today's types.
//!
//! | module | what it converts |
//! |---|---|
//! | `principal` | the claims, the login and the verified passwords of a caller, which are parts of its name |
//! | `status` | warnings and slow commands, which travel as problems of certificates |
//! | `dry_run` | omissions and breaches, which travel as invariants, and the marks in keys and values |

mod dry_run;
pub mod principal;
mod status;

pub use dry_run::Trial;
pub use status::{CertificateWarning, StatusRow};
