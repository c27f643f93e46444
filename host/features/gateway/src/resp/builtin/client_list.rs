//! CLIENT LIST, INFO and KILL: the connections of this node.
//!
//! A client sees and closes the connections of its own user. One that may use MONITOR sees and closes all.

use std::fmt::Write as _;
use std::sync::Arc;

use tracing::info;

use super::{Invocation, integer, number};
use crate::Service;
use crate::admission::BUSY;
use crate::resp::clients::{Client, Facts};
use crate::resp::wire::encode::{Value, Version};
use crate::shown::{field, word};
use crate::wait_queues::WaitQueues;

/// Conditions of one CLIENT KILL.
const FILTERS_MAX: usize = 16;

/// A condition for connections.
enum Filter<'a> {
    /// Sorted.
    Ids(Vec<u64>),
    Address(&'a [u8]),
    User(&'a [u8]),
    /// Whether they have subscriptions.
    Subscribed(bool),
    /// Seconds since they connected, at least.
    Age(u64),
    /// Replication has no connections of the Redis protocol.
    Nothing,
}

impl Filter<'_> {
    fn of_type(kind: &[u8]) -> Result<Self, Value> {
        match kind.to_ascii_lowercase().as_slice() {
            b"normal" => Ok(Self::Subscribed(false)),
            b"pubsub" => Ok(Self::Subscribed(true)),
            b"master" | b"replica" | b"slave" => Ok(Self::Nothing),
            _ => Err(Value::error(format!(
                "Unknown client type '{}'",
                word(kind)
            ))),
        }
    }

    fn of_ids(ids: &[Vec<u8>], refusal: &str) -> Result<Self, Value> {
        let ids = ids.iter().map(|id| number(id));
        let mut ids = ids
            .collect::<Option<Vec<u64>>>()
            .ok_or_else(|| Value::error(refusal))?;
        ids.sort_unstable();
        Ok(Self::Ids(ids))
    }

    fn includes(&self, client: &Client, facts: &Facts) -> bool {
        match self {
            Self::Ids(ids) => ids.binary_search(&client.id).is_ok(),
            Self::Address(address) => client.from.to_string().as_bytes() == *address,
            Self::User(user) => facts.user.as_deref().map(str::as_bytes) == Some(user),
            Self::Subscribed(is_subscribed) => facts.is_subscribed() == *is_subscribed,
            Self::Age(seconds) => client.connected.elapsed().as_secs() >= *seconds,
            Self::Nothing => false,
        }
    }
}

/// The connections that the client may see, and that meet all conditions.
fn find<S: Service>(
    invocation: &Invocation<'_, '_, S>,
    filters: &[Filter<'_>],
) -> Vec<Arc<Client>> {
    let Some(caller) = &invocation.session.caller else {
        return Vec::new();
    };
    invocation.session.publish();
    let sees_all = invocation.shared.service.may_monitor(caller).is_ok();
    let mut clients = invocation.frontend.clients.all();
    // Visitors share an identity, but must not see each other.
    if invocation.session.is_visitor(&invocation.shared.service) {
        clients.retain(|client| client.id == invocation.session.id);
    }
    clients.retain(|client| {
        let facts = client.facts.lock();
        (sees_all || facts.user.as_ref() == Some(&caller.identity))
            && filters.iter().all(|filter| filter.includes(client, &facts))
    });
    clients
}

/// `CLIENT INFO`
pub(super) fn own<S: Service>(invocation: &Invocation<'_, '_, S>) -> Value {
    invocation.session.publish();
    let mut line = String::new();
    describe(
        &invocation.shared.wait_queues,
        &invocation.session.client,
        &mut line,
    );
    line.into()
}

/// `CLIENT LIST [TYPE type | ID id…]`
pub(super) fn list<S: Service>(
    invocation: &Invocation<'_, '_, S>,
    words: &[Vec<u8>],
) -> Result<Value, Value> {
    let filter = match words {
        [] => None,
        [by, kind] if by.eq_ignore_ascii_case(b"type") => Some(Filter::of_type(kind)?),
        [by, _, ..] if by.eq_ignore_ascii_case(b"id") => {
            Some(Filter::of_ids(&words[1..], "Invalid client ID")?)
        }
        _ => return Err(Value::error("syntax error")),
    };
    let mut lines = String::new();
    for client in find(invocation, filter.as_slice()) {
        describe(&invocation.shared.wait_queues, &client, &mut lines);
    }
    if lines.len() > invocation.session.peer.permit.budget() {
        return Err(Value::Error(format!("BUSY {BUSY}")));
    }
    Ok(lines.into())
}

/// `CLIENT KILL address`, or `CLIENT KILL` with conditions.
pub(super) fn kill<S: Service>(
    invocation: &mut Invocation<'_, '_, S>,
    words: &[Vec<u8>],
) -> Result<Value, Value> {
    if let [address] = words {
        return match close(invocation, &[Filter::Address(address)], false) {
            0 => Err(Value::error("No such client")),
            _ => Ok(Value::OK),
        };
    }
    if !words.len().is_multiple_of(2) || words.len() > 2 * FILTERS_MAX {
        return Err(Value::error("syntax error"));
    }
    let (mut filters, mut skips_itself) = (Vec::new(), true);
    for pair in words.chunks_exact(2) {
        let value = &pair[1];
        match pair[0].to_ascii_lowercase().as_slice() {
            b"id" => filters.push(Filter::of_ids(
                &pair[1..],
                "client-id should be greater than 0",
            )?),
            b"type" => filters.push(Filter::of_type(value)?),
            b"user" => filters.push(Filter::User(value)),
            b"addr" => filters.push(Filter::Address(value)),
            b"maxage" => filters.push(Filter::Age(integer(value)?.cast_unsigned())),
            b"skipme" if value.eq_ignore_ascii_case(b"yes") => skips_itself = true,
            b"skipme" if value.eq_ignore_ascii_case(b"no") => skips_itself = false,
            _ => return Err(Value::error("syntax error")),
        }
    }
    Ok(Value::Integer(close(invocation, &filters, skips_itself)))
}

/// Closes connections, and returns how many. This one gets its answer first.
fn close<S: Service>(
    invocation: &mut Invocation<'_, '_, S>,
    filters: &[Filter<'_>],
    skips_itself: bool,
) -> i64 {
    let (own, user) = (invocation.session.id, invocation.session.user());
    let mut count = 0;
    for client in find(invocation, filters) {
        if client.id != own {
            let (from, by) = (invocation.session.peer.from, user.as_deref());
            info!(id = client.id, by, %from, "a RESP client closes another connection");
            invocation.frontend.clients.kill(&client);
        } else if skips_itself {
            continue;
        } else {
            invocation.session.ends = true;
        }
        count += 1;
    }
    count
}

/// Adds a connection's line. Sizes of buffers are not known here; they are 0 because libraries need the fields.
fn describe(wait_queues: &WaitQueues, client: &Client, lines: &mut String) {
    let facts = client.facts.lock().clone();
    let text = String::from_utf8_lossy;
    let (command, begun) = client.last();
    let command = text(&command).to_ascii_lowercase();
    let transaction = facts.transaction;
    // Writing to memory does not fail.
    let _ = writeln!(
        lines,
        "id={} addr={} name={} age={} idle={} flags={} db={} sub={} psub={} ssub=0 multi={} qbuf=0 qbuf-free=0 argv-mem=0 \
         multi-mem={} obl=0 oll=0 omem=0 tot-mem=0 events=r cmd={} user={} redir={} resp={} lib-name={} lib-ver={}",
        client.id,
        client.from,
        text(&facts.name),
        client.connected.elapsed().as_secs(),
        begun.elapsed().as_secs(),
        flags(&facts, wait_queues.has(client.id)),
        facts.database,
        facts.channels,
        facts.patterns,
        transaction.map_or(-1, |(commands, _)| commands as i64),
        transaction.map_or(0, |(_, bytes)| bytes),
        field(if command.is_empty() { "NULL" } else { &command }),
        field(facts.user.as_deref().unwrap_or_default()),
        facts.redirect.map_or(-1, u64::cast_signed),
        if facts.version == Version::Three {
            3
        } else {
            2
        },
        text(&facts.library[0]),
        text(&facts.library[1]),
    );
}

/// Redis's letters for the state of a connection.
fn flags(facts: &Facts, waits: bool) -> String {
    let all = [
        ('O', facts.is_monitor),
        ('P', facts.is_subscribed()),
        ('x', facts.transaction.is_some()),
        ('b', waits),
        ('t', facts.redirect.is_some()),
    ];
    let set = all.into_iter().filter(|(_, is_set)| *is_set);
    let flags: String = set.map(|(flag, _)| flag).collect();
    if flags.is_empty() { "N".into() } else { flags }
}
