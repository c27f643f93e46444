//! The fuel of WebAssembly instructions, in all supported cluster versions.
//!
//! Fuel is part of the digest, and wasmtime's default costs differ between its releases. So no cost here comes from a
//! default. See "Change the engine" in `docs/internals/determinism.md`.

use wasmtime::{OperatorCost, VariableOperatorCost};

macro_rules! one_for_each {
    ($(@$proposal:ident $operator:ident $({ $($immediates:tt)* })? => $visit:ident ($($arity:tt)*))*) => {
        OperatorCost { $($operator: 1,)* variable: BY_SIZE }
    };
}

/// An instruction costs 1, unless it is listed here.
pub(super) const COSTS: OperatorCost = OperatorCost {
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
