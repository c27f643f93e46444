//! Shows the report of a migration: rows and values before and after, and sample rows.

use hostd_client::Client;
use hostd_protocol::migration::{Counts, MigrationReport, SampleRow};
use serde_json::{Value, json};

use crate::output::{Page, Table};

/// The report of a plugin's last migration. It is never the reason for a command to fail.
pub(crate) async fn fetch(client: &Client, plugin: &str) -> Option<MigrationReport> {
    client.migration_report(plugin).await.ok()?
}

/// Ends with an empty line.
pub(crate) fn page(report: &MigrationReport) -> Page {
    let mut rows = Vec::new();
    for (name, table) in &report.tables {
        let mut notes = Vec::new();
        if table.into.iter().any(|target| target != name) {
            let targets: Vec<_> = table.into.iter().map(String::as_str).collect();
            notes.push(format!("to {}", targets.join(", ")));
        }
        if table.erased > 0 {
            notes.push(format!("{} erased of an earlier removal", table.erased));
        }
        rows.push(row(name.clone(), &table.rows, "with another key", notes));
        if table.rows.before + table.rows.after > table.rows.lost {
            let fields = table.fields.iter();
            rows.extend(
                fields.map(|(path, field)| {
                    row(format!("{name}.{path}"), field, "changed", Vec::new())
                }),
            );
        }
    }
    if report.other_keys != Counts::default() {
        rows.push(row(
            "other keys".into(),
            &report.other_keys,
            "changed",
            Vec::new(),
        ));
    }
    let mut page = Page::default();
    page.line(&format!(
        "rows and values in the migration from {} to {}:",
        report.from, report.to
    ));
    page.whole_table(&Table::new(&["DATA", ">BEFORE", ">AFTER", "NOTES"], rows));
    if let Some(correction) = report.time_correction_ns {
        page.line(&format!(
            "times become timestamps with the clock's correction of {correction:+} ns"
        ));
    }
    page.line("");
    for sample in &report.samples {
        page.line(if sample.loses {
            "sample with a loss:"
        } else {
            "sample:"
        });
        for (sign, rows) in [('-', &sample.before), ('+', &sample.after)] {
            for SampleRow { table, json } in rows {
                page.line(&format!("  {sign} {table} {json}"));
            }
        }
        if sample.after.is_empty() {
            page.line("  + no row");
        }
        page.line("");
    }
    page
}

fn row(name: String, counts: &Counts, changed: &str, mut notes: Vec<String>) -> Vec<String> {
    let moved = counts.before - counts.lost - counts.removed - counts.changed;
    if notes.is_empty() && counts.after == 0 && moved > 0 {
        notes.push(format!("{moved} moved"));
    }
    let lost = if counts.declared {
        "dropped as declared"
    } else {
        "LOST"
    };
    // If no other value is left, the zeros are among the lost ones.
    let zeroed = if counts.nonzero > 0 { counts.zeroed } else { 0 };
    let all = [
        (counts.lost, lost),
        (counts.removed, "removed"),
        (counts.changed, changed),
        (zeroed, "became zero or empty"),
    ];
    notes.extend(
        all.iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, what)| format!("{count} {what}")),
    );
    vec![
        name,
        counts.before.to_string(),
        counts.after.to_string(),
        notes.join("; "),
    ]
}

pub(crate) fn to_json(report: &MigrationReport) -> Value {
    let counts = |counts: &Counts| {
        json!({
            "before": counts.before, "after": counts.after, "changed": counts.changed,
            "removed": counts.removed, "lost": counts.lost, "declared": counts.declared,
        })
    };
    let tables = report.tables.iter().map(|(name, table)| {
        let fields: Value = table.fields.iter().map(|(path, field)| (path, counts(field))).collect();
        (name, json!({"rows": counts(&table.rows), "fields": fields, "into": table.into, "erased": table.erased}))
    });
    let rows = |rows: &[SampleRow]| -> Value {
        let parsed = |row: &SampleRow| serde_json::from_str::<Value>(&row.json).unwrap_or_default();
        rows.iter()
            .map(|row| json!({"table": row.table, "row": parsed(row)}))
            .collect()
    };
    let samples = report.samples.iter();
    let samples = samples.map(
        |one| json!({"before": rows(&one.before), "after": rows(&one.after), "loses": one.loses}),
    );
    json!({
        "from": report.from,
        "to": report.to,
        "tables": tables.collect::<Value>(),
        "other_keys": counts(&report.other_keys),
        "time_correction_ns": report.time_correction_ns,
        "samples": samples.collect::<Value>(),
    })
}
