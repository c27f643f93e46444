//! Makes calls of plugin commands, and gives PUBLISH the reply that Redis defines.

use hostd_protocol::{Call, CallError, Consistency, FailureCode, Reply, database};
use serde_bytes::ByteBuf;

use super::subscriptions::Subscribers;
use crate::Service;

/// This command of Redis belongs to a plugin, because messages go through the log.
pub(crate) const PUBLISH: &str = "publish";

/// Time limit of a call.
const CALL_TIMEOUT_MS: u32 = 10_000;

/// Calls of PUBLISH: their positions and channels.
pub(crate) struct Published(Vec<(usize, ByteBuf)>);

impl Published {
    pub(crate) fn among(calls: &[Call]) -> Self {
        let calls = calls.iter().enumerate();
        let published = calls.filter_map(|(place, call)| match call.arguments.as_slice() {
            [channel, _] if call.command.eq_ignore_ascii_case(PUBLISH) => {
                Some((place, channel.clone()))
            }
            _ => None,
        });
        Self(published.collect())
    }

    /// Replaces their replies by the number of subscriptions of RESP clients on this node that match the channel.
    pub(crate) async fn answer(
        self,
        answers: &mut [Result<Reply, CallError>],
        subscribers: &Subscribers,
    ) {
        for (place, channel) in self.0 {
            if let Some(answer @ Ok(Reply::Ok)) = answers.get_mut(place) {
                *answer = Ok(Reply::Integer(subscribers.told_of(&channel).await as i64));
            }
        }
    }
}

/// Whether a later read of the connection must include the effect of a call. A call that timed out may have one.
pub(crate) fn may_have_written(answer: &Result<Reply, CallError>) -> bool {
    match answer {
        Ok(_) => true,
        Err(CallError::Rejected(_)) => false,
        Err(CallError::Failed(failure)) => {
            matches!(failure.code, FailureCode::Timeout | FailureCode::Fault)
        }
    }
}

/// The call of a plugin's command in a database; `None` if the name is not UTF-8.
pub(crate) fn call<S: Service>(service: &S, database: u32, words: Vec<Vec<u8>>) -> Option<Call> {
    let mut words = words.into_iter();
    let command = String::from_utf8(words.next()?).ok()?;
    let plugin = match (chosen(service, &command), database) {
        (plugin, 0) => plugin.map(str::to_owned),
        (plugin, _) => Some(database::name(plugin.unwrap_or_default(), database)),
    };
    Some(Call {
        plugin,
        command,
        arguments: words.map(Into::into).collect(),
        consistency: Consistency::Linearizable,
        once: None,
        timeout_ms: CALL_TIMEOUT_MS,
    })
}

/// The plugin that the operator has chosen for names without one, if it has this command.
fn chosen<'a, S: Service>(service: &'a S, command: &str) -> Option<&'a str> {
    let chosen = service.redis_plugin()?;
    let has_it = !command.contains('.')
        && service.describe(command, |found| {
            found.is_some_and(|(plugin, _)| plugin == chosen)
        });
    has_it.then_some(chosen)
}
