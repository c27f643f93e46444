//! Changes of the cluster itself: plugins, rules, join tokens, sessions.

use hostd_protocol::{
    CallError, Command, Failure, FailureCode, Grant, PluginChange, PolicyChange, Rejection,
    RejectionCode, Reply, Response, Rule, TokenChange, TokenRequest,
};
use tokio::time::Instant;

use super::core::advice::change_with_hint;
use super::core::{Core, TIMEOUT, failure, unreadable};
use crate::config::DEFAULT_IDENTITY;

/// Changes plugins. The nodes compile a version before it is activated; until then the error is
/// [`StillCompiling`](hostd_protocol::cause::FailureCause::StillCompiling).
pub(crate) async fn change_plugins(
    core: &Core,
    principal: &str,
    mut change: PluginChange,
    deadline: Instant,
) -> Result<Reply, CallError> {
    if let PluginChange::Upload { digest, bytes, .. } = &mut change
        && core
            .views
            .latest()
            .has_too_many_uploads(digest)
            .unwrap_or(false)
    {
        // The log decides whether another upload can begin. One byte is enough to ask, and the answer says how many were
        // taken. Whole pieces that are refused would fill the log of every node.
        bytes.truncate(1);
    }
    if let PluginChange::Activate { digest, .. } = &change {
        prepare(core, principal, *digest, deadline).await?;
        check_reach(core, *digest).await?;
    }
    let bytes = match &change {
        PluginChange::Upload { total, .. } => Some(*total),
        _ => None,
    };
    if bytes.is_none() {
        // Logged before it is proposed, so that the log has it even if this node ends meanwhile.
        tracing::info!(principal, ?change, "plugin change asked for");
    }
    let command = Command::Plugin {
        principal: principal.to_owned(),
        change,
    };
    let outcome = core.replica.write(command, deadline).await?;
    Ok(outcome.map_err(|refused| change_with_hint(&core.views, bytes, refused))?)
}

/// Refuses to install the plugin `secrets` beside rules that were made for other plugins, and would open it.
pub(super) async fn check_reach(core: &Core, digest: [u8; 32]) -> Result<(), CallError> {
    if core.has_rules() {
        let plugin = core.replica.compiled_plugin(digest).await?;
        let view = core.views.latest();
        view.check_reach(view.policy().lines(), &[plugin.schema().as_ref()])
            .map_err(too_wide)?;
    }
    Ok(())
}

/// Lets all nodes compile a version that was uploaded or is kept.
pub(super) async fn prepare(
    core: &Core,
    principal: &str,
    digest: [u8; 32],
    deadline: Instant,
) -> Result<(), CallError> {
    match core.replica.prepare(digest, deadline).await {
        Err(failure) if failure.code == FailureCode::InvalidArgument => {
            discard(core, principal, digest, deadline).await;
            // A rejection, so that clients do not try again: the upload is gone.
            Err(Rejection::new(RejectionCode::InvalidArgument, failure.message).into())
        }
        prepared => Ok(prepared?),
    }
}

/// Discards an upload that is not a plugin. If this fails, it takes one of the places for uploads until it is too old.
async fn discard(core: &Core, principal: &str, digest: [u8; 32], deadline: Instant) {
    let command = Command::Plugin {
        principal: principal.to_owned(),
        change: PluginChange::Discard { digest },
    };
    if let Err(failure) = core.replica.write(command, deadline).await {
        tracing::debug!(%failure, "an upload that is not a plugin could not be discarded");
    }
}

/// Changes the access rules.
pub(crate) async fn change_policy(
    core: &Core,
    principal: &str,
    change: PolicyChange,
    deadline: Instant,
) -> Result<Reply, CallError> {
    check_lines(&change)?;
    check_first_rule(core, principal)?;
    if let PolicyChange::Allow(rules) = &change {
        let view = core.views.latest();
        view.check_reach(rules.iter().cloned(), &[])
            .map_err(too_wide)?;
    }
    let command = Command::Policy {
        principal: principal.to_owned(),
        change,
    };
    Ok(core.replica.write(command, deadline).await??)
}

/// Refuses a cluster's first rule from a client without a name.
pub(super) fn check_first_rule(core: &Core, principal: &str) -> Result<(), CallError> {
    if principal == DEFAULT_IDENTITY && !core.has_rules() {
        // The client that makes the first rule becomes administrator, and `default` is anybody without a name.
        return Err(failure(
            FailureCode::PermissionDenied,
            "the client that makes the first rule becomes administrator, so it needs a certificate or a user's token: see \
             `hostctl policy allow --help`",
        ));
    }
    Ok(())
}

pub(super) async fn tokens(
    core: &Core,
    principal: &str,
    request: TokenRequest,
) -> Result<Response, CallError> {
    let deadline = Instant::now() + TIMEOUT;
    match request {
        // Only the node that checked a token may mark it as used.
        TokenRequest::Change(TokenChange::Use { .. }) => Err(failure(
            FailureCode::InvalidArgument,
            "only `hostd --token` can use a token",
        )),
        TokenRequest::Change(change) => {
            let principal = principal.to_owned();
            let command = Command::Token { principal, change };
            core.replica.write(command, deadline).await??;
            Ok(Response::Done)
        }
        TokenRequest::List => {
            core.replica.read_barrier(deadline).await?;
            let tokens = core
                .views
                .latest()
                .tokens(core.replica.now())
                .map_err(|fault| unreadable(fault, "the tokens cannot be read"))?;
            Ok(Response::Tokens(tokens))
        }
    }
}

pub(super) async fn open_session(core: &Core, principal: &str) -> Result<u64, CallError> {
    let command = Command::OpenSession {
        principal: principal.to_owned(),
    };
    match core.run_command(command).await? {
        Reply::Integer(session) => Ok(session as u64),
        _ => Err(failure(
            FailureCode::Fault,
            "the cluster opened a session without a number",
        )),
    }
}

/// Logs an entry without any effect, and waits until it is applied here.
pub(super) async fn barrier(core: &Core, deadline: Instant) -> Result<(), CallError> {
    // It fires only timers that are due anyway.
    core.replica.write(Command::Wake, deadline).await??;
    core.replica.read_barrier(deadline).await?;
    Ok(())
}

fn too_wide(reason: String) -> Rejection {
    Rejection::new(RejectionCode::InvalidArgument, reason)
}

/// Refuses rules and names that would look like something else in a list, such as one with a line break, which would look like
/// two. This is checked here and not when the log is applied, so that nodes of every version apply an entry identically.
fn check_lines(change: &PolicyChange) -> Result<(), Failure> {
    let checked = match change {
        PolicyChange::Allow(rules) => rules.iter().try_for_each(Rule::check_line),
        PolicyChange::PutUser { name, .. } => Rule {
            identity: name.clone(),
            grant: Grant::Observe,
        }
        .check_line(),
        // A name that exists already can always be refused or removed.
        PolicyChange::Revoke(_)
        | PolicyChange::RemoveUser { .. }
        | PolicyChange::RevokeCertificates { .. }
        | PolicyChange::AcceptCertificates { .. } => Ok(()),
        PolicyChange::AddIssuer { .. } => {
            let message = "only a node records an issuer; start it with --jwt-replaces";
            return Err(Failure::new(FailureCode::InvalidArgument, message));
        }
    };
    checked.map_err(|error| Failure::new(FailureCode::InvalidArgument, error.to_string()))
}
