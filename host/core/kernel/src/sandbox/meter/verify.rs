//! Checks that a rewritten component can use the intrinsics only on the fields of [`Counters`].
//!
//! They load and store at any address of this process, so one wrong index in the rewriter would let a plugin out of its
//! sandbox. This pass reads only the result, and shares only constants with the rewriter: the names of the intrinsics, and
//! the prelude of components. wasmtime checks the types afterwards.

use std::mem::offset_of;

use wasmparser::{
    BinaryReaderError, CanonicalFunction, CanonicalOption, ComponentAlias,
    ComponentExternalKind as Kind, ComponentInstance, ConstExpr, ElementItems, ExternalKind,
    FunctionBody, Instance, Operator, Parser, Payload, TableInit, TypeRef,
};

use super::counters::Counters;
use super::{ADDED, IMPORT, INTRINSICS, span};

const COUNTERS: [usize; 4] = [
    offset_of!(Counters, fuel),
    offset_of!(Counters, frames),
    offset_of!(Counters, has_panicked),
    offset_of!(Counters, has_own_stack_rules),
];

/// Why a rewritten component is not compiled.
#[derive(Debug, thiserror::Error)]
#[error(
    "hostd has added code that it cannot verify ({0}). This is a bug in hostd: please report it with this plugin"
)]
pub(in crate::sandbox) struct Unverified(String);

impl From<BinaryReaderError> for Unverified {
    fn from(error: BinaryReaderError) -> Self {
        Self(error.to_string())
    }
}

fn ensure(holds: bool, problem: &str) -> Result<(), Unverified> {
    holds
        .then_some(())
        .ok_or_else(|| Unverified(problem.into()))
}

/// Verifies a component, and all components and modules in it. Each component must begin with `prelude`.
pub(super) fn verify(binary: &[u8], prelude: &[u8]) -> Result<(), Unverified> {
    // The intrinsics of the module that is being read, and the end of the last prelude.
    let has_prelude = |component: &[u8]| {
        ensure(
            component.starts_with(prelude),
            "a component lacks the prelude",
        )
    };
    has_prelude(binary)?;
    let (mut intrinsics, mut prelude_end) = (Intrinsics::default(), 0);
    for payload in Parser::new(0).parse_all(binary) {
        match payload? {
            Payload::Version {
                encoding: wasmparser::Encoding::Module,
                ..
            } => intrinsics = Intrinsics::default(),
            Payload::Version { range, .. } => prelude_end = range.start + prelude.len() as u64,
            Payload::ComponentSection {
                unchecked_range, ..
            } => has_prelude(binary.get(span(unchecked_range)).unwrap_or_default())?,
            payload
                if payload
                    .as_section()
                    .is_some_and(|(_, it)| it.end <= prelude_end) => {}
            payload => {
                component_section(&payload)?;
                intrinsics.module_section(payload)?;
            }
        }
    }
    Ok(())
}

/// What the prelude defines has the first indexes. Only its instances are used again, as the argument [`IMPORT`].
fn component_section(payload: &Payload<'_>) -> Result<(), Unverified> {
    let is_own = |kind, index| match kind {
        Kind::Func => index >= ADDED,
        Kind::Instance => index > 0,
        _ => true,
    };
    let is_passed = |name, kind, index| match name {
        IMPORT => (kind, index) == (Kind::Instance, 0),
        _ => is_own(kind, index),
    };
    let check = |holds| ensure(holds, "a component passes on an intrinsic");
    match payload {
        Payload::InstanceSection(all) => all.clone().into_iter().try_for_each(|it| check(match it? {
            Instance::Instantiate { args, .. } => args.iter().all(|it| is_passed(it.name, Kind::Instance, it.index)),
            Instance::FromExports(all) => all.iter().all(|it| !is_function(it.kind) || it.index >= ADDED),
        })),
        Payload::ComponentInstanceSection(all) => all.clone().into_iter().try_for_each(|it| check(match it? {
            ComponentInstance::Instantiate { args, .. } => args.iter().all(|it| is_passed(it.name, it.kind, it.index)),
            ComponentInstance::FromExports(all) => all.iter().all(|it| is_own(it.kind, it.index)),
        })),
        Payload::ComponentAliasSection(all) => all.clone().into_iter().try_for_each(|it| check(match it? {
            ComponentAlias::InstanceExport { instance_index, .. }
            | ComponentAlias::CoreInstanceExport { instance_index, .. } => instance_index > 0,
            ComponentAlias::Outer { .. } => true,
        })),
        Payload::ComponentExportSection(all) => all.clone().into_iter().try_for_each(|it| check(it.map(|it| is_own(it.kind, it.index))?)),
        Payload::ComponentCanonicalSection(all) => all.clone().into_iter().try_for_each(|it| check(match it? {
            CanonicalFunction::Lift { core_func_index: function, options, .. }
            | CanonicalFunction::Lower { func_index: function, options } => {
                use CanonicalOption::{Callback, PostReturn, Realloc};
                let is_intrinsic = |it: &_| matches!(*it, Callback(it) | PostReturn(it) | Realloc(it) if it < ADDED);
                function >= ADDED && !options.iter().any(is_intrinsic)
            }
            // No intrinsic has the type of a destructor.
            CanonicalFunction::ResourceNew { .. } | CanonicalFunction::ResourceDrop { .. } | CanonicalFunction::ResourceRep { .. } => true,
            _ => false,
        })),
        Payload::ComponentStartSection { .. } => check(false),
        _ => Ok(()),
    }
}

fn is_function(kind: ExternalKind) -> bool {
    matches!(kind, ExternalKind::Func | ExternalKind::FuncExact)
}

/// The functions that a module imports, each with its position in [`INTRINSICS`] if it is one.
#[derive(Default)]
struct Intrinsics(Vec<Option<usize>>);

const DATA_ADDRESS: usize = 0;
const LOAD: usize = 1;
const STORE: usize = 2;

/// What is known about an operand.
#[derive(Clone, Copy, PartialEq)]
enum Value {
    /// The address of the counters plus an offset, in bytes.
    Address(i64),
    Constant(i64),
    Number,
}

impl Intrinsics {
    fn of(&self, function: u32) -> Option<usize> {
        *self.0.get(function as usize)?
    }

    /// No table, export or reference may get an intrinsic, because calls through those are not checked.
    fn forbid(&self, function: u32) -> Result<(), Unverified> {
        ensure(
            self.of(function).is_none(),
            "a module refers to an intrinsic",
        )
    }

    fn constant(&self, expression: &ConstExpr<'_>) -> Result<(), Unverified> {
        expression
            .get_operators_reader()
            .into_iter()
            .try_for_each(|it| match it? {
                Operator::RefFunc { function_index } => self.forbid(function_index),
                _ => Ok(()),
            })
    }

    fn module_section(&mut self, payload: Payload<'_>) -> Result<(), Unverified> {
        match payload {
            Payload::ImportSection(all) => all.into_imports().try_for_each(|it| {
                let it = it?;
                if let TypeRef::Func(_) | TypeRef::FuncExact(_) = it.ty {
                    self.0.push(
                        INTRINSICS
                            .iter()
                            .position(|known| (it.module, it.name) == (IMPORT, known.0)),
                    );
                }
                Ok(())
            }),
            Payload::TableSection(all) => all.into_iter().try_for_each(|it| match it?.init {
                TableInit::Expr(value) => self.constant(&value),
                TableInit::RefNull => Ok(()),
            }),
            Payload::GlobalSection(all) => all
                .into_iter()
                .try_for_each(|it| self.constant(&it?.init_expr)),
            Payload::ExportSection(all) => all.into_iter().try_for_each(|it| match it? {
                it if is_function(it.kind) => self.forbid(it.index),
                _ => Ok(()),
            }),
            Payload::StartSection { func, .. } => self.forbid(func),
            Payload::ElementSection(all) => all.into_iter().try_for_each(|it| match it?.items {
                ElementItems::Functions(all) => all.into_iter().try_for_each(|it| self.forbid(it?)),
                ElementItems::Expressions(_, all) => {
                    all.into_iter().try_for_each(|it| self.constant(&it?))
                }
            }),
            Payload::CodeSectionEntry(body) => self.function(&body),
            _ => Ok(()),
        }
    }

    /// A function begins by saving the address of the counters in a local. Only loads and stores of counters use that.
    fn function(&self, body: &FunctionBody<'_>) -> Result<(), Unverified> {
        use Operator as Op;
        let mut operators = body.get_operators_reader()?;
        let base = match (operators.read()?, operators.read()?) {
            (Op::Call { function_index }, Op::LocalSet { local_index })
                if self.of(function_index) == Some(DATA_ADDRESS) =>
            {
                local_index
            }
            _ => return ensure(false, "a function does not begin with the address"),
        };
        let is_counter = |it| matches!(it, Some(Value::Address(offset)) if COUNTERS.contains(&(offset as usize)));
        // The top of the operand stack, since the last instruction that this pass does not follow.
        let mut known = Vec::new();
        for operator in operators {
            match operator? {
                Op::LocalGet { local_index } if local_index == base => {
                    known.push(Value::Address(0));
                }
                Op::LocalGet { .. } => known.push(Value::Number),
                Op::I64Const { value } => known.push(Value::Constant(value)),
                Op::I64Add => match (known.pop(), known.pop()) {
                    (Some(Value::Constant(offset)), Some(Value::Address(0))) => {
                        known.push(Value::Address(offset));
                    }
                    (Some(Value::Address(_)), _) | (_, Some(Value::Address(_))) => {
                        ensure(false, "an address is computed")?;
                    }
                    _ => known.push(Value::Number),
                },
                Op::I64Mul => {
                    let factors = [known.pop(), known.pop()];
                    let has_address = factors
                        .iter()
                        .any(|it| matches!(it, Some(Value::Address(_))));
                    ensure(!has_address, "an address is computed")?;
                    known.push(Value::Number);
                }
                Op::Call { function_index } if self.of(function_index) == Some(LOAD) => {
                    ensure(is_counter(known.pop()), "a load is not of a counter")?;
                    known.push(Value::Number);
                }
                Op::Call { function_index } if self.of(function_index) == Some(STORE) => {
                    let is_number = matches!(known.pop(), Some(Value::Number | Value::Constant(_)));
                    ensure(
                        is_number && is_counter(known.pop()),
                        "a store is not to a counter",
                    )?;
                }
                other => {
                    match other {
                        Op::Call { function_index }
                        | Op::ReturnCall { function_index }
                        | Op::RefFunc { function_index } => self.forbid(function_index)?,
                        Op::LocalSet { local_index } | Op::LocalTee { local_index } => {
                            ensure(local_index != base, "the address is overwritten")?;
                        }
                        _ => {}
                    }
                    // It differs between nodes, so the plugin must not even see it.
                    let has_address = known.drain(..).any(|it| matches!(it, Value::Address(_)));
                    ensure(!has_address, "the address is revealed")?;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use wasm_encoder::{
        Alias, CanonicalFunctionSection, Component, ComponentAliasSection, ComponentExportKind,
        ComponentExportSection, ComponentInstanceSection, ExportKind, InstanceSection, ModuleArg,
        NestedComponentSection, RawSection,
    };

    use super::super::component::prelude;
    use super::*;

    fn problem(add: impl FnOnce(&mut Component)) -> String {
        let mut component = prelude();
        add(&mut component);
        verify(&component.finish(), &prelude().finish()).map_or_else(|it| it.0, |()| "none".into())
    }

    fn problem_of_module(items: &str, code: &str) -> String {
        let module = wat::parse_str(format!(
            r#"(module
                (import "env" "other" (func $other))
                (import "hostd-meter" "store-data-address" (func $address (result i64)))
                (import "hostd-meter" "u64-native-load" (func $load (param i64) (result i64)))
                (import "hostd-meter" "u64-native-store" (func $store (param i64 i64)))
                {items}
                (func (param $own i64) (local $base i64) call $address local.set $base {code}))"#
        ));
        problem(|it| {
            _ = it.section(&RawSection {
                id: 1,
                data: &module.unwrap(),
            });
        })
    }

    #[test]
    fn a_function_reaches_nothing_but_the_counters() {
        for (code, expected) in [
            (
                "local.get $base local.get $base call $load i64.const 1 i64.add call $store call $other",
                "none",
            ),
            ("local.get $base i64.const 24 i64.add call $load", "none"),
            (
                "local.get $base i64.const 32 i64.add call $load",
                "a load is not of a counter",
            ),
            (
                "local.get $base i64.const -8 i64.add local.get $own call $store",
                "a store is not to a counter",
            ),
            ("local.get $own call $load", "a load is not of a counter"),
            ("call $other call $load", "a load is not of a counter"),
            (
                "local.get $own local.get $own call $store",
                "a store is not to a counter",
            ),
            (
                "local.get $base local.get $base call $store",
                "a store is not to a counter",
            ),
            (
                "local.get $base local.get $own i64.add call $load",
                "an address is computed",
            ),
            (
                "local.get $base i64.const 8 i64.add i64.const 8 i64.add",
                "an address is computed",
            ),
            (
                "local.get $own local.set $base",
                "the address is overwritten",
            ),
            (
                "local.get $own local.tee $base",
                "the address is overwritten",
            ),
            ("local.get $base local.set $own", "the address is revealed"),
            ("local.get $base", "the address is revealed"),
            ("call $address", "a module refers to an intrinsic"),
            ("return_call $load", "a module refers to an intrinsic"),
            ("ref.func $store", "a module refers to an intrinsic"),
        ] {
            assert_eq!(problem_of_module("", code), expected, "{code}");
        }
        assert_eq!(
            problem_of_module("(func nop)", ""),
            "a function does not begin with the address"
        );
    }

    #[test]
    fn a_module_hands_out_no_intrinsic() {
        for items in [
            r#"(export "f" (func $f))"#,
            "(elem func $f)",
            "(elem funcref (ref.func $f))",
            "(global funcref (ref.func $f))",
            "(table 1 funcref (ref.func $f))",
            "(start $f)",
        ] {
            let problems =
                ["$other", "$store"].map(|it| problem_of_module(&items.replace("$f", it), ""));
            assert_eq!(
                problems,
                ["none", "a module refers to an intrinsic"],
                "{items}"
            );
        }
    }

    #[test]
    fn a_component_passes_on_only_its_own_items() {
        use ComponentExportKind as Export;
        type Add = fn(&mut Component, u32) -> &mut Component;
        // Each with an index that it may use, and one that it may not.
        let uses: [(Add, u32, u32); 11] = [
            (
                |it, at| {
                    it.section(
                        InstanceSection::new().instantiate(0, [("env", ModuleArg::Instance(at))]),
                    )
                },
                1,
                0,
            ),
            (
                |it, at| {
                    it.section(
                        InstanceSection::new().instantiate(0, [(IMPORT, ModuleArg::Instance(at))]),
                    )
                },
                0,
                1,
            ),
            (
                |it, at| {
                    it.section(InstanceSection::new().export_items([("f", ExportKind::Func, at)]))
                },
                3,
                2,
            ),
            (
                |it, at| {
                    it.section(
                        ComponentInstanceSection::new().instantiate(0, [("f", Export::Func, at)]),
                    )
                },
                3,
                2,
            ),
            (
                |it, at| {
                    it.section(
                        ComponentInstanceSection::new()
                            .instantiate(0, [(IMPORT, Export::Instance, at)]),
                    )
                },
                0,
                1,
            ),
            (
                |it, at| {
                    it.section(ComponentInstanceSection::new().export_items([(
                        "i",
                        Export::Instance,
                        at,
                    )]))
                },
                1,
                0,
            ),
            (
                |it, at| {
                    it.section(ComponentExportSection::new().export("f", Export::Func, at, None))
                },
                3,
                2,
            ),
            (
                |it, instance| {
                    it.section(
                        ComponentAliasSection::new().alias(Alias::CoreInstanceExport {
                            instance,
                            kind: ExportKind::Func,
                            name: "f",
                        }),
                    )
                },
                1,
                0,
            ),
            (
                |it, at| it.section(CanonicalFunctionSection::new().lower(at, [])),
                3,
                2,
            ),
            (
                |it, at| it.section(CanonicalFunctionSection::new().lift(at, 0, [])),
                3,
                2,
            ),
            (
                |it, at| {
                    it.section(CanonicalFunctionSection::new().lift(
                        3,
                        0,
                        [wasm_encoder::CanonicalOption::PostReturn(at)],
                    ))
                },
                3,
                2,
            ),
        ];
        for (row, (add, good, bad)) in uses.into_iter().enumerate() {
            let problems = [good, bad].map(|index| problem(|it| _ = add(it, index)));
            assert_eq!(
                problems,
                ["none", "a component passes on an intrinsic"],
                "row {row}"
            );
        }
        // A nested component ends within its prelude, whose rest the outer one has.
        let (prelude, header) = (prelude().finish(), Component::new().finish());
        let mut cut = Component::new();
        cut.section(&NestedComponentSection(&Component::new()));
        let binary = [
            &prelude,
            &cut.finish()[header.len()..],
            &prelude[header.len()..],
        ]
        .concat();
        assert_eq!(
            verify(&binary, &prelude).unwrap_err().0,
            "a component lacks the prelude"
        );
    }
}
