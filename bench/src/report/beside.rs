//! The table that compares all systems under the same load.

use super::format::{count, cpu, times};
use super::table::Table;
use crate::case::Contender;
use crate::sample::{Series, find};
use crate::shape::Shape;
use crate::system::Work;

/// The loads of the scenario `resp`; empty if it did not run.
pub(crate) fn table(loads: &[Series]) -> Table {
    let mut rows: Vec<(Work, Shape)> = Vec::new();
    for series in loads.iter().filter(|series| is_asked_beside(series)) {
        let row = (series.case.work, series.case.shape);
        if !rows.contains(&row) {
            rows.push(row);
        }
    }
    let mut columns = Vec::new();
    for Series { case, .. } in loads {
        let compared = case.contender.speaks_resp() || case.contender == Contender::Etcd;
        if compared && rows.contains(&(case.work, case.shape)) && !columns.contains(&case.contender)
        {
            columns.push(case.contender);
        }
    }
    let ratios: Vec<(Contender, Contender)> = columns
        .iter()
        .filter_map(|other| Some((own(*other)?, *other)))
        .filter(|(own, _)| columns.contains(own))
        .collect();

    let mut header = vec!["a second".to_owned()];
    header.extend(columns.iter().map(|column| column.system().to_owned()));
    header.extend(
        ratios
            .iter()
            .map(|(own, other)| format!("{} / {}", own.system(), other.system())),
    );
    let mut table = Table::new(1, header);
    let empty = String::new;
    for (work, shape) in &rows {
        let of = |contender| find(loads, *work, *shape, contender);
        let mut cells = vec![format!("{} {shape}", work.name())];
        cells.extend(columns.iter().map(|column| {
            of(*column).map_or_else(empty, |series| {
                count(series.median(|sample| sample.per_second))
            })
        }));
        cells.extend(ratios.iter().map(|(own, other)| {
            let both = of(*own).zip(of(*other));
            both.map_or_else(empty, |(own, other)| times(own.ratio(other)))
        }));
        table.row(cells);
    }
    for (work, shape) in rows.iter().filter(|(work, _)| *work == Work::Set) {
        let mut cells = vec![format!("CPU µs of one {} {shape}", work.name())];
        cells.extend(columns.iter().map(|column| {
            find(loads, *work, *shape, *column)
                .map_or_else(empty, |series| cpu(&series.servers_cpu_us()))
        }));
        cells.resize(1 + columns.len() + ratios.len(), String::new());
        table.row(cells);
    }
    table
}

/// Whether this load belongs to the scenario `resp`. Other scenarios may use it too.
fn is_asked_beside(series: &Series) -> bool {
    let contender = series.case.contender;
    contender.speaks_resp() && contender != Contender::Redis
}

/// The column of hostd that another system is compared with: the one with as many nodes.
fn own(other: Contender) -> Option<Contender> {
    match other {
        Contender::Redis => Some(Contender::HostdRespAlone),
        Contender::Peer(_) | Contender::Etcd => Some(Contender::HostdResp),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::case::Case;
    use crate::sample::tests::series;
    use crate::system::REDIS_CLIENTS;

    #[test]
    fn every_system_has_a_column_and_a_ratio() {
        let peer = Contender::Peer("uhaha=127.0.0.1:1".parse().unwrap());
        let shape = Shape::new(REDIS_CLIENTS, 1);
        let load = |contender, rate| series(Case::new(Work::Get, shape, contender), &[rate]);
        let mut loads = vec![
            load(Contender::Redis, 400.0),
            load(peer, 200.0),
            load(Contender::HostdRespAlone, 100.0),
            load(Contender::HostdResp, 50.0),
        ];
        // A load of another scenario.
        loads.push(series(Case::hostd(Work::Get, Shape::MANY), &[1.0]));
        let expected = "\
            | a second | Redis, one node | uhaha | hostd, one node | hostd, three nodes | \
            hostd, one node / Redis, one node | hostd, three nodes / uhaha |\n\
            | --- | ---: | ---: | ---: | ---: | ---: | ---: |\n\
            | get 50×1 | 400 | 200 | 100 | 50 | 0.25× | 0.25× |\n";
        assert_eq!(table(&loads).markdown(), expected);
        assert!(table(&loads[4..]).is_empty());
    }
}
