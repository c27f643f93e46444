//! Random modules end alike with every compiler.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt::Write as _;

use wasm_encoder::reencode::{Reencode, utils};
use wasm_encoder::{AbstractHeapType, ExportSection, ImportSection, Module};
use wasmparser::types::EntityType;
use wasmparser::{Export, ImportSectionReader, Parser, ValType};
use wasmtime::Trap;

use super::{AMPLE, Runnable, compilers, component, least_fuel, metered, module, run};
use crate::sandbox::meter::Error;
use crate::sandbox::meter::counters::FRAMES_MAX;

/// The argument with which `run` returns a checksum of the memory, the globals and the table.
const STATE: u32 = u32::MAX;

/// Fuel for that, and for most recursions to overflow the stack.
const LARGE: u64 = 1_000_000;

/// Makes a generated module fit into a component. Its imports and exports are named by their numbers.
struct Fitter;

impl Reencode for Fitter {
    type Error = Infallible;

    fn abstract_heap_type(
        &mut self,
        _: wasmparser::AbstractHeapType,
    ) -> Result<AbstractHeapType, Error> {
        Ok(AbstractHeapType::Func)
    }

    fn parse_import_section(
        &mut self,
        out: &mut ImportSection,
        imports: ImportSectionReader<'_>,
    ) -> Result<(), Error> {
        for (number, import) in imports.into_imports().enumerate() {
            out.import("env", &number.to_string(), self.entity_type(import?.ty)?);
        }
        Ok(())
    }

    fn parse_export(&mut self, out: &mut ExportSection, export: Export<'_>) -> Result<(), Error> {
        let name = &out.len().to_string();
        utils::parse_export(self, out, Export { name, ..export })
    }
}

fn constant(ty: ValType, number: usize) -> String {
    match ty {
        ValType::V128 => format!("(v128.const i64x2 {number} -1)"),
        ValType::Ref(_) => "(ref.null func)".into(),
        _ => format!("({ty}.const {number})"),
    }
}

/// Code that adds the value on the stack to the checksum. It has no check of the fuel.
fn checksum(ty: ValType) -> String {
    let bits = match ty {
        ValType::I32 => "i64.extend_i32_u",
        ValType::I64 => "",
        ValType::F32 => "i32.reinterpret_f32 i64.extend_i32_u",
        ValType::F64 => "i64.reinterpret_f64",
        ValType::V128 => {
            "local.tee $v i64x2.extract_lane 0 (i64.rotl (i64x2.extract_lane 1 (local.get $v)) (i64.const 7)) i64.xor"
        }
        ValType::Ref(_) => "ref.is_null i64.extend_i32_u",
    };
    format!(" {bits} (i64.mul (local.get $sum) (i64.const 31)) i64.add local.set $sum ")
}

/// Puts a module between one that has its imports, and one whose `run` calls the function with that number. Also returns the
/// number of functions.
fn wrap(generated: &[u8]) -> (Vec<u8>, u32) {
    let mut fitted = Module::new();
    (Fitter.parse_core_module(&mut fitted, Parser::new(0), generated)).unwrap();
    let fitted = fitted.finish();
    let types = wasmparser::validate(&fitted).unwrap();
    let names = |list: &[ValType]| {
        list.iter()
            .fold(String::new(), |all, it| format!("{all} {it}"))
    };
    let constants = |list: &[ValType]| {
        (1..)
            .zip(list)
            .map(|(number, ty)| constant(*ty, number))
            .collect::<String>()
    };
    // The keyword and the type of an item, and what its definition adds.
    let describe = |ty: EntityType| match ty {
        EntityType::Func(id) => {
            let ty = types[id].unwrap_func();
            let signature = format!(
                "(param {}) (result {})",
                names(ty.params()),
                names(ty.results())
            );
            ("func", signature, constants(ty.results()))
        }
        EntityType::Global(ty) if ty.mutable => (
            "global",
            format!("(mut {})", ty.content_type),
            constant(ty.content_type, 1),
        ),
        EntityType::Global(ty) => (
            "global",
            ty.content_type.to_string(),
            constant(ty.content_type, 1),
        ),
        EntityType::Memory(ty) => (
            "memory",
            format!("{} {}", ty.initial, ty.maximum.unwrap()),
            String::new(),
        ),
        EntityType::Table(ty) => (
            "table",
            format!("{} {} funcref", ty.initial, ty.maximum.unwrap()),
            String::new(),
        ),
        other => panic!("{other:?}"),
    };
    let (mut provided, mut imports) = (String::new(), String::new());
    for (_, name, ty) in types.as_ref().core_imports().unwrap() {
        let (keyword, ty, value) = describe(ty);
        write!(provided, r#"({keyword} (export "{name}") {ty} {value})"#).unwrap();
    }
    let (mut calls, mut state, mut functions) = (String::new(), String::new(), 0);
    for (name, ty) in types.as_ref().core_exports().unwrap() {
        let (keyword, text, _) = describe(ty);
        write!(
            imports,
            r#"(import "env" "{name}" ({keyword} ${name} {text}))"#
        )
        .unwrap();
        let each = |item: &str, ty, step, end: &str| {
            format!(
                "(local.set 0 (i32.const 0)) {end} {} (block (loop (br_if 1 (i32.eq (local.get 0) {end}))
                   ({item} (local.get 0)) {} (local.set 0 (i32.add (local.get 0) (i32.const {step}))) (br 0)))",
                checksum(ValType::I32),
                checksum(ty)
            )
        };
        match ty {
            EntityType::Func(id) => {
                let ty = types[id].unwrap_func();
                let results: String = ty.results().iter().rev().map(|it| checksum(*it)).collect();
                let call = format!(
                    "(call ${name} {}) {results} (return (local.get $sum))",
                    constants(ty.params())
                );
                write!(
                    calls,
                    "(if (i32.eq (local.get 0) (i32.const {functions})) (then {call}))"
                )
                .unwrap();
                functions += 1;
            }
            EntityType::Global(ty) => {
                write!(state, "(global.get ${name}) {}", checksum(ty.content_type)).unwrap();
            }
            EntityType::Memory(_) => {
                state += &each(
                    "i64.load",
                    ValType::I64,
                    8,
                    "(i32.shl (memory.size) (i32.const 16))",
                );
            }
            _ => state += &each("table.get", ValType::FUNCREF, 1, "(table.size)"),
        }
    }
    let run = format!(
        r#"{imports} (func (export "run") (param i32) (result i64) (local $sum i64) (local $v v128) {calls} {state} (local.get $sum))"#
    );
    (
        component(&[module(&provided), fitted, module(&run)]),
        functions,
    )
}

/// Compares each module's runs with those of other code.
fn compare(others: impl Fn(&[u8]) -> Vec<(&'static str, Runnable)>) {
    let (engine, mut counts) = (compilers::optimised(), BTreeMap::<&str, u32>::new());
    for (number, generated) in generated_modules::MODULES.iter().enumerate() {
        let (component, functions) = wrap(generated);
        let (own, others) = (metered(&engine, &component), others(&component));
        let mut attempt = |fuel, calls: &[(u32, u64)]| {
            let ends = run(&own, fuel, calls);
            for (name, other) in &others {
                assert_eq!(
                    ends,
                    run(other, fuel, calls),
                    "{name}: module {number} with fuel {fuel}, calls {calls:?}"
                );
            }
            let kind = match ends.last().unwrap().result {
                _ if ends.len() == 1 => "instantiations",
                Ok(_) => "returned",
                Err(Some(Trap::OutOfFuel)) => "ran out",
                Err(Some(Trap::StackOverflow)) => "overflowed",
                Err(_) => "trapped",
            };
            *counts.entry(kind).or_default() += 1;
            ends
        };
        least_fuel(own.instantiation_fuel, |fuel| attempt(fuel, &[]));
        if attempt(AMPLE, &[])[0].result.is_err() {
            continue;
        }
        let (mut returning, mut recursing) = (Vec::new(), None);
        for function in 0..functions {
            let end = attempt(AMPLE, &[(function, AMPLE)]).remove(1);
            returning.extend(end.result.is_ok().then_some((function, AMPLE)));
            if !end.is(Trap::OutOfFuel) {
                least_fuel(0, |fuel| attempt(AMPLE, &[(function, fuel)]));
            } else if end.frames_left < FRAMES_MAX - 1_000 {
                recursing = Some((function, LARGE));
            }
        }
        attempt(AMPLE, &[&returning[..], &[(STATE, LARGE)]].concat());
        attempt(AMPLE, recursing.as_slice());
    }
    println!("{counts:?}");
    for (kind, least) in [
        ("returned", 1_000),
        ("ran out", 1_000),
        ("trapped", 100),
        ("overflowed", 5),
    ] {
        assert!(
            counts.get(kind) >= Some(&least),
            "too few {kind}: {counts:?}"
        );
    }
}

#[test]
#[ignore = "in the check `compilers`"]
fn generated_modules_end_alike_with_all_compilers() {
    let engines = compilers::others();
    let others = |component: &[u8]| {
        let engines = engines.iter();
        engines
            .map(|(name, engine)| (*name, metered(engine, component)))
            .collect()
    };
    compare(others);
}
