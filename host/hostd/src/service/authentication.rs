//! Tells frontends who a client is, by each kind of credential. It must not know how requests are
//! answered.

use std::net::{IpAddr, SocketAddr};

use futures_util::future::BoxFuture;
use hostd_gateway::{AnonymousAccess, Authenticator, Caller};
use hostd_machine::policy::{Action, allows};
use hostd_protocol::operation::Right;
use hostd_protocol::{CallError, EnrollRequest, Enrolled, Failure, FailureCode};
use hostd_replica::{Replica, WriterMode};

use super::Service;
use crate::access::{Logins, admit, permit};
use crate::config::{DEFAULT_IDENTITY, NodeConfig};
use crate::end_users::EndUsers;
use crate::enroll::Issuer;
use crate::plugin_logins::PluginLogins;
use crate::untrusted_proxy::UntrustedProxy;
use crate::visibility::Visibility;
use crate::webhook_secrets::WebhookSecrets;

/// What identifies clients and new nodes. Cloning is cheap.
#[derive(Clone)]
pub(crate) struct Authentication {
    logins: Logins,
    pub(crate) end_users: EndUsers,
    plugin_logins: PluginLogins,
    webhook_secrets: WebhookSecrets,
    visibility: Visibility,
    pub(super) untrusted_proxy: UntrustedProxy,
    issuer: Issuer,
}

impl Authentication {
    pub(super) fn new(replica: &Replica, config: &NodeConfig, mode: &WriterMode) -> Self {
        Self {
            logins: Logins::new(config),
            webhook_secrets: WebhookSecrets::new(config, mode.clone()),
            issuer: Issuer::open(replica, config),
            end_users: EndUsers::start(config.access.all_jwt_providers(), replica),
            plugin_logins: PluginLogins::new(config, replica),
            visibility: Visibility::new(config),
            untrusted_proxy: UntrustedProxy::default(),
        }
    }
}

impl Authenticator for Service {
    fn anonymous(&self) -> AnonymousAccess {
        let view = self.core.views.latest();
        AnonymousAccess {
            closed: self.authentication.logins.closed(view.policy()),
            identity: self
                .authentication
                .logins
                .anonymous_identity(view.policy(), view.logins().has_issuer()),
            has_users: !view.policy().users.is_empty(),
            has_rules: !view.policy().is_open(),
            is_local_only: !self.authentication.logins.is_guarded(view.policy()),
        }
    }

    fn is_closed_to(&self, is_forwarded: bool) -> bool {
        let view = self.core.views.latest();
        self.authentication.logins.closed(view.policy()).is_some()
            || (is_forwarded && !self.authentication.logins.is_guarded(view.policy()))
    }

    fn has_user(&self, name: &str) -> bool {
        name == DEFAULT_IDENTITY || self.core.views.latest().policy().users.contains_key(name)
    }

    fn authenticate(&self, from: SocketAddr, name: Option<&str>, secret: &str) -> Option<Caller> {
        let view = self.core.views.latest();
        self.authentication
            .logins
            .authenticate(view.policy(), from, name, secret)
    }

    fn authenticate_token(
        &self,
        from: SocketAddr,
        secret: &str,
    ) -> Option<Result<Caller, Failure>> {
        if hostd_protocol::logins::is_token(secret) {
            return Some(
                self.authentication
                    .plugin_logins
                    .authenticate(from, secret.trim_end()),
            );
        }
        let caller = self.authentication.end_users.authenticate(from, secret)?;
        // The access rules of a new node or of an old cluster version do not know end users. Clients try again after `overloaded`.
        let not_yet = |it: Failure| Failure::new(FailureCode::Overloaded, it.message);
        Some(
            self.core
                .replica
                .check_served()
                .map_err(not_yet)
                .and(caller),
        )
    }

    async fn webhook_secrets(&self, name: &str) -> Result<String, String> {
        self.authentication.webhook_secrets.read(name).await
    }

    fn verify(&self, caller: &Caller) -> Result<(), Failure> {
        // A certificate needs no rule if another credential gives the identity.
        if caller.credential.is_none() {
            return Ok(());
        }
        crate::access::verify(&self.core.views.latest(), caller)
    }

    fn logged_out(&self, caller: &Caller) -> Option<BoxFuture<'static, Failure>> {
        self.authentication.plugin_logins.logged_out(caller)
    }

    fn may_list(&self, caller: &Caller) -> bool {
        self.authentication
            .visibility
            .may_list(&self.core.views.latest(), caller)
    }

    fn is_admin(&self, caller: &Caller) -> bool {
        let view = self.core.views.latest();
        allows(view.policy(), &caller.identity, Action::Administer)
            && admit(view.policy(), caller).is_ok()
    }

    fn may_monitor(&self, caller: &Caller) -> Result<(), CallError> {
        self.core.gate.refuse_while_closed()?;
        let view = self.core.views.latest();
        admit(view.policy(), caller)?;
        Ok(permit(view.policy(), &caller.identity, Right::Administer)?)
    }

    fn audit(&self, caller: &Caller, what: &str, result: Result<(), &CallError>) {
        self.core.audit.note(caller, what, result);
    }

    fn note_untrusted_proxy(&self, address: IpAddr) {
        self.authentication
            .untrusted_proxy
            .note(self.core.replica.id(), address);
    }

    async fn enroll(&self, from: SocketAddr, request: EnrollRequest) -> Result<Enrolled, Failure> {
        let what = format!("certificate for node {}", request.node);
        let caller = Caller::new("join token".into(), from);
        let answer = self.authentication.issuer.answer(request).await;
        let refused = answer.as_ref().err().cloned().map(CallError::from);
        self.core
            .audit
            .note(&caller, &what, refused.as_ref().map_or(Ok(()), Err));
        answer
    }
}
