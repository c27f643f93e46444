//! The part of the fuzzer's report that says what it has checked about access to rows.

use std::collections::BTreeSet;

use hostd_machine::Plugin;
use hostd_testing::fuzz::Access;
use serde_json::{Value, json};

use crate::output::{Page, Table, counted};

/// What a plugin declares about access.
pub(super) struct Declared {
    /// The tables with an ownership check, those of them that everybody may see, and the tables without one.
    checked: BTreeSet<String>,
    visible: BTreeSet<String>,
    unchecked: BTreeSet<String>,
    /// Each command that a check excepts, with the table.
    excepted: BTreeSet<(String, String)>,
}

fn listed<T: AsRef<str>>(names: impl IntoIterator<Item = T>) -> String {
    let names: Vec<_> = names.into_iter().map(|it| it.as_ref().to_owned()).collect();
    names.join(", ")
}

impl Declared {
    pub(super) fn of(plugin: &Plugin) -> Self {
        let checks = hostd_machine::ownership_of(plugin);
        let tables = plugin.schema().tables.iter().map(|it| it.name.clone());
        let (checked, unchecked): (BTreeSet<_>, _) =
            tables.partition(|name| checks.iter().any(|it| it.table == *name));
        let is_hidden = |name: &str| {
            checks
                .iter()
                .any(|it| it.table == name && it.action == hostd_schema::OwnershipAction::See)
        };
        let excepted = checks.iter().flat_map(|it| {
            it.except
                .iter()
                .map(|command| (command.clone(), it.table.clone()))
        });
        Self {
            visible: checked
                .iter()
                .filter(|it| !is_hidden(it))
                .cloned()
                .collect(),
            checked,
            unchecked,
            excepted: excepted.collect(),
        }
    }

    pub(super) fn has_checks(&self) -> bool {
        !self.checked.is_empty()
    }

    /// For a campaign without a finding.
    pub(super) fn add_to(&self, page: &mut Page, access: &Access) {
        page.line("");
        if self.checked.is_empty() && self.unchecked.is_empty() {
            return page.line("access to rows was not checked: the plugin has no tables");
        }
        let mut line = |start: &str, names: String| {
            if !names.is_empty() {
                page.wrapped(start, &names);
            }
        };
        line("tables with ownership checks: ", listed(&self.checked));
        line("of these, everybody may see: ", listed(&self.visible));
        line("tables without ownership checks: ", listed(&self.unchecked));
        let excepted = self
            .excepted
            .iter()
            .map(|(command, table)| format!("{command} (for {table})"));
        line("commands that the checks except: ", listed(excepted));
        line(
            "these failed for a second tenant, so they got no values of one: ",
            listed(uncopied(access)),
        );
        for (name, count) in &access.accepted_breaches {
            let times = counted(*count, "time");
            page.line(&format!(
                "`{name}` happened {times}, and a script accepts it; that can hide other causes"
            ));
        }
        if access.end_user_calls == 0 {
            page.line("no end user has called, so access between users was not checked");
        } else if access.crossings == 0 {
            page.line("no call was repeated as another user; that needs a script with `end-user` or `login`, and a run without --from");
        } else {
            let calls = counted(access.crossings, "call");
            page.line(&format!(
                "tried {calls} as another user, as a visitor, or with a value of another tenant"
            ));
        }
        if access.foreign_rows.is_empty() {
            if access.crossings > 0 && !self.unchecked.is_empty() {
                page.line("in the tables without checks, none changed or showed a row that another user had written");
            }
            return;
        }
        page.line("");
        page.line("by these commands, one user changed or saw rows that another user had written:");
        let mut rows = Vec::from_iter(&access.foreign_rows);
        rows.sort_by_key(|it| !it.1.crosses_tenants);
        let rows = rows.into_iter().map(|(command, it)| {
            let who = if it.crosses_tenants {
                "another tenant or a visitor"
            } else {
                "the same tenant"
            };
            vec![
                command.clone(),
                who.into(),
                listed(&it.changed),
                listed(&it.seen),
            ]
        });
        page.table(&Table::new(
            &["COMMAND", "BY", "CHANGED", "SAW"],
            rows.collect(),
        ));
        page.wrapped(
            "",
            "that may be intended. Declare who may see and change the rows of these tables, and the fuzzer finds the calls that \
            go too far: docs/reference/plugins/ownership.md",
        );
    }

    pub(super) fn to_json(&self, access: &Access) -> Value {
        let excepted = self
            .excepted
            .iter()
            .map(|(command, table)| json!({"command": command, "table": table}));
        let foreign = access.foreign_rows.iter();
        let foreign = foreign.map(|(command, it)| {
            json!({"command": command, "changed": it.changed, "saw": it.seen, "crosses_tenants": it.crosses_tenants})
        });
        json!({
            "checked_tables": self.checked,
            "visible_tables": self.visible,
            "unchecked_tables": self.unchecked,
            "excepted": excepted.collect::<Vec<_>>(),
            "end_user_calls": access.end_user_calls,
            "crossings": access.crossings,
            "failed_for_second_tenant": uncopied(access).collect::<Vec<_>>(),
            "accepted_breaches": access.accepted_breaches,
            "foreign_rows": foreign.collect::<Vec<_>>(),
        })
    }
}

fn uncopied(access: &Access) -> impl Iterator<Item = &String> {
    access.copied.iter().filter(|it| !it.1).map(|it| it.0)
}
