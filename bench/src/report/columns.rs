//! A table with a row for each named figure.

use super::format::{figure, times};
use super::table::Table;
use crate::figures::Figures;

/// The columns side by side. With several, the ratio of the last to the first follows.
pub(crate) fn table(columns: &[Figures]) -> Table {
    let compared = columns
        .last()
        .zip(columns.first())
        .filter(|_| columns.len() > 1);
    let mut header = vec![""];
    header.extend(columns.iter().map(|column| column.title.as_str()));
    header.extend(compared.map(|_| "ratio"));
    let mut table = Table::new(1, header);
    let mut seen = Vec::new();
    for (name, _) in columns.iter().rev().flat_map(|column| &column.values) {
        if seen.contains(&name) {
            continue;
        }
        seen.push(name);
        let mut cells = vec![name.clone()];
        let values = columns.iter().map(|column| column.get(name));
        cells.extend(values.map(|value| value.map(figure).unwrap_or_default()));
        cells.extend(compared.map(|(last, first)| {
            // A difference of CPU times that should be 0 can be a rounding error instead.
            let divisor = first.get(name).filter(|it| figure(*it) != figure(0.0));
            let both = last.get(name).zip(divisor);
            both.map_or_else(String::new, |(last, first)| times(last / first))
        }));
        table.row(cells);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_figure_that_one_column_lacks_has_no_ratio() {
        let (mut small, mut large) = (Figures::new("small"), Figures::new("large"));
        small.add("bytes", 1_000.0);
        large.add("bytes", 1_500.0);
        large.add("retries", 2.0);
        let text = table(&[small, large]).markdown();
        assert!(
            text.ends_with("| bytes | 1 000 | 1 500 | 1.50× |\n| retries |  | 2.00 |  |\n"),
            "{text}"
        );
    }

    #[test]
    fn a_divisor_that_is_shown_as_zero_gives_no_ratio() {
        let (mut quiet, mut busy) = (Figures::new("quiet"), Figures::new("busy"));
        quiet.add("CPU", 0.1 + 0.2 - 0.3);
        busy.add("CPU", 2.0);
        let text = table(&[quiet, busy]).markdown();
        assert!(text.ends_with("| CPU | 0.00 | 2.00 |  |\n"), "{text}");
    }
}
