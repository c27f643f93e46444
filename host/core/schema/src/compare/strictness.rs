//! Names the places at which a strict version computes something else than the one before it,
//! which was not strict.

use super::{Report, Severity, Upgrade};
use crate::route::Source;
use crate::{Command, Schema, Style, Type};

/// Whether a rule concerns a command with a route.
type Concerns = fn(&Schema, &Command, &crate::Route) -> bool;

const ROUTE_RULES: [(Concerns, &str, &str); 3] = [
    (
        |schema, command, route| {
            command.body_bytes_max.is_none()
                && schema.body_bytes_max(command).is_some()
                && command
                    .arguments
                    .iter()
                    .any(|it| route.source(it) == Source::Body)
        },
        "now refuse a body of more than 64 KiB",
        "give each that needs more a `body_bytes_max`",
    ),
    (
        |_, _, route| route.method == "GET" && !route.has(Style::IgnoreUnknown),
        "now answer an unknown query parameter with 400",
        "give each that gets such requests the style `ignore-unknown`",
    ),
    (
        |schema, command, _| {
            let has_status = |it: &(&Type, _)| matches!(it.0, Type::Record(all) if all.iter().any(|it| it.name == "status"));
            command.writes
                && !command.commit_on_error
                && schema.reached(&command.reply, false).iter().any(has_status)
        },
        "now fail if they change something and answer with a status of 400 or more",
        "reject such a call, or declare `commit_on_error`",
    ),
];

impl Upgrade<'_> {
    pub(super) fn compare_strictness(&self, report: &mut Report) {
        let next = self.next;
        if !next.is_strict() || self.running.is_none_or(|it| !it.declared || it.is_strict()) {
            return;
        }
        let mut warn = |place: String, change: &str, advice: &str| {
            report.add(Severity::Warning, place, change, advice);
        };
        let has_float = |ty| {
            next.reached(ty, true)
                .iter()
                .any(|it| matches!(it.0, Type::F32 | Type::F64))
        };
        for table in &next.tables {
            for index in &table.indexes {
                let fields = index.fields.iter().filter_map(|it| next.field(table, it));
                for field in fields.filter(|it| next.without_option(&it.ty).1) {
                    warn(
                        format!("table {}, index {}", table.name, index.name),
                        &format!(
                            "now leaves the rows without {} out of each range, and takes an absent bound as no bound",
                            field.name
                        ),
                        "check its queries; `eq` finds such rows",
                    );
                }
            }
            if has_float(&table.row) {
                warn(
                    format!("table {}", table.name),
                    "now refuses NaN",
                    "make such a field optional",
                );
            }
        }
        for command in next.commands.iter().filter(|it| it.route.is_none()) {
            if command
                .arguments
                .iter()
                .any(|it| !it.unchecked && has_float(&it.ty))
            {
                warn(
                    format!("command {}", command.name),
                    "now refuses NaN in its arguments",
                    "",
                );
            }
        }
        for (concerns, change, advice) in ROUTE_RULES {
            let routes = next.routes().filter(|it| concerns(next, it.0, it.1));
            let names: Vec<_> = routes.map(|it| &*it.0.name).collect();
            if !names.is_empty() {
                warn(
                    format!("the routes of {}", names.join(", ")),
                    change,
                    advice,
                );
            }
        }
        if !next.tables.is_empty() {
            warn(
                "loops over tables".into(),
                "no longer meet the rows that their bodies insert",
                "the changelog of 0.8.0 lists the changes that hostd cannot find; try them with --dry-run",
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::compare::tests::upgrade;

    #[test]
    fn the_first_strict_version_names_each_place_that_differs() {
        let version = |strict: bool| -> Schema {
            let fields = json!([{"name": "code", "type": "text"}, {"name": "end", "type": {"option": "date"}}]);
            let indexes = json!([{"name": "by_end", "fields": ["end"]}, {"name": "by_code", "fields": ["code"]}]);
            let route = |name: &str, method: &str| {
                json!({
                    "name": name, "strict": strict, "writes": method == "POST", "route": {"method": method, "path": "/"},
                    "arguments": [{"name": "body", "type": "text"}],
                })
            };
            serde_json::from_value(json!({
                "declared": true,
                "tables": [{"name": "coupons", "key": ["code"], "row": {"record": fields}, "indexes": indexes}],
                "commands": [route("add", "POST"), route("list", "GET")],
            }))
            .unwrap()
        };
        let places = |old, new| -> Vec<_> {
            let report = upgrade(&version(old), &version(new), &[]).check();
            report
                .of(Severity::Warning)
                .map(|it| it.place.clone())
                .collect()
        };
        assert_eq!(
            places(false, true),
            [
                "table coupons, index by_end",
                "the routes of add",
                "the routes of list",
                "loops over tables"
            ]
        );
        assert!(places(true, true).is_empty() && places(false, false).is_empty());
    }
}
