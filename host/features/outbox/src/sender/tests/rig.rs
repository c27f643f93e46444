//! A sender between a fake cluster and a fake endpoint.

use std::time::{SystemTime, UNIX_EPOCH};

use hostd_machine::AttemptTimes;
use hostd_protocol::outbox::HttpRequest;
use hostd_protocol::{Command, Rejection, RejectionCode, Reply, TimeNs};
use parking_lot::{Mutex, MutexGuard};

use super::super::*;
use crate::queue::Results;
use crate::transport::{Attempt, AttemptError, Client, ClientSettings, TypedClient, untyped};

/// How long an answer takes, and a commit.
const TRIP: Duration = Duration::from_millis(2);

pub(super) const TOKEN_URL: &str = "http://tokens";

/// What the endpoint does with an attempt.
#[derive(Clone, Copy)]
pub(super) enum Answer {
    Status(u16),
    RetryAfter(u16, &'static str),
    Body(u16, &'static str),
    Refuse,
    Close,
    /// The request has arrived, but the error has the words of [`Answer::Refuse`].
    CloseLikeRefuse,
    Hang,
}

/// The cluster's state, and what has happened so far.
pub(super) struct World {
    /// The paths of the ready requests, by their ids, which are also their positions.
    pub(super) ready: BTreeMap<u64, String>,
    pub(super) version: OutboxVersion,
    pub(super) answer: fn(&str) -> Answer,
    pub(super) sent: Vec<(Instant, Attempt)>,
    /// The answer at [`TOKEN_URL`].
    pub(super) token: Answer,
    pub(super) token_requests: Vec<Attempt>,
    /// The machine refuses the responses to these paths for now.
    pub(super) is_migrating: fn(&str) -> bool,
    /// Responses that one entry takes.
    pub(super) turn: usize,
    /// The cluster's clock begins here.
    started: Instant,
    pub(super) attempt_times: BTreeMap<RequestId, AttemptTimes>,
    /// How long it takes to log a first attempt.
    pub(super) logging_takes: Option<Duration>,
    pub(super) is_only_sender: bool,
    pub(super) is_leader: bool,
    pub(super) taken_over_at: Option<Instant>,
    pub(super) proposals: usize,
    pub(super) logged: Vec<Delivery>,
    pub(super) reads: usize,
}

#[derive(Clone)]
struct Fake(Arc<Mutex<World>>);

/// Checkouts have a flow of their own.
fn flow_of(path: &str) -> u64 {
    1 + u64::from(path == "/checkout")
}

impl Queue for Fake {
    fn ready(&self, from: u64, count: usize) -> Result<Vec<ReadyRequest>, Fault> {
        let mut world = self.0.lock();
        world.reads += 1;
        let ids = world.ready.range(from..).take(count).map(|(id, _)| *id);
        Ok(ids.map(|id| ReadyRequest { position: id, id }).collect())
    }

    fn grown_flows(&self, known: u64) -> Result<(Vec<u64>, u64), Fault> {
        let mut world = self.0.lock();
        world.reads += 1;
        let flows = world.ready.range(known + 1..).map(|(_, it)| flow_of(it));
        Ok((flows.collect(), world.version.ready))
    }

    fn flow(&self, flow: u64, from: u64, count: usize) -> Result<Vec<(u64, ReadyRequest)>, Fault> {
        let mut world = self.0.lock();
        world.reads += 1;
        let own = world.ready.range(from..);
        let own = own.filter(|(_, path)| flow_of(path) == flow).take(count);
        Ok(own
            .map(|(&id, _)| (id, ReadyRequest { position: id, id }))
            .collect())
    }

    fn request(&self, id: RequestId) -> Result<Option<HttpRequest>, Fault> {
        Ok(self.0.lock().ready.get(&id).map(|path| HttpRequest {
            method: "POST".into(),
            path: path.clone(),
            headers: vec![("x_team".into(), "plugin".into())],
            body: b"{}".to_vec().into(),
            idempotency_key: format!("key-{id}"),
        }))
    }

    fn attempt_times(&self, id: RequestId) -> Result<AttemptTimes, Fault> {
        Ok(self
            .0
            .lock()
            .attempt_times
            .get(&id)
            .copied()
            .unwrap_or_default())
    }

    fn log_first_attempt(&self, id: RequestId) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let takes = self.0.lock().logging_takes;
            OptionFuture::from(takes.map(sleep)).await;
            let now = self.now();
            self.0.lock().attempt_times.entry(id).or_default().first = Some(now);
            true
        })
    }

    fn is_only_sender(&self, _: ReadyRequest) -> BoxFuture<'_, bool> {
        Box::pin(async { self.0.lock().is_only_sender })
    }

    fn is_leader(&self) -> BoxFuture<'_, bool> {
        Box::pin(async { self.0.lock().is_leader })
    }

    fn taken_over_at(&self) -> Option<Instant> {
        self.0.lock().taken_over_at
    }

    fn settings_version(&self) -> Option<u64> {
        Some(self.0.lock().version.settings)
    }

    fn is_busy(&self) -> bool {
        false
    }

    fn respond<'a>(&'a self, commands: &'a [Command]) -> BoxFuture<'a, Results> {
        Box::pin(async move {
            tokio::time::sleep(TRIP).await;
            let mut world = self.0.lock();
            world.proposals += 1;
            let end = world.logged.len().saturating_add(world.turn);
            let apply = |command: &Command| {
                let Command::Respond(delivery) = command else {
                    panic!("only responses are logged");
                };
                if (world.is_migrating)(&world.ready[&delivery.id]) {
                    return Ok(Err(Rejection::new(RejectionCode::Migrating, "wait")));
                }
                if world.logged.len() == end {
                    return Ok(Err(hostd_machine::turn_is_over()));
                }
                world.ready.remove(&delivery.id);
                world.logged.push((**delivery).clone());
                Ok(Ok(Reply::Integer(1)))
            };
            commands.iter().map(apply).collect()
        })
    }

    fn now(&self) -> TimeNs {
        self.0.lock().started.elapsed().as_nanos() as TimeNs
    }

    fn date(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(1_700_000_001)
    }
}

impl Transport for Fake {
    fn client(&self, settings: ClientSettings) -> BoxFuture<'static, Result<Client, String>> {
        untyped(self.typed_client(settings))
    }

    fn typed_client(&self, _: ClientSettings) -> BoxFuture<'static, Result<TypedClient, String>> {
        let fake = self.clone();
        let client: TypedClient = Arc::new(move |attempt| Box::pin(fake.clone().serve(attempt)));
        Box::pin(async { Ok(client) })
    }
}

impl Fake {
    async fn serve(self, attempt: Attempt) -> Result<HttpResponse, AttemptError> {
        let answer = if attempt.url == TOKEN_URL {
            self.0.lock().token_requests.push(attempt);
            self.0.lock().token
        } else {
            let answer = (self.0.lock().answer)(&attempt.url);
            self.0.lock().sent.push((Instant::now(), attempt));
            answer
        };
        tokio::time::sleep(TRIP).await;
        let (status, headers, body) = match answer {
            Answer::Status(status) => (status, Vec::new(), ""),
            Answer::Body(status, body) => (status, Vec::new(), body),
            Answer::RetryAfter(status, pause) => {
                (status, vec![("retry-after".into(), pause.into())], "")
            }
            Answer::Refuse => return Err(AttemptError::NotSent("cannot connect".into())),
            Answer::CloseLikeRefuse => {
                return Err(AttemptError::MaybeSent("cannot connect".into()));
            }
            Answer::Close => return Err(AttemptError::MaybeSent("no response".into())),
            Answer::Hang => std::future::pending().await,
        };
        Ok(HttpResponse {
            status,
            headers,
            body: body.as_bytes().to_vec().into(),
            truncated: false,
        })
    }
}

pub(super) struct Rig {
    fake: Fake,
    version: watch::Sender<OutboxVersion>,
    orders: watch::Sender<Orders>,
    messages: mpsc::Sender<Message>,
    pub(super) holds: watch::Sender<usize>,
    pub(super) secrets: tempfile::TempDir,
}

impl Rig {
    pub(super) fn start(endpoint: Endpoint, answer: fn(&str) -> Answer) -> Self {
        Self::take_over(endpoint, answer, None)
    }

    pub(super) fn take_over(
        endpoint: Endpoint,
        answer: fn(&str) -> Answer,
        taken_over_at: Option<Instant>,
    ) -> Self {
        let fake = Fake(Arc::new(Mutex::new(World {
            ready: BTreeMap::new(),
            version: OutboxVersion::default(),
            answer,
            sent: Vec::new(),
            token: Answer::Refuse,
            token_requests: Vec::new(),
            is_migrating: |_| false,
            turn: usize::MAX,
            started: Instant::now(),
            attempt_times: BTreeMap::new(),
            logging_takes: None,
            is_only_sender: true,
            is_leader: true,
            taken_over_at,
            proposals: 0,
            logged: Vec::new(),
            reads: 0,
        })));
        let orders = Orders {
            endpoint: Arc::new(endpoint),
            options: Arc::default(),
            is_paused: false,
            version: 0,
        };
        let (messages, inbox) = mpsc::channel(1);
        let rig = Self {
            fake: fake.clone(),
            version: watch::Sender::default(),
            orders: watch::Sender::new(orders.clone()),
            messages,
            holds: watch::Sender::default(),
            secrets: tempfile::tempdir().unwrap(),
        };
        let context = Context {
            transport: Arc::new(fake.clone()),
            secrets: Some(rig.secrets.path().to_owned()),
            entropy: Arc::new(|bytes| bytes.fill(0xff)),
            version: rig.version.subscribe(),
            holds: rig.holds.subscribe(),
        };
        let sender = Sender::new(context, Arc::new(fake), orders, Arc::default());
        tokio::spawn(sender.run(rig.orders.subscribe(), inbox));
        rig
    }

    pub(super) fn world(&self) -> MutexGuard<'_, World> {
        self.fake.0.lock()
    }

    /// The numbers of attempts and of logged responses.
    pub(super) fn counts(&self) -> (usize, usize) {
        let world = self.world();
        (world.sent.len(), world.logged.len())
    }

    /// Commits so many requests. Ids begin at 1.
    pub(super) fn add(&self, count: usize, path: &str) {
        let mut world = self.world();
        for _ in 0..count {
            world.version.ready += 1;
            let id = world.version.ready;
            world.ready.insert(id, path.into());
        }
        self.version.send_replace(world.version);
    }

    pub(super) fn order(&self, change: impl FnOnce(&mut Orders)) {
        let mut world = self.world();
        world.version.settings += 1;
        self.orders.send_modify(|orders| {
            orders.version = world.version.settings;
            change(orders);
        });
    }

    pub(super) async fn ask<T>(
        &self,
        message: impl FnOnce(oneshot::Sender<T>) -> Message,
    ) -> Option<T> {
        let (answer, answered) = oneshot::channel();
        self.messages.send(message(answer)).await.ok().unwrap();
        answered.await.ok()
    }

    /// The milliseconds from the first attempt to each.
    pub(super) fn times(&self) -> Vec<u128> {
        let sent = &self.world().sent;
        let times = sent.iter().map(|(at, _)| *at - sent[0].0);
        times.map(|time| time.as_millis()).collect()
    }

    /// A header of the last attempt.
    pub(super) fn header(&self, wanted: &str) -> Option<String> {
        let headers = self.world().sent.last()?.1.headers.clone();
        let found = headers.into_iter().find(|(name, _)| name == wanted);
        found.map(|(_, value)| value)
    }
}
