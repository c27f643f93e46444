//! Inspecting a component finds everything that is wrong with it. It finds nothing if and only if a node accepts the
//! component.

use crate::common::{component, engine, hostile, hostile_named};
use hostd_machine::{DescriptionProblem, Plugin, PluginError};

#[test]
fn a_plugin_has_no_problems() {
    let found = hostd_machine::inspect(&engine(), &hostile()).unwrap();
    assert_eq!(found.problems, []);
    assert_eq!(found.description.unwrap().name, "hostile");
}

#[test]
fn a_plugin_that_uses_std_time_gets_a_warning() {
    let [warning] = Plugin::warnings(&hostile())[..] else {
        panic!("one warning")
    };
    assert!(warning.contains("use ctx.now()"), "{warning}");
    assert!(Plugin::warnings(&component("plugins/ticket")).is_empty());
}

#[test]
fn an_invalid_description_is_reported_and_shown() {
    let found = hostd_machine::inspect(&engine(), &hostile_named("Hostile")).unwrap();
    let [PluginError::Description(what)] = found.problems.as_slice() else {
        panic!("{:?}", found.problems);
    };
    assert_eq!(*what, DescriptionProblem::Name("Hostile".into()));
    assert_eq!(found.description.unwrap().name, "Hostile");
}

#[test]
fn every_export_that_is_missing_is_named() {
    let found = hostd_machine::inspect(&engine(), b"\0asm\x0d\0\x01\0").unwrap();
    let missing = [
        "describe",
        "apply",
        "query",
        "wake",
        "migrate",
        "migrate-key",
    ]
    .map(PluginError::MissingExport);
    assert_eq!(found.problems, missing);
    assert!(found.description.is_none());
}

#[test]
fn inspection_accepts_what_a_node_accepts() {
    let whole = hostile();
    let step = whole.len() / 50;
    for length in (0..whole.len()).step_by(step) {
        let cut = &whole[..length];
        let found = hostd_machine::inspect(&engine(), cut).unwrap();
        assert_eq!(
            found.problems.is_empty(),
            engine().compile(cut).is_ok(),
            "{length} bytes"
        );
    }
}
