//! Writes test files for `hostctl plugin check`: a valid plugin, and one file for each reason to
//! refuse one.

#[path = "../../../tests/fixtures/unreachable.rs"]
mod unreachable;

use std::path::Path;

use wit_component::{ComponentEncoder, StringEncoding, embed_component_metadata};
use wit_parser::Resolve;

/// A world with the package name of hostd's, and other functions.
const FOREIGN: &str = "
    package hostd:plugin@0.1.0;

    interface state {
        get: func(key: string) -> option<string>;
        compact: func();
    }

    world plugin {
        import state;
        import launch-missiles: func();
        import log-in: func();
        export describe: func() -> string;
        export apply: func(command: string) -> string;
    }
";

/// Writes all files to a directory.
pub(super) fn write(directory: &Path) {
    let ticket = ticket();
    let write = |name: &str, content: &[u8]| {
        std::fs::write(directory.join(name), content).unwrap();
    };
    write("ticket.wasm", &ticket);
    write("empty.wasm", b"");
    write("text.wasm", b"#!/bin/sh\necho not wasm\n");
    write("truncated.wasm", &ticket[..ticket.len() / 2]);
    write("module.wasm", b"\0asm\x01\0\0\0");
    write("component.wasm", b"\0asm\x0d\0\x01\0");
    write("foreign.wasm", &foreign());
    write("names.wasm", &replaced(&ticket, b"ticket", b"Ticket"));
    write("large.wasm", &with_section(&ticket, &vec![0; 33 << 20]));
    // Code that calls the clock of std brings this text along.
    let panic = b"\0time not implemented on this platform";
    write("clock.wasm", &with_section(&ticket, panic));
    std::fs::create_dir(directory.join("directory")).unwrap();
}

fn ticket() -> Vec<u8> {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../plugins/ticket");
    let built = hostd_plugin_build::build(directory, &hostd_plugin_build::Options::default());
    built.unwrap().component
}

fn replaced(bytes: &[u8], old: &[u8], new: &[u8]) -> Vec<u8> {
    assert_eq!(old.len(), new.len());
    let mut bytes = bytes.to_vec();
    for at in 0..bytes.len() - old.len() {
        if bytes[at..].starts_with(old) {
            bytes[at..at + old.len()].copy_from_slice(new);
        }
    }
    bytes
}

/// Adds a custom section. Its content begins with the length of its name.
fn with_section(component: &[u8], content: &[u8]) -> Vec<u8> {
    let mut component = component.to_vec();
    component.push(0);
    let mut length = content.len();
    while length >= 0x80 {
        component.push(length as u8 | 0x80);
        length >>= 7;
    }
    component.push(length as u8);
    component.extend_from_slice(content);
    component
}

/// A component that implements the foreign world with functions that do nothing.
fn foreign() -> Vec<u8> {
    let mut resolve = Resolve::default();
    let package = resolve.push_source("foreign.wit", FOREIGN).unwrap();
    let world = resolve.select_world(&[package], Some("plugin")).unwrap();
    let mut module = core_module();
    embed_component_metadata(&mut module, &resolve, world, StringEncoding::UTF8, false).unwrap();
    let mut encoder = ComponentEncoder::default();
    encoder.module(&module).unwrap().encode().unwrap()
}

/// The core module with the imports and exports of the foreign world.
fn core_module() -> Vec<u8> {
    let state = "hostd:plugin/state@0.1.0";
    unreachable::module(
        &[
            (state, "get", "iii", ""),
            (state, "compact", "", ""),
            ("$root", "launch-missiles", "", ""),
            ("$root", "log-in", "", ""),
        ],
        &[
            ("describe", "", "i"),
            ("apply", "ii", "i"),
            ("cabi_realloc", "iiii", "i"),
        ],
    )
}
