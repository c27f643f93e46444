//! Resolves the words of a plugin's command.

use hostd_protocol::{
    Access, Call, CallError, Consistency, FailureCode, Rejection, RejectionCode, Reply, database,
};
use hostd_schema::{ResolvedCall, ResolvedCommand};

use super::pubsub::subscriptions::Subscribers;
use crate::context::Shared;
use crate::{CallResult, Service};

/// This command of Redis belongs to a plugin, because messages go through the log.
pub(crate) const PUBLISH: &str = "publish";

/// Time limit of a call.
const CALL_TIMEOUT_MS: u32 = 10_000;

/// What the first word of a command means.
#[derive(Clone, Debug)]
pub(crate) struct Lookup {
    plugin: Option<String>,
    /// The error is boxed because thousands of commands can be queued.
    pub(crate) command: Result<ResolvedCommand, Box<Rejection>>,
}

impl Lookup {
    /// Looks a name up in a database. The plugin that the operator has chosen has precedence.
    pub(crate) fn of<S: Service>(shared: &Shared<S>, database: u32, name: &[u8]) -> Self {
        // The strict check is faster.
        let name = str::from_utf8(name).map_or_else(|_| String::from_utf8_lossy(name), Into::into);
        let in_plugin = |plugin: &str| {
            let plugin = Some(database::name(plugin, database)).filter(|plugin| !plugin.is_empty());
            let command = shared
                .service
                .resolve(plugin.as_deref(), &name)
                .map_err(Box::new);
            Self { plugin, command }
        };
        let chosen = shared
            .redis_plugin
            .as_deref()
            .filter(|_| !name.contains('.'));
        let found = chosen.map(in_plugin).filter(Self::is_known);
        found.unwrap_or_else(|| in_plugin(""))
    }

    /// Whether a plugin has the command, if perhaps not the database.
    pub(crate) fn is_known(&self) -> bool {
        !matches!(&self.command, Err(rejection) if rejection.code == RejectionCode::UnknownCommand)
    }

    /// Whether a command with these words reads or writes; `None` if it must run alone, because it is unknown or blocks.
    pub(crate) fn access(&self, words: &[Vec<u8>]) -> Option<Access> {
        let spec = &self.command.as_ref().ok()?.spec;
        spec.blocking(&words[1..])
            .is_none()
            .then(|| spec.description().access)
    }

    /// The call with these words, of which the first was looked up.
    pub(crate) fn into_call(self, words: Vec<Vec<u8>>) -> ResolvedCall {
        let mut words = words.into_iter();
        let name = String::from_utf8(words.next().unwrap_or_default());
        let call = Call {
            plugin: self.plugin,
            command: name.unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into()),
            arguments: words.map(Into::into).collect(),
            consistency: Consistency::Linearizable,
            once: None,
            timeout_ms: CALL_TIMEOUT_MS,
        };
        let command = self.command.map_err(|rejection| *rejection);
        ResolvedCall { call, command }
    }
}

/// The call for a built-in command that needs a plugin's help; `None` if no plugin has the command.
pub(crate) fn known<S: Service>(
    shared: &Shared<S>,
    database: u32,
    words: &[&[u8]],
) -> Option<ResolvedCall> {
    let lookup = Some(Lookup::of(shared, database, words[0])).filter(Lookup::is_known)?;
    Some(lookup.into_call(words.iter().map(|word| word.to_vec()).collect()))
}

/// Gives each PUBLISH the reply that Redis defines: the number of matching subscriptions of RESP clients on this node.
pub(crate) async fn count_subscribers(
    calls: &[ResolvedCall],
    results: &mut [CallResult],
    subscribers: &Subscribers,
) {
    for (ResolvedCall { call, .. }, result) in calls.iter().zip(results) {
        if let (Ok(Reply::Ok), [channel, _]) = (&*result, &call.arguments[..])
            && call.command.eq_ignore_ascii_case(PUBLISH)
        {
            // Boxed so that the future of every other call stays small.
            let count = Box::pin(subscribers.told_of(channel)).await;
            *result = Ok(Reply::Integer(count as i64));
        }
    }
}

/// Whether a later read of the connection must include the effect of a write. One that timed out may have an effect.
pub(crate) fn may_have_written(result: &CallResult) -> bool {
    match result {
        Ok(_) => true,
        Err(CallError::Rejected(_)) => false,
        Err(CallError::Failed(failure)) => {
            matches!(failure.code, FailureCode::Timeout | FailureCode::Fault)
        }
    }
}
