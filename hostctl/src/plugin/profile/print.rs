//! Prints a profile as a table or as JSON.

use std::io;
use std::time::Duration;

use serde_json::json;

use super::report::{Report, Row};
use crate::args::Format;
use crate::output::{self, Page, Table};

const HEADER: [&str; 9] = [
    "COMMAND",
    "KIND",
    ">CALLS",
    ">FAILURES",
    ">TIME",
    ">MEAN-TIME",
    ">MEAN-FUEL",
    ">MEAN-READ",
    ">MEAN-WRITTEN",
];

pub(super) fn print(report: &Report, interval: Option<Duration>, format: Format) -> io::Result<()> {
    for warning in &report.warnings {
        output::warn(warning);
    }
    if format == Format::Json {
        return output::json(&json!({
            "interval_ns": interval.map(|interval| interval.as_nanos() as u64),
            "warnings": report.warnings,
            "commands": report.rows,
        }));
    }
    if report.rows.is_empty() {
        output::note(match interval {
            _ if !report.warnings.is_empty() => "no call was counted",
            Some(_) => "no command has run in this time",
            None => "no command has run since the nodes started",
        });
        return Ok(());
    }
    let mut page = Page::default();
    page.whole_table(&Table::new(
        &HEADER,
        report.rows.iter().map(cells).collect(),
    ));
    page.print()
}

fn cells(row: &Row) -> Vec<String> {
    vec![
        format!("{}.{}", row.plugin, row.command),
        row.kind.to_owned(),
        row.calls.to_string(),
        row.failures.to_string(),
        time(row.time_ns),
        time(row.mean(row.time_ns) as u64),
        format!("{:.0}", row.mean(row.fuel)),
        format!("{:.1}", row.mean(row.rows_read)),
        format!("{:.1}", row.mean(row.rows_written)),
    ]
}

fn time(ns: u64) -> String {
    format!("{:.1?}", Duration::from_nanos(ns))
}
