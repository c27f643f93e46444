//! Tables of the scenario `outbox`.

use super::format::{count, exact_times, micros};
use super::table::Table;
use super::{ROUNDS_FIGURES, rounds_figures};
use crate::sample::Sample;
use crate::scenario::outbox::nested::{self, Nested};
use crate::scenario::outbox::{Holding, Outbox};
use crate::turns::{Rounds, cpu_us};

/// Requests beside plain writes, and each beside those of the cluster that holds nothing.
pub(super) fn speeds(outbox: &Outbox) -> Table {
    let names = ["cluster", "64×1"].into_iter();
    let header = names
        .chain(ROUNDS_FIGURES)
        .chain(["over SET", "over empty"]);
    let mut table = Table::new(2, header);
    let over = |own: &Rounds, other| exact_times(own.ratio(other, |it| it.per_second));
    let empty = &outbox.speeds[0];
    for speed in &outbox.speeds {
        let protocol = speed.protocol.name();
        let over_set = over(&speed.requests, &speed.writes);
        for (load, rounds, over_set, of_empty) in [
            ("SET", &speed.writes, String::new(), &empty.writes),
            ("requests", &speed.requests, over_set, &empty.requests),
        ] {
            let mut cells = vec![name(outbox, speed.holding), format!("{load}, {protocol}")];
            cells.extend(rounds_figures(rounds));
            cells.push(over_set);
            cells.push(match speed.holding {
                Holding::Nothing => String::new(),
                _ => over(rounds, of_empty),
            });
            table.row(cells);
        }
    }
    table
}

/// From a write to its request's arrival.
pub(super) fn first_attempts(outbox: &Outbox) -> Table {
    let header = [
        "load",
        "requests",
        "from sending: median",
        "p99",
        "from the reply: median",
        "p99",
    ];
    let mut table = Table::new(1, header);
    for (shape, delay) in &outbox.first_attempts {
        let mut cells = vec![shape.to_string(), count(delay.from_reply.count as f64)];
        for from in [delay.from_sending, delay.from_reply] {
            cells.extend([from.p50_us, from.p99_us].map(micros));
        }
        table.row(cells);
    }
    table
}

/// The memory with a backlog, and with as many rows.
pub(super) fn memory(outbox: &Outbox) -> Table {
    let header = [
        "cluster",
        "MiB before, the leader first",
        "after",
        "for each, at most",
    ];
    let mut table = Table::new(1, header);
    let each = |nodes: &[f64]| super::list(nodes, count);
    for memory in &outbox.memory {
        let [before, after] = [&memory.empty_mib, &memory.filled_mib];
        // The most of any node: the one that compiled the plugins first uses memory that it has freed.
        let grown = after
            .iter()
            .zip(before)
            .map(|(after, before)| after - before);
        let grown_mib = grown.fold(0.0, f64::max);
        let bytes = grown_mib * f64::from(1 << 20) / outbox.backlog as f64;
        table.row(vec![
            name(outbox, memory.holding),
            each(before),
            each(after),
            format!("{} B", count(bytes)),
        ]);
    }
    table
}

/// A nested call beside a client's.
pub(super) fn nested(nested: &Nested) -> Table {
    let header = [
        &format!("one node, {}", nested::SHAPE),
        "commands a second",
        "CPU µs: node",
        "apply",
        "each nested call: node",
        "apply",
        "over a client's: node",
        "apply",
    ];
    let mut table = Table::new(1, header);
    let measures = [cpu_us, |sample: &Sample| sample.apply_cpu_us];
    let mut row = |name: String, rounds: &Rounds, costs: Option<[(f64, f64); 2]>| {
        let mut cells = vec![name, count(rounds.median(|it| it.per_second))];
        cells.extend(measures.map(|get| format!("{:.2}", rounds.median(get))));
        if let Some(costs) = costs {
            cells.extend(costs.map(|(added, _)| format!("{added:.2}")));
            cells.extend(costs.map(|(_, ratio)| exact_times(ratio)));
        }
        cells.resize(header.len(), String::new());
        table.row(cells);
    };
    row("a client calls ticket".to_owned(), &nested.direct, None);
    for command in &nested.commands {
        let (calls, rounds) = command;
        let costs = (*calls > 0).then(|| measures.map(|get| nested.cost(command, get)));
        row(format!("a plugin calls it {calls}×"), rounds, costs);
    }
    table
}

fn name(outbox: &Outbox, holding: Holding) -> String {
    let many = count(outbox.backlog as f64);
    match holding {
        Holding::Nothing => "empty".to_owned(),
        Holding::Backlog => format!("backlog of {many}"),
        Holding::Rows => format!("{many} rows"),
    }
}
