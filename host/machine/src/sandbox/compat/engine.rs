//! Runs plugins as the releases before cluster version 15 do: with wasmtime's fuel, on a native stack of 512 KiB.
//!
//! `meter` computes the same fuel. But such a release overflows its stack where its native frames add up, and only the same code
//! from the same compiler overflows at the same depth. So a cluster runs that code until its version rises.

use std::sync::OnceLock;

use wasmtime::component::Linker;
use wasmtime::{Config, OperatorCost, VariableOperatorCost};

use crate::Fault;
use crate::sandbox::host::HostState;
use crate::sandbox::imports;

const STACK_BYTES: usize = 512 << 10;

/// wasmtime with the settings of those releases. It has no pool, which would take its addresses for ever.
pub(in crate::sandbox) struct Legacy {
    config: Config,
    linker: OnceLock<Linker<HostState>>,
}

impl Legacy {
    /// Adds its settings to the common ones. `None` if this process would not compute what those releases do.
    pub(in crate::sandbox) fn new(mut config: Config) -> Option<Self> {
        // Without such a file, wasmtime copies the memory of a new instance, and charges fuel for that.
        if hostd_files::system::has_lost_memory_files() {
            return None;
        }
        // Naming the target turns the processor's extensions off.
        config.target(env!("HOSTD_TARGET")).ok()?;
        config
            .consume_fuel(true)
            .operator_cost(COSTS)
            .max_wasm_stack(STACK_BYTES);
        let linker = OnceLock::new();
        env!("HOSTD_WASMTIME_VERSION")
            .starts_with("48.")
            .then_some(Self { config, linker })
    }

    /// The host's functions, with their engine.
    pub(in crate::sandbox) fn linker(&self) -> Result<&Linker<HostState>, Fault> {
        if let Some(linker) = self.linker.get() {
            return Ok(linker);
        }
        let linker = wasmtime::Engine::new(&self.config).and_then(|it| imports::linker(&it));
        let linker = linker.map_err(|error| Fault::Engine(format!("{error:#}")))?;
        Ok(self.linker.get_or_init(|| linker))
    }
}

macro_rules! one_for_each {
    ($(@$proposal:ident $operator:ident $({ $($immediates:tt)* })? => $visit:ident ($($arity:tt)*))*) => {
        OperatorCost { $($operator: 1,)* variable: BY_SIZE }
    };
}

/// An instruction costs 1, unless it is listed here.
const COSTS: OperatorCost = OperatorCost {
    Block: 0,
    Drop: 0,
    Else: 0,
    End: 0,
    Loop: 0,
    Nop: 0,
    Return: 0,
    Unreachable: 0,
    ..wasmparser::for_each_operator!(one_for_each)
};

/// Additional fuel of instructions whose work depends on an operand.
const BY_SIZE: VariableOperatorCost = VariableOperatorCost {
    memory_copy_per_byte: 1,
    memory_fill_per_byte: 1,
    memory_init_per_byte: 1,
    memory_grow_per_page: 0,
    table_copy_per_element: 1,
    table_fill_per_element: 1,
    table_init_per_element: 1,
    table_grow_per_element: 1,
    array_copy_per_element: 1,
    array_fill_per_element: 1,
    array_new_data_per_element: 1,
    array_init_data_per_element: 1,
    array_new_elem_per_element: 1,
    array_init_elem_per_element: 1,
    array_new_default_per_element: 1,
    array_new_per_element: 1,
};
