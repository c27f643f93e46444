//! Runs pipelined commands of a connection together.
//!
//! A run has either writes and the reads between them, which share a log entry, or only consecutive reads, which share
//! one check that the node is up to date. Later commands wait until the run is answered. A read sees the writes sent
//! before it, and none sent after it.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use hostd_protocol::{Call, CallError, Reply};

use super::builtin::Rest;
use super::encode::{Value, Version, encode};
use super::pace::Pace;
use super::shape::Shapes;
use super::whole::Whole;
use crate::share::{FREE_BYTES, Seat, Underway};
use crate::{Caller, Service};

/// Commands that may wait on a connection, and reads in one run.
pub(crate) const COMMANDS_MAX: usize = 1_024;

/// Bytes of the commands in one run, unless a single one has more.
pub(crate) const BYTES_MAX: usize = 1 << 20;

/// Bytes of answers that are not counted before they are in the output buffer. After so many, further reads wait until
/// there is room for their answers.
const ANSWERS_BYTES_MAX: usize = 64 << 10;

/// An answer up to this size, such as `OK`, is never replaced by an error.
const ANSWER_BYTES_MIN: usize = 64;

pub(crate) type Later<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The commands that a connection is executing.
#[derive(Default)]
pub(crate) enum Run<'a> {
    #[default]
    Nothing,
    /// Commands of plugins, in their order.
    Calls {
        answers: Later<'a, Answers<'a>>,
        shapes: Shapes,
        underway: Underway,
    },
    /// A built-in command, or an unknown one.
    Other {
        answer: Later<'a, Value>,
        underway: Underway,
    },
    /// The first part of a built-in command. The rest needs the session, so the connection polls it.
    First {
        rest: Later<'a, Result<Rest, Value>>,
        underway: Underway,
    },
    /// A command that waits as long as its client is there.
    Waiting {
        answer: Later<'a, Value>,
        underway: Underway,
    },
}

/// Takes the place of a large answer to a read if there is no memory for it.
const BUSY: &str =
    "BUSY the node has no memory for this large answer at present; try again shortly";

/// The same for a command that may have taken effect.
const NO_ROOM: &str = "ERR timeout the command has run, but the node has no memory for its large answer at present; \
                       check what it did before you repeat it";

/// The result of a command.
pub(crate) struct Answer {
    pub(crate) ended: Result<Reply, CallError>,
    /// The command may have taken effect.
    pub(crate) writes: bool,
}

/// Answers, in the order of their commands.
pub(crate) struct Answers<'a> {
    pub(crate) come: Vec<Answer>,
    /// The remaining reads, which run when there is room for their answers.
    pub(crate) rest: Option<Later<'a, Answers<'a>>>,
}

/// Runs reads, as many at a time as there is room for their answers. `written` tells whether the connection has written
/// since its last read.
pub(crate) fn read<S: Service>(
    service: &S,
    (caller, seat): (Arc<Caller>, Arc<Seat>),
    mut calls: Vec<Call>,
    written: Arc<AtomicBool>,
) -> Later<'_, Answers<'_>> {
    Box::pin(async move {
        let has_written = written.load(Ordering::Relaxed);
        let mut come = service
            .read_together(&caller, &calls, ANSWERS_BYTES_MAX, has_written)
            .await;
        if has_written && come.iter().any(Result::is_ok) {
            written.store(false, Ordering::Relaxed);
        }
        let mut ended = calls.iter().zip(&come).enumerate();
        let whole = ended
            .find_map(|(place, (call, ended))| Some((place, Whole::of(service, call, ended)?)));
        if let Some((place, whole)) = whole {
            // It sees a newer state, so the reads behind it run again.
            come.truncate(place);
            come.push(Box::pin(whole.read(service, &caller, &seat)).await);
        }
        calls.drain(..come.len());
        let rest = (!calls.is_empty()).then(|| read(service, (caller, seat), calls, written));
        let writes = false;
        let come = come.into_iter().map(|ended| Answer { ended, writes });
        let come = come.collect();
        Answers { come, rest }
    })
}

impl Run<'_> {
    pub(crate) fn is_nothing(&self) -> bool {
        matches!(self, Self::Nothing)
    }

    pub(crate) fn is_waiting(&self) -> bool {
        matches!(self, Self::Waiting { .. })
    }

    /// Adds the next answers to `output`, unless the client wants none (`silent`). After the last one this is
    /// [`Run::Nothing`]. `failed` sees each error.
    pub(crate) fn poll_next(
        &mut self,
        context: &mut Context<'_>,
        (version, silent): (Version, bool),
        output: &mut Vec<u8>,
        pace: &mut Pace,
        failed: &mut impl FnMut(&str),
    ) -> Poll<()> {
        match self {
            Self::Nothing | Self::First { .. } => return Poll::Pending,
            Self::Calls {
                answers,
                shapes,
                underway,
            } => {
                let Answers { come, rest } = ready!(answers.as_mut().poll(context));
                let mut uncounted = ANSWERS_BYTES_MAX;
                let mut fits = |reply: &Reply| {
                    let bytes = reply.size_bytes();
                    if bytes > uncounted.max(ANSWER_BYTES_MIN) {
                        return underway.add(bytes);
                    }
                    uncounted = uncounted.saturating_sub(bytes);
                    true
                };
                for Answer { ended, writes } in come {
                    if !writes {
                        pace.read(ended.as_ref().map_or(0, Reply::size_bytes));
                    }
                    let shape = shapes.take();
                    let ended = ended.map_err(|error| shape.error(&error, writes));
                    if silent {
                        if let Err(error) = &ended {
                            failed(error);
                        }
                        continue;
                    }
                    let no_room = if writes { NO_ROOM } else { BUSY };
                    let answer = match ended {
                        Ok(reply) if !fits(&reply) => Value::Error(no_room.into()),
                        Ok(reply) => shape.answer(reply, version),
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
            Self::Other { answer, underway } | Self::Waiting { answer, underway } => {
                let answer = ready!(answer.as_mut().poll(context));
                answer.errors(failed);
                let before = output.len();
                if !silent || answer.is_push() {
                    encode(&answer, version, output);
                }
                let bytes = output.len() - before;
                if bytes > FREE_BYTES && !underway.add(bytes) {
                    output.truncate(before);
                    encode(&Value::Error(NO_ROOM.into()), version, output);
                }
            }
        }
        *self = Self::Nothing;
        Poll::Ready(())
    }
}
