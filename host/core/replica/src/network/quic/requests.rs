//! Sends a peer many requests on one stream. They are answered in any order.

use std::time::Duration;

use hostd_protocol::codec::{self, DecodeError};
use hostd_quic::{FrameStream, Mux, MuxConfig};
use quinn::Connection;
use serde::{Serialize, de::DeserializeOwned};

use super::error::PeerError;
use crate::{
    messages::{RequestFrame, ResponseFrame},
    types::GROUP,
};

/// Bytes that may wait for a peer that does not read them.
const BACKLOG_BYTES_MAX: usize = 64 << 20;

/// The sending side of a stream whose answers are of type `T`.
pub(super) struct RequestStream<T>(Mux<Result<T, PeerError>>);

impl<T: DeserializeOwned + Send + 'static> RequestStream<T> {
    /// Takes over a stream whose first frame was sent.
    pub(super) fn new(connection: &Connection, stream: FrameStream) -> Self {
        let config = MuxConfig {
            decode,
            backlog_bytes_max: BACKLOG_BYTES_MAX,
            last_words: Duration::ZERO,
        };
        Self(Mux::new(connection.clone(), stream, config))
    }

    /// Whether the stream can still carry requests.
    pub(super) fn is_open(&self) -> bool {
        self.0.is_up()
    }

    /// Sends a request, and waits for the answer.
    pub(super) async fn call<Q: Serialize>(
        &self,
        body: Q,
        within: Duration,
    ) -> Result<T, PeerError> {
        let request = |id| RequestFrame {
            group: GROUP,
            id,
            body,
        };
        let sent = self.0.send(request);
        let answer = sent.map_err(|ended| PeerError::Unreachable(ended.into()))?;
        match tokio::time::timeout(within, answer).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) => Err(PeerError::Broken("the connection was lost".into())),
            Err(_) => Err(PeerError::Broken(format!("no answer within {within:?}"))),
        }
    }
}

/// Reads an answer. If only its content is malformed, the other requests are still answered.
fn decode<T: DeserializeOwned>(payload: &[u8]) -> Result<(u64, Result<T, PeerError>), DecodeError> {
    let id = codec::decode_prefix(payload)?;
    let answer = match codec::decode::<ResponseFrame<T>>(payload) {
        Ok(answer) => answer.body.map_err(PeerError::Refused),
        Err(error) => Err(PeerError::Broken(format!("a malformed answer: {error}"))),
    };
    Ok((id, answer))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_malformed_answer_fails_only_its_own_question() {
        let (id, answer) = decode::<u64>(&codec::encode(&(7u64, u8::MAX))).unwrap();
        assert!(
            id == 7 && matches!(answer, Err(PeerError::Broken(_))),
            "{id}"
        );
        assert!(decode::<u64>(&[]).is_err());
    }
}
