//! TLS configurations. Over QUIC both sides show certificates, and only TLS 1.3 is spoken.
//!
//! Sessions are never resumed: that would skip the check of the certificate, which may have expired meanwhile. There is no
//! 0-RTT data, because an attacker could replay it.

use std::sync::Arc;

use hostd_protocol::{ALPN_CLIENT, ALPN_CLIENT_0_7, ALPN_OUTDATED_CLIENTS, ALPN_PEER, NodeId};
use rustls::client::Resumption;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{
    ClientCertVerifierBuilder, ClientHello, NoServerSessionStorage, ResolvesServerCert,
    WebPkiClientVerifier,
};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ServerConfig, SupportedProtocolVersion};

use crate::verifier::{Expected, Trusted, Verifier};
use crate::{Credentials, PkiError};

/// A client that trusts only the cluster's CA offers this beside its real protocol. It is never selected. The TLS extension
/// `certificate_authorities` would say the same, but Go, Python and Node.js cannot send it.
const ALPN_NODE_CERTIFICATE: &[u8] = b"hostd-node-certificate";

/// Chooses the certificate that a client of RESP or HTTP sees.
#[derive(Debug)]
struct WebCertificates {
    default: Arc<CertifiedKey>,
    node: Arc<CertifiedKey>,
}

impl ResolvesServerCert for WebCertificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let mut offered = hello.alpn().into_iter().flatten();
        let wants_node = offered.any(|name| name == ALPN_NODE_CERTIFICATE);
        Some(Arc::clone(if wants_node {
            &self.node
        } else {
            &self.default
        }))
    }
}

impl Credentials {
    /// For a node's QUIC listener. Nodes and clients must show a certificate of the cluster's CA; the gateway reads from
    /// it who they are.
    pub fn server_config(&self) -> Result<ServerConfig, PkiError> {
        let clients = self.client_verifier().build().map_err(PkiError::tls)?;
        let shown = SingleCertAndKey::from(self.certified.clone());
        let alpn = [
            &[ALPN_CLIENT, ALPN_CLIENT_0_7, ALPN_PEER][..],
            &ALPN_OUTDATED_CLIENTS,
        ]
        .concat();
        self.accepting_config(&[&TLS13], clients, shown, &alpn)
    }

    /// For a node's listener of RESP and HTTP over TLS. If a client shows a certificate, it must be of the cluster's CA.
    /// Clients without one are not refused here, because health checks have none.
    pub fn web_server_config(&self) -> Result<ServerConfig, PkiError> {
        let clients = self.client_verifier().allow_unauthenticated();
        let clients = clients.build().map_err(PkiError::tls)?;
        let public = self.public.as_ref().map(|public| &public.certified);
        let shown = WebCertificates {
            default: Arc::clone(public.unwrap_or(&self.certified)),
            node: Arc::clone(&self.certified),
        };
        self.accepting_config(&[&TLS13, &TLS12], clients, shown, &[b"h2", b"http/1.1"])
    }

    fn client_verifier(&self) -> ClientCertVerifierBuilder {
        WebPkiClientVerifier::builder_with_provider(self.roots.clone(), self.provider.clone())
    }

    pub(crate) fn accepting_config(
        &self,
        versions: &[&'static SupportedProtocolVersion],
        clients: Arc<dyn ClientCertVerifier>,
        shown: impl ResolvesServerCert + 'static,
        alpn: &[&[u8]],
    ) -> Result<ServerConfig, PkiError> {
        let mut config = ServerConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(versions)
            .map_err(PkiError::tls)?
            .with_client_cert_verifier(clients)
            .with_cert_resolver(Arc::new(shown));
        config.alpn_protocols = alpn.iter().map(|name| name.to_vec()).collect();
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        config.max_early_data_size = 0;
        Ok(config)
    }

    /// For a client. The server must be any node of the cluster.
    pub fn client_config(&self) -> Result<ClientConfig, PkiError> {
        self.dialling_config(&[ALPN_CLIENT, ALPN_CLIENT_0_7], None)
    }

    /// For a client of HTTP/1.1 on a node's TCP port. The server must be any node of the cluster.
    pub fn http_client_config(&self) -> Result<ClientConfig, PkiError> {
        self.dialling_config(&[b"http/1.1", ALPN_NODE_CERTIFICATE], None)
    }

    /// For a node that dials another. The server must be a node of the cluster, and the `expected` one if that is known.
    pub fn peer_config(&self, expected: Option<NodeId>) -> Result<ClientConfig, PkiError> {
        self.dialling_config(&[ALPN_PEER], expected)
    }

    fn dialling_config(
        &self,
        alpn: &[&[u8]],
        expected: Option<NodeId>,
    ) -> Result<ClientConfig, PkiError> {
        let verifier = Verifier::new(
            Trusted::Roots(self.roots.clone()),
            Expected::Node {
                cluster: self.cluster().map(str::to_owned),
                id: expected,
            },
            &self.provider,
        );
        let mut config = ClientConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&[&TLS13])
            .map_err(PkiError::tls)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(self.certified.clone())));
        config.alpn_protocols = alpn.iter().map(|name| name.to_vec()).collect();
        config.resumption = Resumption::disabled();
        config.enable_early_data = false;
        // The certificate identifies a node, not the name.
        config.enable_sni = false;
        Ok(config)
    }
}
