//! Sample rows for the report of a dry run.

use hostd_protocol::migration::{MigrationReport, Sample, SampleRow};
use serde_json::Value;

use super::account::{Filled, Row};
use super::{Pair, Transition};
use crate::decode::plain_text;
use crate::paths::{self, Found};
use crate::{Dates, Schema};

/// Samples of one table with a loss, and as many without.
const PER_TABLE: usize = 2;
const SAMPLES_MAX: usize = 100;
const VALUE_CHARS_MAX: usize = 200;

impl Transition<'_> {
    /// Adds a row that the migration changes to the report, unless that has enough like it. The pairs are those of
    /// [`Transition::count`].
    pub fn sample(
        self,
        report: &mut MigrationReport,
        [old, new]: [&[Pair<'_>]; 2],
        loses: bool,
        dates: Dates,
    ) {
        let Some((table, _)) = old.first().and_then(|(key, _)| self.old.table_of(key)) else {
            return;
        };
        let alike = report
            .samples
            .iter()
            .filter(|one| one.loses == loses && one.before[0].table == table.name);
        // No type says what is secret in a plain key.
        if old == new
            || table.name == crate::steps::PLAIN_KEYS
            || alike.count() >= PER_TABLE
            || report.samples.len() >= SAMPLES_MAX
            || self.is_absorbed(&table.name)
        {
            return;
        }
        let (old, new) = (Filled::all(self.old, old), Filled::all(self.new, new));
        let old: Vec<_> = old
            .iter()
            .filter_map(|pair| Row::of(self.old, pair))
            .collect();
        let new: Vec<_> = new
            .iter()
            .filter_map(|pair| Row::of(self.new, pair))
            .collect();
        let values = old.iter().chain(&new).flat_map(|row| &row.values);
        let secrets: Vec<_> = values.filter(|value| value.is_secret).collect();
        report.samples.push(Sample {
            before: old
                .iter()
                .map(|row| shown(self.old, row, &secrets, dates))
                .collect(),
            after: new
                .iter()
                .map(|row| shown(self.new, row, &secrets, dates))
                .collect(),
            loses,
        });
    }
}

/// Very few bytes occur in other values by chance.
fn contains(value: &[u8], secret: &[u8]) -> bool {
    value == secret || (secret.len() >= 4 && value.windows(secret.len()).any(|part| part == secret))
}

/// A row without the fields that have the name or the value of a secret of either version.
fn shown(schema: &Schema, row: &Row<'_>, secrets: &[&Found<'_>], dates: Dates) -> SampleRow {
    let reveals = |value: &&Found<'_>| {
        let is_it = |secret: &&Found<'_>| {
            secret.path == value.path || (!secret.is_zero && contains(value.bytes, secret.bytes))
        };
        !value.is_secret && secrets.iter().any(is_it)
    };
    let hidden: Vec<_> = row.values.iter().filter(reveals).collect();
    let mut json = schema
        .value_json(&row.table.row, row.bytes, dates)
        .unwrap_or_default();
    if let Value::Object(fields) = &mut json {
        fields.retain(|name, _| {
            hidden
                .iter()
                .all(|value| paths::within(&value.path, name).is_none())
        });
        for value in fields.values_mut() {
            let text = plain_text(value.clone());
            if let Some((end, _)) = text.char_indices().nth(VALUE_CHARS_MAX) {
                *value = format!("{}…", &text[..end]).into();
            }
        }
    }
    SampleRow {
        table: row.table.name.clone(),
        json: json.to_string(),
    }
}
