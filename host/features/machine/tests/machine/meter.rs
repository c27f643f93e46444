//! Fuel and stack follow from a plugin's bytes, whichever code the engine makes of them.

use std::sync::Arc;

use hostd_machine::{CompileError, Engine};
use hostd_protocol::cluster_version::VERSION_OWN_METER;
use hostd_protocol::{Command, Limits, Outcome, Reply};
use wasm_encoder::{
    ComponentBuilder, ComponentExportKind, ComponentInstanceSection, ComponentSection as _,
    ComponentType, ComponentTypeRef, InstanceType, ModuleArg, ModuleType, RawSection,
};

use crate::common::{Disk, Rig, compilers, engine};
use crate::recorded::instructions::running;

/// A machine with a plugin whose command calls `$walk` with its argument.
fn walker(engine: Engine, version: u32, items: &str) -> Rig {
    let identity = engine.honours().iter().find(|it| it.rules == version);
    let bootstrap = Command::Bootstrap {
        cluster: "meter".into(),
        engine: identity.unwrap().clone(),
        limits: Limits {
            fuel_per_command: 10_000_000_000,
            ..Limits::default()
        },
    };
    let install = Command::Install {
        principal: "me".into(),
        component: running(
            "walker",
            "(local.set $reply (call $walk (local.get $case)))",
            items,
        ),
    };
    let mut rig = Rig::with_engine(Arc::new(engine), Disk::default());
    rig.command(1, bootstrap).unwrap();
    rig.command(1, install).unwrap();
    rig
}

fn walk(rig: &mut Rig, depth: u32) -> Outcome {
    let call = Command::Call {
        principal: "me".into(),
        plugin: None,
        command: "execute".into(),
        arguments: vec![depth.to_le_bytes().to_vec().into()],
        once: None,
    };
    rig.command(2, call)
}

/// The deepest walk that succeeds. Each deeper one that is tried must overflow the stack.
fn deepest(rig: &mut Rig) -> u32 {
    let (mut fits, mut overflows) = (0, 1 << 16);
    while overflows - fits > 1 {
        let depth = u32::midpoint(fits, overflows);
        match walk(rig, depth) {
            Ok(_) => fits = depth,
            Err(rejection) => {
                assert_eq!(rejection.message, "stack overflow");
                overflows = depth;
            }
        }
    }
    fits
}

/// `$walk` with these locals, and with code before and after it calls itself. The code after leaves an `i32`.
fn recursion(locals: &str, before: &str, after: &str) -> String {
    format!(
        "(func $walk (param $n i32) (result i32) (local $at i32) {locals}
           (if (i32.eqz (local.get $n)) (then (return (i32.const 0))))
           (local.set $at (global.get $zero))
           {before}
           (local.set $at (call $walk (i32.sub (local.get $n) (i32.const 1))))
           {after})"
    )
}

fn each(count: u32, code: impl Fn(u32) -> String) -> String {
    (0..count).map(code).collect()
}

/// Functions that make the compiler keep as many values over a call as their bytes allow.
fn large_frames(count: u32) -> Vec<(&'static str, String)> {
    let load = |n: u32| format!("(v128.load offset={} (local.get $at))", 16 * n);
    let lane = "i32x4.extract_lane 0";
    let vectors = each(count, |n| format!("(local $v{n} v128)"));
    let filled = each(count, |n| format!("(local.set $v{n} {})", load(n)));
    let summed = format!(
        "(local.get $v0) {} {lane}",
        each(count, |n| format!("(i32x4.add (local.get $v{n}))"))
    );
    // The optimiser computes each of these once, and keeps it for its second use.
    let repeated =
        "(v128.store (local.get $at) (local.tee $v (i32x4.mul (local.get $v) (local.get $w))))"
            .repeat(count as usize);
    let restart = "(local.set $v (local.get $w))";
    // It moves these additions behind the call, and keeps their operands.
    let delayed = each(count, |n| {
        format!("(local.set $v (f32x4.add (local.get $v) {}))", load(n))
    });
    let wide = format!(
        "(func $wide (result {}) {})",
        "v128 ".repeat(count as usize),
        "(v128.load (global.get $zero))".repeat(count as usize)
    );
    let added = format!("{} {lane}", "i32x4.add ".repeat(count as usize - 1));
    // Only one arm runs, but each has its own places in the frame unless the compiler shares them.
    let arms = each(20, |arm| {
        let call = "(local.set $at (call $walk (i32.sub (local.get $n) (i32.const 1))))";
        let loads = each(count / 4, |n| load(n + arm));
        let sum = "i32x4.add ".repeat(count as usize / 4 - 1);
        format!(
            "(if (i32.eq (global.get $zero) (i32.const {arm})) (then {loads} {call} {sum} {lane} return))"
        )
    });
    vec![
        ("locals", recursion(&vectors, &filled, &summed)),
        ("operands", recursion("", &each(count, load), &added)),
        ("results", wide + &recursion("", "(call $wide)", &added)),
        (
            "repeated expressions",
            recursion(
                "(local $v v128) (local $w v128)",
                &format!("(local.set $w {}) {restart} {repeated}", load(0)),
                &format!("{restart} {repeated} (local.get $at)"),
            ),
        ),
        (
            "delayed expressions",
            recursion(
                "(local $v v128)",
                &delayed,
                &format!("(local.get $v) {lane}"),
            ),
        ),
        ("arms", recursion("", &arms, "(local.get $at)")),
    ]
}

fn small_frame() -> String {
    recursion("", "", "(i32.add (local.get $at) (i32.const 1))")
}

#[test]
fn a_plugin_is_50_000_calls_deep() {
    let mut rig = walker(Engine::clone(&engine()), VERSION_OWN_METER, &small_frame());
    // The export, the walk that ends at once, and 49 998 others.
    assert_eq!(deepest(&mut rig), 49_998);
    assert_eq!(walk(&mut rig, 49_998), Ok(Reply::Integer(49_998)));
}

/// An overflow of the native stack would be a fault, at which the rig panics.
#[test]
#[ignore = "in the check `compilers`"]
fn the_largest_frames_reach_the_counted_limit_first() {
    let mut engines = compilers::others();
    engines.push(("optimised", Engine::clone(&engine())));
    let large = [60, 110, 900].into_iter().flat_map(large_frames);
    for (shape, items) in large.chain([("small", small_frame())]) {
        let mut rig = walker(Engine::clone(&engine()), VERSION_OWN_METER, &items);
        let now = deepest(&mut rig);
        // Pulley needs minutes to fill the stack with all the large frames.
        let is_quick = |name| name != "Pulley" || shape == "small";
        for (compiler, engine) in engines.iter().filter(|it| is_quick(it.0)) {
            let mut rig = walker(engine.clone(), VERSION_OWN_METER, &items);
            let ends = [now, now + 1].map(|depth| walk(&mut rig, depth).is_ok());
            assert_eq!(ends, [true, false], "{shape}, {compiler}");
        }
    }
}

#[test]
fn tail_calls_take_no_stack() {
    let items = "(func $walk (param i32) (result i32)
        (if (result i32) (local.get 0) (then (return_call $walk (i32.sub (local.get 0) (i32.const 1)))) (else (i32.const 7))))";
    let mut rig = walker(Engine::clone(&engine()), VERSION_OWN_METER, items);
    assert_eq!(walk(&mut rig, 1_000_000), Ok(Reply::Integer(7)));
}

/// A native frame has at least 16 bytes, and the releases of these logs had 512 KiB for them.
#[test]
fn a_call_that_fitted_into_the_stack_of_an_old_release_does_not_overflow() {
    // It counts as 8 frames, although its native frame is small.
    let long = "(drop (i32.const 0))".repeat(1_000);
    let items = recursion("", &long, "(local.get $at)");
    let mut rig = walker(Engine::clone(&engine()), VERSION_OWN_METER - 1, &items);
    assert_eq!(deepest(&mut rig), 49_998);
    let newest = Engine::identity();
    rig.command(2, Command::Engine { engine: newest }).unwrap();
    assert!(deepest(&mut rig) < 32_768);
}

#[test]
fn large_frames_of_an_old_log_overflow_without_a_fault() {
    let (_, items) = large_frames(900).remove(0);
    let mut rig = walker(Engine::clone(&engine()), VERSION_OWN_METER - 1, &items);
    assert_eq!(
        walk(&mut rig, 49_000).unwrap_err().message,
        "stack overflow"
    );
}

#[test]
fn a_plugin_reads_the_frames_that_are_left_but_not_in_an_old_log() {
    let items = r#"(global $left (export "hostd-frames-left") i32 (i32.const 77))
        (func $walk (param i32) (result i32)
          (if (result i32) (local.get 0) (then (call $walk (i32.sub (local.get 0) (i32.const 1)))) (else (global.get $left))))"#;
    let mut rig = walker(Engine::clone(&engine()), VERSION_OWN_METER - 1, items);
    assert_eq!(walk(&mut rig, 10), Ok(Reply::Integer(77)));
    let mut rig = walker(Engine::clone(&engine()), VERSION_OWN_METER, items);
    let left = [0, 10].map(|depth| walk(&mut rig, depth));
    assert_eq!(left, [49_998, 49_988].map(|it| Ok(Reply::Integer(it))));
}

/// A plugin that also instantiates this component.
fn with_nested(nested: ComponentBuilder) -> Vec<u8> {
    let mut plugin = running("nesting", "", "");
    let index = wasmparser::validate(&plugin)
        .unwrap()
        .as_ref()
        .component_count();
    let data = &nested.finish();
    RawSection { id: 4, data }.append_to_component(&mut plugin);
    let arguments: [(&str, ComponentExportKind, u32); 0] = [];
    let mut instances = ComponentInstanceSection::new();
    instances.instantiate(index, arguments);
    instances.append_to_component(&mut plugin);
    plugin
}

fn module(component: &mut ComponentBuilder, items: &str) -> u32 {
    component.core_module_raw(None, &wat::parse_str(format!("(module {items})")).unwrap())
}

/// A component that hands a module and a component to a second one, which hands the module on to be instantiated.
fn passing(items: &str) -> ComponentBuilder {
    let importing_a_module = || {
        let mut component = ComponentBuilder::default();
        let (ty, encoder) = component.core_type(None);
        encoder.module(&ModuleType::new());
        component.import("module", ComponentTypeRef::Module(ty));
        component
    };
    let mut runs = importing_a_module();
    runs.core_instantiate(None, 0, []);

    let mut ty = ComponentType::new();
    ty.core_type().module(&ModuleType::new());
    ty.import("module", ComponentTypeRef::Module(0));
    let mut passes = importing_a_module();
    let ty = passes.type_component(None, &ty);
    passes.import("runs", ComponentTypeRef::Component(ty));
    let argument = ("module", ComponentExportKind::Module, 0);
    passes.instantiate(None, 0, [argument]);

    let mut outer = ComponentBuilder::default();
    module(&mut outer, items);
    let [runs, passes] = [runs, passes].map(|it| outer.component(None, it));
    outer.instantiate(
        None,
        passes,
        [argument, ("runs", ComponentExportKind::Component, runs)],
    );
    outer
}

#[test]
fn code_is_metered_however_it_is_nested_and_passed() {
    let starting =
        |code: &str| with_nested(passing(&format!("(func $start {code}) (start $start)")));
    engine().compile(&starting("nop")).unwrap();
    for (code, why) in [
        ("(loop (br 0))", "all of its fuel"),
        ("(call $start)", "stack overflow"),
        ("unreachable", "panicked"),
    ] {
        let refusal = engine().compile(&starting(code)).err().unwrap().to_string();
        assert!(refusal.contains(why), "{code}: {refusal}");
    }
}

#[test]
fn a_plugin_cannot_reach_the_counters() {
    let import = r#"(import "hostd-meter" "u64-native-store" (func (param i64 i64)))"#;
    let mut shadowing = ComponentBuilder::default();
    let own = module(
        &mut shadowing,
        r#"(func (export "u64-native-store") (param i64 i64))"#,
    );
    let own = shadowing.core_instantiate(None, own, []);
    let user = module(&mut shadowing, import);
    shadowing.core_instantiate(None, user, [("hostd-meter", ModuleArg::Instance(own))]);
    let mut importing = ComponentBuilder::default();
    let ty = importing.type_instance(None, &InstanceType::new());
    importing.import("hostd-meter", ComponentTypeRef::Instance(ty));
    // The added locals follow the function's own.
    let local = "(func (local.set 1 (i64.const 9)))";
    for nested in [passing(import), shadowing, importing, passing(local)] {
        let refusal = engine().compile(&with_nested(nested)).err();
        assert!(
            matches!(refusal, Some(CompileError::Plugin(_))),
            "{refusal:?}"
        );
    }
}
