//! The tables of the scenario `transfer`.

use super::format::{count, exact_times};
use super::table::Table;
use crate::accounts::{Accounts, Distribution, Operation};
use crate::case::{Case, Cluster, Contender, Language};
use crate::channel::Channel;
use crate::sample::Series;
use crate::scenario::transfer::Transfers;
use crate::shape::Shape;
use crate::system::Work;

/// A system with its number of accounts.
pub(super) type Row = (Contender, u64);

/// A load.
pub(super) type Column = (Distribution, Shape);

/// The results of one operation by system and load, both in the order in which they ran.
pub(super) struct Grid<'a> {
    transfers: &'a Transfers,
    operation: Operation,
    pub(super) rows: Vec<Row>,
    pub(super) columns: Vec<Column>,
}

impl<'a> Grid<'a> {
    pub(super) fn new(transfers: &'a Transfers, operation: Operation) -> Self {
        let cases = || {
            let cases = transfers.loads.iter().map(|series| series.case);
            cases.filter_map(|case| match case.work.bank() {
                Some((its, accounts)) if its == operation => Some((case, accounts)),
                _ => None,
            })
        };
        Self {
            transfers,
            operation,
            rows: distinct(cases().map(|(case, accounts)| (case.contender, accounts.count))),
            columns: distinct(cases().map(|(case, accounts)| (accounts.distribution, case.shape))),
        }
    }

    pub(super) fn get(
        &self,
        (contender, count): Row,
        (distribution, shape): Column,
    ) -> Option<&'a Series> {
        let accounts = Accounts {
            count,
            distribution,
        };
        let work = Work::of_bank(self.operation, accounts);
        self.transfers.find(Case::new(work, shape, contender))
    }

    /// Calls a second.
    pub(super) fn rates(&self) -> Table {
        let accounts = count(self.transfers.accounts as f64);
        let mut table = self.table(&format!("a second, {accounts} accounts"));
        for &row in &self.rows {
            table.row(self.cells(self.name(row), |column| {
                Some(count(self.get(row, column)?.median(|it| it.per_second)))
            }));
        }
        table
    }

    /// hostd beside each system that it is compared with.
    pub(super) fn ratios(&self) -> Table {
        let mut table = self.table("median of the rounds' ratios");
        let pairs = self.rows.iter().flat_map(|own| {
            let others = self
                .rows
                .iter()
                .filter(|other| self.compares(*own, **other));
            others.map(|other| (*own, *other))
        });
        for (own, other) in pairs {
            let name = format!("{} / {}", self.name(own), self.name(other));
            let both = |column| self.get(own, column).zip(self.get(other, column));
            if self.columns.iter().all(|column| both(*column).is_none()) {
                continue;
            }
            table.row(self.cells(name.clone(), |column| {
                both(column).map(|(own, other)| exact_times(own.ratio(other)))
            }));
            if other.0.is_baseline() && self.operation == Operation::Transfer {
                table.row(self.cells(format!("{name}: time to apply"), |column| {
                    let (own, other) = both(column)?;
                    Some(exact_times(own.ratio_of(other, |it| it.apply_cpu_us)))
                }));
            }
        }
        table
    }

    /// Latencies and CPU time.
    pub(super) fn details(&self) -> Table {
        let header = ["load", "system"].into_iter().chain(super::FIGURES);
        let mut table = Table::new(2, header.chain(["apply"]));
        for &column in &self.columns {
            for &row in &self.rows {
                let Some(series) = self.get(row, column) else {
                    continue;
                };
                let mut cells = vec![heading(column), self.name(row)];
                cells.extend(super::figures(series));
                cells.push(match row.0 {
                    Contender::Plugin(..) => format!("{:.2}", series.median(|it| it.apply_cpu_us)),
                    _ => String::new(),
                });
                table.row(cells);
            }
        }
        table
    }

    /// hostd is compared with its baseline, with the systems that are replicated as it is or is not, and with itself on the
    /// usual number of accounts and over RESP. Web servers are compared over the same protocol. A twin of the plugin is compared
    /// only with those, its baseline and the Rust one, and the script only with Redis.
    fn compares(&self, (own, own_count): Row, (other, other_count): Row) -> bool {
        let Contender::Plugin(cluster, channel) = own else {
            return false;
        };
        let usual = self.transfers.accounts;
        if cluster.baseline || other_count != usual {
            return false;
        }
        if own_count != usual {
            return other == own;
        }
        if own.runs_script() {
            return other == Contender::Redis;
        }
        let rust = Cluster::of(cluster.nodes);
        let is_alike = other.is_replicated() == own.is_replicated();
        match other {
            _ if other == own.baseline() => true,
            Contender::Nodejs | Contender::Hyper(_) => is_alike && other.channel() == Some(channel),
            _ if cluster.language != Language::Rust => other == rust.over(channel),
            Contender::Plugin(..) => other != own && other == rust.over(Channel::RESP),
            _ => is_alike,
        }
    }

    pub(super) fn name(&self, (contender, accounts): Row) -> String {
        let name = match contender {
            Contender::Plugin(..) | Contender::Hyper(_) => contender.name(),
            _ => contender.system().to_owned(),
        };
        if accounts == self.transfers.accounts {
            return name;
        }
        format!("{name}, {} accounts", count(accounts as f64))
    }

    fn table(&self, corner: &str) -> Table {
        Table::new(1, self.cells(corner.to_owned(), |it| Some(heading(it))))
    }

    fn cells(&self, name: String, cell: impl Fn(Column) -> Option<String>) -> Vec<String> {
        let cells = self.columns.iter().map(|it| cell(*it).unwrap_or_default());
        [name].into_iter().chain(cells).collect()
    }
}

/// The sums of all balances.
pub(super) fn sums(transfers: &Transfers) -> Table {
    let mut table = Table::new(1, ["system", "expected", "found", "verdict"]);
    for sum in &transfers.sums {
        table.row(vec![
            sum.of.clone(),
            count(sum.expected as f64),
            sum.found
                .clone()
                .map_or_else(|error| error, |found| count(found as f64)),
            if sum.is_right() { "ok" } else { "WRONG" }.to_owned(),
        ]);
    }
    table
}

fn heading((distribution, shape): Column) -> String {
    format!("{} {shape}", distribution.name())
}

/// Each value once, in the order of its first appearance.
pub(super) fn distinct<T: PartialEq>(values: impl Iterator<Item = T>) -> Vec<T> {
    let mut seen = Vec::new();
    for value in values {
        if !seen.contains(&value) {
            seen.push(value);
        }
    }
    seen
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::transfer::tests::results;

    fn ratios(transfers: &Transfers) -> String {
        Grid::new(transfers, Operation::Transfer)
            .ratios()
            .markdown()
    }

    #[test]
    fn hostd_is_compared_with_its_like_its_baseline_and_fewer_accounts() {
        let arguments = "--shape 64x1 --distribution uniform --protocol resp --nodes 1 \
                         --without postgres --baseline old --accounts 100000,1000000";
        let transfers = results(arguments, |case| match (case.contender, case.work) {
            (Contender::Redis, _) => 80.0,
            (contender, _) if contender.is_baseline() => 50.0,
            (_, Work::Transfer(accounts)) if accounts.count > 100_000 => 70.0,
            _ => 100.0,
        });
        let expected = "\
            | median of the rounds' ratios | uniform 64×1 |\n\
            | --- | ---: |\n\
            | hostd, one node, RESP / baseline, one node, RESP | 2.00× |\n\
            | hostd, one node, RESP / baseline, one node, RESP: time to apply |  |\n\
            | hostd, one node, RESP / Redis, one node | 1.25× |\n\
            | hostd, one node, RESP, 1 000 000 accounts / hostd, one node, RESP | 0.70× |\n";
        assert_eq!(ratios(&transfers), expected);
    }

    #[test]
    fn twins_are_compared_with_the_rust_plugin() {
        let arguments = "--shape 64x40 --distribution uniform --protocol resp --nodes 1 \
                         --without postgres --languages";
        let transfers = results(arguments, |case| match case.contender {
            Contender::Plugin(cluster, _) if cluster.language != Language::Rust => 50.0,
            _ => 100.0,
        });
        let expected = "\
            | median of the rounds' ratios | uniform 64×40 |\n\
            | --- | ---: |\n\
            | hostd, one node, RESP / Redis, one node | 1.00× |\n\
            | hostd, one node, Go plugin, RESP / hostd, one node, RESP | 0.50× |\n\
            | hostd, one node, TypeScript plugin, RESP / hostd, one node, RESP | 0.50× |\n";
        assert_eq!(ratios(&transfers), expected);
        let checks = crate::targets::of_transfers(&transfers);
        let verdicts: Vec<bool> = checks.iter().map(|check| check.ok).collect();
        assert_eq!(verdicts, [false, true, false]);
    }

    #[test]
    fn the_script_in_kv_is_compared_with_redis() {
        let arguments = "--shape 64x40 --distribution uniform --protocol resp --nodes 1 \
                         --without postgres --script";
        let transfers = results(arguments, |case| match case.contender {
            Contender::Plugin(Cluster::SCRIPT, _) => 70.0,
            _ => 100.0,
        });
        let ratios = ratios(&transfers);
        assert!(
            ratios.ends_with("| hostd, one node, Lua in kv, RESP / Redis, one node | 0.70× |\n")
        );
        let check = crate::targets::of_script(&transfers).unwrap();
        assert_eq!((check.measured.as_str(), check.ok), ("0.70×", false));
    }
}
