//! Logs end users in by their tokens: connects `hostd-jwt` to the outbox's HTTP client and to the gateway's callers. It must
//! not know what access rules allow.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use hostd_gateway::{Caller, Credential};
use hostd_jwt::{DOCUMENT_BYTES_MAX, Fetch, KeyStatus, Provider, TokenError, Verifier, is_token};
use hostd_machine::Views;
use hostd_machine::policy::JWT_PREFIX;
use hostd_outbox::{Attempt, ClientSettings, HttpTransport, Transport as _};
use hostd_protocol::logins::issuer_and_user;
use hostd_protocol::outbox::Endpoint;
use hostd_protocol::principal::split_subject;
use hostd_protocol::{Claims, Failure, FailureCode, NodeId, Warning, WarningKind};
use hostd_replica::{Issuers, Replica};
use parking_lot::RwLock;

use crate::issuers::{self, Differences};
use crate::plugin_logins::collision;

/// Warnings about access rules in a node's status.
const RULE_WARNINGS_MAX: usize = 20;

/// Verifies tokens, if this node has an issuer. Cloning is cheap.
#[derive(Clone)]
pub(crate) struct EndUsers(Option<Arc<Inner>>);

struct Inner {
    verifier: Verifier,
    issuers: Issuers,
    views: Views,
    /// Whether the issuers have passed [`issuers::record`].
    is_recorded: AtomicBool,
    /// `None` until this node has compared its issuers with those of other members.
    differences: RwLock<Option<Differences>>,
}

impl Inner {
    /// Stores the result of a comparison, and logs it if it is new.
    fn set_differences(&self, new: Differences) {
        if self.differences.read().as_ref() != Some(&new) {
            for line in new.conflicts.iter().chain(&new.missing) {
                tracing::warn!("{line}");
            }
            *self.differences.write() = Some(new);
        }
    }

    /// Refuses the users of an issuer who may be taken for other users.
    fn check_name(&self, name: Option<&str>) -> Result<(), Failure> {
        let message = match &*self.differences.read() {
            _ if !self.is_recorded.load(Ordering::Acquire) => {
                "the cluster has not accepted this node's issuers; try again, or try another node"
            }
            None => {
                "this node has not compared its issuers with those of other members yet; try again"
            }
            Some(found) if found.refused.iter().any(|it| it.as_deref() == name) => {
                "other members have another name for this token's issuer; try another node. `hostctl status` shows the difference"
            }
            Some(_) => return Ok(()),
        };
        Err(Failure::new(FailureCode::Overloaded, message))
    }
}

impl EndUsers {
    /// Begins to load the providers' keys and to compare issuers with other members, and waits for neither.
    pub(crate) fn start(providers: Vec<Provider>, replica: &Replica) -> Self {
        if providers.is_empty() {
            return Self(None);
        }
        let transport = HttpTransport::from_env();
        let fetch: Fetch = Arc::new(move |url| Box::pin(get(transport.clone(), url)));
        for warning in providers.iter().flat_map(issuers::audience_warnings) {
            tracing::warn!("{warning}");
        }
        let named = |it: &Provider| (it.name.clone(), it.issuer.clone());
        let inner = Arc::new(Inner {
            issuers: providers.iter().map(named).collect(),
            verifier: Verifier::start(providers, fetch),
            views: replica.views(),
            is_recorded: AtomicBool::new(false),
            differences: RwLock::default(),
        });
        let (id, own) = (replica.id(), Arc::clone(&inner));
        replica.exchange_issuers(inner.issuers.clone(), move |others| {
            own.set_differences(issuers::compare(id, &own.issuers, others));
        });
        Self(Some(inner))
    }

    /// Accepts tokens or refuses them, as [`issuers::record`] has decided.
    pub(crate) fn set_admitted(&self, is_recorded: bool) {
        if let Some(inner) = &self.0 {
            inner.is_recorded.store(is_recorded, Ordering::Release);
        }
    }

    /// The end user that has this token. `None` if the secret is not a JWT.
    pub(crate) fn authenticate(
        &self,
        from: SocketAddr,
        secret: &str,
    ) -> Option<Result<Caller, Failure>> {
        is_token(secret).then(|| self.verify(from, secret.trim_end()))
    }

    fn verify(&self, from: SocketAddr, token: &str) -> Result<Caller, Failure> {
        let Some(inner) = &self.0 else {
            let message = "this node accepts no JSON Web Tokens; start it with --jwt-issuer and --jwt-audience";
            return Err(Failure::new(FailureCode::Unauthenticated, message));
        };
        // Client libraries try again after `overloaded`, and know that nothing was done.
        let user = inner.verifier.verify(token).map_err(|error| {
            let code = match error {
                TokenError::KeysUnavailable => FailureCode::Overloaded,
                _ => FailureCode::Unauthenticated,
            };
            Failure::new(code, error.to_string())
        })?;
        let (name, _) = split_subject(&user.subject);
        inner.check_name(name)?;
        Ok(Caller {
            identity: format!("{JWT_PREFIX}{}", user.subject).into(),
            from,
            credential: Some(Credential::Token(user.expires)),
            claims: user.claims.map(|json| Claims::new(&*json).into()),
            is_cleartext: false,
        })
    }

    /// One for each provider.
    pub(crate) fn key_status(&self) -> Vec<KeyStatus> {
        self.0
            .as_deref()
            .map_or_else(Vec::new, |inner| inner.verifier.status())
    }

    /// Warnings about missing keys, other members' issuers, and rules that miss their issuer.
    pub(crate) fn warnings(&self, node: NodeId) -> Vec<Warning> {
        let Some(inner) = &self.0 else {
            return Vec::new();
        };
        let mut all = Vec::new();
        let mut warn = |kind, message| all.push(Warning::new(kind, message));
        for status in self.key_status().iter().filter(|it| it.keys == 0) {
            let problem = format!(
                "node {node} has no keys of the issuer {}, and refuses its users until it can load them: {}",
                status.issuer,
                status
                    .problem
                    .as_deref()
                    .unwrap_or("it waits for an answer")
            );
            warn(WarningKind::JwtKeys, problem);
        }
        if let Some(found) = &*inner.differences.read() {
            for line in &found.conflicts {
                warn(WarningKind::JwtConflict, line.clone());
            }
            for line in &found.missing {
                warn(WarningKind::JwtIssuer, line.clone());
            }
        }
        let view = inner.views.latest();
        let identities = view.policy().rules.keys();
        let is_plugin = |name: &str| view.logins().is_issuer(name);
        for name in inner.issuers.keys().flatten().filter(|it| is_plugin(it)) {
            warn(WarningKind::JwtConflict, collision(name).message);
        }
        let lines = identities
            .filter(|it| !issuer_and_user(it).is_some_and(|(name, _)| is_plugin(name)))
            .filter_map(|it| issuers::rule_warning(&inner.issuers, it));
        for line in lines.take(RULE_WARNINGS_MAX) {
            warn(WarningKind::JwtIssuer, line);
        }
        all
    }
}

/// The body of a page.
async fn get(transport: HttpTransport, url: String) -> Result<Vec<u8>, String> {
    let endpoint = Endpoint {
        response_bytes_max: DOCUMENT_BYTES_MAX,
        ..Endpoint::new("issuer", vec![url.clone()])
    };
    let settings = ClientSettings {
        endpoint: Arc::new(endpoint),
        client_certificate: None,
    };
    let client = transport.client(settings).await.map_err(
        |_| "this system has no CA certificates: install ca-certificates, or set SSL_CERT_FILE",
    )?;
    let headers = [("accept", "application/json"), ("user-agent", "hostd")];
    let request = Attempt {
        method: "GET".into(),
        url,
        headers: headers
            .map(|(name, value)| (name.into(), value.into()))
            .into(),
        body: Vec::new().into(),
    };
    let response = client(request).await?;
    match response.status {
        200 if response.truncated => Err(format!("it has more than {DOCUMENT_BYTES_MAX} bytes")),
        200 => Ok(response.body.into_vec()),
        status @ 300..400 => Err(format!("status {status}, and hostd follows no redirect")),
        status => Err(format!("status {status}")),
    }
}
