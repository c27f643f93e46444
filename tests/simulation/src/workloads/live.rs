//! Live queries: a subscriber never goes back, sees the writes that it must know, sees all of its queries at one revision, and
//! ends at the true state.
//!
//! Each client has *lanes* of keys that only it writes, in numbered steps, and repeats a step until it is acknowledged. So each
//! reply shows after which step of a lane it was read. All clients subscribe to all lanes.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::select_all;
use hostd_client::Consistency::{Linearizable, Stale};
use hostd_client::{CallError, CallOptions, Client, Consistency, Outcome, Reply};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::registers::text;
use super::{Boxed, CallResult, User, Workload, lock};
use crate::operator::{Dialing, Mailbox};
use crate::world::{CLIENTS, Violation, World};

/// The clients that write.
pub(super) const WRITERS: RangeInclusive<u64> = CLIENTS + 35..=CLIENTS + 36;

/// Each writer has a second client that only subscribes, with a number that is so much higher.
const READER_OFFSET: u64 = 100;

/// Time limit for a subscriber to get the last state, after all faults have ended.
const TOLD_WITHIN: Duration = Duration::from_secs(40);

/// Steps of a lane that removes keys, until it writes them again.
const REMOVED_KEYS: u64 = 16;

/// How a lane is written and read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    /// Two keys are written together, and each has its own query.
    Pair,
    /// Each step adds a member to a sorted set, whose range is read.
    Range,
    /// Many keys are written, and each further step only removes one.
    Removals,
    /// A database is written, swapped with the one that is read, and that one is flushed. The first writer has the only such lane.
    Swaps,
}

/// The kind, and its writer.
type Lane = (Kind, u64);

/// A command with its arguments.
type Words = Vec<String>;

fn words(line: &str) -> Words {
    line.split(' ').map(str::to_owned).collect()
}

fn lanes() -> Vec<Lane> {
    let kinds = [Kind::Pair, Kind::Range, Kind::Removals];
    let lanes = WRITERS.flat_map(|writer| kinds.map(|kind| (kind, writer)));
    lanes.chain([(Kind::Swaps, *WRITERS.start())]).collect()
}

fn removed_keys(writer: u64) -> impl Iterator<Item = String> {
    (1..=REMOVED_KEYS).map(move |key| format!("live-removed-{writer}-{key}"))
}

/// The write of a lane's step, from 1 on.
fn write((kind, writer): Lane, step: u64) -> Words {
    words(&match kind {
        Kind::Pair => format!("kv.mset live-a-{writer} {step} live-b-{writer} {step}"),
        Kind::Range => format!("kv.zadd live-range-{writer} {step} {step}"),
        Kind::Removals => match (step - 1) % REMOVED_KEYS {
            0 => removed_keys(writer)
                .fold("kv.mset".into(), |line, key| format!("{line} {key} {step}")),
            key => format!("kv.del live-removed-{writer}-{key}"),
        },
        Kind::Swaps => match step % 5 {
            1 | 3 => format!("kv@5.set live-swapped {step}"),
            2 | 4 => "kv.swapdb 4 5".into(),
            _ => "kv@4.flushdb".into(),
        },
    })
}

/// The queries of a lane.
fn queries((kind, writer): Lane) -> Vec<Words> {
    let lines = match kind {
        Kind::Pair => vec![
            format!("kv.get live-a-{writer}"),
            format!("kv.get live-b-{writer}"),
        ],
        Kind::Range => vec![format!("kv.zrange live-range-{writer} -2 -1")],
        Kind::Removals => {
            vec![removed_keys(writer).fold("kv.mget".into(), |line, key| format!("{line} {key}"))]
        }
        Kind::Swaps => vec!["kv@4.get live-swapped".into()],
    };
    lines.iter().map(|line| words(line)).collect()
}

/// The numbers in the reply of a lane's queries after a step.
fn expected(kind: Kind, step: u64) -> Vec<u64> {
    match (kind, step % 5) {
        _ if step == 0 => Vec::new(),
        (Kind::Pair, _) => vec![step],
        (Kind::Range, _) => ((step - 1).max(1)..=step).collect(),
        (Kind::Removals, _) => {
            let removed = (step - 1) % REMOVED_KEYS;
            vec![step - removed; (REMOVED_KEYS - removed) as usize]
        }
        (Kind::Swaps, 2 | 4) => vec![step - 1],
        (Kind::Swaps, 3) => vec![step - 2],
        (Kind::Swaps, _) => Vec::new(),
    }
}

fn numbers(reply: &Reply) -> Vec<u64> {
    match reply {
        Reply::Array(items) => items.iter().flat_map(numbers).collect(),
        one => text(one)
            .and_then(|one| one.parse().ok())
            .into_iter()
            .collect(),
    }
}

/// The last steps of a lane that were sent, and acknowledged.
#[derive(Clone, Copy, Default)]
struct Progress {
    sent: u64,
    acknowledged: u64,
    /// How many idempotency keys were used up by rejections.
    rejected: u64,
}

pub(super) struct Live {
    dialing: Dialing,
    progress: Mutex<BTreeMap<Lane, Progress>>,
    /// By writer: its own queries, and those of its second client.
    subscribers: Mutex<BTreeMap<u64, [Subscriber; 2]>>,
    mailbox: Mailbox,
    broken: Mutex<Option<String>>,
}

/// One client with a query or two of each lane.
struct Subscriber {
    number: u64,
    client: Client,
    queries: Vec<Query>,
}

struct Query {
    lane: Lane,
    words: Words,
    live: hostd_client::Live,
    last: Option<Vec<u64>>,
    /// It must show this step or a later one from now on, for this reason.
    least: (u64, &'static str),
}

impl Live {
    pub(super) fn new(world: &World) -> Self {
        Self {
            dialing: world.dialing().clone(),
            progress: Mutex::default(),
            subscribers: Mutex::default(),
            mailbox: world.mailbox.clone(),
            broken: Mutex::default(),
        }
    }

    fn progress(&self, lane: Lane) -> Progress {
        lock(&self.progress).get(&lane).copied().unwrap_or_default()
    }

    fn fail(&self, subscriber: u64, text: &str) {
        let text = format!("client {subscriber}: {text}");
        let violation = Violation::new(self.name(), &text);
        lock(&self.broken).get_or_insert(text);
        // Ends the run now, so that the last lines of the trace show the cause.
        self.mailbox.put(|world| world.fail(violation));
    }

    fn subscriber(&self, number: u64, client: Client, consistency: Consistency) -> Subscriber {
        let all = lanes().into_iter();
        let all = all.flat_map(|lane| queries(lane).into_iter().map(move |words| (lane, words)));
        let queries = all.map(|(lane, words)| self.query(&client, lane, words, consistency));
        Subscriber {
            number,
            queries: queries.collect(),
            client,
        }
    }

    fn query(&self, client: &Client, lane: Lane, words: Words, consistency: Consistency) -> Query {
        let options = CallOptions {
            consistency,
            ..CallOptions::default()
        };
        let least = match consistency {
            Linearizable => self.progress(lane).acknowledged,
            Stale => 0,
        };
        Query {
            live: client.live_with(&words[0], &words[1..], &options),
            lane,
            words,
            last: None,
            least: (least, "was acknowledged before it subscribed"),
        }
    }

    /// Makes the next step of a lane, or repeats the last one. Returns its number if it is acknowledged.
    async fn write(&self, user: &User, lane: Lane) -> Option<u64> {
        let mut progress = self.progress(lane);
        let step = progress.acknowledged + 1;
        progress.sent = step;
        lock(&self.progress).insert(lane, progress);
        let words = write(lane, step);
        let arguments: Vec<&str> = words[1..].iter().map(String::as_str).collect();
        let key = Some(format!("live-{lane:?}-{step}-{}", progress.rejected));
        match user.call(&words[0], &arguments, key).await {
            CallResult::Reply(_) => progress.acknowledged = step,
            // The cluster has no databases yet. The key would get this answer for ever.
            CallResult::Rejected(code)
                if ["invalid_argument", "unknown_command", "rejected"].contains(&&*code) =>
            {
                progress.rejected += 1;
            }
            _ => {}
        }
        lock(&self.progress).insert(lane, progress);
        (progress.acknowledged == step).then_some(step)
    }

    /// Takes replies for some time.
    async fn read(&self, subscriber: &mut Subscriber, user: &User, within: Duration) {
        let deadline = Instant::now() + within;
        self.take_all(subscriber, user, None);
        loop {
            let waiting = subscriber.queries.iter_mut();
            let any = select_all(waiting.map(|query| Box::pin(query.live.next())));
            let Ok(first) = timeout_at(deadline, any)
                .await
                .map(|(next, at, _)| (at, next))
            else {
                return;
            };
            let has_ended = first.1.is_err();
            self.take_all(subscriber, user, Some(first));
            if has_ended {
                sleep(Duration::from_millis(100)).await;
                return;
            }
        }
    }

    /// Takes and checks all replies that are there. `first` is one that was taken already, with its query's position.
    fn take_all(
        &self,
        subscriber: &mut Subscriber,
        user: &User,
        mut first: Option<(usize, Result<Outcome, CallError>)>,
    ) {
        let mut has_moved = false;
        for (position, query) in subscriber.queries.iter_mut().enumerate() {
            let taken = first
                .take_if(|(at, _)| *at == position)
                .map(|(_, next)| next);
            match taken.or_else(|| query.live.try_next().transpose()) {
                None => {}
                Some(Ok(Ok(reply))) => {
                    user.counters.add("live replies", 1);
                    has_moved = true;
                    let reply = Some(numbers(&reply));
                    if std::mem::replace(&mut query.last, reply) == query.last {
                        self.fail(subscriber.number, "a reply has come twice in a row");
                    }
                }
                Some(Ok(Err(rejection))) => self.fail(subscriber.number, &rejection.to_string()),
                Some(Err(error)) => {
                    if query.last.is_some() {
                        self.fail(subscriber.number, &format!("a query has ended: {error}"));
                    }
                    // No node has served it in time, or the cluster has no databases yet.
                    let words = std::mem::take(&mut query.words);
                    *query = self.query(&subscriber.client, query.lane, words, Linearizable);
                }
            }
        }
        if has_moved {
            self.check(subscriber);
        }
    }

    /// Checks the last replies of all queries after one has come: the others hold at its revision too.
    fn check(&self, subscriber: &mut Subscriber) {
        for query in &mut subscriber.queries {
            if let Err(text) = query.check(self.progress(query.lane).sent) {
                let words = query.words.join(" ");
                self.fail(subscriber.number, &format!("'{words}' {text}"));
            }
        }
        for pair in subscriber.queries.windows(2) {
            let [a, b] = pair else { continue };
            if a.lane == b.lane
                && let (Some(one), Some(other)) = (&a.last, &b.last)
                && one != other
            {
                let text = format!("keys that were written together are {one:?} and {other:?}");
                self.fail(subscriber.number, &text);
            }
        }
    }

    /// A query that does not show the last state.
    fn behind(&self, subscriber: &Subscriber) -> Option<String> {
        subscriber.queries.iter().find_map(|query| {
            let truth = expected(query.lane.0, self.progress(query.lane).acknowledged);
            let (words, last) = (query.words.join(" "), &query.last);
            (last.as_ref() != Some(&truth))
                .then(|| format!("'{words}' ends at {last:?}, not at {truth:?}"))
        })
    }

    /// The subscribers of a writer. The second one knows the nodes in another order.
    async fn subscribers_of(&self, user: &User) -> [Subscriber; 2] {
        if let Some(both) = lock(&self.subscribers).remove(&user.number) {
            return both;
        }
        let (mut dialing, number) = (self.dialing.clone(), user.number + READER_OFFSET);
        dialing.servers.reverse();
        let clients = [
            (user.number, user.client.clone()),
            (number, dialing.connect(number).await),
        ];
        clients.map(|(number, client)| self.subscriber(number, client, Linearizable))
    }
}

impl Query {
    /// Checks the last reply. The lane's writer has `sent` the steps up to this one.
    fn check(&mut self, sent: u64) -> Result<(), String> {
        let Some(reply) = &self.last else {
            return Ok(());
        };
        let (least, reason) = self.least;
        let fits = |step: &u64| expected(self.lane.0, *step) == *reply;
        let Some(step) = (least..=sent).find(fits) else {
            return Err(match (0..least).rfind(fits) {
                Some(step) => format!("shows step {step}, although step {least} {reason}"),
                None => format!("shows {reply:?}, which no step has written"),
            });
        };
        if step > least {
            self.least = (step, "was shown before");
        }
        Ok(())
    }
}

impl Workload for Live {
    fn name(&self) -> &'static str {
        "live queries"
    }

    fn step(self: Arc<Self>, mut user: User) -> Boxed<User> {
        Box::pin(async move {
            let mut both = self.subscribers_of(&user).await;
            self.take_all(&mut both[1], &user, None);
            let mut own = lanes();
            own.retain(|(_, writer)| *writer == user.number);
            let lane = *user.chance.pick(&own).expect("each writer has lanes");
            if let Some(step) = self.write(&user, lane).await {
                for query in both[0]
                    .queries
                    .iter_mut()
                    .filter(|query| query.lane == lane)
                {
                    query.least = query.least.max((step, "is its own acknowledged write"));
                }
            }
            // Right after the write, at a node that may not have it yet.
            if user.chance.percent(60) {
                let Subscriber {
                    client, queries, ..
                } = &mut both[1];
                for query in queries.iter_mut().filter(|query| query.lane == lane) {
                    *query = self.query(client, lane, query.words.clone(), Linearizable);
                }
            }
            let subscriber = &mut both[user.chance.below(2) as usize];
            // Without any query the client leaves its node, and then goes to the next one.
            if user.chance.percent(10) {
                subscriber.queries.clear();
                let is_stale = user.chance.percent(25);
                let consistency = if is_stale { Stale } else { Linearizable };
                let client = subscriber.client.clone();
                *subscriber = self.subscriber(subscriber.number, client, consistency);
            }
            let within = Duration::from_millis(user.chance.below(100));
            self.read(subscriber, &user, within).await;
            lock(&self.subscribers).insert(user.number, both);
            user
        })
    }

    fn finish(self: Arc<Self>, user: User) -> Boxed<()> {
        Box::pin(async move {
            // A step of unknown outcome may still take effect. All clients have one identity, so this one can repeat it.
            for lane in lanes() {
                while self.progress(lane).acknowledged < self.progress(lane).sent {
                    self.write(&user, lane).await;
                    sleep(Duration::from_millis(50)).await;
                }
            }
            let all = std::mem::take(&mut *lock(&self.subscribers));
            let mut all: Vec<Subscriber> = all.into_values().flatten().collect();
            let told = async {
                for subscriber in &mut all {
                    while self.behind(subscriber).is_some() {
                        self.read(subscriber, &user, Duration::from_millis(100))
                            .await;
                    }
                }
            };
            let _ = timeout(TOLD_WITHIN, told).await;
            for subscriber in &all {
                if let Some(text) = self.behind(subscriber) {
                    self.fail(subscriber.number, &text);
                }
            }
        })
    }

    fn judge(&self, _world: &World) -> Result<(), String> {
        lock(&self.broken).clone().map_or(Ok(()), Err)
    }
}
