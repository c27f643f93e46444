//! The table of redis-benchmark's default list.

use super::format::{count, times};
use super::table::Table;
use crate::case::Contender;
use crate::scenario::commands::Rates;

/// A row for each test and shape, and a column for each system. Empty if the scenario `commands` did not run.
pub(crate) fn table(all: &[Rates]) -> Table {
    let rows = || all.chunk_by(|a, b| (a.test, a.shape) == (b.test, b.shape));
    let first = rows().next().unwrap_or_default();
    let mut header = vec!["a second".to_owned()];
    header.extend(
        first
            .iter()
            .map(|rates| rates.contender.system().to_owned()),
    );
    header
        .extend(beside_redis(first).map(|(own, _)| format!("{} / Redis", own.contender.system())));
    let mut table = Table::new(1, header);
    for row in rows() {
        let mut cells = vec![format!("{} {}", row[0].test, row[0].shape)];
        let failed = || "failed".to_owned();
        cells.extend(row.iter().map(|it| it.median().map_or_else(failed, count)));
        cells.extend(
            beside_redis(row).map(|(own, redis)| own.ratio(redis).map_or_else(String::new, times)),
        );
        table.row(cells);
    }
    table
}

/// Each of hostd's results in a row, with that of Redis.
fn beside_redis(row: &[Rates]) -> impl Iterator<Item = (&Rates, &Rates)> {
    let is_redis = |rates: &&Rates| rates.contender == Contender::Redis;
    let redis = row.iter().find(is_redis);
    row.iter()
        .filter(move |rates| !is_redis(rates))
        .filter_map(move |own| Some((own, redis?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shape::Shape;

    #[test]
    fn every_test_has_a_row_and_a_failed_one_has_no_figure() {
        let rates = |test, contender, rate| Rates {
            test,
            shape: Shape::new(50, 1),
            contender,
            per_second: vec![rate],
        };
        let all = [
            rates("LPOP", Contender::Redis, Some(400.0)),
            rates("LPOP", Contender::HostdResp, Some(100.0)),
            rates("MSET", Contender::Redis, Some(200.0)),
            rates("MSET", Contender::HostdResp, None),
        ];
        let expected = "\
            | a second | Redis, one node | hostd, three nodes | hostd, three nodes / Redis |\n\
            | --- | ---: | ---: | ---: |\n\
            | LPOP 50×1 | 400 | 100 | 0.25× |\n\
            | MSET 50×1 | 200 | failed |  |\n";
        assert_eq!(table(&all).markdown(), expected);
        assert!(table(&[]).is_empty());
    }
}
