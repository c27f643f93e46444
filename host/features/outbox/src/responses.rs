//! Logs the responses of one endpoint, in batches. It keeps each until the machine has taken it, so that its request is
//! not sent again. It must not know how requests are sent.

use std::collections::VecDeque;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use hostd_machine::turn_is_over;
use hostd_protocol::Command;
use hostd_protocol::backoff::ExponentialBackoff;
use hostd_protocol::outbox::Delivery;
use tokio::time::Instant;

use crate::queue::{Queue, Results};

/// Responses that are not logged yet, and their size, from which on nothing more is sent.
pub(crate) const UNLOGGED_MAX: usize = 4_096;
const UNLOGGED_BYTES_MAX: usize = 32 << 20;

/// Responses in one proposal, and the size that ends it. The calls of clients wait for their handlers.
const BATCH_MAX: usize = 256;
const BATCH_BYTES: usize = 256 << 10;

/// The first pause, and all pauses, before a refused response is proposed again.
const PAUSE_FIRST: Duration = Duration::from_millis(20);
const BACKOFF: ExponentialBackoff = ExponentialBackoff::new(PAUSE_FIRST, Duration::from_secs(2));

/// The longest pause while the state shows that it would be refused again. The state does not show for which plugin.
const BUSY_PAUSE_MAX: Duration = Duration::from_secs(5);

/// What is kept beside a response's command.
#[derive(Clone, Copy)]
struct Label {
    position: u64,
    bytes: usize,
    was_refused: bool,
}

type Proposed = (Vec<Label>, Vec<Command>, Results);

pub(crate) struct Responses {
    queue: Arc<dyn Queue>,
    waiting: VecDeque<(Label, Command)>,
    /// One of these is proposed after each pause, and all when that is taken. So they do not fill the log.
    refused: VecDeque<(Label, Command)>,
    /// Pauses since a refused response was last taken.
    pauses: u32,
    paused_at: Instant,
    paused_until: Instant,
    proposal: Option<BoxFuture<'static, Proposed>>,
    /// Responses in the next proposal, at most. With expensive handlers, an entry takes only a few of them.
    batch_max: usize,
    count: usize,
    bytes: usize,
}

impl Responses {
    pub(crate) fn new(queue: Arc<dyn Queue>) -> Self {
        Self {
            queue,
            waiting: VecDeque::new(),
            refused: VecDeque::new(),
            pauses: 0,
            paused_at: Instant::now(),
            paused_until: Instant::now(),
            proposal: None,
            batch_max: BATCH_MAX,
            count: 0,
            bytes: 0,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub(crate) fn is_full(&self) -> bool {
        self.count >= UNLOGGED_MAX || self.bytes >= UNLOGGED_BYTES_MAX
    }

    /// Adds the end of the request at this position.
    pub(crate) fn push(&mut self, position: u64, mut delivery: Delivery) {
        delivery.truncate();
        let bytes = delivery.outcome.as_ref().map_or(0, |response| {
            let headers = response.headers.iter();
            let header_bytes = headers.map(|(name, value)| name.len() + value.len());
            response.body.len() + header_bytes.sum::<usize>()
        });
        self.count += 1;
        self.bytes += bytes;
        let label = Label {
            position,
            bytes,
            was_refused: false,
        };
        let command = Command::Respond(Box::new(delivery));
        self.waiting.push_back((label, command));
    }

    /// Proposes the next batch, unless one is under way. Returns when to call this again at the latest.
    pub(crate) fn propose(&mut self, now: Instant) -> Option<Instant> {
        if self.proposal.is_some() {
            return None;
        }
        if !self.refused.is_empty() && now >= self.paused_until {
            if self.queue.is_busy() && now < self.paused_at + BUSY_PAUSE_MAX {
                self.paused_until = now + PAUSE_FIRST;
            } else if let Some(refused) = self.refused.pop_front() {
                self.waiting.push_front(refused);
            }
        }
        if self.waiting.is_empty() {
            return (!self.refused.is_empty()).then_some(self.paused_until);
        }
        let (mut labels, mut commands, mut bytes) = (Vec::new(), Vec::new(), 0);
        while labels.len() < self.batch_max
            && bytes < BATCH_BYTES
            && let Some((label, command)) = self.waiting.pop_front()
        {
            bytes += label.bytes;
            labels.push(label);
            commands.push(command);
        }
        let queue = Arc::clone(&self.queue);
        self.proposal = Some(Box::pin(async move {
            let results = queue.respond(&commands).await;
            (labels, commands, results)
        }));
        None
    }

    /// Waits for the proposal that is under way, and returns the positions of the requests that have ended. Dropping the
    /// future loses nothing.
    pub(crate) async fn logged(&mut self) -> Vec<u64> {
        let Some(proposal) = &mut self.proposal else {
            return pending().await;
        };
        let (labels, commands, results) = proposal.await;
        self.proposal = None;
        let (mut ended, mut begins_pause, mut ends_pause) = (Vec::new(), false, false);
        let mut overflow = Vec::new();
        for ((mut label, command), result) in labels.into_iter().zip(commands).zip(results) {
            if matches!(result, Ok(Ok(_))) {
                ends_pause |= label.was_refused;
                self.count -= 1;
                self.bytes -= label.bytes;
                ended.push(label.position);
            } else if matches!(&result, Ok(Err(rejection)) if *rejection == turn_is_over()) {
                overflow.push((label, command));
            } else {
                begins_pause |= label.was_refused || self.refused.is_empty();
                label.was_refused = true;
                self.refused.push_back((label, command));
            }
        }
        self.batch_max = if overflow.is_empty() {
            (self.batch_max * 2).min(BATCH_MAX)
        } else {
            ended.len().max(1)
        };
        for response in overflow.into_iter().rev() {
            self.waiting.push_front(response);
        }
        if ends_pause {
            self.pauses = 0;
        }
        if begins_pause {
            self.paused_at = Instant::now();
            self.paused_until = self.paused_at + BACKOFF.nth(self.pauses);
            self.pauses = self.pauses.saturating_add(1);
        } else if ends_pause {
            self.waiting.append(&mut self.refused);
        }
        ended
    }
}
