//! Limits the number of connections.
//!
//! When there are as many as there may be, a new one replaces an idle one: of the address with the most
//! connections, the one that has been idle for longest. When none is idle, the address with the most connections loses
//! the one that holds most memory, unless the new one comes from the same address. An address never loses a connection
//! to another one that would have more then.
//!
//! A client that cannot replace anybody is a visitor: it may ask for the node's health, status and metrics, and for
//! nothing else. So health checks work even when their own address has filled the node.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::{Load, Usage};

/// Visitors of one transport. Another one replaces the first: what they may ask takes a moment only.
pub(crate) const VISITORS_MAX: usize = 64;

/// Connections that one search for an idle one looks at, and one for a busy one. A full node searches for each new client.
const LOOKS_MAX: usize = 4_096;

/// A transport. Each has its own limit, so connections of one do not displace those of the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Transport {
    Tcp,
    Quic,
}

/// All connections of clients.
#[derive(Debug)]
pub(super) struct Connections {
    begun: Instant,
    memory: Mutex<MemoryPermit>,
}

#[derive(Debug, Default)]
struct MemoryPermit {
    next: u64,
    /// Connections by transport, without visitors.
    counts: [usize; 2],
    /// Visitors by transport, oldest first.
    visitors: [BTreeMap<u64, Arc<State>>; 2],
    /// An IPv6 network (/64) counts as one address, because one client has all of it.
    by_address: HashMap<IpAddr, Tenant>,
    /// By transport: the addresses that have connections, each after their number.
    by_count: [BTreeSet<(usize, IpAddr)>; 2],
}

/// An address with its connections.
#[derive(Debug, Default)]
struct Tenant {
    usage: Arc<Usage>,
    connections: [BTreeMap<u64, Arc<State>>; 2],
    visitors: usize,
    /// By transport: the connection with which the next search begins.
    cursors: [u64; 2],
}

impl Tenant {
    /// Up to `count` connections. If there are more, the next search goes on after these.
    fn search(&mut self, transport: Transport, count: usize) -> Vec<(u64, &State)> {
        let connections = &self.connections[transport as usize];
        let cursor = &mut self.cursors[transport as usize];
        let all = connections
            .range(*cursor..)
            .chain(connections.range(..*cursor));
        let found = all.take(count).map(|(number, state)| (*number, &**state));
        let found: Vec<_> = found.collect();
        *cursor = found.last().map_or(*cursor, |(last, _)| last + 1);
        found
    }
}

/// Whether a connection is idle or busy.
#[derive(Debug)]
struct State {
    usage: Arc<Usage>,
    /// When it is idle: since when, in microseconds after [`Connections::begun`]. When it is busy: [`AWAKE`] plus the number
    /// of things that it is busy with. Or [`LEAVES`].
    now: AtomicU64,
    leaves: Notify,
}

const AWAKE: u64 = 1 << 63;
/// It was replaced, and must end.
const LEAVES: u64 = u64::MAX;

/// A connection, as long as this lives.
#[derive(Debug)]
pub struct ConnectionPermit {
    pub(super) load: Arc<Load>,
    /// What the connection holds.
    pub(super) usage: Arc<Usage>,
    /// What all connections of its address hold, or those of its end user.
    pub(super) address: Arc<Usage>,
    transport: Transport,
    from: IpAddr,
    number: u64,
    visits: bool,
    state: Arc<State>,
    /// Of an end user's permit: its identity, and the permit of the connection that it uses.
    end_user: Option<(Arc<str>, Arc<Self>)>,
    /// Of the permit of a proxy's client: the permit of the proxy's connection.
    proxy: Option<Arc<Self>>,
}

impl Default for Connections {
    fn default() -> Self {
        Self {
            begun: Instant::now(),
            memory: Mutex::default(),
        }
    }
}

impl Connections {
    /// Connections, without visitors.
    pub(super) fn count(&self) -> usize {
        self.memory.lock().counts.iter().sum()
    }

    fn now(&self) -> u64 {
        let passed = u64::try_from(self.begun.elapsed().as_micros());
        passed.unwrap_or(AWAKE).min(AWAKE - 1)
    }
}

impl MemoryPermit {
    /// Ends a connection in favour of `arriving`. Returns `false` when none may be ended.
    fn evict_for(&mut self, arriving: IpAddr, transport: Transport) -> bool {
        let count = |tenant: &Tenant| tenant.connections[transport as usize].len();
        let own = self.by_address.get(&arriving).map_or(0, count);
        let larger = self.by_count[transport as usize].iter().rev().copied();
        let larger = larger.take_while(|(count, _)| *count > own + 1);
        let most = larger.clone().next();
        let mut looks = LOOKS_MAX;
        let searches = larger
            .chain([(own, arriving)])
            .map_while(|(count, address)| {
                let count = count.min(looks);
                looks -= count;
                (count > 0).then_some((address, count))
            });
        let searches: Vec<_> = searches.collect();
        let mut searches = searches.into_iter();
        searches.any(|(address, count)| self.take_quiet(address, transport, count))
            || most.is_some_and(|(_, most)| self.take_busy(most, transport))
    }

    /// Of `count` connections of an address, ends the one that has been idle for longest, if one is idle.
    fn take_quiet(&mut self, address: IpAddr, transport: Transport, count: usize) -> bool {
        let Some(tenant) = self.by_address.get_mut(&address) else {
            return false;
        };
        let connections = tenant.search(transport, count);
        // Unless it has become busy in this moment.
        let left = loop {
            let resting = connections.iter().filter_map(|(number, state)| {
                let since = state.now.load(Ordering::Relaxed);
                (since < AWAKE).then_some((since, *number, state))
            });
            match resting.min_by_key(|(since, number, _)| (*since, *number)) {
                Some((since, number, state)) if state.leaves_if(|now| now == since) => {
                    break number;
                }
                Some(_) => {}
                None => return false,
            }
        };
        self.remove(address, transport, left)
    }

    /// Ends the connection of an address that holds most; of several, the newest.
    fn take_busy(&mut self, address: IpAddr, transport: Transport) -> bool {
        let Some(tenant) = self.by_address.get(&address) else {
            return false;
        };
        let newest = tenant.connections[transport as usize].iter().rev();
        let held = |(number, state): &(&u64, &Arc<State>)| {
            (state.usage.bytes.load(Ordering::Relaxed), **number)
        };
        let Some((number, state)) = newest.take(LOOKS_MAX).max_by_key(held) else {
            return false;
        };
        let number = *number;
        state.leaves_if(|now| now != LEAVES) && self.remove(address, transport, number)
    }

    fn remove(&mut self, address: IpAddr, transport: Transport, number: u64) -> bool {
        let Some(tenant) = self.by_address.get_mut(&address) else {
            return false;
        };
        let connections = &mut tenant.connections[transport as usize];
        let removed = connections.remove(&number).is_some();
        if removed {
            let count = connections.len();
            self.recount(address, transport, count + 1, count);
        }
        self.forget_if_empty(address);
        removed
    }

    /// Counts a connection for the address `to`, if it still counts for that of `permit`.
    fn transfer(&mut self, permit: &ConnectionPermit, to: IpAddr) {
        let ConnectionPermit {
            from,
            transport,
            number,
            ..
        } = *permit;
        if self.remove(from, transport, number) {
            let tenant = self.by_address.entry(to).or_default();
            let connections = &mut tenant.connections[transport as usize];
            connections.insert(number, Arc::clone(&permit.state));
            let count = connections.len();
            self.recount(to, transport, count - 1, count);
        }
    }

    /// Notes how many connections an address has.
    fn recount(&mut self, address: IpAddr, transport: Transport, before: usize, now: usize) {
        let all = &mut self.counts[transport as usize];
        *all = *all + now - before;
        let by_count = &mut self.by_count[transport as usize];
        by_count.remove(&(before, address));
        by_count.extend((now > 0).then_some((now, address)));
    }

    fn forget_if_empty(&mut self, address: IpAddr) {
        let is_empty = |tenant: &Tenant| {
            // A connection that was replaced may still hold memory.
            tenant.visitors == 0
                && tenant.connections.iter().all(BTreeMap::is_empty)
                && Arc::strong_count(&tenant.usage) == 1
        };
        if self.by_address.get(&address).is_some_and(is_empty) {
            self.by_address.remove(&address);
        }
    }
}

impl State {
    /// Ends the connection if its state is as `is` says.
    fn leaves_if(&self, is: impl Fn(u64) -> bool) -> bool {
        let left = self.change(|now| is(now).then_some(LEAVES));
        if left {
            self.leaves.notify_one();
        }
        left
    }

    /// Returns whether `to` changed it.
    fn change(&self, to: impl FnMut(u64) -> Option<u64>) -> bool {
        let changed = self.now.try_update(Ordering::AcqRel, Ordering::Acquire, to);
        changed.is_ok()
    }
}

impl ConnectionPermit {
    /// Registers a new connection; as a visitor when there is no place for it.
    pub(super) fn new(load: &Arc<Load>, from: IpAddr, transport: Transport) -> Self {
        let from = network(from);
        let mut memory = load.connections.memory.lock();
        let full = memory.counts[transport as usize] >= load.connections_max[transport as usize];
        let visits = full && !memory.evict_for(from, transport);
        memory.next += 1;
        let number = memory.next;
        let usage = Arc::<Usage>::default();
        let state = Arc::new(State {
            usage: Arc::clone(&usage),
            now: AtomicU64::new(load.connections.now()),
            leaves: Notify::new(),
        });
        let tenant = memory.by_address.entry(from).or_default();
        let address = Arc::clone(&tenant.usage);
        if visits {
            tenant.visitors += 1;
            let visitors = &mut memory.visitors[transport as usize];
            visitors.insert(number, Arc::clone(&state));
            if visitors.len() > VISITORS_MAX
                && let Some((_, first)) = visitors.pop_first()
            {
                first.leaves_if(|now| now != LEAVES);
            }
        } else {
            tenant.connections[transport as usize].insert(number, Arc::clone(&state));
            let count = tenant.connections[transport as usize].len();
            memory.recount(from, transport, count - 1, count);
        }
        drop(memory);
        Self {
            load: Arc::clone(load),
            usage,
            address,
            transport,
            from,
            number,
            visits,
            state,
            end_user: None,
            proxy: None,
        }
    }

    /// A permit for a proxy's connection, under which memory and calls count for the address of its client. If that client
    /// `is_alone` on the connection, the connection itself counts for it too, until the permit is dropped.
    pub(crate) fn for_client(self: &Arc<Self>, client: IpAddr, is_alone: bool) -> Arc<Self> {
        let from = network(client);
        let mut memory = self.load.connections.memory.lock();
        let address = Arc::clone(&memory.by_address.entry(from).or_default().usage);
        if is_alone {
            memory.transfer(self, from);
        }
        Arc::new(Self {
            load: Arc::clone(&self.load),
            usage: Arc::clone(&self.usage),
            address,
            from,
            state: Arc::clone(&self.state),
            end_user: None,
            proxy: Some(Arc::clone(self)),
            ..**self
        })
    }

    /// A permit for the same connection, under which memory and calls count for an end user and not for the address. `None` if
    /// the user has as many as it may.
    pub(crate) fn for_end_user(self: &Arc<Self>, identity: Arc<str>) -> Option<Arc<Self>> {
        Some(Arc::new(Self {
            address: self.load.end_users.add(&identity)?,
            load: Arc::clone(&self.load),
            usage: Arc::clone(&self.usage),
            state: Arc::clone(&self.state),
            end_user: Some((identity, Arc::clone(self))),
            proxy: None,
            ..**self
        }))
    }

    pub(super) fn is_end_user(&self) -> bool {
        self.end_user.is_some()
    }

    /// Whether there was no place for it, so that it may only ask for health, status and metrics.
    pub(crate) fn is_over_limit(&self) -> bool {
        self.visits
    }

    /// The connection becomes busy. Returns `false` when it was replaced.
    pub(crate) fn mark_busy(&self) -> bool {
        self.state.change(|now| match now {
            LEAVES => None,
            busy => Some(busy.max(AWAKE)),
        })
    }

    /// The connection becomes idle, unless something else keeps it busy.
    pub(crate) fn mark_idle(&self) {
        let since = || self.load.connections.now();
        self.state.change(|now| (now == AWAKE).then(since));
    }

    /// Whether it is idle.
    pub(crate) fn is_idle(&self) -> bool {
        self.state.now.load(Ordering::Relaxed) < AWAKE
    }

    /// Keeps the connection busy until the returned value is dropped. `None` when it was replaced.
    pub(crate) fn keep(self: &Arc<Self>) -> Option<BusyGuard> {
        let kept = self.state.change(|now| match now {
            LEAVES => None,
            busy => Some(busy.max(AWAKE) + 1),
        });
        kept.then(|| BusyGuard(Arc::clone(self)))
    }

    /// Has a value of [`Self::keep`] in `guard` as long as `is_busy`.
    pub(crate) fn keep_while(self: &Arc<Self>, guard: &mut Option<BusyGuard>, is_busy: bool) {
        if is_busy != guard.is_some() {
            *guard = if is_busy { self.keep() } else { None };
        }
    }

    /// Waits until the connection is replaced.
    pub(crate) async fn evicted(&self) {
        self.state.leaves.notified().await;
    }
}

/// Keeps a connection busy.
#[derive(Debug)]
pub(crate) struct BusyGuard(Arc<ConnectionPermit>);

impl Drop for BusyGuard {
    fn drop(&mut self) {
        let Self(permit) = self;
        let since = permit.load.connections.now();
        // After the last one the connection is idle.
        permit.state.change(|now| match now {
            LEAVES => None,
            now if now - 1 == AWAKE => Some(since),
            busy => Some(busy - 1),
        });
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        if let Some((identity, _)) = &self.end_user {
            return self.load.end_users.remove(identity);
        }
        let mut memory = self.load.connections.memory.lock();
        if let Some(proxy) = &self.proxy {
            memory.transfer(self, proxy.from);
        } else if self.visits {
            memory.visitors[self.transport as usize].remove(&self.number);
            if let Some(tenant) = memory.by_address.get_mut(&self.from) {
                tenant.visitors -= 1;
            }
        } else {
            memory.remove(self.from, self.transport, self.number);
        }
        // The address can be forgotten only when nothing refers to what it holds.
        self.address = Arc::default();
        memory.forget_if_empty(self.from);
    }
}

/// The address that is counted for a client.
pub(crate) fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::Limits;
    use crate::admission::Backlog;

    const MAX: usize = 4;

    fn ip(last: u8) -> IpAddr {
        [192, 0, 2, last].into()
    }

    fn load() -> Arc<Load> {
        Arc::new(Load::new(&Limits {
            connections_max: MAX,
            ..Limits::default()
        }))
    }

    fn take(load: &Arc<Load>, last: u8) -> Arc<ConnectionPermit> {
        load.permit(ip(last), Transport::Tcp)
    }

    fn evicted(permit: &Arc<ConnectionPermit>) -> bool {
        permit.evicted().now_or_never().is_some()
    }

    #[test]
    fn the_longest_idle_connection_is_replaced_and_none_with_a_call() {
        let load = load();
        let memory: Vec<_> = (0..MAX).map(|_| take(&load, 1)).collect();
        assert!(memory[0].mark_busy());
        assert!(memory[1].mark_busy());
        // Later than all others, on any clock.
        std::thread::sleep(std::time::Duration::from_millis(2));
        memory[1].mark_idle();
        let next = take(&load, 1);
        let lost: Vec<bool> = memory.iter().map(evicted).collect();
        assert_eq!(lost, [false, false, true, false]);
        assert!(
            !memory[2].mark_busy()
                && memory[1].mark_busy()
                && memory[3].mark_busy()
                && next.mark_busy()
        );
        assert!(!next.is_over_limit() && take(&load, 1).is_over_limit());
        assert_eq!(load.connections(), MAX);
        // Another transport has places of its own.
        assert!(!load.permit(ip(1), Transport::Quic).is_over_limit());
        drop((memory, next));
        assert_eq!(load.connections(), 0);
        assert!(load.connections.memory.lock().by_address.is_empty());
    }

    #[test]
    fn the_address_with_the_most_gives_way() {
        let load = load();
        let few = take(&load, 1);
        let many: Vec<_> = (1..MAX).map(|_| take(&load, 2)).collect();
        let new = take(&load, 3);
        assert!(!evicted(&few) && !evicted(&new));
        assert_eq!(many.iter().filter(|permit| evicted(permit)).count(), 1);
        // Two places are left. A client without one gets one of them, but not a place that another client has.
        assert!(!take(&load, 4).is_over_limit());
        let fourth = take(&load, 4);
        assert!(!fourth.is_over_limit() && take(&load, 5).is_over_limit());
        assert!(!evicted(&few) && !evicted(&new));
    }

    #[test]
    fn busy_connections_of_one_address_keep_no_other_address_out() {
        let load = load();
        let busy: Vec<_> = (0..MAX).map(|_| take(&load, 1)).collect();
        let kept: Vec<_> = busy.iter().map(|permit| permit.keep().unwrap()).collect();
        let large = busy[1].take(1 << 20).unwrap();
        // Another client of that address only gets in as a visitor.
        let visitor = take(&load, 1);
        assert!(visitor.is_over_limit() && visitor.mark_busy());
        assert!(!take(&load, 2).is_over_limit());
        let lost: Vec<bool> = busy.iter().map(evicted).collect();
        assert_eq!(lost, [false, true, false, false], "who holds most");
        drop((kept, large));
        assert!(busy[1].keep().is_none() && busy[0].is_idle());
    }

    #[test]
    fn one_client_of_a_proxy_keeps_no_other_out() {
        let load = load();
        let through_proxy = |client| take(&load, 1).for_client(ip(client), true);
        let greedy: Vec<_> = (0..MAX).map(|_| through_proxy(2)).collect();
        assert!(greedy.iter().all(|permit| permit.mark_busy()));
        let memory: Vec<_> = std::iter::from_fn(|| greedy[0].take(1 << 20)).collect();
        let connection = take(&load, 1);
        assert!(!connection.is_over_limit() && evicted(&greedy[0]));
        let budget = |client| connection.for_client(ip(client), true).budget();
        assert_eq!(budget(3) - budget(2), memory.len() << 20);
        assert_eq!(load.connections(), MAX);
        drop((memory, greedy, connection));
        assert_eq!(load.connections(), 0);
        assert!(load.connections.memory.lock().by_address.is_empty());
    }

    #[test]
    fn the_first_visitor_gives_way() {
        let load = load();
        let busy: Vec<_> = (0..MAX).map(|_| take(&load, 1)).collect();
        let kept: Vec<_> = busy.iter().map(|permit| permit.keep().unwrap()).collect();
        let visitors: Vec<_> = (0..=VISITORS_MAX).map(|_| take(&load, 1)).collect();
        let lost = visitors.iter().filter(|visitor| evicted(visitor)).count();
        assert!(lost == 1 && !visitors[0].mark_busy());
        assert_eq!(load.connections(), MAX, "they take no place");
        drop((visitors, kept, busy));
        assert!(load.connections.memory.lock().by_address.is_empty());
        assert!(
            load.connections
                .memory
                .lock()
                .visitors
                .iter()
                .all(BTreeMap::is_empty)
        );
    }

    #[test]
    fn a_connection_that_is_busy_keeps_its_place() {
        let load = load();
        let others: Vec<_> = (1..MAX).map(|_| take(&load, 1)).collect();
        let kept: Vec<_> = others.iter().map(|permit| permit.keep().unwrap()).collect();
        let busy = take(&load, 1);
        let (first, second) = (busy.keep().unwrap(), busy.keep().unwrap());
        busy.mark_idle();
        drop(first);
        assert!(!busy.is_idle() && take(&load, 1).is_over_limit());
        drop(second);
        assert!(busy.is_idle() && !take(&load, 1).is_over_limit());
        assert!(evicted(&busy) && busy.keep().is_none());
        drop(kept);
    }

    #[test]
    fn searches_among_very_many_connections_go_on_until_they_find_the_idle_one() {
        let load = Arc::new(Load::new(&Limits {
            connections_max: 3 * LOOKS_MAX,
            ..Limits::default()
        }));
        let all: Vec<_> = (0..3 * LOOKS_MAX).map(|_| take(&load, 1)).collect();
        let (idle, busy) = all.split_last().unwrap();
        assert!(busy.iter().all(|permit| permit.mark_busy()));
        let refused = [(); 3].map(|()| take(&load, 1).is_over_limit());
        assert_eq!(refused, [true, true, false]);
        assert!(evicted(idle));
    }

    #[test]
    fn an_address_is_forgotten_with_its_last_wait() {
        let load = load();
        let permit = take(&load, 1);
        let wait = Backlog::new(&permit);
        drop(permit);
        drop(wait);
        assert!(load.connections.memory.lock().by_address.is_empty());
    }

    #[test]
    fn a_network_of_ipv6_counts_as_one_address() {
        let of = |text: &str| network(text.parse().unwrap());
        assert_eq!(of("2001:db8:1:2::3"), of("2001:db8:1:2:9::"));
        assert_ne!(of("2001:db8:1:2::3"), of("2001:db8:1:3::3"));
        assert_eq!(of("::ffff:192.0.2.1"), ip(1));
    }
}
