//! Tables of the mixed load, which runs once and not in rounds.

use super::format::{count, micros};
use super::table::Table;
use crate::scenario::mixed::{Mixed, Spread, Stretch};

/// The time with checkpoints beside the time without.
pub(crate) fn mixed(mixed: &Mixed) -> Table {
    let mut table = stretches("intervals");
    for (name, stretch) in [
        ("without a checkpoint", &mixed.quiet),
        ("with one", &mixed.with_checkpoints),
    ] {
        if let Some(stretch) = stretch {
            let name = format!("{name}, {:.0} s", stretch.seconds);
            table.row(cells(name, stretch));
        }
    }
    table
}

/// Interval by interval.
pub(crate) fn intervals(mixed: &Mixed) -> Table {
    let mut table = stretches("until");
    let mut until = 0.0;
    for stretch in &mixed.intervals {
        until += stretch.seconds;
        table.row(cells(format!("{until:.0} s"), stretch));
    }
    table
}

fn stretches(name: &str) -> Table {
    let header = [
        name,
        "checkpoints",
        "SET a second",
        "p50, p99, p99.9, worst",
        "GET a second",
        "p50, p99, p99.9, worst",
        "SET until watched, a second",
        "p50, p99, p99.9, worst",
    ];
    Table::new(1, header)
}

fn cells(name: String, stretch: &Stretch) -> Vec<String> {
    let mut cells = vec![name, stretch.checkpoints.to_string()];
    for spread in [&stretch.writes, &stretch.reads, &stretch.watches] {
        let Spread {
            per_second,
            p50_us,
            p99_us,
            p999_us,
            worst_us,
        } = *spread;
        cells.push(count(per_second));
        cells.push([p50_us, p99_us, p999_us, worst_us].map(micros).join(", "));
    }
    cells
}
