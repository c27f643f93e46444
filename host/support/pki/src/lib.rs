//! Certificates of nodes and clients, and TLS configurations made of them.
//!
//! # Identities
//!
//! - A **node's** certificate has the URI subject alternative name `hostd://<cluster>/node/<id>`.
//! - A **client's** certificate has its identity in the subject's common name.
//!
//! `<cluster>` is the random name of the CA that hostd made, or any name in a certificate of your own PKI. It is not
//! the id of the replicated cluster in the `ready` line: a cluster that is restored from a snapshot gets a new id and keeps
//! its certificates.
//!
//! Nodes and hostd's own clients read nothing else from a certificate, so any PKI can issue them ([`Credentials::load`]). If a
//! certificate has an extended key usage, a node's must allow server and client authentication, a client's client
//! authentication.
//!
//! They do *not* check host names and IP addresses, because these change and differ by network. They check that the cluster's
//! CA signed the certificate, that it names a node of this cluster, and, if they know which node they dialled, that it
//! names that one ([`Credentials::peer_config`]).
//!
//! Browsers, curl and redis-cli check names only, so a node's certificate has those by which clients reach it
//! ([`ServerNames`]).
//!
//! # A pki directory
//!
//! | file | content |
//! |---|---|
//! | `ca.pem` | the CA's certificate; its subject has the random name `<cluster>` |
//! | `ca-key.pem` | the CA's key; needed only on machines that issue certificates |
//! | `node-N.pem`, `node-N-key.pem` | node N |
//! | `NAME.pem`, `NAME-key.pem` | client NAME; `admin` is made with the CA |
//!
//! The directory has mode 0700 and the keys 0600. Several nodes can make the directory at the same time ([`provision`]).
//!
//! A CA is valid for [`CA_VALIDITY_DAYS`], a certificate for [`LEAF_VALIDITY_DAYS`]. A node renews its certificate
//! [`RENEW_BEFORE_DAYS`] before it expires, also while it runs. It signs the new one itself if it has the CA's key. If
//! not, it asks a member that has it ([`Credentials::renewal_request`]).
//!
//! This crate reads and writes files and makes configurations. It must not know sockets and runtimes.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod ca;
mod credentials;
mod current;
mod enroll;
mod error;
mod files;
mod identity;
mod info;
mod issued;
#[cfg(feature = "secret")]
mod lookalike;
mod names;
pub mod pem;
mod renewal;
mod rotation;
#[cfg(feature = "secret")]
mod secret;
mod tls;
mod validity;
mod verifier;

pub use ca::{CertificateAuthority, Existing, Subject, check_clock, provision};
pub use credentials::{CertificateKind, Credentials};
pub use current::CurrentCredentials;
pub use enroll::{Enrollment, JoinToken, proof_digest};
pub use error::PkiError;
pub use files::{
    CA_FILE, CA_KEY_FILE, certificate_file, key_file, node_stem, rename_durably, replace_file,
};
pub use identity::Identity;
pub use info::{CertificateInfo, show};
pub use issued::issued_at;
#[cfg(feature = "secret")]
pub use lookalike::mistaken_secret;
pub use names::ServerNames;
pub use renewal::is_renewal;
#[cfg(feature = "secret")]
pub use secret::ClusterSecret;
pub use validity::Validity;
pub use verifier::{Expected, Trusted, Verifier, provider};

/// The client certificate that is made together with a CA.
pub const ADMIN: &str = "admin";

/// How long a CA is valid: ten years.
pub const CA_VALIDITY_DAYS: i64 = 3653;

/// How long a node's or a client's certificate is valid: two years.
pub const LEAF_VALIDITY_DAYS: i64 = 730;

/// A node renews certificates that expire in fewer days than this.
pub const RENEW_BEFORE_DAYS: i64 = 60;

/// The digest that identifies a certificate or a secret.
fn sha256(bytes: &[u8]) -> [u8; 32] {
    let mut sum = [0; 32];
    sum.copy_from_slice(ring::digest::digest(&ring::digest::SHA256, bytes).as_ref());
    sum
}
