//! The table of the scenario `budget`.

use super::format::{count, figure};
use super::table::Table;
use crate::scenario::budget::{Budget, Counts};

/// A row for each stage of each load, and one for their sum.
pub(crate) fn table(budgets: &[Budget]) -> Table {
    let mut table = Table::new(
        2,
        [
            "one call",
            "stage",
            "instructions",
            "allocations",
            "wake-ups",
            "system calls",
        ],
    );
    for budget in budgets {
        let each = |total: u64| total as f64 / budget.calls as f64;
        let mut row = |stage: &str, counts: Counts| {
            table.row(vec![
                budget.load.clone(),
                stage.to_owned(),
                count(each(counts.instructions)),
                figure(each(counts.allocations)),
                figure(each(counts.wakeups)),
                figure(each(counts.system_calls)),
            ]);
        };
        let mut sum = Counts::default();
        for (stage, counts) in &budget.stages {
            row(stage, *counts);
            sum += *counts;
        }
        row("all", sum);
    }
    table
}
