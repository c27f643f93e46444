//! Runs core modules without the world of a plugin, as a node runs its code.

#[expect(unreachable_pub, reason = "the machine's tests share it")]
mod compilers;
mod generated;
mod rules;

use hostd_protocol::Rejection;
use wasm_encoder::{
    ComponentBuilder, ComponentExportKind, ExportKind, ModuleArg, PrimitiveValType,
};
use wasmtime::component::Linker;
use wasmtime::{Store, Trap};

use super::Stack;
use crate::sandbox::code::Runnable;
use crate::sandbox::compiler::Attempt;
use crate::sandbox::host::{Fuel as _, HostState};
use crate::sandbox::instance::{instantiate, new_store};
use crate::sandbox::{Engine, Extensions};

const FEATURES: &Extensions = &Extensions::NONE;

/// Fuel that no instantiation and no call that ends needs.
const AMPLE: u64 = 20_000;

/// A component in which each module can import from the one before, as `env`. The last exports `run`, from `i32` to `i64`.
fn component(modules: &[Vec<u8>]) -> Vec<u8> {
    let (mut component, mut last) = (ComponentBuilder::default(), None);
    for module in modules {
        let module = component.core_module_raw(None, module);
        let imports = last.map(|it| ("env", ModuleArg::Instance(it)));
        last = Some(component.core_instantiate(None, module, imports));
    }
    let run = component.core_alias_export(None, last.unwrap(), "run", ExportKind::Func);
    let (ty, mut encoder) = component.type_function(None);
    encoder.params([("argument", PrimitiveValType::U32)]);
    encoder.result(Some(PrimitiveValType::U64.into()));
    let run = component.lift_func(None, run, ty, []);
    component.export("run", ComponentExportKind::Func, run, None);
    component.finish()
}

fn module(items: &str) -> Vec<u8> {
    wat::parse_str(format!("(module {items})")).unwrap()
}

fn metered(engine: &Engine, component: &[u8]) -> Runnable {
    let code = engine.unlinked(component, Attempt::Committed).unwrap();
    code.link(&Linker::new(&engine.wasmtime)).unwrap()
}

/// How an instantiation or a call has ended.
#[derive(Clone, Debug, PartialEq)]
struct End {
    /// The error is `None` if hostd has refused more memory.
    result: Result<u64, Option<Trap>>,
    fuel_left: u64,
    frames_left: i64,
}

impl End {
    fn new(store: &Store<HostState>, result: wasmtime::Result<u64>) -> Self {
        let result = result.map_err(|error| {
            assert!(error.is::<Trap>() || error.is::<Rejection>(), "{error:?}");
            error.downcast_ref::<Trap>().copied()
        });
        let (fuel_left, frames_left) = (store.fuel_left(), store.data().counters.frames);
        Self {
            result,
            fuel_left,
            frames_left,
        }
    }

    fn is(&self, trap: Trap) -> bool {
        self.result == Err(Some(trap))
    }
}

/// Makes an instance with this fuel, and then these calls, each with its argument and its fuel. It stops at the first error.
fn run(code: &Runnable, fuel: u64, calls: &[(u32, u64)]) -> Vec<End> {
    Stack::new().unwrap().run(|| {
        let mut store = new_store(code, 64 << 20, fuel);
        let instance = match instantiate(code, &mut store) {
            Ok(instance) => instance,
            Err(error) => return vec![End::new(&store, Err(error))],
        };
        let mut ends = vec![End::new(&store, Ok(0))];
        let function = instance.get_typed_func::<(u32,), (u64,)>(&mut store, "run");
        let function = function.unwrap();
        for &(argument, fuel) in calls {
            store.set_fuel_left(fuel);
            let result = function.call(&mut store, (argument,)).map(|it| it.0);
            let result = result.map_err(|error| store.data_mut().explain(error));
            let has_failed = result.is_err();
            ends.push(End::new(&store, result));
            if has_failed {
                break;
            }
        }
        ends
    })
}

/// The least fuel above `too_little` with which something does not run out, if that is below [`AMPLE`].
fn least_fuel(mut too_little: u64, mut attempt: impl FnMut(u64) -> Vec<End>) -> u64 {
    let (mut enough, mut step) = (AMPLE, 16);
    while enough - too_little > 1 {
        let fuel = u64::midpoint(too_little, enough).min(too_little + step);
        if attempt(fuel).last().unwrap().is(Trap::OutOfFuel) {
            (too_little, step) = (fuel, 4 * step);
        } else {
            enough = fuel;
        }
    }
    enough
}
