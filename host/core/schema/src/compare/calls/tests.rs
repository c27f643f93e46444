use serde_json::{Value, json};

use super::*;
use crate::Upgrade;
use crate::compare::tests::upgrade;

fn plugin(name: &str, commands: &Value, calls: &[&str]) -> Schema {
    let document = json!({"name": name, "declared": true, "commands": commands, "calls": calls});
    serde_json::from_value(document).unwrap()
}

fn caller(name: &str, calls: &[&str]) -> Schema {
    plugin(name, &json!([{"name": "run"}]), calls)
}

fn ticket() -> Schema {
    let commands = json!([{"name": "take", "reply": "u32"}, {"name": "peek"}, {"name": "reset"}]);
    plugin("ticket", &commands, &[])
}

fn lines(report: &Report) -> Vec<String> {
    let checked = (report.findings.iter()).filter(|one| one.severity != Severity::Unchecked);
    let line = |one: &Finding| {
        let callers = one.callers.iter().flat_map(|name| [" @", name]);
        let callers: String = callers.collect();
        format!("{:?}: {} {}{callers}", one.severity, one.place, one.change)
    };
    checked.map(line).collect()
}

/// The whole check, as a node makes it.
fn report(plugins: Plugins<'_>, next: &Schema) -> Report {
    let upgrade = Upgrade {
        running: plugins.get(&next.name),
        ..upgrade(next, next, &[])
    };
    let mut report = upgrade.check();
    plugins.check(next, &mut report);
    report
}

fn found(schemas: &[&Schema], next: &Schema) -> Vec<String> {
    let allows = &|_: &str, _: &str, _: &Command| true;
    lines(&report(Plugins { schemas, allows }, next))
}

#[test]
fn plugins_can_be_installed_in_any_order() {
    let shop = caller("shop", &["ticket.take", "ticket.return"]);
    assert_eq!(
        found(&[], &shop),
        [
            "Warning: call of ticket.take by shop fails, because ticket is not installed",
            "Warning: call of ticket.return by shop fails, because ticket is not installed",
        ]
    );
    let lacking =
        ["Warning: call of ticket.return by shop fails, because ticket has no such command"];
    assert_eq!(found(&[&ticket()], &shop), lacking);
    assert_eq!(found(&[&shop], &ticket()), lacking);
    assert_eq!(found(&[&shop], &caller("other", &[])), [""; 0]);
}

#[test]
fn an_upgrade_breaks_only_by_calls_that_it_adds() {
    let old = caller("shop", &["log.append"]);
    let new = caller("shop", &["log.append", "ticket.take", "ticket.return"]);
    assert_eq!(
        found(&[&old, &ticket()], &new),
        [
            "Breaks: call of ticket.return by shop fails, because ticket has no such command",
            "Warning: call of log.append by shop fails, because log is not installed",
        ]
    );
}

#[test]
fn breaking_changes_name_the_plugins_that_call_the_command() {
    let shop = caller("shop", &["ticket.take", "ticket.peek"]);
    let desk = caller("desk", &["ticket.take"]);
    let mut next = plugin("ticket", &json!([{"name": "take", "reply": "text"}]), &[]);
    assert_eq!(
        found(&[&shop, &ticket(), &desk], &next),
        [
            "Breaks: command take, reply changes from u32 to text @desk @shop",
            "Breaks: command peek is removed @shop",
            "Breaks: command reset is removed",
        ]
    );

    next.declared = false;
    next.commands[0].writes = true;
    assert_eq!(
        found(&[&shop, &ticket()], &next),
        [
            "Breaks: command take writes now, so it needs other access rules @shop",
            "Breaks: command peek is removed @shop",
        ]
    );
}

#[test]
fn a_call_that_no_rule_allows_comes_with_the_rule() {
    let plugins = Plugins {
        schemas: &[&ticket()],
        allows: &|caller, plugin, command| {
            (caller, plugin, &*command.name) == ("shop", "ticket", "peek")
        },
    };
    let report = report(plugins, &caller("shop", &["ticket.take", "ticket.peek"]));
    assert_eq!(report.findings.len(), 1);
    assert_eq!(
        report.findings[0].advice,
        "hostctl policy allow plugin:shop call ticket.take /"
    );
}

#[test]
fn the_shortest_cycle_is_a_warning() {
    let (b, c) = (caller("b", &["c.run"]), caller("c", &["b.run", "a.run"]));
    let a = |calls| caller("a", calls);
    let cycle = |chain| [format!("Warning: calls {chain} form a cycle")];
    assert_eq!(found(&[&b, &c], &a(&["b.run"])), cycle("a -> b -> c -> a"));
    assert_eq!(
        found(&[&b, &c], &a(&["b.run", "c.run"])),
        cycle("a -> c -> a")
    );
    assert_eq!(found(&[], &a(&["a.run"])), cycle("a -> a"));
    assert_eq!(found(&[&b, &c], &caller("d", &["b.run"])), [""; 0]);
}

#[test]
fn a_removal_breaks_the_calls_that_work() {
    let shop = caller("shop", &["ticket.take", "ticket.return"]);
    let schemas = [&shop, &ticket()];
    assert_eq!(
        lines(&Report::of_removal(&schemas, "ticket")),
        ["Breaks: command take is removed @shop"]
    );
    assert_eq!(Report::of_removal(&schemas, "shop"), Report::default());
}

#[test]
fn a_new_variant_in_a_reply_is_not_safe_for_a_plugin_that_calls_it() {
    let version = |variants: Value| {
        let reply = json!({"list": {"enum": variants}});
        let commands = json!([{"name": "take", "reply": reply}, {"name": "peek", "reply": reply}]);
        plugin("ticket", &commands, &[])
    };
    let old = version(json!([{"name": "a"}]));
    let new = version(json!([{"name": "a"}, {"name": "b"}]));
    let found = found(&[&old, &caller("shop", &["ticket.take"])], &new);
    let [take, peek] = found.as_slice() else {
        panic!("{found:?}");
    };
    assert!(take.starts_with("Warning: command take"), "{take}");
    assert!(take.ends_with("has the new variant b @shop"), "{take}");
    assert!(peek.starts_with("Safe: command peek"), "{peek}");
}
