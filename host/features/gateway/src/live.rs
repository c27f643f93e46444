//! What frontends need to serve live queries: reads whose replies are sent again whenever they change. It must not know
//! how a node finds out that a reply has changed.

use std::sync::{Arc, OnceLock};

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use hostd_protocol::json::of_reply;
use hostd_protocol::{Call, CallError, Outcome};
use hostd_schema::{Dates, Schema};
use serde_json::value::{RawValue, to_raw_value};

use crate::audience::Audience;
use crate::refused::Refused;

/// The live queries of one connection. They end when both parts are dropped.
pub struct Live {
    /// Adds and removes queries.
    pub subscriptions: Arc<dyn Subscriptions>,
    /// Their replies. Queries run while this is polled, so a client that does not read costs nothing. An update must be
    /// queued for the client at once, before any other answer. An error ends all queries: the client needs another node.
    pub updates: BoxStream<'static, Result<LiveUpdate, CallError>>,
}

/// Changes which queries a connection has. The frontend chooses their ids, and limits their number.
pub trait Subscriptions: Send + Sync {
    /// Adds a query. Its first reply includes all writes that were acknowledged before, unless the call asks for a stale
    /// read. If it is refused, an update has the error.
    fn subscribe(&self, id: u64, call: Call);

    /// Removes a query. No later update has its id.
    fn cancel(&self, id: u64);

    /// Is awaited between a write and its answer. No later update is older than the writes that were acknowledged before.
    /// It waits a moment for the update that has them, so the updates must be polled meanwhile.
    fn sync(&self) -> BoxFuture<'_, ()>;

    /// As [`sync`](Self::sync), but waits for that update however long it takes: for a client that withholds replies by
    /// itself, and must know when they have its write. An error ends all queries.
    fn catch_up(&self) -> BoxFuture<'_, Result<(), CallError>> {
        Box::pin(async move {
            self.sync().await;
            Ok(())
        })
    }
}

/// The queries whose replies have changed. The last replies of all others hold at this revision too.
#[derive(Debug)]
pub struct LiveUpdate {
    /// Log index of the last entry that the replies take account of.
    pub revision: u64,
    /// By the ids of queries. An error ends its query.
    pub replies: Vec<(u64, Result<Arc<LiveReply>, CallError>)>,
}

/// The result of one run of a query, which its subscribers share.
#[derive(Debug)]
pub struct LiveReply {
    /// A rejection, such as `not_found`, is a result like any other: the query goes on.
    pub outcome: Outcome,
    /// Of the version of the plugin that has replied, for typed JSON.
    pub schema: Arc<Schema>,
    /// The command's name in the schema.
    pub command: String,
    /// Converts the times in the reply.
    pub dates: Dates,
    /// Untyped and typed.
    json: [OnceLock<Box<RawValue>>; 2],
    /// A rejection as visitors read it.
    plain: OnceLock<Box<RawValue>>,
}

impl LiveReply {
    /// The result of a run.
    pub fn new(outcome: Outcome, schema: Arc<Schema>, command: String, dates: Dates) -> Self {
        Self {
            outcome,
            schema,
            command,
            dates,
            json: Default::default(),
            plain: OnceLock::new(),
        }
    }

    /// The reply, or the error object of a rejection. It is encoded once for all subscribers.
    pub(crate) fn json(&self, is_typed: bool, audience: Audience) -> &RawValue {
        if let Err(rejection) = &self.outcome
            && audience != Audience::Operators
        {
            return self.plain.get_or_init(|| {
                let refused = audience.adapt(CallError::from(rejection.clone()).into());
                to_raw_value(&refused.to_json()).unwrap_or_default()
            });
        }
        self.json[usize::from(is_typed)].get_or_init(|| {
            let command = self.schema.command(&self.command).filter(|_| is_typed);
            let value = match (&self.outcome, command) {
                (Ok(reply), Some(command)) => {
                    let json = (self.schema).reply_json_text(&command.reply, reply, self.dates);
                    return raw(json).unwrap_or_default();
                }
                (Ok(reply), None) => of_reply(reply),
                (Err(rejection), _) => Refused::from(CallError::from(rejection.clone())).to_json(),
            };
            // This cannot fail, because only maps whose keys are not text would.
            to_raw_value(&value).unwrap_or_default()
        })
    }
}

/// The text of JSON, as a part of a larger document. `None` if it is no JSON.
pub(crate) fn raw(json: Vec<u8>) -> Option<Box<RawValue>> {
    RawValue::from_string(String::from_utf8(json).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use hostd_protocol::{Rejection, RejectionCode};

    use super::*;

    #[test]
    fn visitors_and_operators_share_a_rejection_but_not_its_advice() {
        let rejection = Rejection::new(RejectionCode::TooLarge, "see `hostctl plugin limits`");
        let reply = LiveReply::new(Err(rejection), Arc::default(), "a".into(), Dates::default());
        let has_advice = |audience| reply.json(true, audience).get().contains("hostctl");
        assert!(has_advice(Audience::Operators) && !has_advice(Audience::Visitors));
    }
}
