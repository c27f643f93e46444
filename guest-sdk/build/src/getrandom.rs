//! Gives the crate `getrandom`, and so `rand` and `uuid`, the command's cryptographic bytes.
//!
//! Its custom backend calls a function that the program must define. If the plugin does not, the linker leaves an
//! import, which an adapter module serves. A definition in the SDK would be exported from every plugin, and would
//! collide with the plugin's own.

use anyhow::Result;
use wit_component::{ComponentEncoder, StringEncoding, embed_component_metadata};
use wit_parser::Resolve;

/// The module from which the linker imports undefined functions.
const MODULE: &str = "env";

/// The function of getrandom 0.2, and that of 0.3 and 0.4. Both fill `(address, length)`, and return 0 for success.
const FUNCTIONS: [&str; 2] = ["__getrandom_custom", "__getrandom_v03_custom"];

/// What the adapter imports.
const WIT: &str = "package wasi:random@0.2.0;
    interface random { get-random-u64: func() -> u64; }
    world adapter { import random; }";

/// The code of both functions. Locals: 0 address, 1 length, 2 bytes filled, 3 random bits.
#[rustfmt::skip]
const FILL: &[u8] = &[
    2, 1, 0x7f, 1, 0x7e,                        // (local i32 i64)
    0x02, 0x40, 0x03, 0x40,                     // block, loop
    0x20, 2, 0x20, 1, 0x46, 0x0d, 1,            //   leave if filled == length
    0x20, 2, 0x41, 7, 0x71, 0x45, 0x04, 0x40,   //   if filled & 7 == 0
    0x10, 0, 0x21, 3, 0x0b,                     //     bits = get-random-u64()
    0x20, 0, 0x20, 2, 0x6a,                     //   address + filled
    0x20, 3, 0x3c, 0, 0,                        //   i64.store8 bits
    0x20, 3, 0x42, 8, 0x88, 0x21, 3,            //   bits >>= 8
    0x20, 2, 0x41, 1, 0x6a, 0x21, 2,            //   filled += 1
    0x0c, 0, 0x0b, 0x0b,                        //   repeat
    0x41, 0, 0x0b,                              // return 0
];

/// Adds the adapter if the module has one of these imports, given as module and name.
pub(crate) fn adapt<'a>(
    encoder: &'a mut ComponentEncoder,
    imports: &[(&str, &str)],
) -> Result<&'a mut ComponentEncoder> {
    let is_needed = |name: &&str| imports.contains(&(MODULE, *name));
    if !FUNCTIONS.iter().any(is_needed) {
        return Ok(encoder);
    }
    let (mut resolve, mut adapter) = (Resolve::default(), adapter());
    let package = resolve.push_str("random.wit", WIT)?;
    let world = resolve.select_world(&[package], None)?;
    embed_component_metadata(&mut adapter, &resolve, world, StringEncoding::UTF8, false)?;
    encoder.adapter(MODULE, &adapter)
}

/// The adapter, in WebAssembly's binary format (<https://webassembly.github.io/spec/core/binary/modules.html>).
fn adapter() -> Vec<u8> {
    let name = |name: &str| sized(name.as_bytes());
    let import = |module, field, kind: &[u8]| [&name(module), &name(field), kind].concat();
    // 0: () -> i64, and 1: (i32, i32) -> i32
    let types = [vec![0x60, 0, 1, 0x7e], vec![0x60, 2, 0x7f, 0x7f, 1, 0x7f]];
    let imports = [
        import("wasi:random/random@0.2.0", "get-random-u64", &[0, 0]),
        import("env", "memory", &[2, 0, 0]),
    ];
    let exports = FUNCTIONS.map(|function| [name(function), vec![0, 1]].concat());
    [
        b"\0asm\x01\0\0\0".to_vec(),
        section(1, &types),
        section(2, &imports),
        section(3, &[vec![1]]),
        section(7, &exports),
        section(10, &[sized(FILL)]),
    ]
    .concat()
}

fn section(id: u8, items: &[Vec<u8>]) -> Vec<u8> {
    let content = [vec![items.len() as u8], items.concat()].concat();
    [vec![id], sized(&content)].concat()
}

fn sized(bytes: &[u8]) -> Vec<u8> {
    assert!(bytes.len() < 0x80, "the length fits one byte of LEB128");
    [&[bytes.len() as u8], bytes].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_adapter_is_a_valid_module() {
        wasmparser::validate(&adapter()).unwrap();
    }
}
