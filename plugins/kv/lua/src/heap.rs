//! What values refer to. Everything is freed together with the heap, at the end of a script.

use std::rc::Rc;

use crate::compile::Prototype;
use crate::libraries::internal::INTERNAL;
use crate::libraries::json::Settings;
use crate::library::{Error, Item, Library, Native, Result};
use crate::numbers;
use crate::slots::Slots;
use crate::strings::Strings;
use crate::table::{Table, Unused};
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
    /// The metatable of strings, and the table with their methods, once they were used.
    string_metatable: Option<TableId>,
    string_methods: Option<Value>,
    /// About how many bytes were allocated since the last collection of garbage.
    pub(crate) allocated: usize,
    pub(crate) json: Settings,
    /// Values that the program keeps.
    kept: Vec<Value>,
}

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
    pub(crate) upvalues: Box<[u32]>,
}

/// A local variable that functions inside of its own function use.
#[derive(Clone, Copy)]
pub(crate) enum Upvalue {
    /// Its function still runs: it is in a coroutine's stack.
    Open {
        thread: u32,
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
    pub(crate) fn new(libraries: &'static [&'static Library]) -> Self {
        let mut strings = Strings::new();
        for name in METAMETHODS {
            strings.pin(name.as_bytes());
        }
        let mut tables = Slots::new();
        let globals = TableId(tables.add(Table::of_library(Unused::Globals)));
        Self {
            strings,
            tables,
            functions: Slots::new(),
            upvalues: Slots::new(),
            libraries,
            globals,
            string_metatable: None,
            string_methods: None,
            allocated: 0,
            json: Settings::default(),
            kept: Vec::new(),
        }
    }

    /// The string with these bytes.
    pub fn string(&mut self, bytes: impl AsRef<[u8]>) -> Value {
        let bytes = bytes.as_ref();
        self.allocated += bytes.len() + 32;
        Value::String(self.strings.intern(bytes))
    }

    /// As [`Heap::string`], without copying the bytes.
    pub fn string_owned(&mut self, bytes: Vec<u8>) -> Value {
        self.allocated += bytes.len() + 32;
        Value::String(self.strings.intern_owned(bytes))
    }

    /// The bytes of a string.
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
    pub fn get(&mut self, table: TableId, key: Value) -> Value {
        let found = self.tables.at(table.0);
        let value = found.get(key);
        if value.is_nil() && found.unused != Unused::None {
            return self.take_unused(table, key);
        }
        value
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

    /// Sets the value of a key that is a text, even if scripts may not change the table.
    pub fn set_field(&mut self, table: TableId, name: &str, value: Value) {
        let name = self.string(name);
        self.put(table, name, value);
    }

    fn put(&mut self, table: TableId, key: Value, value: Value) {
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
    pub fn globals(&self) -> TableId {
        self.globals
    }

    /// Gives a table a metatable.
    pub fn set_metatable(&mut self, table: TableId, metatable: Option<TableId>) {
        self.tables.at_mut(table.0).metatable = metatable;
    }

    /// From now on scripts cannot change the table.
    pub fn protect(&mut self, table: TableId) {
        self.tables.at_mut(table.0).readonly = true;
    }

    /// What the heap itself refers to.
    pub(crate) fn roots(&self) -> Vec<Value> {
        let tables = [Some(self.globals), self.string_metatable];
        let tables = tables.into_iter().flatten().map(Value::Table);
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
    pub(crate) fn native(&self, id: NativeId) -> Native {
        let library = self.libraries.get(usize::from(id.library));
        match library.unwrap_or(&&INTERNAL).items[usize::from(id.item)].1 {
            Item::Function(native) => native,
            _ => unreachable!("only functions have ids"),
        }
    }

    /// Makes an item of a library an entry of its table, if there is one with this name.
    #[cold]
    fn take_unused(&mut self, table: TableId, key: Value) -> Value {
        let Value::String(name) = key else {
            return Value::Nil;
        };
        let name = self.strings.get(name);
        let unused = self.tables.at(table.0).unused;
        let library = match unused {
            Unused::Library(library) => library,
            _ => 0,
        };
        let items = self.libraries[usize::from(library)].items;
        let item = items.iter().position(|(other, _)| other.as_bytes() == name);
        let value = if let Some(item) = item {
            self.item(library, item)
        } else if unused == Unused::Globals && !name.is_empty() {
            let named = |library: &&Library| library.name.as_bytes() == name;
            match self.libraries.iter().skip(1).position(named) {
                Some(place) => self.library(place as u8 + 1),
                None if name == b"_G" => Value::Table(self.globals),
                None => return Value::Nil,
            }
        } else {
            return Value::Nil;
        };
        self.put(table, key, value);
        value
    }

    fn item(&mut self, library: u8, place: usize) -> Value {
        match self.libraries[usize::from(library)].items[place].1 {
            Item::Function(_) => Value::Native(NativeId::new(library, place as u8)),
            Item::Number(number) => Value::Number(number),
            Item::Text(text) => self.string(text),
            Item::Null => Value::Null,
        }
    }

    fn library(&mut self, place: u8) -> Value {
        Value::Table(self.add_table(Table::of_library(Unused::Library(place))))
    }

    /// Makes all items of a library entries of its table, so that a script can list them.
    pub(crate) fn use_all(&mut self, table: TableId) {
        let unused = self.tables.at(table.0).unused;
        let library = match unused {
            Unused::None => return,
            Unused::Globals => 0,
            Unused::Library(library) => usize::from(library),
        };
        let mut names: Vec<&str> = self.libraries[library]
            .items
            .iter()
            .map(|one| one.0)
            .collect();
        if unused == Unused::Globals {
            names.extend(self.libraries.iter().skip(1).map(|library| library.name));
            names.push("_G");
            // A library without a name has functions that only the program uses.
            names.retain(|name| !name.is_empty());
        }
        for name in names {
            self.field(table, name);
        }
        self.tables.at_mut(table.0).unused = Unused::None;
    }

    /// The table `string`, where the methods of strings are.
    pub(crate) fn string_methods(&mut self) -> Value {
        if let Some(methods) = self.string_methods {
            return methods;
        }
        let methods = self.field(self.globals, "string");
        self.string_methods = Some(methods);
        methods
    }

    pub(crate) fn metatable(&mut self, value: Value) -> Option<TableId> {
        match value {
            Value::Table(table) => self.tables.at(table.0).metatable,
            Value::String(_) => Some(self.string_metatable.unwrap_or_else(|| {
                let methods = self.string_methods();
                let metatable = self.table();
                self.set_field(metatable, "__index", methods);
                self.protect(metatable);
                self.string_metatable = Some(metatable);
                metatable
            })),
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
                let name = Value::String(StringId(which as u32));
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
    pub fn number(&self, value: Value) -> Option<f64> {
        match value {
            Value::Number(number) => Some(number),
            Value::String(id) => numbers::parse(self.strings.get(id)),
            _ => None,
        }
    }
}
