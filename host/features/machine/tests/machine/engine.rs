//! What results depend on in wasmtime and the libraries around it, besides fuel and stack. An update of them that fails one of
//! these tests would let nodes diverge: see "Change the engine" in `docs/internals/determinism.md`.

use hostd_machine::{CompileError, Plugin, PluginError};
use hostd_protocol::cluster_version::VERSION_OWN_METER;
use hostd_protocol::{Command, RejectionCode, hex};
use wasm_encoder::{
    CanonicalOption, ComponentBuilder, ComponentExportKind, ComponentValType, ExportKind,
    PrimitiveValType,
};
use wasmparser::{Parser, Payload};
use wasmtime::component::{Component, Linker};

use crate::common::{Log, Rig, engine};
use crate::recorded::instructions::{core_module, running};

#[test]
fn only_the_identities_of_older_cluster_versions_name_a_wasmtime() {
    for identity in engine().with_target_name("here").honours() {
        let (shown, version) = (identity.to_string(), identity.rules);
        if version < VERSION_OWN_METER {
            assert!(shown.starts_with("wasmtime 48.0."), "{shown}");
        } else {
            assert_eq!(identity.wasmtime, "any");
            assert_eq!(shown, format!("cluster version {version} on here"));
        }
    }
}

/// A component that instantiates each of these core modules.
fn component(modules: &[&str]) -> Vec<u8> {
    let mut component = ComponentBuilder::default();
    for items in modules {
        let module = wat::parse_str(format!("(module {items})")).unwrap();
        let module = component.core_module_raw(None, &module);
        component.core_instantiate(None, module, []);
    }
    component.finish()
}

/// `exports` if it has compiled, and only lacks those of a plugin. A feature that is off is named.
fn problem(modules: &[&str]) -> String {
    let problem = match &engine().compile(&component(modules)).err().unwrap() {
        CompileError::Plugin(PluginError::Feature { name, .. }) => {
            return name.split(" (").next().unwrap().into();
        }
        CompileError::Plugin(PluginError::Invalid(_)) => "invalid",
        CompileError::Plugin(PluginError::Resources(_)) => "resources",
        CompileError::Plugin(PluginError::MissingExport(_)) => "exports",
        other => panic!("{other}"),
    };
    problem.into()
}

const WIDE_ARITHMETIC: &str = "(func unreachable i64.add128 drop drop)";
const THREADS: &str = "(memory 1 1 shared)";

#[test]
fn the_proposals_of_webassembly_are_fixed() {
    for (items, expected) in [
        ("(func (result v128) (v128.const i64x2 0 0))", "exports"),
        ("(func (return_call 0))", "exports"),
        ("(type (func)) (func (call_ref 0 (ref.null 0)))", "exports"),
        (
            "(global i32 (i32.add (i32.const 1) (i32.const 1)))",
            "exports",
        ),
        (THREADS, "threads"),
        (
            "(memory 1) (func (drop (i32.atomic.load (i32.const 0))))",
            "threads",
        ),
        ("(memory i64 1)", "memory64"),
        ("(tag)", "exception handling"),
        ("(func try catch_all end)", "exception handling"),
        ("(func (param externref))", "garbage collection"),
        ("(func (drop (ref.i31 (i32.const 0))))", "exports"),
        ("(func unreachable f32x4.relaxed_min drop)", "relaxed SIMD"),
        ("(type (struct))", "garbage collection"),
        ("(memory 1 (pagesize 1))", "custom page sizes"),
        (WIDE_ARITHMETIC, "wide arithmetic"),
        ("(func i32.add)", "invalid"),
    ] {
        assert_eq!(problem(&[items]), expected, "{items}");
    }
}

#[test]
fn the_limits_of_a_component_are_fixed() {
    let globals = |count| "(global i32 (i32.const 0))".repeat(count);
    let locals = |count| format!("(func (local {}))", "i32 ".repeat(count));
    let referred = |count| globals(count) + r#"(func (export "f")) (elem declare func 0 0)"#;
    let limits: [(&[&str], &[&str]); 9] = [
        (&[""; 16], &[""; 17]),
        (&["(memory 1)"], &["(memory 1)"; 2]),
        (&["(memory 16384)"], &["(memory 16385)"]),
        (&["(table 20000 funcref)"], &["(table 20001 funcref)"]),
        (
            &["(table 1 funcref)"; 16],
            &[&"(table 1 funcref)".repeat(2)],
        ),
        (&[&globals(65_536)], &[&globals(65_537)]),
        (
            &[&globals(65_535), &globals(1)],
            &[&globals(65_535), &globals(2)],
        ),
        (&[&referred(65_534)], &[&referred(65_535)]),
        // The meter adds three.
        (&[&locals(49_997)], &[&locals(49_998)]),
    ];
    for (row, (within, beyond)) in limits.into_iter().enumerate() {
        let problems = [problem(within), problem(beyond)];
        assert_eq!(problems, ["exports", "resources"], "row {row}");
    }
}

fn install(component: Vec<u8>) -> Command {
    let principal = "me".into();
    Command::Install {
        principal,
        component,
    }
}

#[test]
fn a_refusal_does_not_tell_which_proposals_the_validator_knows() {
    let refusals = |version| {
        let mut rig = Rig::new();
        rig.follow(&Log::bootstrapped(vec![]).with_cluster_version(version));
        [WIDE_ARITHMETIC, THREADS].map(|items| {
            let outcome = rig.command(2_000_000, install(component(&[items])));
            outcome.unwrap_err().message
        })
    };
    let [unknown, known] = refusals(VERSION_OWN_METER);
    assert_eq!(unknown, known);
    let released = [
        "not a WebAssembly component",
        "the component needs more than a plugin may have",
    ];
    assert_eq!(refusals(VERSION_OWN_METER - 1), released);
}

/// The log can have a core module, which each node wraps by itself. The added modules run on the plugin's fuel.
#[test]
fn a_core_module_is_wrapped_in_the_same_code() {
    let module = core_module("wrapped", "", r#"(func (export "_initialize"))"#);
    let component = Plugin::component_bytes(&module).unwrap();
    let (mut modules, mut added) = (0, blake3::Hasher::new());
    let mut is_inside = false;
    for payload in Parser::new(0).parse_all(&component).map(Result::unwrap) {
        match payload {
            Payload::ModuleSection { .. } => (modules, is_inside) = (modules + 1, true),
            Payload::End(_) => is_inside = false,
            Payload::CustomSection(_) => {}
            // The first is the plugin's own.
            section if is_inside && modules > 1 => {
                if let Some((_, range)) = section.as_section() {
                    added.update(&component[range.start as usize..range.end as usize]);
                }
            }
            _ => {}
        }
    }
    let digest = hex(&added.finalize().as_bytes()[..8]);
    assert_eq!((modules, digest.as_str()), (4, "0bff216f1f8431f7"));
}

/// wasmtime counts 32 bytes for each token of a reply, and the bytes that it points to.
#[test]
fn exactly_64_mib_can_be_copied_out_of_a_plugin() {
    // 16 tokens of bytes. The last has `$case` of them, and each other one 4 MiB.
    let body = "(drop (memory.grow (i32.sub (i32.const 65) (memory.size))))
        (loop (i32.store offset=8192 (local.get $reply) (i32.const 5))
          (i32.store offset=8204 (local.get $reply) (i32.const 0x400000))
          (br_if 0 (i32.ne (local.tee $reply (i32.add (local.get $reply) (i32.const 16))) (i32.const 256))))
        (i32.store (i32.const 8444) (local.get $case))
        (i32.store (i32.const 212) (i32.const 8192))
        (i32.store (i32.const 216) (i32.const 16))";
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(vec![running("large", body, "")]));
    let fits: u32 = (4 << 20) - 16 * 32;
    let ends = [fits, fits + 1].map(|bytes| {
        let call = Command::Call {
            principal: "me".into(),
            plugin: None,
            command: "execute".into(),
            arguments: vec![bytes.to_le_bytes().to_vec().into()],
            once: None,
        };
        let rejection = rig.command(2_000_000, call).unwrap_err();
        rejection.code == RejectionCode::Trapped && rejection.message.contains("broke a rule")
    });
    assert_eq!(ends, [false, true]);
}

/// The sizes with which `realloc` is called to hand a plugin these strings, as two decimal digits each, behind a 1.
fn allocations(encoding: CanonicalOption, strings: &[&str]) -> u64 {
    let module = r#"(module (memory (export "memory") 1) (global $sizes (mut i64) (i64.const 1))
        (func (export "realloc") (param i32 i32 i32 i32) (result i32)
          (global.set $sizes (i64.add (i64.mul (global.get $sizes) (i64.const 100)) (i64.extend_i32_u (local.get 3))))
          (i32.const 8))
        (func (export "take") (param i32 i32) (result i64) (global.get $sizes)))"#;
    let mut component = ComponentBuilder::default();
    let module = component.core_module_raw(None, &wat::parse_str(module).unwrap());
    let instance = component.core_instantiate(None, module, []);
    let mut export = |name, kind| component.core_alias_export(None, instance, name, kind);
    let options = [
        CanonicalOption::Memory(export("memory", ExportKind::Memory)),
        CanonicalOption::Realloc(export("realloc", ExportKind::Func)),
        encoding,
    ];
    let take = export("take", ExportKind::Func);
    let (list, encoder) = component.type_defined(None);
    encoder.list(PrimitiveValType::String);
    let (ty, mut encoder) = component.type_function(None);
    encoder.params([("strings", ComponentValType::Type(list))]);
    encoder.result(Some(PrimitiveValType::U64.into()));
    let take = component.lift_func(None, take, ty, options);
    component.export("take", ComponentExportKind::Func, take, None);

    let engine = wasmtime::Engine::default();
    let component = Component::new(&engine, component.finish()).unwrap();
    let mut store = wasmtime::Store::new(&engine, ());
    let instance = Linker::new(&engine).instantiate(&mut store, &component);
    let take = (instance.unwrap()).get_typed_func::<(&[&str],), (u64,)>(&mut store, "take");
    take.unwrap().call(&mut store, (strings,)).unwrap().0
}

/// `realloc` runs on the plugin's fuel.
#[test]
fn lists_and_strings_are_allocated_in_the_same_steps() {
    use CanonicalOption::{CompactUTF16, UTF8, UTF16};
    assert_eq!(allocations(UTF8, &[]), 1_00);
    assert_eq!(allocations(UTF8, &["", "a€"]), 1_16_00_04);
    assert_eq!(allocations(UTF16, &["", "ab", "a€"]), 1_24_00_04_08_04);
    assert_eq!(allocations(CompactUTF16, &["é", "a€"]), 1_16_02_01_04_08_04);
}
