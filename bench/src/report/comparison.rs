//! The tables of systems that have taken turns.

use super::format::{count, figure, micros, times};
use super::table::Table;
use crate::comparison::{Comparison, Series};
use crate::median::{median, range};
use crate::sample::{Rounds, Sample};

/// A row for each load on each system.
pub(crate) fn figures(comparison: &Comparison) -> Table {
    let header = [
        "load",
        "system",
        "a second",
        "least to most",
        "median",
        "p99",
        "CPU µs: all servers",
        "client",
    ];
    let mut table = Table::new(2, header);
    for Series {
        load,
        system,
        rounds,
    } in &comparison.series
    {
        let (least, most) = range(rounds.0.iter().map(|it| it.per_second));
        table.row(vec![
            load.clone(),
            system.clone(),
            count(rounds.median(|it| it.per_second)),
            format!("{}–{}", count(least), count(most)),
            micros(rounds.median(|it| it.p50_us)),
            micros(rounds.median(|it| it.p99_us)),
            figure(rounds.median(|it| it.servers_cpu_us)),
            figure(rounds.median(|it| it.client_cpu_us)),
        ]);
    }
    table
}

/// A row for each pair of compared systems.
pub(crate) fn ratios(comparison: &Comparison) -> Table {
    let mut table = Table::new(
        2,
        [
            "load",
            "systems",
            "throughput",
            "range of the rounds",
            "p99",
        ],
    );
    for (own, other) in &comparison.pairs {
        let (own, other) = (&comparison.series[*own], &comparison.series[*other]);
        let mut cells = vec![
            own.load.clone(),
            format!("{} / {}", own.system, other.system),
        ];
        cells.extend(ratio(&own.rounds, &other.rounds, |it| it.per_second));
        cells.push(times(median(
            own.rounds.ratios(&other.rounds, |it| it.p99_us),
        )));
        table.row(cells);
    }
    table
}

/// The CPU time of a request under each load, divided by that under the first. Empty if there is only one load.
pub(crate) fn costs(comparison: &Comparison) -> Table {
    let mut table = Table::new(
        2,
        [
            "loads",
            "system",
            "CPU time of a request",
            "range of the rounds",
        ],
    );
    for own in &comparison.series {
        let first = comparison.series.iter().find(|it| it.system == own.system);
        if let Some(first) = first.filter(|first| first.load != own.load) {
            let mut cells = vec![format!("{} / {}", own.load, first.load), own.system.clone()];
            cells.extend(ratio(&own.rounds, &first.rounds, |it| it.servers_cpu_us));
            table.row(cells);
        }
    }
    table
}

/// The median of the rounds' ratios, and their range.
fn ratio(own: &Rounds, other: &Rounds, get: fn(&Sample) -> f64) -> [String; 2] {
    let ratios = own.ratios(other, get);
    let (least, most) = range(ratios.clone());
    [times(median(ratios)), format!("{least:.2}–{most:.2}")]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(load: &str, system: &str, rates: [f64; 3]) -> Series {
        let rounds = rates.map(|per_second| Sample {
            per_second,
            p99_us: 1e6 / per_second,
            servers_cpu_us: 1e6 / per_second,
            ..Sample::default()
        });
        Series {
            load: load.to_owned(),
            system: system.to_owned(),
            rounds: Rounds(rounds.into()),
        }
    }

    #[test]
    fn ratios_compare_rounds_that_ran_side_by_side() {
        // The ratio of the medians would be 4.
        let comparison = Comparison {
            series: vec![
                series("1×1", "a", [80.0, 50.0, 120.0]),
                series("1×1", "b", [20.0, 10.0, 20.0]),
                series("64×1", "a", [40.0, 25.0, 30.0]),
            ],
            pairs: vec![(0, 1)],
        };
        let (ratios, costs) = (
            ratios(&comparison).markdown(),
            costs(&comparison).markdown(),
        );
        assert!(
            ratios.ends_with(": |\n| 1×1 | a / b | 5.00× | 4.00–6.00 | 0.20× |\n"),
            "{ratios}"
        );
        assert!(
            costs.ends_with(": |\n| 64×1 / 1×1 | a | 2.00× | 2.00–4.00 |\n"),
            "{costs}"
        );
    }
}
