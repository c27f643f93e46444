//! Replaces a cluster's CA while the cluster runs. At first, all nodes and clients trust both the old and the
//! new one, then all certificates are issued again, and at last the old one is removed.

use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{CertificateError, Error, RootCertStore};

use crate::ca::{CERTIFICATE_MODE, KEY_MODE, new_key, self_signed};
use crate::credentials::{certificates, issue_arguments_of_file};
use crate::info::certificate_files;
use crate::{CA_FILE, CA_KEY_FILE, CertificateAuthority, PkiError, files, pem, verifier};

impl CertificateAuthority {
    /// Makes a new CA for the same cluster, which issues all certificates from now on. `ca.pem` holds both.
    ///
    /// # Errors
    /// [`PkiError::RotationUnderWay`] if `ca.pem` holds two already.
    pub fn rotate(directory: &Path) -> Result<Self, PkiError> {
        let old = Self::open(directory)?;
        let _lock = files::lock(directory)?;
        let ca_path = directory.join(CA_FILE);
        let present = files::read_authorities(&ca_path)?;
        if pem::certificates(&present).is_ok_and(|all| all.len() > 1) {
            return Err(PkiError::RotationUnderWay(ca_path));
        }
        let key = new_key()?;
        let new = self_signed(old.cluster(), &key)?;
        // The CA that the key belongs to issues. So it does no harm if only one of the two files is replaced.
        let both = format!("{}\n{}", present.trim_end(), new.pem());
        files::write(&ca_path, &both, CERTIFICATE_MODE)?;
        files::write(&directory.join(CA_KEY_FILE), &key.serialize_pem(), KEY_MODE)?;
        Self::open(directory)
    }

    /// Ends a rotation: removes the old CA from `ca.pem`.
    ///
    /// # Errors
    /// [`PkiError::OfOldAuthority`] if the directory has certificates that the old one issued.
    pub fn finish_rotation(directory: &Path) -> Result<Self, PkiError> {
        let authority = Self::open(directory)?;
        let _lock = files::lock(directory)?;
        let ca_path = directory.join(CA_FILE);
        if !certificates(&ca_path)?.is_some_and(|all| all.contains(authority.certificate())) {
            return Err(PkiError::malformed(
                &ca_path,
                "another process has changed it; try again",
            ));
        }
        let verifier = verifier(authority.certificate())?;
        let mut left = Vec::new();
        for path in certificate_files(directory)? {
            if path.ends_with(CA_FILE) {
                continue;
            }
            let chain = certificates(&path)?.ok_or_else(|| PkiError::Missing(path.clone()))?;
            if !vouched_for(&*verifier, &chain[0]) {
                left.push(path);
            }
        }
        if let Some(first) = left.first() {
            let names = left.iter().map(|path| path.display().to_string());
            return Err(PkiError::OfOldAuthority {
                files: names.collect(),
                issue: issue_arguments_of_file(first),
            });
        }
        let remaining = pem::encode(authority.certificate());
        files::write(&ca_path, &remaining, CERTIFICATE_MODE)?;
        Self::open(directory)
    }
}

fn verifier(authority: &CertificateDer<'static>) -> Result<Arc<dyn ClientCertVerifier>, PkiError> {
    let mut roots = RootCertStore::empty();
    roots.add(authority.clone()).map_err(PkiError::tls)?;
    WebPkiClientVerifier::builder_with_provider(Arc::new(roots), verifier::provider())
        .build()
        .map_err(PkiError::tls)
}

/// Whether the CA issued it. All of hostd's certificates are valid for clients.
fn vouched_for(authority: &dyn ClientCertVerifier, leaf: &CertificateDer<'_>) -> bool {
    match authority.verify_client_cert(leaf, &[], UnixTime::now()) {
        // Expired certificates are of no use, so they need not be issued again.
        Ok(_)
        | Err(Error::InvalidCertificate(
            CertificateError::Expired | CertificateError::ExpiredContext { .. },
        )) => true,
        Err(_) => false,
    }
}
