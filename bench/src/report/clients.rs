//! The table of the scenario `clients`.

use super::format::exact_times;
use super::table::Table;
use crate::case::{Contender, Language};
use crate::sample::{Series, find};
use crate::shape::Shape;
use crate::system::Work;

/// Empty if the scenario did not run.
pub(super) fn table(loads: &[Series]) -> Table {
    let of = |contender| find(loads, Work::Set, Shape::MANY, contender);
    let header = ["set 64×1, three nodes"].into_iter().chain(super::FIGURES);
    let mut table = Table::new(1, header.chain(["over etcd"]));
    let etcd = of(Contender::Etcd);
    let row = |name: String, series: &Series| {
        let ratio = etcd.map_or_else(String::new, |etcd| exact_times(series.ratio(etcd)));
        [&[name][..], &super::figures(series), &[ratio]].concat()
    };
    for contender in Language::ALL.map(Contender::Client) {
        if let Some(series) = of(contender) {
            table.row(row(contender.name(), series));
        }
    }
    if let Some(etcd) = etcd.filter(|_| !table.is_empty()) {
        table.row(row("etcd, Go client".to_owned(), etcd));
    }
    table
}
