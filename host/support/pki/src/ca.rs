//! The certificate authority of a cluster: how it is made, and how it issues certificates.

use std::fs::File;
use std::path::{Path, PathBuf};

use hostd_protocol::NodeId;
use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
    PublicKeyData, SanType, SerialNumber,
};
use rustls::pki_types::CertificateDer;
use time::{Date, Duration, OffsetDateTime};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer;

use crate::credentials::{certificates, parse, private_key};
use crate::error::rfc3339;
use crate::files::node_stem;
use crate::identity::{ca_common_name, cluster_of_authority};
use crate::{
    ADMIN, CA_FILE, CA_KEY_FILE, CA_VALIDITY_DAYS, Credentials, Identity, LEAF_VALIDITY_DAYS,
    PkiError, ServerNames, certificate_file, files, issued, key_file,
};

pub(crate) const KEY_MODE: u32 = 0o600;
pub(crate) const CERTIFICATE_MODE: u32 = 0o644;

/// How far back a CA's validity begins, for clocks that disagree.
const BACKDATED: Duration = Duration::DAY;

/// How far back a certificate's validity begins. A clock that is ahead when a certificate is renewed does no harm if it is ahead
/// by less. Apple's systems accept no certificate that is valid for more than 825 days in all.
const LEAF_BACKDATED: Duration = Duration::days(90);

/// A clock that shows an earlier time was never set, as on a machine without a battery for it.
const EARLIEST: Date = match Date::from_ordinal_date(2026, 1) {
    Ok(date) => date,
    Err(_) => unreachable!(),
};

/// A certificate authority in a pki directory.
#[derive(Debug)]
pub struct CertificateAuthority {
    directory: PathBuf,
    cluster: String,
    certificate: CertificateDer<'static>,
    issuer: Issuer<'static, KeyPair>,
    /// Its own validity. A certificate cannot be valid for longer than its CA.
    not_before: OffsetDateTime,
    not_after: OffsetDateTime,
}

/// Who gets a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// A node.
    Node(NodeId),
    /// A client, by name.
    Client(String),
}

/// What to do if the certificate exists already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Existing {
    /// Fail with [`PkiError::Exists`].
    Refuse,
    /// Issue a new one in its place.
    Replace,
}

impl CertificateAuthority {
    /// Makes a CA with a random cluster name, and the [`ADMIN`] client certificate. Makes the directory if it is
    /// missing.
    ///
    /// # Errors
    /// [`PkiError::Exists`] if the directory has a CA.
    pub fn init(directory: &Path) -> Result<Self, PkiError> {
        files::create_directory(directory)?;
        let lock = files::lock(directory)?;
        for name in [CA_FILE, CA_KEY_FILE] {
            let path = directory.join(name);
            if path.exists() {
                return Err(PkiError::Exists {
                    path,
                    hint: "a directory has one authority; choose another directory with --pki",
                });
            }
        }
        Self::create(&lock, directory)
    }

    /// Opens a CA to issue certificates with. If `ca.pem` holds several, it is the one that the key belongs to.
    pub fn open(directory: &Path) -> Result<Self, PkiError> {
        let ca_path = directory.join(CA_FILE);
        let key_path = directory.join(CA_KEY_FILE);
        if !directory.is_dir() {
            return Err(PkiError::NoDirectory(directory.to_owned()));
        }
        let present = certificates(&ca_path)?.ok_or(PkiError::NoAuthority(ca_path.clone()))?;
        let key =
            private_key(&key_path)?.ok_or_else(|| PkiError::NoAuthorityKey(key_path.clone()))?;
        let key = KeyPair::try_from(&key).map_err(|error| PkiError::malformed(&key_path, error))?;
        let mut own = None;
        for der in &present {
            let certificate = parse(der, &ca_path)?;
            if key.public_key_raw() == certificate.public_key().subject_public_key.data.as_ref() {
                own = Some((der.clone(), certificate));
            }
        }
        let (der, certificate) = own.ok_or_else(|| {
            PkiError::malformed(&key_path, "it is not the key of the authority in ca.pem")
        })?;
        let cluster = cluster_of_authority(&certificate).ok_or_else(|| {
            PkiError::malformed(
                &ca_path,
                "hostd did not make this authority (its subject does not name a hostd cluster); issue certificates with the \
                 tools of your own PKI",
            )
        })?;
        let validity = certificate.validity().clone();
        Ok(Self {
            directory: directory.to_owned(),
            cluster,
            issuer: Issuer::from_ca_cert_der(&der, key)?,
            certificate: der,
            not_before: validity.not_before.to_datetime(),
            not_after: validity.not_after.to_datetime(),
        })
    }

    /// Opens the directory's CA, and makes it first if there is none. If several processes do this at once, one
    /// makes it and all open the same.
    pub fn open_or_init(directory: &Path) -> Result<Self, PkiError> {
        files::create_directory(directory)?;
        let lock = files::lock(directory)?;
        Self::open_or_create(&lock, directory)
    }

    /// The cluster's name: 16 hexadecimal digits.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    pub(crate) fn certificate(&self) -> &CertificateDer<'static> {
        &self.certificate
    }

    /// Issues a node's certificate; fails when it has one. Returns the certificate's file.
    pub fn issue_node(&self, id: NodeId) -> Result<PathBuf, PkiError> {
        self.issue(&Subject::Node(id), Existing::Refuse)
    }

    /// Issues a client's certificate; fails when it has one. Returns the certificate's file.
    pub fn issue_client(&self, name: &str) -> Result<PathBuf, PkiError> {
        self.issue(&Subject::Client(name.to_owned()), Existing::Refuse)
    }

    /// Issues a certificate and returns its file; [`key_file`] is that of the key. A node's certificate has the names of
    /// the local machine (localhost, 127.0.0.1, ::1), and those of the certificate that it replaces.
    pub fn issue(&self, subject: &Subject, existing: Existing) -> Result<PathBuf, PkiError> {
        self.issue_with_names(subject, &ServerNames::default(), existing)
    }

    /// As [`issue`](Self::issue), with further names for a node. Clients have none.
    pub fn issue_with_names(
        &self,
        subject: &Subject,
        names: &ServerNames,
        existing: Existing,
    ) -> Result<PathBuf, PkiError> {
        let lock = files::lock(&self.directory)?;
        self.issue_locked(&lock, subject, names, existing)
    }

    fn open_or_create(lock: &File, directory: &Path) -> Result<Self, PkiError> {
        if directory.join(CA_FILE).exists() {
            Self::open(directory)
        } else {
            Self::create(lock, directory)
        }
    }

    fn create(lock: &File, directory: &Path) -> Result<Self, PkiError> {
        let cluster = random_name()?;
        let key = new_key()?;
        let certificate = self_signed(&cluster, &key)?;
        // The certificate last: if it exists, the key exists too.
        files::write(&directory.join(CA_KEY_FILE), &key.serialize_pem(), KEY_MODE)?;
        files::write(
            &directory.join(CA_FILE),
            &certificate.pem(),
            CERTIFICATE_MODE,
        )?;
        let authority = Self::open(directory)?;
        let admin = Subject::Client(ADMIN.to_owned());
        authority.issue_locked(lock, &admin, &ServerNames::default(), Existing::Replace)?;
        Ok(authority)
    }

    fn issue_locked(
        &self,
        _lock: &File,
        subject: &Subject,
        names: &ServerNames,
        existing: Existing,
    ) -> Result<PathBuf, PkiError> {
        let stem = subject.stem()?;
        let certificate_path = certificate_file(&self.directory, &stem);
        let key_path = key_file(&self.directory, &stem);
        if existing == Existing::Refuse && certificate_path.exists() {
            return Err(PkiError::Exists {
                path: certificate_path,
                hint: "issue a new one in its place with `--replace`",
            });
        }
        let key = new_key()?;
        let parameters = match subject {
            Subject::Node(id) => {
                self.node_parameters(*id, &names_in(&certificate_path).and(names))?
            }
            Subject::Client(_) => {
                let mut parameters = self.parameters(&stem)?;
                let issued = issued::extension(believable_now()?);
                parameters.custom_extensions.push(issued);
                parameters
            }
        };
        let certificate = parameters.signed_by(&key, &self.issuer)?;
        files::write(&key_path, &key.serialize_pem(), KEY_MODE)?;
        files::write(&certificate_path, &certificate.pem(), CERTIFICATE_MODE)?;
        Ok(certificate_path)
    }

    /// What all certificates of this CA have in common.
    fn parameters(&self, common_name: &str) -> Result<CertificateParams, PkiError> {
        let now = believable_now()?;
        if now > self.not_after {
            return Err(PkiError::AuthorityExpired {
                path: self.directory.join(CA_FILE),
                not_after: rfc3339(self.not_after),
            });
        }
        let mut parameters = CertificateParams::default();
        parameters.distinguished_name = distinguished_name(common_name);
        parameters.serial_number = Some(random_serial()?);
        parameters.not_before = (now - LEAF_BACKDATED).max(self.not_before);
        parameters.not_after = (now + Duration::days(LEAF_VALIDITY_DAYS)).min(self.not_after);
        parameters.is_ca = IsCa::ExplicitNoCa;
        parameters.use_authority_key_identifier_extension = true;
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        Ok(parameters)
    }

    /// The parameters of a node's certificate, which is for servers too, and has names.
    fn node_parameters(
        &self,
        id: NodeId,
        names: &ServerNames,
    ) -> Result<CertificateParams, PkiError> {
        let mut parameters = self.parameters(&Subject::Node(id).stem()?)?;
        parameters
            .extended_key_usages
            .push(ExtendedKeyUsagePurpose::ServerAuth);
        let uri = Identity::Node {
            cluster: self.cluster.clone(),
            id,
        }
        .to_string();
        parameters.subject_alt_names = ServerNames::local().and(names).alternative_names()?;
        parameters
            .subject_alt_names
            .push(SanType::URI(Ia5String::try_from(uri)?));
        Ok(parameters)
    }

    /// A certificate for a node that has its own key, as PEM. Nothing is written.
    pub(crate) fn sign_node(
        &self,
        id: NodeId,
        names: &ServerNames,
        key: &impl PublicKeyData,
    ) -> Result<String, PkiError> {
        let parameters = self.node_parameters(id, names)?;
        Ok(parameters.signed_by(key, &self.issuer)?.pem())
    }

    /// Issues a certificate if it is missing, expires soon, lacks one of the names, or was issued by another CA. The
    /// caller holds the directory's lock.
    fn ensure(&self, lock: &File, subject: &Subject, names: &ServerNames) -> Result<(), PkiError> {
        let stem = subject.stem()?;
        let is_good = |credentials: &Credentials| {
            !credentials.needs_renewal()
                && credentials.names().cover(names)
                && (matches!(subject, Subject::Client(_)) || credentials.vouched_for().is_ok())
        };
        match Credentials::load(
            &self.directory.join(CA_FILE),
            &certificate_file(&self.directory, &stem),
            &key_file(&self.directory, &stem),
        ) {
            Ok(credentials) if is_good(&credentials) => return Ok(()),
            Ok(_) | Err(PkiError::NotIssued { .. } | PkiError::Expired { .. }) => {}
            // It was issued while the clock was ahead. But if the CA is not valid yet either, the clock is behind
            // now, and the certificate is good.
            Err(PkiError::NotYetValid { .. }) if believable_now()? >= self.not_before => {}
            Err(error) => return Err(error),
        }
        let issued = self.issue_locked(lock, subject, names, Existing::Replace);
        issued.map(drop)
    }
}

/// Checks that this machine's clock was set since the machine started.
///
/// # Errors
/// [`PkiError::ClockNotSet`]: it shows a time before hostd was made.
pub fn check_clock() -> Result<(), PkiError> {
    believable_now().map(drop)
}

/// The time on this machine.
///
/// # Errors
/// The clock was not set since the machine started.
fn believable_now() -> Result<OffsetDateTime, PkiError> {
    let now = OffsetDateTime::now_utc();
    if now.date() < EARLIEST {
        return Err(PkiError::ClockNotSet { now: rfc3339(now) });
    }
    Ok(now)
}

impl Subject {
    /// The name of the files, without their ending.
    fn stem(&self) -> Result<String, PkiError> {
        match self {
            Subject::Node(0) => Err(PkiError::NodeId),
            Subject::Node(id) => Ok(node_stem(*id)),
            Subject::Client(name) => {
                let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.@".contains(&byte);
                let file = hostd_files::system::fold_case(name);
                let fits = (1..=64).contains(&name.len())
                    && name.bytes().all(plain)
                    && !name.starts_with(['.', '-'])
                    // Their files would be those of the CA, of a node, or another client's key.
                    && file != "ca"
                    && !file.starts_with("node-")
                    && !file.ends_with("-key");
                fits.then(|| name.clone())
                    .ok_or_else(|| PkiError::ClientName(name.clone()))
            }
        }
    }
}

/// A key for a certificate. rcgen's default is P-384, with which a handshake takes several times as long.
pub(crate) fn new_key() -> Result<KeyPair, PkiError> {
    Ok(KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?)
}

/// A CA's certificate for a cluster of this name.
pub(crate) fn self_signed(cluster: &str, key: &KeyPair) -> Result<Certificate, PkiError> {
    let now = believable_now()?;
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = distinguished_name(&ca_common_name(cluster));
    parameters.serial_number = Some(random_serial()?);
    parameters.not_before = now - BACKDATED;
    parameters.not_after = now + Duration::days(CA_VALIDITY_DAYS);
    // Issues leaves only.
    parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(parameters.self_signed(key)?)
}

/// Loads a node's credentials from a pki directory. Before that it makes what is missing there, as far as it can: the
/// CA, the node's certificate, the [`ADMIN`] certificate. It renews those that expire soon, or lack one of the node's
/// `names`.
///
/// Without the CA's key (`ca-key.pem`), the node's certificate must have been issued elsewhere and copied. The
/// directory can be read-only if nothing has to be made.
pub fn provision(
    directory: &Path,
    id: NodeId,
    names: &ServerNames,
) -> Result<Credentials, PkiError> {
    let is_issued_elsewhere = directory.join(CA_FILE).exists()
        && !directory.join(CA_KEY_FILE).exists()
        && certificate_file(directory, &node_stem(id)).exists();
    if is_issued_elsewhere {
        return Credentials::from_dir_node(directory, id);
    }
    match make_missing(directory, id, names) {
        Ok(()) => Credentials::from_dir_node(directory, id),
        // What is there will do as long as it is valid.
        Err(error) if error.is_forbidden() => {
            Credentials::from_dir_node(directory, id).map_err(|_| error)
        }
        Err(error) => Err(error),
    }
}

fn make_missing(directory: &Path, id: NodeId, names: &ServerNames) -> Result<(), PkiError> {
    files::create_directory(directory)?;
    let lock = files::lock(directory)?;
    let authority = CertificateAuthority::open_or_create(&lock, directory)?;
    authority.ensure(&lock, &Subject::Node(id), names)?;
    let admin = Subject::Client(ADMIN.to_owned());
    authority.ensure(&lock, &admin, &ServerNames::default())
}

/// The names in a certificate file; none if there is no such file.
fn names_in(certificate: &Path) -> ServerNames {
    let Ok(Some(found)) = certificates(certificate) else {
        return ServerNames::default();
    };
    X509Certificate::from_der(&found[0])
        .map(|(_, parsed)| ServerNames::of_certificate(&parsed))
        .unwrap_or_default()
}

fn distinguished_name(common_name: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::OrganizationName, "hostd");
    name.push(DnType::CommonName, common_name);
    name
}

pub(crate) fn random<const BYTES: usize>() -> Result<[u8; BYTES], PkiError> {
    let mut bytes = [0; BYTES];
    getrandom::fill(&mut bytes).map_err(|error| {
        PkiError::Tls(format!(
            "the operating system gives no random bytes: {error}"
        ))
    })?;
    Ok(bytes)
}

fn random_name() -> Result<String, PkiError> {
    Ok(format!("{:016x}", u64::from_be_bytes(random()?)))
}

/// RFC 5280, section 4.1.2.2: positive, at most 20 octets.
fn random_serial() -> Result<SerialNumber, PkiError> {
    let mut bytes: [u8; 16] = random()?;
    bytes[0] = bytes[0] & 0x7f | 0x40;
    Ok(SerialNumber::from_slice(&bytes))
}
