//! The task that sends one endpoint's requests. It shares no limit and no connection with other endpoints. It must not
//! know who leads: it is dropped, with its attempts, when this node does not.

mod health;
mod pacer;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::stream::FuturesUnordered;
use hostd_machine::{Fault, OutboxVersion, ReadyRequest};
use hostd_protocol::outbox::{
    Delivery, Endpoint, EndpointOptions, HttpResponse, RequestId, Undelivered, UndeliveredCode,
};
use hostd_replica::{Entropy, Tried};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use self::health::Health;
use self::pacer::Pacer;
use crate::measures::Attempts;
use crate::oauth::{Token, Tokens};
use crate::policy::{self, CONFLICT, Earlier, Setback};
use crate::prepared::{Prepared, SECRETS_TTL};
use crate::queue::Queue;
use crate::responses::Responses;
use crate::schedule::{Schedule, Tracked};
use crate::transport::Transport;

/// Size of the bodies under way from which on no attempt begins.
const BODIES_BYTES_MAX: usize = 64 << 20;

/// Under a rate limit, how many milliseconds before its turn a first attempt is logged. With fewer, the time of a commit
/// would lower the rate. With more, a checkout would wait behind them.
const LOGGED_AHEAD_MS: u128 = 100;

/// The pause after a first attempt could not be logged.
const LOGGING_PAUSE: Duration = Duration::from_millis(200);

/// The status with which a service refuses an access token (RFC 6750, section 3.1).
const UNAUTHORIZED: u16 = 401;

/// What the senders of a node have in common.
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) transport: Arc<dyn Transport>,
    /// The directory of secrets.
    pub(crate) secrets: Option<PathBuf>,
    pub(crate) entropy: Entropy,
    pub(crate) version: watch::Receiver<OutboxVersion>,
    /// No attempt begins while this is above 0: the node stops, or hands leadership over.
    pub(crate) holds: watch::Receiver<usize>,
}

/// What operators want of an endpoint.
#[derive(Clone)]
pub(crate) struct Orders {
    pub(crate) endpoint: Arc<Endpoint>,
    pub(crate) options: Arc<EndpointOptions>,
    pub(crate) is_paused: bool,
    /// [`OutboxVersion::settings`] of the state that they were read from.
    pub(crate) version: u64,
}

/// A message to a sender.
pub(crate) enum Message {
    /// Asks why the last attempt failed, or why none is made.
    LastError(oneshot::Sender<Option<String>>),
    /// Asks about the attempts at these requests.
    Tried(
        BTreeSet<RequestId>,
        oneshot::Sender<BTreeMap<RequestId, Tried>>,
    ),
    /// These requests are to be sent at once.
    Hurry(BTreeSet<RequestId>, oneshot::Sender<()>),
    /// Answered when no attempt is under way and all responses are logged.
    Drain(oneshot::Sender<()>),
}

/// Whether the secrets and the client are there.
enum Readiness {
    Ready(Box<Prepared>),
    /// With the future in [`Sender::preparing`].
    Preparing,
    /// They are tried again at this time.
    Blocked(Instant),
}

/// An attempt that has ended.
struct Ended {
    request: ReadyRequest,
    number: u32,
    url: usize,
    token: Option<Arc<Token>>,
    began: Instant,
    /// The end of the time for retries.
    deadline: Instant,
    /// See [`policy::judge`]. Other senders count only for a 409.
    is_in_doubt: bool,
    result: Result<HttpResponse, Setback>,
}

pub(crate) struct Sender {
    context: Context,
    queue: Arc<dyn Queue>,
    orders: Orders,
    measures: Arc<Attempts>,
    schedule: Schedule,
    pacer: Pacer,
    readiness: Readiness,
    preparing: Option<BoxFuture<'static, Result<Prepared, String>>>,
    /// Why nothing can be sent.
    obstacle: Option<String>,
    tokens: Tokens,
    /// Each ends with a request's position when its first attempt is logged, and takes a slot until then.
    logging: FuturesUnordered<BoxFuture<'static, u64>>,
    attempts: FuturesUnordered<BoxFuture<'static, Ended>>,
    /// The size of each body under way, by its request's position, and their sum.
    bodies: BTreeMap<u64, usize>,
    bodies_bytes: usize,
    responses: Responses,
    health: Health,
    draining: Vec<oneshot::Sender<()>>,
}

impl Sender {
    pub(crate) fn new(
        context: Context,
        queue: Arc<dyn Queue>,
        orders: Orders,
        measures: Arc<Attempts>,
    ) -> Self {
        Self {
            context,
            responses: Responses::new(Arc::clone(&queue)),
            pacer: Pacer::new(queue.taken_over_at()),
            queue,
            orders,
            measures,
            schedule: Schedule::new(Instant::now()),
            readiness: Readiness::Preparing,
            preparing: None,
            obstacle: None,
            tokens: Tokens::default(),
            logging: FuturesUnordered::new(),
            attempts: FuturesUnordered::new(),
            bodies: BTreeMap::new(),
            bodies_bytes: 0,
            health: Health::default(),
            draining: Vec::new(),
        }
    }

    /// Runs until the other end of `orders` is dropped. All waiting is done in one place, so nothing delays a pause.
    pub(crate) async fn run(
        mut self,
        mut orders: watch::Receiver<Orders>,
        mut messages: mpsc::Receiver<Message>,
    ) {
        self.prepare();
        loop {
            let now = Instant::now();
            let wake = [
                self.send_due(now),
                self.responses.propose(now),
                self.tokens.pause_end(now),
            ];
            let wake = wake.into_iter().flatten().min();
            if self.attempts.is_empty() && self.responses.is_empty() {
                self.draining.clear();
            }
            tokio::select! {
                biased;
                changed = orders.changed() => match changed {
                    Ok(()) => self.obey(orders.borrow_and_update().clone()),
                    Err(_) => return,
                },
                Some(message) = messages.recv() => self.answer(message),
                Ok(()) = self.context.holds.changed() => {}
                Some(prepared) = OptionFuture::from(self.preparing.as_mut()) => self.take_prepared(prepared),
                Some(response) = OptionFuture::from(self.tokens.asking.as_mut()) => self.take_token(response),
                Some(()) = OptionFuture::from(self.pacer.confirming.as_mut()) => self.pacer.confirmed(Instant::now()),
                ended = self.responses.logged() => {
                    for position in ended {
                        self.schedule.ended(position);
                    }
                }
                Ok(()) = self.context.version.changed(), if self.schedule.is_current() => self.schedule.queue_grew(),
                Some(position) = self.logging.next() => self.schedule.logged(position, self.queue.now()),
                Some(ended) = self.attempts.next() => self.finish(ended),
                Some(()) = OptionFuture::from(wake.map(sleep_until)) => {}
            }
        }
    }

    /// Begins the attempts that are due. Returns when the next one is, if only time is missing for it.
    fn send_due(&mut self, now: Instant) -> Option<Instant> {
        match self.readiness {
            Readiness::Blocked(until) if now < until => return Some(until),
            Readiness::Blocked(_) => self.prepare(),
            Readiness::Ready(_) | Readiness::Preparing => {}
        }
        while self.may_send() && !self.tokens.is_awaited(now) {
            if let Some(rate) = self.orders.options.rate() {
                // The request is chosen when its turn has come, so one that becomes ready meanwhile can have it.
                let due = self
                    .schedule
                    .next_due(now)?
                    .max(self.pacer.next_turn(rate, now));
                if due > now {
                    return Some(due);
                }
                if !self.pacer.is_alone(&self.queue, now) {
                    return None;
                }
            }
            let sent = match self.schedule.next(&*self.queue, now) {
                Ok(None) => return self.schedule.next_due(now),
                Ok(Some(request)) => self.send(request, now).inspect_err(|_| {
                    self.schedule.put_back(request.position);
                }),
                Err(fault) => Err(fault),
            };
            if let Err(fault) = sent {
                return Some(self.block(format!("the leader cannot read its data: {fault}")));
            }
        }
        None
    }

    fn may_send(&self) -> bool {
        matches!(self.readiness, Readiness::Ready(_))
            && !self.orders.is_paused
            && self.attempts.len() + self.logging.len() < self.orders.endpoint.concurrency as usize
            && self.orders.options.rate().is_none_or(|rate| {
                self.logging.len() as u128 * rate.period.as_millis()
                    <= LOGGED_AHEAD_MS * u128::from(rate.attempts)
            })
            && self.bodies_bytes < BODIES_BYTES_MAX
            && !self.responses.is_full()
            && *self.context.holds.borrow() == 0
            && self.has_newest_orders()
    }

    fn has_newest_orders(&self) -> bool {
        self.queue.settings_version() == Some(self.orders.version)
    }

    #[hostd_planted::site("forget-open-attempts", "retries-are-free")]
    fn send(&mut self, request: ReadyRequest, now: Instant) -> Result<(), Fault> {
        let position = request.position;
        let Some(http) = self.queue.request(request.id)? else {
            self.schedule.ended(position);
            return Ok(());
        };
        // Checked after the request was read, so that one which was made after a pause is never sent.
        if !self.has_newest_orders() {
            self.schedule.put_back(position);
            return Ok(());
        }
        let prepared = match &self.readiness {
            Readiness::Ready(prepared) if !prepared.is_stale(now) => prepared,
            _ => {
                self.schedule.put_back(position);
                self.prepare();
                return Ok(());
            }
        };
        let token = prepared
            .grant
            .as_ref()
            .and_then(|grant| self.tokens.get(grant, now));
        if prepared.grant.is_some() && token.is_none() {
            self.schedule.put_back(position);
            return Ok(());
        }
        let endpoint = &self.orders.endpoint;
        let (earlier, is_logged) = self.earlier(request)?;
        let Some(left) = policy::time_left(endpoint, earlier, self.queue.now()) else {
            let last = self.schedule.taken(position).error.clone();
            let why = last.unwrap_or_else(|| Undelivered {
                code: UndeliveredCode::Timeout,
                message: "the time for retries is over, and an earlier attempt may have arrived"
                    .into(),
            });
            self.give_up(position, why);
            return Ok(());
        };
        if !is_logged {
            self.log_first_attempt(request);
            return Ok(());
        }
        let mut is_in_doubt = self.schedule.taken(position).open_attempts > 0;
        let (number, url) = self.schedule.begin(position, endpoint.urls.len());
        self.pacer.count(self.orders.options.rate(), now);
        self.bodies.insert(position, http.body.len());
        self.bodies_bytes += http.body.len();
        let attempt = prepared.attempt(http, url, || self.queue.date());
        let limit = Duration::from_millis(endpoint.timeout_ms);
        let response = timeout(limit, prepared.send(attempt, token.clone()));
        let queue = Arc::clone(&self.queue);
        self.attempts.push(Box::pin(async move {
            let result = if let Ok(result) = response.await {
                result.map_err(Setback::from)
            } else {
                let why = format!("no complete response within {limit:?}");
                Err(Setback::new(UndeliveredCode::Timeout, why))
            };
            if !is_in_doubt && result.as_ref().is_ok_and(|it| it.status == CONFLICT) {
                is_in_doubt = !queue.is_only_sender(request).await;
            }
            Ended {
                request,
                number,
                url,
                token,
                began: now,
                deadline: now + left,
                is_in_doubt,
                result,
            }
        }));
        Ok(())
    }

    /// What is known of a request's attempts, and whether the first one is logged. If not, it counts from now.
    fn earlier(&self, request: ReadyRequest) -> Result<(Earlier, bool), Fault> {
        let times = self.queue.attempt_times(request.id)?;
        let own = self.schedule.taken(request.position);
        let first = times.first.or(own.logged_at);
        let earlier = Earlier {
            first: first.unwrap_or_else(|| self.queue.now()),
            unlogged_since: times.unlogged_since,
            may_have_acted: (times.first.is_some() && own.logged_at.is_none())
                || (own.logged_at.is_some() && own.attempts > 0 && own.open_attempts > 0),
        };
        Ok((earlier, first.is_some()))
    }

    /// A later leader must know whether a request has only waited, or may have arrived long ago.
    fn log_first_attempt(&mut self, request: ReadyRequest) {
        let queue = Arc::clone(&self.queue);
        self.logging.push(Box::pin(async move {
            while !queue.log_first_attempt(request.id).await {
                sleep(LOGGING_PAUSE).await;
            }
            request.position
        }));
    }

    /// Ends a request that was taken as undelivered.
    fn give_up(&mut self, position: u64, why: Undelivered) {
        let Tracked { id, attempts, .. } = *self.schedule.taken(position);
        let delivery = Delivery {
            endpoint: self.orders.endpoint.name.clone(),
            id,
            attempts,
            outcome: Err(why),
        };
        self.responses.push(position, delivery);
    }

    /// Frees an attempt's slot, and passes its request on: to the log, or back to the schedule.
    fn finish(&mut self, ended: Ended) {
        let ReadyRequest { position, id } = ended.request;
        let (endpoint, now) = (&self.orders.endpoint, Instant::now());
        self.bodies_bytes -= self.bodies.remove(&position).unwrap_or_default();
        let judge = |response| policy::judge(response, ended.is_in_doubt, || self.queue.date());
        let mut result = ended.result.and_then(judge);
        let counted = result.as_ref().map_err(|setback| &setback.why);
        self.measures.count(counted, now - ended.began);
        if let Some(token) = &ended.token
            && result.as_ref().is_ok_and(|it| it.status == UNAUTHORIZED)
            && self.schedule.unauthorized(position)
        {
            self.tokens.discard(token);
            return;
        }
        match &mut result {
            Ok(response) => {
                // The transport reads more of a 409.
                let bytes_max = endpoint.response_bytes_max as usize;
                response.truncated |= response.body.len() > bytes_max;
                response.body.truncate(bytes_max);
                self.health.recovered(&endpoint.name);
                self.schedule.answered(ended.url, now);
            }
            Err(setback) => {
                self.health.failed(&endpoint.name, &setback.why, now);
                let mut random = [0; 4];
                (self.context.entropy)(&mut random);
                let (attempt, chance) = ((position, ended.url), (now, u32::from_le_bytes(random)));
                if self
                    .schedule
                    .failed(attempt, setback, (endpoint, ended.deadline), chance)
                {
                    return;
                }
            }
        }
        let delivery = Delivery {
            endpoint: endpoint.name.clone(),
            id,
            attempts: ended.number,
            outcome: result.map_err(|setback| setback.why),
        };
        self.responses.push(position, delivery);
    }

    fn prepare(&mut self) {
        let before = match std::mem::replace(&mut self.readiness, Readiness::Preparing) {
            Readiness::Ready(before) => Some(*before),
            _ => None,
        };
        self.preparing = Some(Box::pin(Prepared::new(
            Arc::clone(&self.context.transport),
            self.context.secrets.clone(),
            Arc::clone(&self.orders.endpoint),
            Arc::clone(&self.orders.options),
            before,
        )));
    }

    fn take_prepared(&mut self, prepared: Result<Prepared, String>) {
        self.preparing = None;
        match prepared {
            Ok(prepared) => {
                self.readiness = Readiness::Ready(Box::new(prepared));
                if self.obstacle.take().is_some() {
                    let endpoint = &self.orders.endpoint.name;
                    tracing::info!(endpoint, "requests to an endpoint can be sent again");
                    self.schedule.restart(Instant::now());
                }
            }
            Err(why) => _ = self.block(why),
        }
    }

    fn take_token(&mut self, response: Result<HttpResponse, String>) {
        let (name, now) = (&self.orders.endpoint.name, Instant::now());
        if self
            .tokens
            .receive(name, response, (now, self.queue.date()))
        {
            self.schedule.restart(now);
        }
    }

    /// Lets the requests wait, which is not an attempt. Returns when the obstacle is checked again.
    fn block(&mut self, why: String) -> Instant {
        if self.obstacle.as_ref() != Some(&why) {
            let (endpoint, error) = (&self.orders.endpoint.name, &why);
            tracing::warn!(endpoint, error, "nothing can be sent to an endpoint");
        }
        self.obstacle = Some(why);
        let until = Instant::now() + SECRETS_TTL;
        self.readiness = Readiness::Blocked(until);
        until
    }

    /// Attempts that are under way go on with the old settings, unless the endpoint is paused.
    fn obey(&mut self, orders: Orders) {
        let before = std::mem::replace(&mut self.orders, orders);
        if self.orders.is_paused {
            self.abort_attempts();
        }
        self.schedule.forget_dropped(&*self.queue);
        let is_changed =
            self.orders.endpoint != before.endpoint || self.orders.options != before.options;
        if is_changed {
            self.tokens = Tokens::default();
            self.prepare();
        }
        if is_changed || (before.is_paused && !self.orders.is_paused) {
            self.schedule.restart(Instant::now());
        }
    }

    /// An aborted attempt may have arrived, so it counts: a request whose last one it was is undelivered.
    fn abort_attempts(&mut self) {
        self.attempts.clear();
        self.bodies_bytes = 0;
        let attempts_max = self.orders.endpoint.attempts_max;
        for position in std::mem::take(&mut self.bodies).into_keys() {
            if attempts_max.is_none_or(|max| self.schedule.taken(position).attempts < max) {
                self.schedule.put_back(position);
                continue;
            }
            let why = Undelivered {
                code: UndeliveredCode::Unreachable,
                message: "a pause has aborted the last attempt".into(),
            };
            self.give_up(position, why);
        }
    }

    /// Errors of sending are ignored: the request that wanted the answer may have been cancelled.
    fn answer(&mut self, message: Message) {
        match message {
            Message::LastError(answer) => {
                let is_slow = self.schedule.tracked().any(|it| it.has_timed_out);
                let error = self
                    .obstacle
                    .as_ref()
                    .or(self.tokens.error.as_ref())
                    .cloned();
                drop(answer.send(error.or_else(|| self.health.last_error(is_slow))));
            }
            Message::Tried(ids, answer) => {
                let wanted = self.schedule.tracked().filter(|it| ids.contains(&it.id));
                let tried = wanted.map(|it| {
                    let (attempts, error) = (
                        it.attempts,
                        it.error.as_ref().map(|why| why.message.clone()),
                    );
                    (it.id, Tried { attempts, error })
                });
                drop(answer.send(tried.collect()));
            }
            Message::Hurry(ids, _done) => {
                self.tokens.hurry();
                self.schedule.hurry(|id| ids.contains(&id), Instant::now());
            }
            Message::Drain(done) => {
                self.draining.retain(|earlier| !earlier.is_closed());
                self.draining.push(done);
            }
        }
    }
}
