//! What values refer to. One heap serves script after script: it keeps the libraries and the strings of compiled code, and
//! frees all else at a reset.

use std::rc::Rc;

use crate::compile::{Prototype, chunk_name, compile};
use crate::libraries::internal::INTERNAL;
use crate::libraries::json::Settings;
use crate::library::{Error, Item, Library, Native, Result};
use crate::numbers;
use crate::slots::Slots;
use crate::strings::Strings;
use crate::table::Table;
use crate::value::{FunctionId, NativeId, StringId, TableId, Value};

/// The strings, tables and functions of a script.
#[expect(
    missing_debug_implementations,
    reason = "it is as large as the script's data"
)]
pub struct Heap {
    pub(crate) strings: Strings,
    pub(crate) tables: Slots<Table>,
    pub(crate) functions: Slots<Function>,
    pub(crate) upvalues: Slots<Upvalue>,
    libraries: &'static [&'static Library],
    pub(crate) globals: TableId,
    /// The metatable of strings, and the table with their methods.
    string_metatable: TableId,
    pub(crate) string_methods: Value,
    /// How many tables scripts cannot change. They have the first ids.
    readonly_tables: usize,
    /// How many tables stay at a reset: those, and then the [global tables](Heap::add_global_table).
    permanent_tables: usize,
    /// About how many bytes were allocated since the last collection of garbage.
    pub(crate) allocated: usize,
    pub(crate) json: Settings,
    /// Values that the program keeps.
    kept: Vec<Value>,
}

/// A compiled script. It is valid in the heap that has compiled it, also after resets.
#[derive(Clone)]
#[expect(missing_debug_implementations, reason = "it is as large as the script")]
pub struct Compiled(Rc<Closure>);

#[derive(Default)]
pub(crate) enum Function {
    #[default]
    Freed,
    Lua(Rc<Closure>),
    /// A built-in function with values of its own.
    Bound(NativeId, Vec<Value>),
}

pub(crate) struct Closure {
    pub(crate) prototype: Rc<Prototype>,
    /// Places of the upvalues in the heap.
    pub(crate) upvalues: Box<[u64]>,
}

/// A local variable that functions inside of its own function use.
#[derive(Clone, Copy)]
pub(crate) enum Upvalue {
    /// Its function still runs: it is in a coroutine's stack.
    Open {
        thread: u64,
        place: u32,
    },
    Closed(Value),
}

impl Default for Upvalue {
    fn default() -> Self {
        Self::Closed(Value::Nil)
    }
}

/// Names of metamethods, which have the first ids of all strings.
macro_rules! metamethods {
    ($($name:ident $text:literal)*) => {
        #[derive(Clone, Copy)]
        #[repr(u32)]
        pub(crate) enum Metamethod { $($name),* }
        const METAMETHODS: &[&str] = &[$($text),*];
    };
}

metamethods! {
    Index "__index" NewIndex "__newindex" Call "__call" Add "__add" Subtract "__sub" Multiply "__mul" Divide "__div"
    Modulo "__mod" Power "__pow" Negate "__unm" Length "__len" Concatenate "__concat" Equal "__eq" Less "__lt"
    LessOrEqual "__le" ToString "__tostring" Metatable "__metatable"
}

impl Heap {
    /// A heap with these libraries. The first one has the global functions. `undeclared` is called for global names that
    /// do not exist.
    pub fn new(libraries: &'static [&'static Library], undeclared: Option<NativeId>) -> Self {
        let mut strings = Strings::new();
        for name in METAMETHODS {
            strings.pin(name.as_bytes());
        }
        let mut tables = Slots::new();
        let globals = TableId(tables.add(Table::default()));
        let string_metatable = TableId(tables.add(Table::default()));
        let mut heap = Self {
            strings,
            tables,
            functions: Slots::new(),
            upvalues: Slots::new(),
            libraries,
            globals,
            string_metatable,
            string_methods: Value::Nil,
            readonly_tables: 0,
            permanent_tables: 0,
            allocated: 0,
            json: Settings::default(),
            kept: Vec::new(),
        };
        for place in 0..libraries.len() {
            heap.add_library(place);
        }
        heap.string_methods = heap.field(globals, "string");
        heap.set_field(string_metatable, "__index", heap.string_methods);
        if let Some(undeclared) = undeclared {
            let metatable = heap.table();
            heap.set_field(metatable, "__index", Value::Native(undeclared));
            heap.set_metatable(globals, Some(metatable));
        }
        heap.readonly_tables = heap.tables.len();
        heap.permanent_tables = heap.readonly_tables;
        for table in 0..heap.readonly_tables {
            heap.tables.at_mut(table as u64).readonly = true;
        }
        heap.strings.make_permanent();
        heap.reset();
        heap
    }

    /// A library without a name has functions that only the program uses.
    #[cold]
    fn add_library(&mut self, place: usize) {
        let Library { name, items } = self.libraries[place];
        if name.is_empty() {
            return;
        }
        let table = if place == 0 {
            self.globals
        } else {
            self.table()
        };
        for (number, (name, item)) in items.iter().enumerate() {
            let value = match *item {
                Item::Function(_) => Value::Native(NativeId::new(place as u8, number as u8)),
                Item::Number(number) => Value::Number(number),
                Item::Text(text) => self.string(text),
                Item::Null => Value::Null,
            };
            self.set_field(table, name, value);
        }
        self.set_field(self.globals, name, Value::Table(table));
    }

    /// Frees everything that scripts have made, and undoes their settings. Nothing that the next script can see is left.
    pub fn reset(&mut self) {
        self.strings.reset();
        self.tables.truncate(self.permanent_tables);
        for table in self.readonly_tables..self.permanent_tables {
            self.tables.at_mut(table as u64).clear();
        }
        self.functions.truncate(0);
        self.upvalues.truncate(0);
        self.kept.clear();
        (self.allocated, self.json) = (0, Settings::default());
    }

    /// Compiles a script, or says what is wrong with it. `name` is what messages call the script: any text behind `=` or
    /// `@`. It resets the heap.
    pub fn compile(&mut self, text: &[u8], name: &[u8]) -> Result<Compiled, String> {
        self.reset();
        let script = self.compile_nested(text, name, 0)?;
        self.strings.make_permanent();
        Ok(script)
    }

    /// Compiles a script that is valid until the next reset. `levels` of nesting are in use already.
    pub(crate) fn compile_nested(
        &mut self,
        text: &[u8],
        name: &[u8],
        levels: u32,
    ) -> Result<Compiled, String> {
        let mut prototype = compile(text, &chunk_name(name), &mut self.strings, levels)?;
        prototype.link(&self.tables, self.globals);
        Ok(Compiled(Rc::new(Closure {
            prototype: Rc::new(prototype),
            upvalues: Box::default(),
        })))
    }

    /// Adds a global variable with a table that scripts can change, and that is empty after each reset. It resets the heap.
    /// Only scripts that are compiled later may use it.
    pub fn add_global_table(&mut self, name: &str) -> TableId {
        self.reset();
        let table = self.table();
        self.set_field(self.globals, name, Value::Table(table));
        self.permanent_tables += 1;
        self.strings.make_permanent();
        table
    }

    /// Gives an empty table the keys 1, 2, 3 and so on, with these strings.
    pub fn fill(&mut self, table: TableId, strings: impl ExactSizeIterator<Item = Vec<u8>>) {
        let mut array = std::mem::take(&mut self.tables.at_mut(table.0).array);
        array.reserve(strings.len());
        self.allocated += strings.len() * size_of::<Value>();
        for string in strings {
            array.push(self.string_owned(string));
        }
        self.tables.at_mut(table.0).array = array;
    }

    /// The function that runs a script.
    pub fn function(&mut self, script: Compiled) -> Value {
        Value::Function(FunctionId(self.functions.add(Function::Lua(script.0))))
    }

    /// The string with these bytes.
    pub fn string(&mut self, bytes: impl AsRef<[u8]>) -> Value {
        let bytes = bytes.as_ref();
        self.allocated += bytes.len() + 32;
        Value::String(self.strings.intern(bytes))
    }

    /// As [`Heap::string`], without copying the bytes.
    #[inline]
    pub fn string_owned(&mut self, bytes: Vec<u8>) -> Value {
        self.allocated += bytes.len() + 32;
        Value::String(self.strings.intern_owned(bytes))
    }

    /// The bytes of a string.
    #[inline]
    pub fn bytes(&self, id: StringId) -> &[u8] {
        self.strings.get(id)
    }

    /// A new table.
    pub fn table(&mut self) -> TableId {
        self.add_table(Table::default())
    }

    /// A new table with the keys 1, 2, 3 and so on.
    pub fn array(&mut self, values: Vec<Value>) -> TableId {
        let mut table = Table::default();
        table.array = values;
        self.add_table(table)
    }

    fn add_table(&mut self, table: Table) -> TableId {
        self.allocated += table.bytes();
        TableId(self.tables.add(table))
    }

    /// The value of a key, without metamethods.
    #[inline]
    pub fn get(&self, table: TableId, key: Value) -> Value {
        self.tables.at(table.0).get(key)
    }

    /// Whether a table may have other keys than 1, 2, 3 and so on.
    pub fn has_fields(&self, table: TableId) -> bool {
        self.tables.at(table.0).has_entries()
    }

    /// The value of a key that is a text.
    pub fn field(&mut self, table: TableId, name: &str) -> Value {
        let name = self.string(name);
        self.get(table, name)
    }

    /// Sets the value of a key, without metamethods. Fails if the key is `nil` or NaN, or if scripts may not change the
    /// table.
    pub fn set(&mut self, table: TableId, key: Value, value: Value) -> Result<()> {
        if self.tables.at(table.0).readonly {
            return Err(Error::Plain("Attempt to modify a readonly table".into()));
        }
        match key {
            Value::Nil => return Err(Error::Plain("table index is nil".into())),
            Value::Number(number) if number.is_nan() => {
                return Err(Error::Plain("table index is NaN".into()));
            }
            _ => self.put(table, key, value),
        }
        Ok(())
    }

    /// Sets the value of a key that is a text, as [`Heap::put`] does.
    pub fn set_field(&mut self, table: TableId, name: &str, value: Value) {
        let name = self.string(name);
        self.put(table, name, value);
    }

    /// Sets the value of a key that is neither `nil` nor NaN. A read-only table must not change once a script is compiled,
    /// which may contain its values.
    pub fn put(&mut self, table: TableId, key: Value, value: Value) {
        if self.tables.at_mut(table.0).set(key, value) {
            self.allocated += 24;
        }
    }

    /// The length of a table, as `#` tells it.
    pub fn length(&self, table: TableId) -> usize {
        self.tables.at(table.0).length()
    }

    /// All keys and values of a table.
    pub fn pairs(&self, table: TableId) -> impl Iterator<Item = (Value, Value)> + '_ {
        self.tables.at(table.0).pairs()
    }

    /// The table with the global variables. Scripts cannot change it.
    pub(crate) fn globals(&self) -> TableId {
        self.globals
    }

    pub(crate) fn set_metatable(&mut self, table: TableId, metatable: Option<TableId>) {
        self.tables.at_mut(table.0).metatable = metatable;
    }

    /// What the heap itself refers to.
    pub(crate) fn roots(&self) -> Vec<Value> {
        let tables = (0..self.permanent_tables).map(|id| Value::Table(TableId(id as u64)));
        tables.chain(self.kept.iter().copied()).collect()
    }

    /// Keeps a value, though the script may not refer to it any more.
    pub fn keep(&mut self, value: Value) {
        self.kept.push(value);
    }

    /// A function of a library with values of its own.
    pub(crate) fn bind(&mut self, native: NativeId, values: Vec<Value>) -> Value {
        self.allocated += 100;
        let function = self.functions.add(Function::Bound(native, values));
        Value::Function(FunctionId(function))
    }

    /// The values of a function that [`Heap::bind`] has made.
    pub(crate) fn bound(&mut self, function: Value) -> &mut Vec<Value> {
        match function {
            Value::Function(id) => match self.functions.at_mut(id.0) {
                Function::Bound(_, values) => values,
                _ => unreachable!("the function has values of its own"),
            },
            _ => unreachable!("the function has values of its own"),
        }
    }

    /// The code of a built-in function.
    #[inline]
    pub(crate) fn native(&self, id: NativeId) -> &'static Native {
        let (library, item) = id.places();
        match &self.libraries.get(library).unwrap_or(&&INTERNAL).items[item].1 {
            Item::Function(native) => native,
            _ => unreachable!("only functions have ids"),
        }
    }

    pub(crate) fn metatable(&self, value: Value) -> Option<TableId> {
        match value {
            Value::Table(table) => self.tables.at(table.0).metatable,
            Value::String(_) => Some(self.string_metatable),
            _ => None,
        }
    }

    /// The metamethod of a value; `nil` if it has none.
    pub(crate) fn metamethod(&self, value: Value, which: Metamethod) -> Value {
        let Value::Table(table) = value else {
            return Value::Nil;
        };
        match self.tables.at(table.0).metatable {
            Some(metatable) => {
                let name = Value::String(StringId(which as u64));
                self.tables.at(metatable.0).get(name)
            }
            None => Value::Nil,
        }
    }

    /// Adds the text of a string or a number. Returns whether it is one.
    pub fn write(&self, value: Value, text: &mut Vec<u8>) -> bool {
        match value {
            Value::String(id) => text.extend_from_slice(self.strings.get(id)),
            Value::Number(number) => numbers::write(number, text),
            _ => return false,
        }
        true
    }

    /// A value as a number, if it is one or the text of one.
    #[inline]
    pub fn number(&self, value: Value) -> Option<f64> {
        match value {
            Value::Number(number) => Some(number),
            Value::String(id) => numbers::parse(self.strings.get(id)),
            _ => None,
        }
    }
}
