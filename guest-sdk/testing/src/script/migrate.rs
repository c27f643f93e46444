//! The line `migrate STEP TABLE='ROW'...`, which runs a step of a migration on these rows. It changes no data.

use goldenscript::ArgumentConsumer;
use serde_json::Value;

use super::Line;
use crate::Host;

pub(super) fn run(host: &mut Host, arguments: &mut ArgumentConsumer<'_>) -> Line {
    let step = arguments.next_pos();
    let step = step.ok_or(r#"which step? `migrate cents accounts='{"id": 1, "balance": 5}'`"#)?;
    let mut rows = Vec::new();
    while let Some((table, text)) = arguments.next_key() {
        let json = serde_json::from_str(text)
            .map_err(|error| format!("the row of {table} is not JSON: {error}"))?;
        let all = if let Value::Array(all) = json {
            all
        } else {
            vec![json]
        };
        rows.extend(all.into_iter().map(|row| (table.to_owned(), row)));
    }
    Ok(match host.try_step(step, &rows) {
        Ok(rows) if rows.is_empty() => "no rows".into(),
        Ok(rows) => {
            let lines: Vec<_> = rows
                .iter()
                .map(|(table, row)| format!("{table} {row}"))
                .collect();
            lines.join("\n")
        }
        Err(reason) => format!("(error) {reason}"),
    })
}
