//! Components that take too long to compile are refused on every node, and no component is compiled twice.

#[path = "../../../../../tests/fixtures/costly.rs"]
mod costly;

use std::sync::Arc;

use crate::common::{component, engine};
use hostd_machine::{CompileError, PluginError};

#[test]
fn slow_components_are_refused_before_they_are_compiled() {
    let mut costly = 0;
    for (name, component) in costly::bombs() {
        match engine().compile(&component) {
            Err(CompileError::Plugin(PluginError::CompileCost(_))) => costly += 1,
            Err(CompileError::Plugin(PluginError::Resources(_))) => {}
            // Its data is out of bounds, which is noticed only when an instance is made.
            Err(CompileError::Plugin(PluginError::MissingExport(_)))
                if name == "data-out-of-bounds" => {}
            Err(other) => panic!("{name}: {other}"),
            Ok(_) => panic!("{name} is a plugin"),
        }
        let found = hostd_machine::inspect(&engine(), &component).unwrap();
        assert!(!found.problems.is_empty(), "{name}");
    }
    assert_eq!(costly, 6);
}

/// An entry can activate a version while this node is still compiling it.
#[test]
fn concurrent_requests_share_one_compilation() {
    let tally = component("tests/fixtures/tally");
    let slow = costly::beside(&tally, &costly::slow());
    let threads = [0, 1, 2].map(|_| {
        let slow = slow.clone();
        std::thread::spawn(move || engine().compile(&slow).unwrap())
    });
    let [first, others @ ..] = threads.map(|thread| thread.join().unwrap());
    for other in others {
        assert!(Arc::ptr_eq(&first, &other));
    }
}
