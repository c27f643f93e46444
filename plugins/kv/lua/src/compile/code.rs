//! The instructions of a compiled function.
//!
//! A function has up to 250 registers. They hold its local variables, in the order of their declaration, and above them
//! what expressions need meanwhile.

use std::rc::Rc;

use crate::value::{StringId, Value};

/// A register, or a constant if the highest bit is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Operand(pub(super) u16);

impl Operand {
    pub(super) const CONSTANTS_MAX: usize = 0x8000;

    pub(crate) fn register(register: u8) -> Self {
        Self(u16::from(register))
    }

    pub(super) fn constant(constant: u16) -> Self {
        Self(constant | 0x8000)
    }

    /// `Ok` for a register, `Err` for the place of a constant.
    pub(crate) fn place(self) -> Result<u8, usize> {
        if self.0 & 0x8000 == 0 {
            Ok(self.0 as u8)
        } else {
            Err(usize::from(self.0 & 0x7fff))
        }
    }
}

/// An instruction. Targets of jumps are places in the code. An instruction that compares stands before a jump, which is
/// taken if the comparison has the `expected` outcome.
#[derive(Clone, Copy, Debug)]
#[rustfmt::skip]
pub(crate) enum Op {
    Move { to: u8, from: u8 },
    Constant { to: u8, constant: u16 },
    Nil { first: u8, last: u8 },
    /// `skip` leaves out the next instruction.
    Boolean { to: u8, value: bool, skip: bool },
    GetUpvalue { to: u8, upvalue: u8 },
    SetUpvalue { from: u8, upvalue: u8 },
    GetGlobal { to: u8, name: u16 },
    /// A global variable that never changes, or a member of a library: `known` is the place of its value among the constants.
    /// For a member, `skip` leaves out the next instruction, which would get it.
    GetKnown { to: u8, name: u16, known: u16, skip: bool },
    SetGlobal { from: u8, name: u16 },
    Get { to: u8, table: u8, key: Operand },
    /// As `Get`, with a constant key that has this place in an array.
    GetItem { to: u8, table: u8, key: Operand, place: u16 },
    Set { table: u8, key: Operand, value: Operand },
    Table { to: u8 },
    /// Gets a method, and puts the object behind it as its first argument.
    Method { to: u8, object: u8, name: Operand },
    Add { to: u8, left: Operand, right: Operand },
    Subtract { to: u8, left: Operand, right: Operand },
    Multiply { to: u8, left: Operand, right: Operand },
    Divide { to: u8, left: Operand, right: Operand },
    Modulo { to: u8, left: Operand, right: Operand },
    Power { to: u8, left: Operand, right: Operand },
    Negate { to: u8, from: u8 },
    Not { to: u8, from: u8 },
    Length { to: u8, from: u8 },
    /// Joins the values of neighbouring registers.
    Concatenate { to: u8, first: u8, last: u8 },
    Jump { to: u32 },
    Equal { expected: bool, left: Operand, right: Operand },
    Less { expected: bool, left: Operand, right: Operand },
    LessOrEqual { expected: bool, left: Operand, right: Operand },
    Test { expected: bool, from: u8 },
    /// As `Test`, and copies the value before it jumps.
    TestCopy { expected: bool, to: u8, from: u8 },
    /// Calls a function with the arguments in the registers behind it. The results take the place of both. `ALL`
    /// arguments or results reach to the end of those of the instruction before, or for the one behind.
    Call { function: u8, arguments: u16, results: u16 },
    /// A call whose results are returned. A return of all results is behind it.
    TailCall { function: u8, arguments: u16 },
    Return { first: u8, count: u16 },
    /// Prepares a numeric loop with its start, limit and step in three registers, and jumps to its end.
    PrepareFor { first: u8, to: u32 },
    For { first: u8, to: u32 },
    /// Calls the iterator of a loop.
    CallIterator { first: u8, results: u8 },
    /// Ends the loop if the iterator's first result is `nil`.
    ForEach { first: u8, to: u32 },
    /// Sets the items of a table from `from` on. The values are behind the table.
    SetItems { table: u8, count: u16, from: u32 },
    /// Ends the local variables from a register on. Functions that use them get their own copies.
    Close { first: u8 },
    Function { to: u8, prototype: u16 },
    Varargs { first: u8, count: u16 },
    /// Makes the table `arg` of a function that has `...` as a parameter, and does not use it.
    VarargTable { to: u8 },
}

/// As many values as there are.
pub(crate) const ALL: u16 = u16::MAX;

const _: () = assert!(size_of::<Op>() == 8);

/// A function as it was compiled.
pub(crate) struct Prototype {
    pub(crate) code: Vec<Op>,
    /// The line of each instruction.
    pub(crate) lines: Vec<u32>,
    pub(crate) constants: Vec<Value>,
    pub(crate) functions: Vec<Rc<Prototype>>,
    pub(crate) captures: Vec<Capture>,
    pub(crate) parameters: u8,
    pub(crate) takes_varargs: bool,
    /// How many registers it needs.
    pub(crate) registers: u8,
    /// For messages: the name of its chunk, and of its variables.
    pub(crate) chunk: Rc<str>,
    pub(crate) locals: Vec<LocalName>,
}

/// An upvalue of a function: a variable of the function around it.
pub(crate) struct Capture {
    pub(crate) name: StringId,
    /// Whether it is a local variable there, or an upvalue there too.
    pub(crate) is_local: bool,
    pub(crate) place: u8,
}

/// A local variable, and the instructions in which it has its register.
pub(crate) struct LocalName {
    pub(crate) name: StringId,
    pub(crate) register: u8,
    pub(crate) start: u32,
    pub(crate) end: u32,
}
