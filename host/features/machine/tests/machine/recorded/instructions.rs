//! A plugin that runs single WebAssembly instructions, also those that compilers rarely emit.

use std::fmt::Write as _;

use wit_component::{ComponentEncoder, StringEncoding, embed_component_metadata};

/// Each runs with every one of [`SIZES`] as `N`.
const SIZED: &[&str] = &[
    "(local.set $reply (memory.grow N))",
    "(memory.fill (i32.const 8192) (i32.const 7) N)",
    "(memory.copy (i32.const 8192) (i32.const 0) N)",
    "(memory.init $bytes (i32.const 8192) (i32.const 0) N)",
    "(local.set $reply (table.grow (ref.null func) N))",
    "(table.fill (i32.const 0) (ref.func $one) N)",
    "(table.copy (i32.const 1) (i32.const 0) N)",
    "(table.init $functions (i32.const 0) (i32.const 0) N)",
    "(local.set $reply (call_indirect (result i32) N))",
    "(local.set $reply (i32.load N))",
    "(local.set $reply (i32.div_u (i32.const 7) N))",
    "(block (block (br_table 0 1 N)) (nop) (drop (memory.size)))",
    "(if N (then (drop (table.size))) (else (unreachable)))",
    "(local.set $reply (i32.trunc_f32_s (f32.convert_i32_u N)))",
    "(local.set $reply (i32x4.extract_lane 1 (f32x4.sqrt (i32x4.splat N))))",
];

/// From nothing, over more than the module's maximum, to more than the cluster's limits and all fuel.
const SIZES: [u32; 6] = [0, 3, 200, 5_000, 500_000, u32::MAX];

/// The bodies of the plugin's cases. The first sets a timer that is due at once.
fn cases() -> Vec<String> {
    let mut cases = vec!["(call $set-timer (i32.const 0) (i32.const 3) (i64.const 0))".to_owned()];
    for code in SIZED {
        for size in SIZES {
            // wasmtime charges for constant and for computed sizes in different places.
            let constant = format!("(i32.const {size})");
            let computed = format!("(i32.add (global.get $zero) {constant})");
            cases.extend([constant, computed].map(|operand| code.replace('N', &operand)));
        }
    }
    cases
}

/// A call for each case. The plugin reads only the number; the code is there for the report of a difference.
pub(super) fn calls() -> impl Iterator<Item = String> {
    let cases = cases().into_iter().enumerate();
    cases.map(|(number, code)| format!("execute {number:04} {code}"))
}

/// The plugin, under this name.
pub(super) fn component(name: &str) -> Vec<u8> {
    let mut dispatch = String::new();
    for (number, code) in cases().iter().enumerate() {
        let digits = u32::from_le_bytes(format!("{number:04}").as_bytes().try_into().unwrap());
        let is_chosen = format!("(i32.eq (local.get $case) (i32.const {digits}))");
        writeln!(dispatch, "(if {is_chosen} (then {code}))").unwrap();
    }
    running(name, &dispatch, "")
}

/// A plugin whose command `execute` runs `body`, with the first four bytes of its argument in `$case`, and replies with `$reply`.
/// `items` are added to its module.
pub(crate) fn running(name: &str, body: &str, items: &str) -> Vec<u8> {
    let mut encoder = ComponentEncoder::default();
    let encoder = encoder.module(&core_module(name, body, items));
    encoder.unwrap().validate(true).encode().unwrap()
}

/// That plugin before it is wrapped in a component.
pub(crate) fn core_module(name: &str, body: &str, items: &str) -> Vec<u8> {
    let mut module = wat::parse_str(module_text(name, body, items)).unwrap();
    let (resolve, world) = hostd_plugin_build::wit::parsed("plugin");
    embed_component_metadata(&mut module, &resolve, world, StringEncoding::UTF8, false).unwrap();
    module
}

/// The text of [`core_module`].
pub(crate) fn module_text(name: &str, body: &str, items: &str) -> String {
    include_str!("instructions.wat")
        .replace("@NAME@", name)
        .replace("@NAME_BYTES@", &format!("\\{:02x}", name.len()))
        .replace("@CASES@", body)
        .replace("@ITEMS@", items)
}
