//! Values, and the numbers by which they refer to what the heap holds.

macro_rules! ids {
    ($($(#[$doc:meta])* $name:ident)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub struct $name(pub(crate) u64);
    )*};
}

ids! {
    /// A string. Equal strings have equal ids.
    StringId
    /// A table.
    TableId
    /// A function that was written in Lua, or a built-in one with values of its own.
    FunctionId
    /// A coroutine.
    CoroutineId
}

/// A built-in function: the place of its library, and its place there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NativeId(pub(crate) u64);

impl NativeId {
    /// The function at a place of a library, as they were given to [`Heap::new`](crate::Heap::new).
    pub const fn new(library: u8, item: u8) -> Self {
        Self((library as u64) << 8 | item as u64)
    }

    /// The place of its library, and its place there.
    pub(crate) fn places(self) -> (usize, usize) {
        ((self.0 >> 8) as usize, (self.0 & 0xff) as usize)
    }
}

/// A Lua value. Comparing two of them is Lua's `rawequal`.
///
/// Tags and ids are whole words. Values are copied by words, and a processor stalls if it reads a word of which it has
/// just written only a part.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[repr(u64)]
pub enum Value {
    /// `nil`.
    #[default]
    Nil,
    /// `true` or `false`.
    Boolean(bool),
    /// Every number is a double.
    Number(f64),
    /// Any bytes.
    String(StringId),
    /// A table.
    Table(TableId),
    /// A function.
    Function(FunctionId),
    /// A built-in function.
    Native(NativeId),
    /// A coroutine.
    Coroutine(CoroutineId),
    /// A null pointer as a value: `cjson.null`.
    Null,
}

impl Value {
    /// Whether this is `nil`.
    pub fn is_nil(self) -> bool {
        matches!(self, Value::Nil)
    }

    /// Whether a condition with this value holds.
    pub fn is_true(self) -> bool {
        !matches!(self, Value::Nil | Value::Boolean(false))
    }

    /// What `type` returns.
    pub fn type_name(self) -> &'static str {
        match self {
            Value::Nil => "nil",
            Value::Boolean(_) => "boolean",
            Value::Number(_) => "number",
            Value::String(_) => "string",
            Value::Table(_) => "table",
            Value::Function(_) | Value::Native(_) => "function",
            Value::Coroutine(_) => "thread",
            Value::Null => "userdata",
        }
    }
}
