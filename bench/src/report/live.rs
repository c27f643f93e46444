//! Tables of the scenario `live`.

use super::format::{count, micros};
use super::table::Table;
use super::{ROUNDS_FIGURES, rounds_figures};
use crate::scenario::live::{FEW, Live};

/// Writes at the fixed rate, and the time until subscribers have them.
pub(super) fn touching(live: &Live) -> Table {
    let header = [
        "subscribers",
        "writes a second",
        "write: median",
        "p99",
        "sending to subscriber: median",
        "p99",
        "reply to subscriber: median",
        "p99",
        "node's CPU",
    ];
    let mut table = Table::new(1, header);
    let [subscribers, queries] = [live.subscribers, live.queries].map(|it| count(it as f64));
    for (name, touching) in [
        ("none", &live.alone),
        (
            &format!("{subscribers} of {queries} queries"),
            &live.subscribed,
        ),
        ("and one of an expensive query", &live.with_expensive),
    ] {
        let (writes, delay) = (touching.writes, touching.delay);
        let mut cells = vec![
            name.to_owned(),
            count(writes.count as f64 / touching.seconds),
        ];
        for latency in [writes, delay.from_sending, delay.from_reply] {
            cells.extend(
                [latency.p50_us, latency.p99_us].map(|it| match latency.count {
                    0 => String::new(),
                    _ => micros(it),
                }),
            );
        }
        let percent = 100.0 * touching.node_cpu_seconds / touching.seconds;
        cells.push(format!("{percent:.0} %"));
        table.row(cells);
    }
    table
}

/// Writes that touch no query.
pub(super) fn missing(live: &Live) -> Table {
    let mut table = Table::new(1, ["subscribers"].into_iter().chain(ROUNDS_FIGURES));
    for (subscribers, rounds) in [
        (FEW, &live.missing_few),
        (live.subscribers, &live.missing_many),
    ] {
        let mut cells = vec![count(subscribers as f64)];
        cells.extend(rounds_figures(rounds));
        table.row(cells);
    }
    table
}
