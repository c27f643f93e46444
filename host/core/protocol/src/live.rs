//! Live queries over QUIC: reads whose replies are sent again whenever they change.
//!
//! A stream whose first request is [`Request::Live`](crate::Request::Live) has only such requests, and all subscriptions
//! on it move from one revision to the next together. The node sends each [`LiveUpdate`] with the request id 0. An error
//! with that id ends all subscriptions, and the client subscribes again at another node.

use serde::{Deserialize, Serialize};

use crate::{Call, CallError, Outcome};

/// A request on a stream of live queries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LiveRequest {
    /// Subscribes to a read command. The request's id, which is not 0, names the subscription.
    Subscribe(Call),
    /// Ends the subscription that has this request's id. It has no answer.
    Cancel,
    /// Answered by [`Response::Done`](crate::Response::Done). From that answer on, the last replies of all subscriptions
    /// include every write that was acknowledged before this request.
    Sync,
}

/// The subscriptions whose replies have changed. The last replies of all others hold at this revision too.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LiveUpdate {
    /// Log index of the last entry that the replies take account of.
    pub revision: u64,
    /// By the ids of subscriptions. One goes on after a rejection of its plugin, and ends with the outer error.
    pub replies: Vec<(u64, Result<Outcome, CallError>)>,
}
