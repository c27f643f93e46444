//! Verifies the JSON Web Tokens of end users, with public keys from a file or an OIDC provider.
//!
//! It must not know how tokens arrive, what their users may do, nor HTTP: the node passes a [`Fetch`].

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod crypto;
mod keys;
mod provider;
mod settings;
mod source;
mod token;
mod verifier;

pub use keys::DOCUMENT_BYTES_MAX;
pub use provider::{Provider, check};
pub use settings::{KeySource, Settings, SettingsError};
pub use source::Fetch;
pub use token::{EndUser, TokenError, is_token};
pub use verifier::{KeyStatus, Verifier};
