//! What a runtime such as Go's sees while it starts, and what its author is told if it stops.

use wit_component::{ComponentEncoder, StringEncoding, embed_component_metadata};

use super::*;
use crate::sandbox::Engine;
use crate::sandbox::compiler::Attempt;
use crate::sandbox::errors::sorted;
use crate::sandbox::probe::Probe;

/// Runs `body` while an instance is made, and returns the message of its failure. It can call `$now`, `$complain` and `$exit`.
fn start(is_typed: bool, body: &str) -> Option<String> {
    let typed = r#"(import "hostd:plugin/typed@0.1.0" "require" (func))"#;
    let typed = if is_typed { typed } else { "" };
    let module = format!(
        r#"(module {typed}
            (import "wasi:clocks/monotonic-clock@0.2.0" "now" (func $now (result i64)))
            (import "wasi:cli/exit@0.2.0" "exit" (func $exit (param i32)))
            (import "wasi:cli/stderr@0.2.0" "get-stderr" (func $stderr (result i32)))
            (import "wasi:io/streams@0.2.0" "[method]output-stream.blocking-write-and-flush"
                (func $write (param i32 i32 i32 i32)))
            (memory (export "memory") 1)
            (table 0 funcref)
            (data (i32.const 16) "first\nlast")
            (func $complain (call $write (call $stderr) (i32.const 16) (i32.const 10) (i32.const 0)))
            (func (export "_initialize") {body}))"#
    );
    let (mut resolve, _) = hostd_plugin_build::wit::parsed("full-plugin");
    let wasi = include_str!("../../../../../../guest-sdk/build/src/go/wasi.wit");
    resolve.push_str("wasi.wit", wasi).unwrap();
    let world = "package test:start; world start {
        import hostd:plugin/typed@0.1.0; import wasi:clocks/monotonic-clock@0.2.0;
        import wasi:cli/exit@0.2.0; import wasi:cli/stderr@0.2.0;
    }";
    let package = resolve.push_str("start.wit", world).unwrap();
    let world = resolve.select_world(&[package], None).unwrap();
    let mut module = wat::parse_str(module).unwrap();
    embed_component_metadata(&mut module, &resolve, world, StringEncoding::UTF8, false).unwrap();
    let component = ComponentEncoder::default()
        .module(&module)
        .unwrap()
        .encode()
        .unwrap();

    let engine = Engine::new(&crate::sandbox::Extensions::NONE).unwrap();
    let code = engine.unlinked(&component, Attempt::Committed).unwrap();
    let code = code.link(&linker(&engine.linker, &code.component).unwrap());
    let started = sorted(Probe::new(&engine, &code.unwrap())).unwrap();
    started.err().map(|rejection| rejection.message)
}

#[test]
fn the_monotonic_clock_begins_at_1_only_for_a_typed_plugin() {
    let expect = |time| format!("(if (i64.ne (call $now) (i64.const {time})) (then unreachable))");
    assert_eq!(start(true, &expect(1)), None);
    assert_eq!(start(false, &expect(0)), None);
}

#[test]
fn only_a_typed_plugin_has_larger_tables() {
    for (is_typed, elements_max) in [(false, 10_000), (true, 20_000)] {
        let grow = |elements: u32| {
            let grow = format!("(table.grow (ref.null func) (i32.const {elements}))");
            start(is_typed, &format!("(if {grow} (then unreachable))"))
        };
        assert_eq!(grow(elements_max), None);
        assert!(grow(elements_max + 1).unwrap().contains("more memory"));
    }
}

#[test]
fn a_typed_plugin_exits_with_its_last_line_of_standard_error() {
    let exit = "(call $exit (i32.const 1))";
    assert_eq!(start(true, exit).unwrap(), "the plugin exited");
    let complain_and_exit = format!("(call $complain) {exit}");
    assert_eq!(start(true, &complain_and_exit).unwrap(), "last");
    assert!(start(false, exit).unwrap().ends_with("which hostd refuses"));
}

#[test]
fn a_plugin_that_does_not_start_shows_its_standard_error() {
    let message = start(false, "(call $complain) unreachable").unwrap();
    assert!(
        message.starts_with("the plugin wrote \"first | last\" and stopped"),
        "{message}"
    );
}

#[test]
fn only_the_interfaces_of_wasi_0_2_are_provided() {
    for import in ["wasi:io/streams@0.2.0", "wasi:http/types@0.2.12"] {
        assert!(provides(import), "{import}");
    }
    for import in [
        "wasi:io/streams@0.3.0",
        "wasi:io/streams@0.20.0",
        "wasi:io/streams",
        "wasi:nn/tensor@0.2.0",
        "hostd:plugin/state@0.2.0",
        "streams",
    ] {
        assert!(!provides(import), "{import}");
    }
}
