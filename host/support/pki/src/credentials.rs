//! A loaded certificate with its key, and the CAs that its holder trusts.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use hostd_protocol::NodeId;
use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use time::{Duration, OffsetDateTime};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use crate::error::rfc3339;
use crate::files::node_stem;
use crate::identity::cluster_of_authority;
use crate::validity::Validity;
use crate::{
    CA_FILE, Identity, PkiError, RENEW_BEFORE_DAYS, ServerNames, certificate_file, files, key_file,
    pem, verifier,
};

/// What one side of a connection needs: its certificate chain, its private key, and the CAs that it trusts.
#[derive(Clone)]
pub struct Credentials {
    pub(crate) provider: Arc<CryptoProvider>,
    pub(crate) roots: Arc<RootCertStore>,
    pub(crate) certified: Arc<CertifiedKey>,
    /// What `roots` was made of.
    pub(crate) authorities: Arc<Vec<CertificateDer<'static>>>,
    identity: Identity,
    names: ServerNames,
    cluster: Option<String>,
    not_after: OffsetDateTime,
    /// The last end of validity among the CAs.
    authority_not_after: OffsetDateTime,
    /// Shown to RESP and HTTP clients in place of `certified`.
    pub(crate) public: Option<PublicCertificate>,
    warnings: Vec<String>,
}

/// A certificate that a node depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CertificateKind {
    /// The node's own, which other nodes and clients over QUIC see.
    Node,
    /// The CA's. During a rotation, that of the one that is valid for longer.
    Authority,
    /// The one that RESP and HTTP clients see, if they see another than the node's own.
    Client,
}

impl CertificateKind {
    /// In one word, as in metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Authority => "authority",
            Self::Client => "client",
        }
    }
}

/// A certificate that clients on the outside trust, such as one of a public CA.
#[derive(Clone)]
pub(crate) struct PublicCertificate {
    pub(crate) certified: Arc<CertifiedKey>,
    validity: Validity,
}

impl Credentials {
    /// Loads PEM files: `ca` may hold several CAs, `cert` a chain with the leaf first.
    ///
    /// An expired certificate is refused here, because this message can name the file. Whether a CA of `ca` signed
    /// it, the other side checks.
    pub fn load(ca: &Path, cert: &Path, key: &Path) -> Result<Self, PkiError> {
        let authorities = certificates(ca)?.ok_or_else(|| PkiError::Missing(ca.to_owned()))?;
        let missing = |path: &Path| PkiError::NotIssued {
            path: path.to_owned(),
            issue: issue_arguments_of_file(cert),
        };
        let chain = certificates(cert)?.ok_or_else(|| missing(cert))?;
        let private = private_key(key)?.ok_or_else(|| missing(key))?;

        let mut roots = RootCertStore::empty();
        let mut cluster = None;
        let mut authority_not_after = OffsetDateTime::UNIX_EPOCH;
        for authority in &authorities {
            let parsed = parse(authority, ca)?;
            cluster = cluster.or_else(|| cluster_of_authority(&parsed));
            authority_not_after =
                authority_not_after.max(parsed.validity().not_after.to_datetime());
            roots
                .add(authority.clone())
                .map_err(|error| PkiError::malformed(ca, error))?;
        }

        let leaf = chain[0].clone();
        let parsed = parse(&leaf, cert)?;
        let identity =
            Identity::from_parsed(&parsed).map_err(|error| PkiError::malformed(cert, error))?;
        if let Identity::Node { cluster: named, .. } = &identity {
            cluster = Some(named.clone());
        }
        let not_before = parsed.validity().not_before.to_datetime();
        let not_after = parsed.validity().not_after.to_datetime();
        let now = OffsetDateTime::now_utc();
        if now < not_before {
            return Err(PkiError::NotYetValid {
                path: cert.to_owned(),
                not_before: rfc3339(not_before),
                now: rfc3339(now),
                issue: identity.issue_arguments(),
            });
        }
        if now > not_after {
            return Err(PkiError::Expired {
                path: cert.to_owned(),
                not_after: rfc3339(not_after),
                issue: identity.issue_arguments(),
            });
        }

        let provider = verifier::provider();
        let certified = certify(chain, private, &provider, cert, key)?;
        Ok(Self {
            provider,
            roots: Arc::new(roots),
            authorities: Arc::new(authorities),
            certified: Arc::new(certified),
            identity,
            names: ServerNames::of_certificate(&parsed),
            cluster,
            not_after,
            authority_not_after,
            public: None,
            warnings: files::warn_if_readable_by_others(key).into_iter().collect(),
        })
    }

    /// Shows RESP and HTTP clients another certificate, such as one of a public CA. Nodes, and clients over QUIC, go on
    /// to see the cluster's.
    pub fn with_public_certificate(mut self, cert: &Path, key: &Path) -> Result<Self, PkiError> {
        let missing = |path: &Path| PkiError::Missing(path.to_owned());
        let chain = certificates(cert)?.ok_or_else(|| missing(cert))?;
        let private = private_key(key)?.ok_or_else(|| missing(key))?;
        let parsed = parse(&chain[0], cert)?;
        let validity = Validity::of(&parsed);
        if !validity.is_current() {
            self.warnings.push(format!(
                "{} is valid only {validity}: replace it, or check this machine's clock",
                cert.display()
            ));
        }
        let certified = certify(chain, private, &self.provider, cert, key)?;
        self.warnings.extend(files::warn_if_readable_by_others(key));
        self.public = Some(PublicCertificate {
            certified: Arc::new(certified),
            validity,
        });
        Ok(self)
    }

    /// Keeps the public certificate of `present` if that is valid now and this one is not. The other certificates are not
    /// held back with it, since the node's own must still be renewed.
    pub fn or_valid_public_certificate(mut self, present: &Self) -> Self {
        let is_valid = |of: &Self| of.public.as_ref().map(|it| it.validity.is_current());
        if (is_valid(present), is_valid(&self)) == (Some(true), Some(false)) {
            self.public.clone_from(&present.public);
            let kept = "the new certificate for RESP and HTTP clients is not valid now; the node keeps the present one";
            self.warnings.push(kept.to_owned());
        }
        self
    }

    /// Loads a node's certificate out of a pki directory.
    pub fn from_dir_node(directory: &Path, id: NodeId) -> Result<Self, PkiError> {
        let credentials = Self::from_dir(directory, &node_stem(id))?;
        match &credentials.identity {
            Identity::Node { id: found, .. } if *found == id => Ok(credentials),
            other => Err(PkiError::WrongIdentity {
                path: certificate_file(directory, &node_stem(id)),
                found: other.to_string(),
                expected: format!("node {id}"),
            }),
        }
    }

    /// Loads a client's certificate out of a pki directory.
    pub fn from_dir_client(directory: &Path, name: &str) -> Result<Self, PkiError> {
        let credentials = Self::from_dir(directory, name)?;
        match &credentials.identity {
            Identity::Client { .. } => Ok(credentials),
            other @ Identity::Node { .. } => Err(PkiError::WrongIdentity {
                path: certificate_file(directory, name),
                found: other.to_string(),
                expected: "a client".to_owned(),
            }),
        }
    }

    fn from_dir(directory: &Path, stem: &str) -> Result<Self, PkiError> {
        if !directory.is_dir() {
            return Err(PkiError::NoDirectory(directory.to_owned()));
        }
        let ca = directory.join(CA_FILE);
        match Self::load(
            &ca,
            &certificate_file(directory, stem),
            &key_file(directory, stem),
        ) {
            Err(PkiError::Missing(path)) if path == ca => Err(PkiError::NoAuthority(path)),
            other => other,
        }
    }

    /// Whose credentials these are.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The cluster's name: a node's own certificate says it, and so does a CA that hostd
    /// made. `None` if the operator uses another PKI.
    pub fn cluster(&self) -> Option<&str> {
        self.cluster.as_deref()
    }

    /// The names by which a node is reached over TLS.
    pub fn names(&self) -> &ServerNames {
        &self.names
    }

    /// The [names](Self::names), and those in the certificate that RESP and HTTP clients see.
    pub fn web_names(&self) -> ServerNames {
        let leaf = self
            .public
            .as_ref()
            .and_then(|public| public.certified.cert.first());
        match leaf.and_then(|leaf| X509Certificate::from_der(leaf).ok()) {
            Some((_, parsed)) => ServerNames::of_certificate(&parsed).and(&self.names),
            None => self.names.clone(),
        }
    }

    /// The last moment at which others accept the certificate.
    pub fn not_after(&self) -> OffsetDateTime {
        self.not_after
    }

    /// Whether the certificate expires in less than [`RENEW_BEFORE_DAYS`], and a new one can be valid for longer.
    pub fn needs_renewal(&self) -> bool {
        self.not_after - OffsetDateTime::now_utc() < Duration::days(RENEW_BEFORE_DAYS)
            && self.not_after < self.authority_not_after
    }

    /// The last moments at which others accept the certificates that a node depends on.
    pub fn expiries(&self) -> impl Iterator<Item = (CertificateKind, SystemTime)> + use<> {
        let public = self.public.as_ref().map(|public| public.validity.not_after);
        [
            (CertificateKind::Node, Some(self.not_after)),
            (CertificateKind::Authority, Some(self.authority_not_after)),
            (CertificateKind::Client, public),
        ]
        .into_iter()
        .filter_map(|(kind, not_after)| Some((kind, not_after?.into())))
    }

    /// Warnings for the operator, such as about a key that other users can read.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Credentials")
            .field("identity", &self.identity)
            .field("cluster", &self.cluster)
            .field("not_after", &self.not_after)
            .finish_non_exhaustive()
    }
}

/// The certificates of a PEM file, at least one; `None` when there is no file.
pub(crate) fn certificates(path: &Path) -> Result<Option<Vec<CertificateDer<'static>>>, PkiError> {
    let found = files::read(path)?.map(|text| pem::certificates(&text));
    found
        .transpose()
        .map_err(|why| PkiError::malformed(path, why))
}

/// The private key of a PEM file; `None` when there is no file.
pub(crate) fn private_key(path: &Path) -> Result<Option<PrivateKeyDer<'static>>, PkiError> {
    let found = files::read(path)?.map(|text| pem::private_key(&text));
    found
        .transpose()
        .map_err(|why| PkiError::malformed(path, why))
}

/// Whether a certificate is for the private key in a file. `true` if there is no such file.
pub(crate) fn is_for_key_in(certificate: CertificateDer<'static>, key: &Path) -> bool {
    match private_key(key) {
        Ok(Some(private)) => {
            CertifiedKey::from_der(vec![certificate], private, &verifier::provider()).is_ok()
        }
        Ok(None) => true,
        Err(_) => false,
    }
}

fn certify(
    chain: Vec<CertificateDer<'static>>,
    private: PrivateKeyDer<'static>,
    provider: &CryptoProvider,
    cert: &Path,
    key: &Path,
) -> Result<CertifiedKey, PkiError> {
    CertifiedKey::from_der(chain, private, provider).map_err(|error| {
        let reason = format!("it is not the key of {}: {error}", cert.display());
        PkiError::malformed(key, reason)
    })
}

/// The arguments of `hostctl pki issue` that make a file of this name.
pub(crate) fn issue_arguments_of_file(cert: &Path) -> String {
    let stem = PathBuf::from(cert.file_stem().unwrap_or_default());
    let stem = stem.to_string_lossy();
    match stem.strip_prefix("node-") {
        Some(id) if id.parse::<NodeId>().is_ok() => format!("--node {id}"),
        _ => stem.into_owned(),
    }
}

/// Parses a certificate that was read from this file.
pub(crate) fn parse<'a>(der: &'a [u8], file: &Path) -> Result<X509Certificate<'a>, PkiError> {
    let parsed = X509Certificate::from_der(der).map_err(|error| PkiError::malformed(file, error));
    Ok(parsed?.1)
}
