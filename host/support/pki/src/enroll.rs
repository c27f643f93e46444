//! Join tokens. A new node shows one to a member, and gets its certificate.
//!
//! A token is `ID.SECRET.AUTHORITY`. The cluster finds it by its id. AUTHORITY is the SHA-256 of the CA's certificate: the
//! new node checks with it that it talks to a member of the right cluster, before it has any certificate. Only then does it
//! send the proof, which is a hash of the secret. The cluster stores a hash of the proof.

use std::fmt;
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;

use hostd_protocol::enroll::{ALPN_ENROLL, ENROLL_HOSTS_MAX};
use hostd_protocol::{EnrollRequest, Enrolled, NodeId, hex};
use rcgen::{CertificateParams, CertificateSigningRequestParams, KeyPair};
use rustls::client::Resumption;
use rustls::pki_types::CertificateDer;
use rustls::server::NoClientAuth;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{ClientConfig, ServerConfig};

use crate::ca::{CERTIFICATE_MODE, KEY_MODE, new_key, random};
use crate::credentials::is_for_key_in;
use crate::files::node_stem;
use crate::verifier::{Expected, Trusted, Verifier};
use crate::{
    CA_FILE, CertificateAuthority, Credentials, PkiError, ServerNames, certificate_file, files,
    key_file, pem, sha256, verifier,
};

/// Lengths of the random parts.
const ID_BYTES: usize = 5;
const SECRET_BYTES: usize = 16;

/// A join token.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    id: String,
    secret: String,
    authority: [u8; 32],
}

impl JoinToken {
    /// A new token for the cluster whose CA's certificate has this SHA-256.
    pub fn generate(authority: [u8; 32]) -> Result<Self, PkiError> {
        Ok(Self {
            id: hex(&random::<ID_BYTES>()?),
            secret: hex(&random::<SECRET_BYTES>()?),
            authority,
        })
    }

    /// The part that is not secret, by which the cluster finds the token.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// What a new node sends to show that it knows the secret.
    pub fn proof(&self) -> [u8; 32] {
        sha256(&[b"hostd join token ", self.secret.as_bytes()].concat())
    }

    /// What the cluster stores: the hash of the proof.
    pub fn digest(&self) -> [u8; 32] {
        proof_digest(&self.proof())
    }
}

/// The hash of a token's proof, which the cluster stores.
pub fn proof_digest(proof: &[u8; 32]) -> [u8; 32] {
    sha256(proof)
}

impl fmt::Display for JoinToken {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            id,
            secret,
            authority,
        } = self;
        write!(formatter, "{id}.{secret}.{}", hex(authority))
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "JoinToken({}, ..)", self.id)
    }
}

impl FromStr for JoinToken {
    type Err = PkiError;

    fn from_str(text: &str) -> Result<Self, PkiError> {
        let parse = || {
            let mut parts = text.trim().split('.');
            let (id, secret, authority) = (parts.next()?, parts.next()?, parts.next()?);
            let plain = |part: &str| {
                !part.is_empty()
                    && part.len() <= 64
                    && part.bytes().all(|byte| byte.is_ascii_hexdigit())
            };
            let fits = parts.next().is_none()
                && plain(id)
                && plain(secret)
                && plain(authority)
                && authority.len() == 64;
            let mut sum = [0; 32];
            for (place, digits) in sum.iter_mut().zip(authority.as_bytes().chunks(2)) {
                let digits = std::str::from_utf8(digits).ok()?;
                *place = u8::from_str_radix(digits, 16).ok()?;
            }
            fits.then(|| Self {
                id: id.to_owned(),
                secret: secret.to_owned(),
                authority: sum,
            })
        };
        parse().ok_or(PkiError::NotAToken)
    }
}

impl Credentials {
    /// SHA-256 of the CA's certificate, for a join token.
    ///
    /// # Errors
    /// There are two CAs while they are rotated, and a token names one.
    pub fn authority_sha256(&self) -> Result<[u8; 32], PkiError> {
        match self.authorities.as_slice() {
            [only] => Ok(sha256(only)),
            _ => Err(PkiError::SeveralAuthorities),
        }
    }

    /// For new nodes that have no certificate yet. The chain includes the CAs, so that a new node can compare them with
    /// its token.
    pub fn enroll_server_config(&self) -> Result<ServerConfig, PkiError> {
        let mut chain = self.certified.cert.clone();
        chain.extend(self.authorities.iter().cloned());
        let certified = CertifiedKey::new(chain, Arc::clone(&self.certified.key));
        let shown = SingleCertAndKey::from(certified);
        self.accepting_config(&[&TLS13], Arc::new(NoClientAuth), shown, &[ALPN_ENROLL])
    }
}

/// A new node's request for its certificate, and the key that it is for.
pub struct Enrollment {
    token: JoinToken,
    node: NodeId,
    key: KeyPair,
    request: EnrollRequest,
}

impl Enrollment {
    /// Makes a new node's key and its request.
    pub fn new(token: JoinToken, node: NodeId, names: &ServerNames) -> Result<Self, PkiError> {
        let key = new_key()?;
        let request = CertificateParams::default().serialize_request(&key)?;
        Ok(Self {
            request: EnrollRequest {
                id: token.id.clone(),
                proof: token.proof(),
                node,
                hosts: names.hosts().take(ENROLL_HOSTS_MAX).collect(),
                request: request.der().to_vec(),
            },
            token,
            node,
            key,
        })
    }

    /// The request. It contains the proof, so only a member of the cluster may see it.
    pub fn request(&self) -> &EnrollRequest {
        &self.request
    }

    /// For dialling a member. The handshake fails if the server has no certificate of the token's CA.
    pub fn client_config(&self) -> Result<ClientConfig, PkiError> {
        let provider = verifier::provider();
        let trusted = Trusted::Pinned(self.token.authority);
        let any_node = Expected::Node {
            cluster: None,
            id: None,
        };
        let verifier = Verifier::new(trusted, any_node, &provider);
        let mut config = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .map_err(PkiError::tls)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_no_client_auth();
        config.alpn_protocols = vec![ALPN_ENROLL.to_vec()];
        config.resumption = Resumption::disabled();
        config.enable_early_data = false;
        config.enable_sni = false;
        Ok(config)
    }

    /// Writes the new certificate, its key and the CA into the pki directory. Removes them again if they do not fit the
    /// request.
    pub fn accept(&self, directory: &Path, enrolled: &Enrolled) -> Result<(), PkiError> {
        files::create_directory(directory)?;
        let _lock = files::lock(directory)?;
        let stem = node_stem(self.node);
        let (certificate, key) = (
            certificate_file(directory, &stem),
            key_file(directory, &stem),
        );
        let ca = directory.join(CA_FILE);
        files::write(&key, &self.key.serialize_pem(), KEY_MODE)?;
        files::write(&certificate, &enrolled.certificate, CERTIFICATE_MODE)?;
        files::write(&ca, &enrolled.authorities, CERTIFICATE_MODE)?;
        let checked = Credentials::from_dir_node(directory, self.node).and_then(|credentials| {
            let known = |der: &CertificateDer<'_>| sha256(der) == self.token.authority;
            if !credentials.authorities.iter().any(known) {
                return Err(PkiError::Unfit(
                    "the member sent another authority than that of the token".to_owned(),
                ));
            }
            credentials.vouched_for()
        });
        if checked.is_err() {
            for file in [&key, &certificate, &ca] {
                // If this fails, the next start refuses the files.
                let _ = std::fs::remove_file(file);
            }
        }
        checked
    }
}

impl CertificateAuthority {
    /// Signs a certificate for a new node, for the key of its request. The caller gives it out after
    /// [`keep_issued`](Self::keep_issued).
    ///
    /// # Errors
    /// [`PkiError::Exists`] if a node of this number has, or had, a certificate.
    pub fn sign(&self, request: &EnrollRequest) -> Result<Enrolled, PkiError> {
        let stem = node_stem(request.node);
        let path = certificate_file(self.directory(), &stem);
        if path.exists() {
            return Err(PkiError::Exists {
                path,
                hint: "a node has, or had, this number, and a token is for new nodes only; choose another --node-id",
            });
        }
        let names = request
            .hosts
            .iter()
            .take(ENROLL_HOSTS_MAX)
            .fold(ServerNames::default(), |names, host| names.with_host(host));
        let key = CertificateSigningRequestParams::from_der(&request.request.as_slice().into())?;
        let certificate = self.sign_node(request.node, &names, &key.public_key)?;
        let authorities = files::read_authorities(&self.directory().join(CA_FILE))?;
        Ok(Enrolled {
            certificate,
            authorities,
        })
    }

    /// Stores a copy of a node's certificate, so that no other node gets one with its number. Leaves a certificate alone that was
    /// issued here with another key: both may still have to be copied to the node.
    pub fn keep_issued(&self, node: NodeId, enrolled: &Enrolled) -> Result<(), PkiError> {
        let _lock = files::lock(self.directory())?;
        let stem = node_stem(node);
        let path = certificate_file(self.directory(), &stem);
        let certificate = pem::certificates(&enrolled.certificate)
            .map_err(|why| PkiError::Unfit(why.into()))?
            .remove(0);
        if path.exists() && !is_for_key_in(certificate, &key_file(self.directory(), &stem)) {
            return Ok(());
        }
        files::write(&path, &enrolled.certificate, CERTIFICATE_MODE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_read_as_it_is_written() {
        let token = JoinToken::generate([9; 32]).unwrap();
        let text = token.to_string();
        let read: JoinToken = text.parse().unwrap();
        assert_eq!(read, token);
        assert!(!format!("{token:?}").contains(&token.secret));
        for text in [
            "",
            "a.b",
            "a.b.c",
            "a.b.c.d",
            &text[1..text.len() - 1],
            "a.b.\u{e9}",
        ] {
            assert!(text.parse::<JoinToken>().is_err(), "{text}");
        }
    }
}
