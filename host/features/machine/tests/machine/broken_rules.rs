//! Each kind of error that a plugin can cause in the engine is a rejection. As a fault it would stop every node.

use std::fmt::Write as _;

use hostd_machine::{CompileError, DescriptionProblem, Engine, PluginError};
use hostd_protocol::cluster_version::VERSION_OWN_METER;
use hostd_protocol::{Rejection, RejectionCode, Reply};
use wasm_encoder::{
    ComponentBuilder, ComponentExportKind, ComponentType, ComponentTypeRef, ComponentValType,
    ExportKind, InstanceType, ModuleArg, ModuleType, TypeBounds,
};
use wit_component::{ComponentEncoder, StringEncoding, embed_component_metadata};

use crate::common::{Log, Rig, engine};
use crate::recorded::instructions::module_text;

/// hostd links any function in an interface of WASI, so this one can have types that hostd's own interfaces lack.
const WASI: &str = "package wasi:cli@0.2.0;
    interface stdout { resource held; resource other; get-stdout: func() -> held; take-char: func(it: char); }
    interface stderr { take-text: func(it: string); }
    world wide { import stderr; }";

const IMPORTS: &str = r#"
    (import "hostd:plugin/log@0.1.0" "write" (func $log (param i32 i32 i32)))
    (import "hostd:plugin/timer@0.1.0" "get" (func $get-timer (param i32 i32 i32)))
    (import "hostd:plugin/state@0.1.0" "get-many" (func $get-many (param i32 i32 i32)))
    (import "hostd:plugin/state@0.1.0" "delete-range" (func $delete-range (param i32 i32 i32 i32 i32 i32 i32 i32) (result i64)))
    (import "wasi:cli/stdout@0.2.0" "get-stdout" (func $get-handle (result i32)))
    (import "wasi:cli/stdout@0.2.0" "[resource-drop]held" (func $drop-held (param i32)))
    (import "wasi:cli/stdout@0.2.0" "[resource-drop]other" (func $drop-other (param i32)))
    (import "wasi:cli/stdout@0.2.0" "take-char" (func $take-char (param i32)))
    (import "wasi:cli/stderr@0.2.0" "take-text" (func $take-utf16 (param i32 i32)))"#;

/// `$token` replies with one token. The bytes at 512 are neither UTF-8 nor UTF-16.
const ITEMS: &str = r#"
    (data (i32.const 512) "\ff\dc")
    (func $token (param $kind i32) (param $address i32) (param $bytes i32) (result i32)
      (i32.store (i32.const 240) (local.get $kind))
      (i32.store (i32.const 248) (local.get $address))
      (i32.store (i32.const 252) (local.get $bytes))
      (i32.const 208))"#;

/// Bodies of a command. A number with `#` stands for its `i32.const`.
const IN_A_CALL: &[(&str, &str)] = &[
    ("misaligned result", "(return #209)"),
    ("result out of bounds", "(return #0x7ffffff0)"),
    ("discriminant of a result", "(i32.store #208 #2)"),
    ("discriminant of a variant", "(i32.store #240 #99)"),
    ("misaligned list", "(i32.store #212 #241)"),
    ("list out of bounds", "(i32.store #216 #-1)"),
    ("invalid UTF-8", "(return (call $token #4 #512 #2))"),
    ("text out of bounds", "(return (call $token #4 #512 #-1))"),
    (
        "70 tokens with the same MiB",
        "(drop (memory.grow #16))
         (loop
           (i32.store offset=4096 (local.get $reply) #5)
           (i32.store offset=4108 (local.get $reply) #0x100000)
           (br_if 0 (i32.lt_u (local.tee $reply (i32.add (local.get $reply) #16)) #1120)))
         (i32.store #212 #4096) (i32.store #216 #70)",
    ),
    ("discriminant of an enum", "(call $log #9 #0 #1)"),
    ("invalid UTF-8 for the host", "(call $log #0 #512 #2)"),
    ("invalid UTF-16", "(call $take-utf16 #512 #1)"),
    ("invalid character", "(call $take-char #0xd800)"),
    (
        "discriminant of an option",
        "(drop (call $delete-range #0 #0 #2 #0 #0 #0 #0 #0))",
    ),
    ("argument out of bounds", "(call $get-timer #-1 #9 #600)"),
    ("misaligned return area", "(call $get-timer #0 #1 #601)"),
    ("return area out of bounds", "(call $get-timer #0 #1 #-8)"),
    (
        "misaligned allocation",
        "(global.set $free #1025) (call $get-many #256 #1 #600)",
    ),
    (
        "allocation out of bounds",
        "(global.set $free #-8) (call $get-many #256 #1 #600)",
    ),
    ("unknown handle", "(call $drop-held #7)"),
    (
        "handle of another type",
        "(call $drop-other (call $get-handle))",
    ),
    (
        "trap without a text of its own",
        "(drop (call_indirect (result i32) #5))",
    ),
];

/// The plugin of [`module_text`] with [`IMPORTS`] and [`ITEMS`]. `exports` are added to its world.
pub(crate) fn plugin(body: &str, items: &str, exports: &str) -> Vec<u8> {
    let text = module_text("rules", body, &format!("{ITEMS} {items}"));
    component_of(&text, exports)
}

fn component_of(text: &str, exports: &str) -> Vec<u8> {
    let text = text.replace("(module", &format!("(module {IMPORTS}"));
    let mut pieces = text.split('#');
    let mut text = pieces.next().unwrap().to_owned();
    for piece in pieces {
        let (number, rest) = piece.split_at(piece.find([' ', ')']).unwrap());
        write!(text, "(i32.const {number}){rest}").unwrap();
    }
    let mut module = wat::parse_str(text).unwrap();
    let (mut resolve, _) = hostd_plugin_build::wit::parsed("plugin");
    let wasi = resolve.push_str("wasi.wit", WASI).unwrap();
    let own = format!(
        "package test:rules; world rules {{ include hostd:plugin/plugin@0.1.0; import wasi:cli/stdout@0.2.0; {exports} }}"
    );
    let own = resolve.push_str("own.wit", &own).unwrap();
    for (package, encoding) in [(own, StringEncoding::UTF8), (wasi, StringEncoding::UTF16)] {
        let world = resolve.select_world(&[package], None).unwrap();
        embed_component_metadata(&mut module, &resolve, world, encoding, false).unwrap();
    }
    let mut encoder = ComponentEncoder::default();
    encoder
        .module(&module)
        .unwrap()
        .validate(true)
        .encode()
        .unwrap()
}

/// A body that runs the code with the number `N` for `execute 000N`.
pub(crate) fn dispatch<'a>(codes: impl IntoIterator<Item = &'a str>) -> String {
    let mut body = String::new();
    for (number, code) in codes.into_iter().enumerate() {
        let digits = u32::from_le_bytes(format!("{number:04}").as_bytes().try_into().unwrap());
        writeln!(
            body,
            "(if (i32.eq (local.get $case) #{digits}) (then {code}))"
        )
        .unwrap();
    }
    body
}

fn broken_rule() -> Rejection {
    let message = "the plugin broke a rule of WebAssembly";
    Rejection::new(RejectionCode::Trapped, message)
}

/// Why a node refuses the component. An inspection must find a problem too.
fn problem(name: &str, component: &[u8]) -> PluginError {
    let found = hostd_machine::inspect(&engine(), component);
    let found = found.unwrap_or_else(|fault| panic!("{name}: {fault}"));
    assert!(!found.problems.is_empty(), "{name}");
    match engine().compile(component) {
        Err(CompileError::Plugin(problem)) => problem,
        other => panic!("{name}: {:?}", other.err()),
    }
}

#[test]
fn a_wrong_value_in_a_call_is_a_rejection() {
    let component = plugin(&dispatch(IN_A_CALL.iter().map(|case| case.1)), "", "");
    for version in [VERSION_OWN_METER - 1, VERSION_OWN_METER] {
        let mut rig = Rig::new();
        rig.follow(&Log::bootstrapped(vec![component.clone()]).with_cluster_version(version));
        assert_eq!(rig.call(1, "execute none"), Ok(Reply::Integer(0)));
        for (number, (name, _)) in IN_A_CALL.iter().enumerate() {
            let outcome = rig.call(2, &format!("execute {number:04}"));
            assert_eq!(outcome, Err(broken_rule()), "{name} in version {version}");
        }
    }
}

#[test]
fn a_wrong_value_at_the_start_or_in_the_description_refuses_the_plugin() {
    let started = |code| plugin("", &format!("(func $start {code}) (start $start)"), "");
    let described = |items| plugin("", items, "");
    for (name, component) in [
        ("call", started("(call $log #9 #0 #1)")),
        ("tail call", started("(return_call $log #9 #0 #1)")),
        ("name", described(r#"(data #16 "\ff")"#)),
        ("commands", described(r#"(data #112 "\81")"#)),
    ] {
        let expected = PluginError::Description(DescriptionProblem::DoesNotRun(broken_rule()));
        assert_eq!(problem(name, &component), expected, "{name}");
    }
}

#[test]
fn an_export_of_a_wrong_type_is_the_plugins_error() {
    let optional = plugin(
        "",
        r#"(func (export "database-count") (result i64) (i64.const 7))"#,
        "export database-count: func() -> u64;",
    );
    assert!(engine().compile(&optional).is_ok());

    let initialised = plugin(
        "",
        r#"(func (export "resets-memory") (result i32) #1) (func (export "initialize"))"#,
        "export resets-memory: func() -> bool; export initialize: func();",
    );
    let mut rig = Rig::new();
    rig.follow(&Log::bootstrapped(vec![initialised]));
    assert_eq!(rig.call(1, "execute none"), Err(broken_rule()));

    let expected = PluginError::Description(DescriptionProblem::DoesNotRun(broken_rule()));
    assert_eq!(problem("required", &with_exports(|_| {})), expected);
}

const NO_PARAMETERS: [(&str, ComponentValType); 0] = [];

/// A component with all required exports as functions without parameters, which is type 0. `add` adds more.
fn with_exports(add: impl FnOnce(&mut ComponentBuilder)) -> Vec<u8> {
    let mut component = ComponentBuilder::default();
    let (ty, mut encoder) = component.type_function(None);
    encoder.params(NO_PARAMETERS).result(None);
    add(&mut component);
    let instance = instantiate(&mut component, r#"(func (export "f"))"#, &[]);
    let function = component.core_alias_export(None, instance, "f", ExportKind::Func);
    let function = component.lift_func(None, function, ty, []);
    for name in [
        "describe",
        "apply",
        "query",
        "wake",
        "migrate",
        "migrate-key",
    ] {
        component.export(name, ComponentExportKind::Func, function, None);
    }
    component.finish()
}

fn instantiate(
    component: &mut ComponentBuilder,
    items: &str,
    arguments: &[(&str, ModuleArg)],
) -> u32 {
    let module = wat::parse_str(format!("(module {items})")).unwrap();
    let module = component.core_module_raw(None, &module);
    component.core_instantiate(None, module, arguments.iter().copied())
}

#[test]
fn an_import_that_cannot_be_linked_refuses_the_plugin() {
    let (function, resource) = (
        ComponentTypeRef::Func(0),
        ComponentTypeRef::Type(TypeBounds::SubResource),
    );
    for (name, item) in [("write", function), ("read", function), ("file", resource)] {
        let component = with_exports(|component| {
            let mut interface = InstanceType::new();
            interface.ty().function().params(NO_PARAMETERS).result(None);
            interface.export(name, item);
            let interface = component.type_instance(None, &interface);
            component.import(
                "hostd:plugin/log@0.1.0",
                ComponentTypeRef::Instance(interface),
            );
        });
        let problem = problem(name, &component);
        assert!(matches!(problem, PluginError::WrongTypes(_)), "{problem}");
    }
    let as_module = with_exports(|component| {
        let (ty, encoder) = component.core_type(None);
        encoder.module(&ModuleType::new());
        component.import("hostd:plugin/log@0.1.0", ComponentTypeRef::Module(ty));
    });
    problem("module", &as_module);
    let as_start = with_exports(|component| {
        let unknown = component.import("unknown", function);
        let unknown = component.lower_func(None, unknown, []);
        let host = component.core_instantiate_exports(None, [("f", ExportKind::Func, unknown)]);
        let items = r#"(import "host" "f" (func)) (start 0)"#;
        instantiate(component, items, &[("host", ModuleArg::Instance(host))]);
    });
    problem("start", &as_start);
}

#[test]
fn a_component_beyond_the_engines_limits_or_features_is_refused() {
    let instances = |count, items: &str| {
        with_exports(|component| {
            for _ in 0..count {
                instantiate(component, items, &[]);
            }
        })
    };
    let many_globals = "(global (mut i32) (i32.const 0))".repeat(35_000);
    let importing = with_exports(|component| {
        let ty = component.type_component(None, &ComponentType::new());
        component.import("it", ComponentTypeRef::Component(ty));
    });
    let exporting = with_exports(|component| {
        let inner = component.component(None, ComponentBuilder::default());
        component.export("it", ComponentExportKind::Component, inner, None);
    });
    for (name, component) in [
        ("core instances", instances(16, "")),
        ("memories", instances(2, "(memory 1)")),
        (
            "memories of a module",
            instances(1, "(memory 1) (memory 1)"),
        ),
        ("large memory", instances(1, "(memory 16385)")),
        (
            "tables",
            instances(1, "(table 1 funcref) (table 1 funcref)"),
        ),
        ("large table", instances(1, "(table 20001 funcref)")),
        ("size of the instances", instances(2, &many_globals)),
        ("import of a component", importing),
        ("export of a component", exporting),
    ] {
        let problem = problem(name, &component);
        assert!(
            matches!(problem, PluginError::Resources(_)),
            "{name}: {problem}"
        );
    }
}

#[test]
fn an_engine_that_can_load_no_code_does_not_blame_the_plugin() {
    let foreign = Engine::with_compiler(hostd_machine::FEATURES, |config| {
        let target = format!("{}-unknown-freebsd", std::env::consts::ARCH);
        config.target(&target).unwrap();
    });
    let error = foreign.unwrap().compile(&plugin("", "", "")).err();
    assert!(matches!(error, Some(CompileError::Fault(_))), "{error:?}");
}
