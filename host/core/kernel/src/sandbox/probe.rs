//! Asks a plugin what it declares, before it is part of a cluster. Each question has an instance of its own.

use hostd_protocol::PluginDescription;
use hostd_protocol::cause::RejectionCause;
use wasmtime::Store;
use wasmtime::component::{ComponentNamedList, Instance, Lift, Lower};

use super::Engine;
use super::code::Runnable;
use super::errors::{blame_plugin, sort};
use super::extensions::Handler;
use super::host::HostState;
use super::instance::{
    CallParameters, CallResults, PairParameters, PairResults, StepResults, instantiate, new_store,
};
use super::meter::Stack;
use super::slots::{Purpose, Slot};
use super::types::{Description, HandlerResults};

/// Limits for the code that runs meanwhile.
const FUEL: u64 = 50_000_000;
const MEMORY_BYTES: u64 = 64 << 20;

/// An export with how its type differs from the expected one.
type Mistyped = (&'static str, wasmtime::Error);

/// A fresh instance.
pub(super) struct Probe {
    handler: Option<&'static Handler>,
    store: Store<HostState>,
    instance: Instance,
    stack: Stack,
    /// Declared last: free once the store is gone.
    _slot: Slot,
}

/// Asks a plugin for its description. Also returns its warnings.
pub(super) fn describe(
    engine: &Engine,
    code: &Runnable,
) -> wasmtime::Result<(PluginDescription, Vec<String>)> {
    let mut probe = Probe::new(engine, code)?;
    if let Some((_, error)) = probe.mistyped_exports().into_iter().next() {
        return Err(blame_plugin(error));
    }
    let description = probe.description()?;
    let output = &mut probe.store.data_mut().scope.output;
    Ok((description, std::mem::take(&mut output.warnings)))
}

/// Calls an optional export without parameters. The result is the default if the plugin does not have the export.
pub(super) fn ask<T: Lift + Default + 'static>(
    engine: &Engine,
    code: &Runnable,
    export: &str,
) -> wasmtime::Result<T> {
    let component = code.linked.component().component_type();
    if component.get_export(&engine.wasmtime, export).is_none() {
        return Ok(T::default());
    }
    Probe::new(engine, code)?.call(export)
}

impl Probe {
    pub(super) fn new(engine: &Engine, code: &Runnable) -> wasmtime::Result<Self> {
        let slot = engine.slots.take(Purpose::Describe)?;
        let (mut store, mut stack) = (new_store(code, MEMORY_BYTES, FUEL), Stack::new()?);
        let instance = stack.run(|| instantiate(code, &mut store));
        Ok(Self {
            handler: engine.extensions.handler.as_ref(),
            instance: with_standard_error(&mut store, instance)?,
            store,
            stack,
            _slot: slot,
        })
    }

    pub(super) fn has(&mut self, export: &str) -> bool {
        self.instance.get_func(&mut self.store, export).is_some()
    }

    /// The exports that have other types than the world's, or are missing, each with how it differs.
    pub(super) fn mistyped_exports(&mut self) -> Vec<Mistyped> {
        let looked_up = [
            self.mistyped::<CallParameters<'_>, CallResults>("apply"),
            self.mistyped::<CallParameters<'_>, CallResults>("query"),
            self.mistyped::<(Vec<u8>,), HandlerResults>("wake"),
            self.mistyped::<(u32, Vec<u8>), StepResults>("migrate"),
            self.mistyped::<PairParameters, PairResults>("migrate-key"),
            self.mistyped::<(), (Description,)>("describe"),
        ];
        // Older cluster versions accept any export of its name, and none of their plugins imports `typed`.
        let handler = (self.handler).filter(|it| self.store.data().is_typed && self.has(it.name));
        let handler = handler.and_then(|it| {
            Some((
                it.name,
                (it.mistyped)(&mut self.store, self.instance, it.name)?,
            ))
        });
        looked_up.into_iter().chain([handler]).flatten().collect()
    }

    fn mistyped<P: ComponentNamedList + Lower, R: ComponentNamedList + Lift>(
        &mut self,
        name: &'static str,
    ) -> Option<Mistyped> {
        let function = self.instance.get_typed_func::<P, R>(&mut self.store, name);
        Some((name, function.err()?))
    }

    /// Calls `describe`.
    pub(super) fn description(&mut self) -> wasmtime::Result<PluginDescription> {
        self.call::<Description>("describe").map(Into::into)
    }

    fn call<T: Lift + 'static>(&mut self, export: &str) -> wasmtime::Result<T> {
        let store = &mut self.store;
        let function = self
            .instance
            .get_typed_func::<(), (T,)>(&mut *store, export);
        let function = function.map_err(blame_plugin)?;
        let answer = self.stack.run(|| function.call(&mut *store, ()));
        let answer = answer.map_err(|error| blame_plugin(store.data_mut().explain(error)));
        Ok(with_standard_error(store, answer)?.0)
    }
}

/// Adds to a failure what the plugin has written to standard error. A runtime that cannot start says why there, and the
/// trap is only its way to stop.
fn with_standard_error<T>(
    store: &mut Store<HostState>,
    result: wasmtime::Result<T>,
) -> wasmtime::Result<T> {
    result.or_else(|error| {
        let mut rejection = sort(error)?;
        let lines = store.data_mut().scope.output.first_errors();
        if !lines.is_empty() && !lines.contains(&rejection.message) {
            let (output, trap) = (&lines.join(" | "), &rejection.message);
            rejection.message = RejectionCause::StoppedAtStart { output, trap }.to_string();
        }
        Err(rejection.into())
    })
}
