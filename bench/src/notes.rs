//! Notes below the tables: how the figures were made, and what disturbed them.

use anyhow::Result;

use crate::case::Case;
use crate::progress::say;
use crate::report::format::{count, micros};
use crate::sample::Series;
use crate::scenario::live::Live;
use crate::scenario::outbox::Outbox;
use crate::turns::Rounds;

/// Other processes that use more than this share of the CPUs disturb the figures.
const DISTURBING_SHARE: f64 = 0.05;

/// How to read all figures.
pub(crate) fn method() -> Vec<String> {
    [
        "All servers and clients share this machine's CPUs. hostd: mutual TLS between nodes and with \
         its own clients, fsync on, defaults. 64×16 is 64 clients with 16 requests in flight each.",
        "Figures are medians over rounds in which the systems take turns; ratios are medians of \
         each round's ratio. CPU µs is CPU time per request, of each server, the leader first, and \
         of the load generator.",
    ]
    .map(str::to_owned)
    .to_vec()
}

/// How to read the loads other than transfers.
pub(crate) fn loads() -> Vec<String> {
    [
        "Redis, peers, and hostd in rows that say `redis-benchmark` have a connection for each \
         client. For SET and GET by turns, one client checks every answer. Redis runs with \
         appendfsync always, without snapshots and rewrites of its log.",
        "Other clients of hostd and those of etcd share as many connections as suit each load \
         best, found by trial among 1, 8 and 64 for each system, unless a row says `a connection \
         each`; they go to the leader.",
        "Through a follower, the client library is held at that node by its one-shot mode, whose \
         writes carry idempotency keys instead of session numbers.",
        "The disk's own fsync is the median of a 4 KiB write and fdatasync into a file whose \
         blocks exist; for the ratios it is measured right before and after each load of one \
         request at a time.",
    ]
    .map(str::to_owned)
    .to_vec()
}

/// How to read the scenario `outbox`, and what it has checked.
pub(crate) fn outbox(outbox: &Outbox) -> Vec<String> {
    let loads = outbox
        .speeds
        .iter()
        .flat_map(|it| [&it.writes, &it.requests]);
    vec![
        "Outbox: the recipe webhook posts 100 bytes over HTTP/1.1 without TLS to a mock in the load \
         generator; SET writes as many. Each client has a connection. The rate of requests counts the \
         time until the last handler has run. The backlog's endpoint answers 503."
            .to_owned(),
        "The commit lies between a write's sending and its reply, so the time from the commit lies \
         between the two that are shown. Percentiles of these are over all rounds."
            .to_owned(),
        "A nested call's CPU time is what it adds to a command that makes none. Clients use RESP."
            .to_owned(),
        format!(
            "Checked: {} requests were made, arrived and were handled once; {} attempts were \
             repetitions; the backlog is whole; each call took one ticket. {}",
            count(outbox.delivered as f64),
            outbox.repeated,
            foreign(loads)
        ),
    ]
}

/// How to read the scenario `live`, and what it has checked.
pub(crate) fn live(live: &Live) -> Vec<String> {
    let expensive = &live.with_expensive;
    vec![
        "Live queries: each subscriber has a WebSocket without TLS, an address and one GET. One client \
         sends SET over QUIC at a fixed rate. The commit lies between a write's sending and its reply. \
         Percentiles are over all rounds. Memory is the node's, without the kernel's for sockets. \
         Writes that touch no query are INCR over RESP, 64×1."
            .to_owned(),
        format!(
            "Every tenth write touches the expensive query. Its first reply took {}, and it got {:.1} \
             replies a second.",
            micros(live.expensive_first.p50_us),
            expensive.expensive_replies as f64 / expensive.seconds
        ),
        format!(
            "Checked: after each load, every subscriber had the true value, and none had gone back. {}",
            foreign([&live.missing_few, &live.missing_many])
        ),
    ]
}

/// How much of the machine others used during these loads.
fn foreign<'a>(loads: impl IntoIterator<Item = &'a Rounds>) -> String {
    let samples = loads.into_iter().flat_map(|rounds| &rounds.0);
    let most = samples.map(|it| it.foreign_share).fold(0.0, f64::max);
    format!("Others used up to {:.0} % of the CPUs.", 100.0 * most)
}

/// How to read the scenario `clients`.
pub(crate) fn clients() -> String {
    "Clients: the callers of each language share one client with mutual TLS: over QUIC in Rust, over \
     the WebSocket in the others. Rust, Python (asyncio) and TypeScript run on one thread. The client's \
     CPU time includes the start of its program. After each load, all rows that it has written are \
     read back, and must hold its last writes."
        .to_owned()
}

/// How to read the scenario `transfer`.
pub(crate) fn transfers() -> Vec<String> {
    [
        "Transfers: hostd runs plugins/recipes/bank, Redis a Lua script, and PostgreSQL a PL/pgSQL \
         function that locks its two rows in the order of their names. etcd's clients read both \
         accounts and write them by compare-and-swap, again and again until that succeeds; what still has conflicts \
         at the end of a load does not count. All \
         sync before they answer.",
        "Every client of the transfers has a connection of its own. It sends a pipeline and waits for all \
         answers; only to etcd it sends a new transfer for each answer. Over QUIC, each call has the latency of its whole pipeline.",
        "HTTP posts named arguments, without an idempotency key. The WebSocket numbers its writes in a session, as the client \
         libraries do. With a token, each client is another end user, on a cluster whose access rules refuse anonymous clients.",
        "PostgreSQL gets its load from pgbench, which reports the latency of whole pipelines. Each \
         transfer in a pipeline has its own BEGIN and COMMIT. Its CPU time includes the start of a \
         process for each client.",
        "`apply` is the CPU time per transfer of the thread that applies hostd's log: the mean of \
         the followers, or of the only node.",
    ]
    .map(str::to_owned)
    .to_vec()
}

/// How to read the scenario `budget`.
pub(crate) fn budget() -> String {
    "Budget: all clients send together, and wait until all have their answers. With several clients, timing decides how many \
     calls share a log entry, so the counts vary. Wake-ups are voluntary context switches, and those of the serving threads \
     count as runtime."
        .to_owned()
}

/// Leaves out a system that cannot be started, and notes why.
pub(crate) fn kept<T>(started: Result<T>, name: &str, notes: &mut Vec<String>) -> Option<T> {
    match started {
        Ok(system) => Some(system),
        Err(error) => {
            let note = format!("No comparison with {name}: {error:#}.");
            say(&note);
            notes.push(note);
            None
        }
    }
}

/// Errors, and load by other processes.
pub(crate) fn disturbances(loads: &[Series]) -> Vec<String> {
    let mut notes = Vec::new();
    let samples = || loads.iter().flat_map(|series| &series.rounds);
    let foreign = samples()
        .map(|sample| sample.foreign_share)
        .fold(0.0, f64::max);
    if foreign > DISTURBING_SHARE {
        notes.push(format!(
            "The machine was not quiet: others used up to {:.0} % of its CPUs during a \
             measurement. Absolute figures are too low.",
            foreign * 100.0
        ));
    }
    for series in loads {
        let Case {
            work,
            shape,
            contender,
        } = series.case;
        let errors: u64 = series.rounds.iter().map(|sample| sample.errors).sum();
        let first = series
            .rounds
            .iter()
            .find(|sample| !sample.first_error.is_empty());
        if let Some(first) = first {
            notes.push(format!(
                "{} {shape} on {}: {errors} requests failed, the first with `{}`.",
                work.name(),
                contender.name(),
                first.first_error
            ));
        }
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample::Sample;
    use crate::sample::tests::series;
    use crate::shape::Shape;
    use crate::system::Work;

    #[test]
    fn a_missing_system_is_left_out_with_its_reason() {
        let mut notes = Vec::new();
        let missing = Err(anyhow::anyhow!("install etcd-server"));
        assert!(kept::<()>(missing, "etcd", &mut notes).is_none());
        assert!(notes[0].contains("install etcd-server"));
    }

    #[test]
    fn failures_and_load_of_other_processes_are_reported() {
        let mut load = series(Case::hostd(Work::Set, Shape::MANY), &[1.0, 2.0]);
        assert!(disturbances(std::slice::from_ref(&load)).is_empty());
        load.rounds.push(Sample {
            errors: 3,
            first_error: "overloaded".into(),
            foreign_share: 0.25,
            ..Sample::default()
        });
        let notes = disturbances(&[load]).join("\n");
        assert!(notes.contains("25 %"), "{notes}");
        assert!(notes.contains("3 requests failed") && notes.contains("overloaded"));
    }
}
