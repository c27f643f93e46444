//! Certificates for nodes on other machines: `client` asks for one with a join token, `issuer` issues it. It must not
//! know the form of a certificate.

mod client;
mod issuer;

pub(crate) use client::enroll;
pub(crate) use issuer::Issuer;
