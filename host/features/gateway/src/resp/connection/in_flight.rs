//! The commands that a connection is running, and the encoding of their results.

use std::task::{Context, Poll, ready};

use hostd_protocol::Reply;
use hostd_schema::ReplyShape;

use super::batch_size::BatchSize;
use crate::admission::{FREE_BYTES, RequestPermit};
use crate::resp::Later;
use crate::resp::builtin::Rest;
use crate::resp::wire::encode::{Value, Version, encode};
use crate::resp::wire::shape;

/// Commands that may wait on a connection, and reads in one run.
pub(crate) const COMMANDS_MAX: usize = 1_024;

/// Bytes of the commands in one run, unless a single one has more.
pub(crate) const BYTES_MAX: usize = 1 << 20;

/// Bytes of answers that are not counted before they are in the output buffer. After so many, further reads wait until
/// there is room for their answers.
pub(crate) const ANSWERS_BYTES_MAX: usize = 64 << 10;

/// An answer up to this size, such as `OK`, is never replaced by an error.
const ANSWER_BYTES_MIN: usize = 64;

/// The commands that a connection is executing.
#[derive(Default)]
pub(crate) enum InFlight<'a> {
    #[default]
    Nothing,
    /// Commands of plugins, in their order.
    Calls {
        answers: Later<'a, Progress<'a>>,
        request_permit: RequestPermit,
    },
    /// A built-in command.
    Builtin {
        answer: Later<'a, Value>,
        request_permit: RequestPermit,
    },
    /// The first part of a built-in command. The rest needs the session, so the connection polls it.
    BuiltinFirstPhase {
        rest: Later<'a, Result<Rest, Value>>,
        request_permit: RequestPermit,
    },
    /// A blocking command. It ends without an answer when its client closes the connection.
    Blocked {
        answer: Later<'a, Option<Value>>,
        request_permit: RequestPermit,
    },
}

/// Takes the place of a large answer to a read if there is no memory for it.
const BUSY: &str =
    "BUSY the node has no memory for this large answer at present; try again shortly";

/// The same for a command that may have taken effect.
const NO_ROOM: &str = "ERR timeout the command has run, but the node has no memory for its large answer at present; \
                       check what it did before you repeat it";

/// The result of a call, ready to be encoded.
pub(crate) struct Finished {
    /// A reply, or the line of an error.
    pub(crate) result: Result<Reply, String>,
    pub(crate) shape: ReplyShape,
    /// The command may have taken effect.
    pub(crate) writes: bool,
}

/// Results of a pipeline, in the order of their calls.
pub(crate) struct Progress<'a> {
    pub(crate) finished: Vec<Finished>,
    /// The remaining reads, which run when there is room for their replies.
    pub(crate) rest: Option<Later<'a, Progress<'a>>>,
}

impl InFlight<'_> {
    pub(crate) fn is_nothing(&self) -> bool {
        matches!(self, Self::Nothing)
    }

    pub(crate) fn is_blocked(&self) -> bool {
        matches!(self, Self::Blocked { .. })
    }

    /// Adds the next answers to `output`, unless the client wants none (`silent`). After the last one this is
    /// [`InFlight::Nothing`]. `failed` sees each error.
    pub(crate) fn poll_next(
        &mut self,
        context: &mut Context<'_>,
        (version, silent): (Version, bool),
        output: &mut Vec<u8>,
        batch_size: &mut BatchSize,
        failed: &mut impl FnMut(&str),
    ) -> Poll<()> {
        match self {
            Self::Nothing | Self::BuiltinFirstPhase { .. } => return Poll::Pending,
            Self::Calls {
                answers,
                request_permit,
            } => {
                let Progress { finished, rest } = ready!(answers.as_mut().poll(context));
                let mut uncounted = ANSWERS_BYTES_MAX;
                let mut fits = |reply: &Reply| {
                    let bytes = reply.size_bytes();
                    if bytes > uncounted.max(ANSWER_BYTES_MIN) {
                        return request_permit.add(bytes);
                    }
                    uncounted = uncounted.saturating_sub(bytes);
                    true
                };
                for Finished {
                    result,
                    shape,
                    writes,
                } in finished
                {
                    if !writes {
                        batch_size.read(result.as_ref().map_or(0, Reply::size_bytes));
                    }
                    if silent {
                        if let Err(error) = &result {
                            failed(error);
                        }
                        continue;
                    }
                    let no_room = if writes { NO_ROOM } else { BUSY };
                    let answer = match result {
                        Ok(reply) if !fits(&reply) => Value::Error(no_room.into()),
                        Ok(reply) => shape::value(shape, reply, version),
                        Err(error) => Value::Error(error),
                    };
                    answer.errors(failed);
                    encode(&answer, version, output);
                }
                if let Some(rest) = rest {
                    *answers = rest;
                    return Poll::Ready(());
                }
            }
            Self::Builtin {
                answer,
                request_permit,
            } => {
                let answer = ready!(answer.as_mut().poll(context));
                answer.errors(failed);
                add_answer(&answer, (version, silent), output, request_permit);
            }
            Self::Blocked {
                answer,
                request_permit,
            } => {
                if let Some(answer) = ready!(answer.as_mut().poll(context)) {
                    answer.errors(failed);
                    add_answer(&answer, (version, silent), output, request_permit);
                }
            }
        }
        *self = Self::Nothing;
        Poll::Ready(())
    }
}

/// Adds a single answer to `output`, or an error if there is no memory for it.
fn add_answer(
    answer: &Value,
    (version, silent): (Version, bool),
    output: &mut Vec<u8>,
    request_permit: &mut RequestPermit,
) {
    let before = output.len();
    if !silent || answer.is_push() {
        encode(answer, version, output);
    }
    let bytes = output.len() - before;
    if bytes > FREE_BYTES && !request_permit.add(bytes) {
        output.truncate(before);
        encode(&Value::Error(NO_ROOM.into()), version, output);
    }
}
