//! Valid sections that no toolchain writes, and that can be appended to a plugin's component. None of their code is called.

use std::convert::Infallible;

use generated_modules::MODULES;
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::Rng as _;
use wasm_encoder::reencode::{Error, Reencode};
use wasm_encoder::{
    AbstractHeapType, Component, ComponentExportKind, ComponentInstanceSection,
    ComponentSection as _, Module, NestedComponentSection, RawSection,
};
use wasmparser::Parser;

/// The id of a component's section that has a core module.
const CORE_MODULE: u8 = 1;

fn module(binary: &[u8]) -> Vec<u8> {
    let (mut section, id) = (Vec::new(), CORE_MODULE);
    RawSection { id, data: binary }.append_to_component(&mut section);
    section
}

fn text(items: &str) -> Vec<u8> {
    module(&wat::parse_str(format!("(module {items})")).unwrap())
}

/// Each component instantiates the one inside it twice. It fits a plugin that has no nested component of its own.
fn nested(depth: usize) -> Vec<u8> {
    let (mut twice, mut inner) = (ComponentInstanceSection::new(), Component::new());
    let arguments: [(&str, ComponentExportKind, u32); 0] = [];
    twice.instantiate(0, arguments).instantiate(0, arguments);
    for _ in 1..depth {
        let mut outer = Component::new();
        outer.section(&NestedComponentSection(&inner));
        outer.section(&twice);
        inner = outer;
    }
    let mut sections = Vec::new();
    NestedComponentSection(&inner).append_to_component(&mut sections);
    twice.append_to_component(&mut sections);
    sections
}

/// A list of functions that nothing uses.
pub(super) fn elements(count: usize) -> Vec<u8> {
    text(&format!("(func) (elem func {})", "0 ".repeat(count)))
}

/// A number between the square root of `max`, and `max`.
fn size(random: &mut SplitMix64, max: usize) -> usize {
    let share = f64::from(random.next_u32()) / f64::from(u32::MAX);
    (max as f64).powf(f64::midpoint(share, 1.0)) as usize
}

/// Blocks whose parameter is a subtype of their result, in a random order.
fn typed_blocks(random: &mut SplitMix64) -> String {
    let ty = "(param (ref $t)) (result (ref null $t))";
    let blocks = [
        format!("(local.get 1) if {ty} end"),
        format!("(local.get 1) if {ty} else end"),
        format!("(local.get 1) if {ty} (br_if 0 (local.get 1)) end"),
        format!("block {ty} (br_table 0 0 (local.get 1)) end"),
        format!("block {ty} (br_on_non_null 0) (ref.null $t) end"),
        format!("loop {ty} (br_if 0 (local.get 1)) end"),
    ];
    let chosen = (0..6).map(|_| &*blocks[random.next_u32() as usize % blocks.len()]);
    let body = chosen.collect::<Vec<_>>().join(" ref.as_non_null ");
    format!(
        "(type $t (func)) (func (param (ref $t) i32) (result (ref null $t))
           (local.get 0) {} ref.as_non_null {body})",
        blocks[0]
    )
}

/// Replaces `externref`, which plugins cannot use.
struct OnlyFuncref;

impl Reencode for OnlyFuncref {
    type Error = Infallible;

    fn abstract_heap_type(
        &mut self,
        _: wasmparser::AbstractHeapType,
    ) -> Result<AbstractHeapType, Error> {
        Ok(AbstractHeapType::Func)
    }
}

/// Sections of each shape with random sizes, and random modules. Each has its name.
pub(super) fn generate(random: &mut SplitMix64) -> Vec<(String, Vec<u8>)> {
    type Shape = fn(usize) -> Vec<u8>;
    let shapes: [(&str, usize, Shape); 7] = [
        ("nested components", 16, nested),
        ("elements", 100_000, elements),
        ("br_on_null", 2_000, |count| {
            let branches = "(drop (br_on_null 0 (local.get 0)))".repeat(count);
            text(&format!("(func (param funcref) {branches})"))
        }),
        ("call_indirect", 2_000, |count| {
            let calls = "(call_indirect (local.get 0))".repeat(count);
            text(&format!("(table 1 funcref) (func (param i32) {calls})"))
        }),
        ("wide br_table", 2_000, |count| {
            let (results, values) = ("i32 ".repeat(100), "(local.get 0)".repeat(101));
            let targets = "0 ".repeat(count);
            text(&format!(
                "(func (param i32) (result {results}) {values} br_table {targets})"
            ))
        }),
        ("constant expression", 50_000, |count| {
            let sum = "i32.const 1 i32.add ".repeat(count);
            text(&format!("(global i32 i32.const 0 {sum})"))
        }),
        ("globals", 200_000, |count| {
            text(&"(global i32 (i32.const 0))".repeat(count))
        }),
    ];
    let mut all = vec![("40 nested components".into(), nested(40))];
    for (name, max, shape) in shapes {
        let count = size(random, max);
        all.push((format!("{name}, {count}"), shape(count)));
    }
    for _ in 0..3 {
        let items = typed_blocks(random);
        all.push((items.clone(), text(&items)));
    }
    for _ in 0..6 {
        let number = random.next_u32() as usize % MODULES.len();
        let mut fitted = Module::new();
        let parsed = OnlyFuncref.parse_core_module(&mut fitted, Parser::new(0), MODULES[number]);
        parsed.unwrap();
        all.push((format!("random module {number}"), module(&fitted.finish())));
    }
    all
}
