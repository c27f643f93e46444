//! Fair admission to the log: each client has a window of work that may be on its way to the machine.
//!
//! Nothing overtakes a write that is in the log. So the writes beyond a client's window are held here, in their order, and
//! another client waits for one window of them, however many there are. The fuel of a write is known only after it has
//! run, so it is estimated from the client's earlier calls of that command.
//!
//! - **End users and visitors** may be anybody. Their window always applies. It also limits the number of writes, because
//!   the next one may cost far more than its estimate.
//! - **Services** have their credentials from the operator. Their window applies only while others write too, and the fuel
//!   of their cheap writes does not count.
//!
//! Windows grow with the time that a commit takes, so that they keep the machine busy on slow disks and links.
//!
//! This module must not know how entries are made.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use hostd_protocol::{Command, Outcome, RejectionCode, principal};
use tokio::time::Instant;

/// The smallest window, and the window for each microsecond that a commit takes. A unit takes up to a nanosecond.
const WINDOW_FUEL_MIN: u64 = 10_000_000;
const WINDOW_FUEL_PER_US: u64 = 2_000;

/// Proposals in the window of an end user: at least, and for each millisecond that a commit takes. Any of them may turn out
/// expensive, so there are far fewer while others write too.
const USER_PROPOSALS_MIN: u64 = 32;
const USER_PROPOSALS_PER_MS: u64 = 1;
const LONE_USER_PROPOSALS_PER_MS: u64 = 20;
const USER_BYTES_MAX: usize = 1 << 20;

/// Commands in the window of a service, whatever they cost.
const SERVICE_COMMANDS_MIN: usize = 16;
/// These are enough to fill all entries that can be under way.
const SERVICE_COMMANDS_MAX: usize = 16_384;
const SERVICE_BYTES_MAX: usize = 4 << 20;
/// A command of a service is cheap below this fuel.
const CHEAP_FUEL: u64 = 100_000;

/// The estimate for a command that the client has not called yet.
const UNKNOWN_FUEL: u64 = WINDOW_FUEL_MIN / 4;
/// Added for a command that ends its plugin's instance. Its memory and the next instance cost time, but no fuel.
const RESTART_FUEL: u64 = 1_000_000;

/// Commits that take longer do not widen the windows further.
const COMMIT_MAX: Duration = Duration::from_millis(250);

/// Peaks are halved after each period, and a client is forgotten after so many without a write.
const PERIOD: Duration = Duration::from_secs(10);
const IDLE_PERIODS_MAX: u32 = 6;
/// Beyond so many clients, one period without a write is enough.
const CLIENTS_MAX: usize = 65_536;

/// Whose window a proposal uses, and what it calls.
pub(super) struct Origin<'a> {
    client: Cow<'a, str>,
    is_service: bool,
    /// A hash of the name of its last command, which stands for a whole pipeline.
    command: u64,
}

impl<'a> Origin<'a> {
    /// `None` for the commands of nodes and for administration other than writes of rows, which are never held.
    pub(super) fn of(commands: &[&'a Command], visitor: Option<IpAddr>) -> Option<Self> {
        let (identity, name) = match *commands.last()? {
            Command::Call {
                principal, command, ..
            } => (principal.identity(), command.as_str()),
            Command::OpenSession { principal } | Command::CloseSession { principal, .. } => {
                (principal.as_str(), "")
            }
            Command::Rows { principal, write } => (principal.as_str(), write.verb()),
            Command::Bulk { principal, change } => (principal.as_str(), change.words().0),
            other => (other.begins_transaction()?.0, ""),
        };
        // All spellings of a command share one estimate.
        let name = name.bytes().rev().take_while(|byte| *byte != b'.');
        Some(Self {
            client: visitor.map_or(identity.into(), |address| format!("\0{address}").into()),
            is_service: visitor.is_none() && !identity.starts_with(principal::JWT_PREFIX),
            command: name.fold(0, |hash: u64, byte| {
                hash.wrapping_mul(257) ^ u64::from(byte.to_ascii_lowercase())
            }),
        })
    }
}

/// The part of its client's window that a proposal has, or waits for.
#[derive(Clone, Debug)]
pub(super) struct Claim {
    client: Arc<str>,
    command: u64,
    size: Size,
    /// The estimate with which it was admitted.
    fuel: u64,
}

/// The size of proposals.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Size {
    pub(super) commands: usize,
    pub(super) bytes: usize,
}

impl Size {
    fn add(&mut self, other: Self) {
        self.commands += other.commands;
        self.bytes += other.bytes;
    }

    fn remove(&mut self, other: Self) {
        self.commands -= other.commands;
        self.bytes -= other.bytes;
    }
}

/// The windows of all clients that have written recently.
#[derive(Default)]
pub(super) struct Windows {
    clients: HashMap<Arc<str>, Client>,
    /// The clients with held proposals, and the size of all of these.
    backlogged: BTreeSet<Arc<str>>,
    held: Size,
    /// Admitted proposals of all clients that have not ended.
    admitted: u64,
    /// How long the last commits took, and the median of that.
    commits: [Duration; 5],
    commit_us: u64,
    period_begun: Option<Instant>,
}

#[derive(Default)]
struct Client {
    name: Arc<str>,
    is_service: bool,
    /// Number, size and estimated fuel of the proposals that are admitted and have not ended.
    proposals: u64,
    size: Size,
    fuel: u64,
    /// Held proposals with their numbers, which rise.
    held: VecDeque<(u64, Claim)>,
    held_size: Size,
    /// Fuel that an end user with held proposals has used beyond one window for each entry. It pauses until that is made up
    /// for, so that huge commands get no more of the machine than small ones, as in deficit round robin.
    deficit: u64,
    estimates: Vec<Estimate>,
    idle_periods: u32,
}

/// The fuel that a client's calls of one command have used.
#[derive(Default)]
struct Estimate {
    command: u64,
    last: u64,
    mean: u64,
    /// The highest recent mean. Only time lowers it, so cheap calls between expensive ones do not open the window.
    peak: u64,
}

impl Windows {
    /// Admits a proposal if its client's window has room. Otherwise it returns the claim to [`hold`](Self::hold).
    #[hostd_planted::site("admit-flood")]
    pub(super) fn admit(&mut self, origin: &Origin<'_>, size: Size) -> Result<Claim, Claim> {
        let mut is_alone = self.clients.len() == 1;
        let client = if let Some(client) = self.clients.get_mut(&*origin.client) {
            client
        } else {
            is_alone = self.clients.is_empty();
            let name: Arc<str> = Arc::from(&*origin.client);
            self.clients.entry(Arc::clone(&name)).or_insert(Client {
                name,
                is_service: origin.is_service,
                ..Client::default()
            })
        };
        client.idle_periods = 0;
        let mut claim = Claim {
            client: Arc::clone(&client.name),
            command: origin.command,
            size,
            fuel: 0,
        };
        let has_room = client.has_room(self.commit_us, is_alone);
        if !has_room || !client.held.is_empty() {
            return Err(claim);
        }
        client.reserve(&mut claim);
        self.admitted += 1;
        Ok(claim)
    }

    /// Holds a proposal until it is [released](Self::release). Returns `false` if its client has three times as much held as
    /// is free of `max`, so that something is always left for the next client.
    pub(super) fn hold(&mut self, number: u64, claim: Claim, max: Size) -> bool {
        let client = client_of(&mut self.clients, &claim.client);
        if client.held_size.commands >= 3 * max.commands.saturating_sub(self.held.commands)
            || client.held_size.bytes >= 3 * max.bytes.saturating_sub(self.held.bytes)
        {
            return false;
        }
        if client.held.is_empty() {
            self.backlogged.insert(Arc::clone(&claim.client));
        }
        self.held.add(claim.size);
        client.held_size.add(claim.size);
        client.held.push_back((number, claim));
        true
    }

    /// Undoes [`Self::hold`].
    pub(super) fn cancel(&mut self, number: u64, claim: &Claim) {
        let client = client_of(&mut self.clients, &claim.client);
        let position = client.held.partition_point(|(held, _)| *held < number);
        client.held.remove(position);
        client.held_size.remove(claim.size);
        self.held.remove(claim.size);
        if client.held.is_empty() {
            client.deficit = 0;
            self.backlogged.remove(&claim.client);
        }
    }

    /// How long a commit usually takes.
    pub(super) fn commit_time(&self) -> Duration {
        Duration::from_micros(self.commit_us)
    }

    /// The number of held commands.
    pub(super) fn held_commands(&self) -> usize {
        self.held.commands
    }

    /// Ends an admitted proposal. If it has run, `fuel` is its [`cost`].
    pub(super) fn end(&mut self, claim: &Claim, fuel: Option<u64>) {
        let client = client_of(&mut self.clients, &claim.client);
        self.admitted -= 1;
        client.proposals -= 1;
        client.size.remove(claim.size);
        client.fuel -= claim.fuel;
        let Some(fuel) = fuel else { return };
        client.learn(claim.command, fuel / claim.size.commands as u64);
        if !client.is_service && !client.held.is_empty() {
            client.deficit += fuel;
        }
    }

    /// Notes that an entry was applied. `commit` is the part of its time in which the machine was idle.
    pub(super) fn entry_applied(&mut self, commit: Duration, now: Instant) {
        self.commits.rotate_right(1);
        self.commits[0] = commit.min(COMMIT_MAX);
        let mut sorted = self.commits;
        sorted.sort_unstable();
        self.commit_us = sorted[sorted.len() / 2].as_micros() as u64;
        for name in &self.backlogged {
            let client = client_of(&mut self.clients, name);
            client.deficit = client.deficit.saturating_sub(window_fuel(self.commit_us));
        }
        if now - *self.period_begun.get_or_insert(now) >= PERIOD {
            self.period_begun = Some(now);
            self.end_period();
        }
    }

    /// Admits the held proposals for which there is room now, and returns them with their numbers.
    pub(super) fn release(&mut self) -> Vec<(u64, Claim)> {
        let mut released = Vec::new();
        let is_alone = self.clients.len() == 1;
        // A deficit never leaves the machine idle.
        let deficits = self.backlogged.iter().map(|it| self.clients[it].deficit);
        let forgiven = match self.admitted {
            0 => deficits.min().unwrap_or(0),
            _ => 0,
        };
        self.backlogged.retain(|name| {
            let client = client_of(&mut self.clients, name);
            client.deficit -= forgiven;
            while client.deficit == 0
                && client.has_room(self.commit_us, is_alone)
                && let Some((number, mut claim)) = client.held.pop_front()
            {
                client.held_size.remove(claim.size);
                self.held.remove(claim.size);
                client.reserve(&mut claim);
                self.admitted += 1;
                released.push((number, claim));
            }
            !client.held.is_empty()
        });
        released
    }

    fn end_period(&mut self) {
        let is_crowded = self.clients.len() > CLIENTS_MAX;
        let idle_max = if is_crowded { 1 } else { IDLE_PERIODS_MAX };
        self.clients.retain(|_, client| {
            for estimate in &mut client.estimates {
                estimate.peak /= 2;
            }
            client.idle_periods += 1;
            client.idle_periods <= idle_max || client.proposals > 0 || !client.held.is_empty()
        });
    }
}

impl Client {
    /// An empty window has room for a proposal of any size.
    fn has_room(&self, commit_us: u64, is_alone: bool) -> bool {
        let Size { commands, bytes } = self.size;
        let has_fuel = self.fuel < window_fuel(commit_us);
        if self.is_service {
            return is_alone
                || commands < SERVICE_COMMANDS_MIN
                || (has_fuel && commands < SERVICE_COMMANDS_MAX && bytes < SERVICE_BYTES_MAX);
        }
        let per_ms = if is_alone {
            LONE_USER_PROPOSALS_PER_MS
        } else {
            USER_PROPOSALS_PER_MS
        };
        let proposals_max = USER_PROPOSALS_MIN.max(commit_us * per_ms / 1_000);
        has_fuel && self.proposals < proposals_max && bytes < USER_BYTES_MAX
    }

    fn reserve(&mut self, claim: &mut Claim) {
        let known = self.estimates.iter().find(|it| it.command == claim.command);
        // A node puts the single writes of a service into batches, which must not widen its window.
        let unknown = if self.is_service {
            claim.size.commands as u64
        } else {
            1
        };
        claim.fuel = known.map_or(unknown * UNKNOWN_FUEL, |estimate| {
            let each = match (self.is_service, estimate.last.max(estimate.mean)) {
                (true, ..CHEAP_FUEL) => 0,
                (true, recent) => recent,
                (false, recent) => recent.max(estimate.peak),
            };
            each * claim.size.commands as u64
        });
        self.proposals += 1;
        self.size.add(claim.size);
        self.fuel += claim.fuel;
    }

    fn learn(&mut self, command: u64, fuel: u64) {
        let known = self.estimates.iter().position(|it| it.command == command);
        let position = known.unwrap_or_else(|| {
            self.estimates.push(Estimate {
                command,
                ..Estimate::default()
            });
            self.estimates.len() - 1
        });
        let estimate = &mut self.estimates[position];
        estimate.last = fuel;
        estimate.mean = (7 * estimate.mean + fuel) / 8;
        estimate.peak = estimate.peak.max(estimate.mean);
    }
}

fn client_of<'a>(clients: &'a mut HashMap<Arc<str>, Client>, name: &str) -> &'a mut Client {
    let client = clients.get_mut(name);
    client.expect("a client with proposals is not forgotten")
}

fn window_fuel(commit_us: u64) -> u64 {
    WINDOW_FUEL_MIN.max(commit_us * WINDOW_FUEL_PER_US)
}

/// The work that a command has caused, in fuel. A command that fails counts like any other.
pub(super) fn cost(outcome: &Outcome, fuel: u64) -> u64 {
    match outcome.as_ref().map_err(|rejection| &rejection.code) {
        Err(RejectionCode::Trapped | RejectionCode::MemoryExceeded) => fuel + RESTART_FUEL,
        _ => fuel,
    }
}
