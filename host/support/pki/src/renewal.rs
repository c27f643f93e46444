//! Renews a node's certificate where the CA's key is not: a node that has the key signs a new one.
//!
//! The new certificate is for the same key as the old one, so only that node can use it. It does not matter, therefore,
//! who passes the request on.

use std::path::Path;

use hostd_protocol::enroll::ENROLL_HOSTS_MAX;
use hostd_protocol::{EnrollRequest, Enrolled};
use rcgen::SubjectPublicKeyInfo;
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use crate::ca::CERTIFICATE_MODE;
use crate::credentials::{certificates, is_for_key_in};
use crate::current::verify_node;
use crate::files::node_stem;
use crate::{
    CA_FILE, CertificateAuthority, Credentials, Identity, PkiError, ServerNames, certificate_file,
    files, key_file, pem,
};

/// Whether a request is for the renewal of a certificate. It names no token then, and has the certificate in place of a signing
/// request.
pub fn is_renewal(request: &EnrollRequest) -> bool {
    request.id.is_empty()
}

impl Credentials {
    /// Asks for the renewal of this node's certificate, which is to have these names too. `None` for a client.
    pub fn renewal_request(&self, names: &ServerNames) -> Option<EnrollRequest> {
        let Identity::Node { id, .. } = self.identity() else {
            return None;
        };
        Some(EnrollRequest {
            id: String::new(),
            proof: [0; 32],
            node: *id,
            hosts: names.hosts().take(ENROLL_HOSTS_MAX).collect(),
            request: self.certified.cert.first()?.to_vec(),
        })
    }

    /// Puts the renewed certificate into the node's pki directory. A running node then takes it up.
    pub fn accept_renewal(&self, directory: &Path, enrolled: &Enrolled) -> Result<(), PkiError> {
        let unfit = |reason: &str| PkiError::Unfit(format!("the renewed certificate {reason}"));
        let renewed = pem::certificates(&enrolled.certificate)
            .map_err(|why| unfit(&format!("cannot be read: {why}")))?
            .remove(0);
        verify_node(&renewed, &[], &self.roots)?;
        if Identity::from_certificate(&renewed)? != *self.identity() {
            return Err(unfit("belongs to another node"));
        }
        let own = self.certified.cert.first();
        let own = own.ok_or_else(|| unfit("replaces none"))?;
        if public_key(&renewed)? != public_key(own)? {
            return Err(unfit("is for another key"));
        }
        let Identity::Node { id, .. } = self.identity() else {
            return Err(unfit("is not for a client"));
        };
        let _lock = files::lock(directory)?;
        let stem = node_stem(*id);
        if !is_for_key_in(renewed, &key_file(directory, &stem)) {
            return Err(unfit("is for another key than the present one"));
        }
        let path = certificate_file(directory, &stem);
        files::write(&path, &enrolled.certificate, CERTIFICATE_MODE)
    }
}

impl CertificateAuthority {
    /// Signs a new certificate in place of one that this CA, or the one before it, has signed. It has the same key and
    /// identity, and the names of both the old one and the request.
    ///
    /// The caller has made sure that the node is a member.
    pub fn renew(&self, request: &EnrollRequest) -> Result<Enrolled, PkiError> {
        let old = CertificateDer::from(request.request.as_slice());
        let ca = self.directory().join(CA_FILE);
        let mut roots = RootCertStore::empty();
        for authority in certificates(&ca)?.unwrap_or_default() {
            roots
                .add(authority)
                .map_err(|error| PkiError::malformed(&ca, error))?;
        }
        verify_node(&old, &[], &roots)?;
        let wanted = Identity::Node {
            cluster: self.cluster().to_owned(),
            id: request.node,
        };
        let found = Identity::from_certificate(&old)?;
        if found != wanted {
            return Err(PkiError::Unfit(format!(
                "the certificate belongs to {found}, not to {wanted}"
            )));
        }
        let (_, parsed) =
            X509Certificate::from_der(&old).map_err(|error| PkiError::Unfit(error.to_string()))?;
        let hosts = request.hosts.iter().take(ENROLL_HOSTS_MAX);
        let names = hosts.fold(ServerNames::of_certificate(&parsed), |names, host| {
            names.with_host(host)
        });
        let key = SubjectPublicKeyInfo::from_der(parsed.public_key().raw)?;
        Ok(Enrolled {
            certificate: self.sign_node(request.node, &names, &key)?,
            authorities: String::new(),
        })
    }
}

/// The public key of a certificate, as DER.
fn public_key(certificate: &CertificateDer<'_>) -> Result<Vec<u8>, PkiError> {
    let (_, parsed) = X509Certificate::from_der(certificate)
        .map_err(|error| PkiError::Unfit(error.to_string()))?;
    Ok(parsed.public_key().raw.to_vec())
}
