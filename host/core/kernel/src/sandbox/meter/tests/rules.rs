//! Each rule with its exact numbers, which cluster versions fix.

use super::{AMPLE, Runnable, component, least_fuel, metered, module, run};
use crate::sandbox::Engine;
use crate::sandbox::meter::counters::FRAMES_MAX;

const ITEMS: &str = r#"(type $void (func)) (memory 1 2) (table 300 400 funcref) (data $bytes "bytes")
    (elem (i32.const 0) func $empty) (elem $functions func $empty $empty $empty)
    (func $empty) (func $zero (result i64) (i64.const 0))"#;

/// Code whose local 0 is 3, its fuel, and the fuel up to its last check. Both include 1 for entering the function, and the
/// first also 1 for a constant behind the code.
#[rustfmt::skip]
const CALLS: &[(&str, u64, u64)] = &[
    ("", 2, 1),
    ("nop (block) (drop (i32.add (local.get 0) (i32.const 1)))", 5, 1),
    ("(return (i64.const 1)) (drop (i32.const 1))", 2, 1),
    ("(drop (i32.const 1)) unreachable", 2, 1),
    ("(if (local.get 0) (then (drop (i32.const 1))) (else (drop (i32.eqz (i32.const 1)))))", 5, 1),
    ("(if (i32.eqz (local.get 0)) (then (drop (i32.const 1))))", 5, 1),
    ("(block (br 0) (drop (i32.const 1)))", 3, 1),
    ("(block (br_if 0 (local.get 0)) (drop (i32.const 1)))", 4, 1),
    ("(block (block (br_table 0 1 (local.get 0))) (drop (i32.const 1)))", 4, 1),
    ("(block (br_on_null 0 (ref.null func)) drop)", 4, 1),
    ("(drop (block (result funcref) (br_on_non_null 0 (ref.func $empty)) (ref.null func)))", 4, 1),
    ("(drop (block (result funcref) (br_on_cast 0 funcref funcref (ref.null func))))", 4, 1),
    ("(drop (block (result funcref) (br_on_cast_fail 0 funcref (ref func) (ref.null func))))", 4, 1),
    ("(loop (br_if 0 (local.tee 0 (i32.sub (local.get 0) (i32.const 1)))))", 17, 11),
    ("(call $empty)", 4, 3),
    ("(call_indirect (i32.const 0))", 5, 4),
    ("(call_ref $void (ref.func $empty))", 5, 4),
    ("(return_call $zero)", 4, 3),
    ("(memory.fill (i32.const 0) (i32.const 0) (i32.const 128))", 134, 1),
    ("(memory.fill (i32.const 0) (i32.const 0) (i32.const 129))", 135, 134),
    ("(memory.fill (i32.const 0) (i32.const 0) (local.get 0))", 9, 8),
    ("(memory.copy (i32.const 0) (i32.const 0) (local.get 0))", 9, 8),
    ("(memory.init $bytes (i32.const 0) (i32.const 0) (local.get 0))", 9, 8),
    ("(drop (memory.grow (i32.const 200)))", 4, 1),
    ("(drop (memory.grow (local.get 0)))", 4, 3),
    ("(table.fill (i32.const 0) (ref.null func) (local.get 0))", 9, 8),
    ("(table.copy (i32.const 0) (i32.const 0) (local.get 0))", 9, 8),
    ("(table.init $functions (i32.const 0) (i32.const 0) (local.get 0))", 9, 8),
    ("(drop (table.grow (ref.null func) (local.get 0)))", 8, 7),
    // This one fails.
    ("(drop (table.grow (ref.null func) (i32.const 200)))", 205, 204),
];

/// The items of a module, and the fuel of its instantiation without and with a start function, which is empty.
#[rustfmt::skip]
const INSTANTIATIONS: &[(&str, [u64; 2])] = &[
    (r#"(global i32 (i32.const 1)) (memory 1) (data (i32.const 0) "abc") (data "passive")"#, [0, 3]),
    ("(table 2 funcref) (elem (i32.const 1) func 0) (elem declare func 0)", [0, 3]),
    ("(table 5 funcref (ref.func 0))", [0, 3]),
    ("(table 128 funcref (ref.null func))", [1, 132]),
    ("(table 129 funcref (ref.null func)) (elem (i32.const 0) func 0 0)", [131, 136]),
    ("(global i32 (i32.add (i32.const 1) (i32.const 1)))", [1, 6]),
    ("(elem func 0 0)", [1, 3]),
    ("(elem funcref (ref.func 0) (ref.null func))", [1, 5]),
    ("(table 2 funcref) (elem (i32.const 0) funcref (ref.func 0)) (elem (i32.const 0) func 0 0)", [1, 9]),
    (r#"(import "env" "table" (table 2 funcref)) (elem (i32.const 0) func 0 0)"#, [1, 6]),
    (r#"(memory 1) (data (i32.const 0) "abc") (data (i32.add (i32.const 1) (i32.const 1)) "de")"#, [10, 12]),
    (r#"(memory 257) (data (i32.const 0) "a") (data (i32.const 0xfffffe) "b")"#, [0, 3]),
    (r#"(memory 257) (data (i32.const 0) "a") (data (i32.const 0xffffff) "b")"#, [5, 7]),
    (r#"(global funcref (ref.func 0)) (memory 1) (data (i32.const 0) "")"#, [1, 4]),
    (r#"(global funcref (ref.func 0)) (memory 1) (data (i32.const 0) "a")"#, [1, 3]),
];

/// Code with `run`, which follows these items, and has this body.
fn code(engine: &Engine, items: &str, body: &str) -> Runnable {
    let run =
        format!(r#"(func $run (export "run") (param i32) (result i64) {body} (i64.const 0))"#);
    let table = module(r#"(table (export "table") 2 funcref)"#);
    let component = component(&[table, module(&format!("{items} {run}"))]);
    metered(engine, &component)
}

#[test]
fn each_instruction_has_its_price_and_its_check() {
    let (engine, mut wrong) = (
        Engine::new(&crate::sandbox::Extensions::NONE).unwrap(),
        Vec::new(),
    );
    for &(body, fuel, checked) in CALLS {
        let code = code(&engine, ITEMS, body);
        let call = |fuel| run(&code, AMPLE, &[(3, fuel)]);
        let found = (AMPLE - call(AMPLE)[1].fuel_left, least_fuel(0, call) - 1);
        wrong.extend((found != (fuel, checked)).then_some((body, found)));
    }
    assert_eq!(wrong, []);
}

#[test]
fn each_part_of_an_instantiation_has_its_price() {
    let (engine, mut wrong) = (
        Engine::new(&crate::sandbox::Extensions::NONE).unwrap(),
        Vec::new(),
    );
    for &(items, fuel) in INSTANTIATIONS {
        for (start, fuel) in ["", "(func $start) (start $start)"].into_iter().zip(fuel) {
            let code = code(&engine, &format!("{items} {start}"), "");
            let found = AMPLE - run(&code, AMPLE, &[])[0].fuel_left;
            wrong.extend((found != fuel).then_some((items, start, found)));
        }
    }
    assert_eq!(wrong, []);
}

#[test]
fn a_function_takes_a_frame_for_each_256_values() {
    let locals = |count| format!("(local {}) (call $empty)", "i32 ".repeat(count));
    let values = |count| "(drop (i32.const 0))".repeat(count);
    let unless = |exit: &str| {
        format!(
            "(if (i32.eqz (local.get 0)) (then {exit}) (else {}))",
            values(100)
        )
    };
    let (engine, mut wrong) = (
        Engine::new(&crate::sandbox::Extensions::NONE).unwrap(),
        Vec::new(),
    );
    // Each function has 16 values, and 2 for its parameter. A constant, `drop`, `unreachable` and `call $empty` count 1 each.
    let rows = [
        (values(1000), 0),
        (locals(118), 1),
        (locals(119), 2),
        (values(118) + "(call $empty)", 1),
        (values(119) + "(call $empty)", 2),
        (values(117) + "(drop (call $zero))", 2),
        (unless("").repeat(3) + "(call $empty)", 1),
        (
            unless("(return (i64.const 0))").repeat(3) + "(call $empty)",
            3,
        ),
        (unless("(return_call $zero)").repeat(3), 3),
        (
            unless("(drop (i32.load offset=131056 (local.get 0)))").repeat(3) + "(call $empty)",
            1,
        ),
        (
            unless("(drop (i32.load offset=131072 (local.get 0)))").repeat(3) + "(call $empty)",
            3,
        ),
    ];
    for (row, (body, frames)) in rows.into_iter().enumerate() {
        let code = &code(&engine, ITEMS, &(body + " unreachable"));
        let found = FRAMES_MAX - run(code, AMPLE, &[(3, AMPLE)])[1].frames_left;
        wrong.extend((found != frames).then_some((row, found)));
    }
    assert_eq!(wrong, []);
}
