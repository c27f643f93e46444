//! Runs compiled functions.
//!
//! `run` has the loop over the instructions, and `calls` begins and ends calls. What an instruction does with values that
//! are not of the usual types is in `operations`. `coroutines` switch between stacks, `explain` finds names for error
//! messages, and `collect` frees what a long script does not need any more.

mod calls;
mod collect;
mod coroutines;
mod explain;
mod operations;
mod run;

use crate::heap::Heap;
use crate::library::{Error, Host, Result};
use crate::value::Value;
use calls::{Frame, Guard};
pub(crate) use coroutines::Status;

/// As many results as there are.
const ALL: usize = usize::MAX;

/// An interpreter for one script.
#[expect(
    missing_debug_implementations,
    reason = "it is as large as the script's data"
)]
pub struct Lua<'host> {
    /// What the script's values refer to.
    pub heap: Heap,
    host: &'host mut dyn Host,
    /// The coroutine that runs.
    thread: Thread,
    current: u64,
    /// All coroutines, if there are any; the first one is the script itself. The place of the one that runs is empty.
    threads: Vec<Thread>,
    /// How many calls from built-in functions and metamethods are nested. These use the program's stack.
    depth: usize,
    /// The end of the arguments of the built-in function that runs.
    arguments_end: usize,
    /// Results of a built-in function, kept to use the memory again.
    results: Vec<Value>,
    /// The line in which the last error was raised.
    error_line: u32,
    random: Option<u64>,
    /// How many bytes may be allocated before garbage is collected.
    garbage_max: usize,
}

/// The stack of a coroutine.
#[derive(Default)]
struct Thread {
    stack: Vec<Value>,
    frames: Vec<Frame>,
    /// Upvalues that are in the stack: their places there, from low to high, and in the heap.
    open: Vec<(usize, u64)>,
    /// The end of the last results, if an instruction has left all of them.
    top: usize,
    status: Status,
    /// How deep calls were nested when it was resumed.
    depth: usize,
    /// Where the call that has stopped it wants its results, and how many.
    waiting: Option<(usize, usize)>,
}

/// The arguments of a built-in function that calls others.
#[derive(Clone, Copy, Debug)]
pub struct Arguments {
    first: usize,
    /// How many there are.
    pub count: usize,
}

/// Why a script has ended early.
#[derive(Debug)]
pub struct Failure {
    /// What was raised: a text, or any other value.
    pub error: Value,
    /// The line in which it was raised.
    pub line: u32,
}

impl<'host> Lua<'host> {
    /// An interpreter that works on this heap.
    #[inline]
    pub fn new(heap: Heap, host: &'host mut dyn Host) -> Self {
        Self {
            heap,
            host,
            thread: Thread::default(),
            current: 0,
            threads: Vec::new(),
            depth: 0,
            arguments_end: 0,
            results: Vec::new(),
            error_line: 0,
            random: None,
            garbage_max: collect::GARBAGE_MIN,
        }
    }

    /// Makes a function of a text that a script has given, or says what is wrong with it.
    pub(crate) fn load(&mut self, text: &[u8], name: &[u8]) -> Result<Value, String> {
        let script = self
            .heap
            .compile_nested(text, name, 2 * self.depth as u32)?;
        Ok(self.heap.function(script))
    }

    /// Calls a function, and returns its first result.
    pub fn run(&mut self, function: Value, arguments: &[Value]) -> Result<Value, Failure> {
        self.call_for_one(function, arguments).map_err(|error| {
            let error = match error {
                Error::Thrown(value) => value,
                other => self.heap.string(format!("{other:?}")),
            };
            let line = self.error_line;
            Failure { error, line }
        })
    }

    /// An argument of a built-in function, if it was given.
    pub fn argument(&self, arguments: Arguments, place: usize) -> Option<Value> {
        (place < arguments.count).then(|| self.thread.stack[arguments.first + place])
    }

    /// All arguments of a built-in function.
    pub fn arguments(&self, arguments: Arguments) -> &[Value] {
        &self.thread.stack[arguments.first..arguments.first + arguments.count]
    }

    /// The built-in function that runs.
    pub(crate) fn callee(&self, arguments: Arguments) -> Value {
        self.thread.stack[arguments.first - 1]
    }

    /// `object[key]`, with metamethods.
    pub(crate) fn get(&mut self, object: Value, key: Value) -> Result<Value> {
        self.index(object, key, None)
    }

    /// A value as `tostring` shows it.
    pub(crate) fn text(&mut self, value: Value) -> Result<Value> {
        let handler = self
            .heap
            .metamethod(value, crate::heap::Metamethod::ToString);
        if !handler.is_nil() {
            return self.call_for_one(handler, &[value]);
        }
        let address = |id: u64| format!("{}: 0x{:014x}", value.type_name(), (id + 1) * 64);
        let text = match value {
            Value::String(_) => return Ok(value),
            Value::Number(_) => {
                let mut text = Vec::new();
                self.heap.write(value, &mut text);
                return Ok(self.heap.string_owned(text));
            }
            Value::Nil => "nil".into(),
            Value::Boolean(value) => value.to_string(),
            Value::Null => "userdata: (nil)".into(),
            Value::Table(id) => address(id.0),
            Value::Function(id) => address(id.0),
            Value::Coroutine(id) => address(id.0),
            Value::Native(id) => address(1 << 20 | id.0),
        };
        Ok(self.heap.string(text))
    }

    /// The state of `math.random`.
    pub(crate) fn random(&mut self) -> &mut u64 {
        let host = &mut self.host;
        self.random
            .get_or_insert_with(|| crate::libraries::math::seeded(host.seed()))
    }

    /// Calls a function from a built-in one, or for a metamethod. Its results are at the returned place, up to `top`.
    pub(crate) fn call(&mut self, function: Value, arguments: &[Value]) -> Result<usize> {
        const DEPTH_MAX: usize = 100;
        if self.depth >= DEPTH_MAX {
            return Err(self.located("C stack overflow"));
        }
        let place = self.free_place();
        self.need(place + 1 + arguments.len());
        self.thread.stack[place] = function;
        if !arguments.is_empty() {
            self.thread.stack[place + 1..=place + arguments.len()].copy_from_slice(arguments);
        }
        self.depth += 1;
        let frames = self.thread.frames.len();
        let outcome = match self.begin(place, arguments.len(), ALL) {
            Ok(true) => self.run_frames(frames),
            Ok(false) => Ok(()),
            Err(error) => Err(error),
        };
        self.depth -= 1;
        outcome.map(|()| place)
    }

    /// As [`Lua::call`], for functions of which the first result counts.
    pub(crate) fn call_for_one(&mut self, function: Value, arguments: &[Value]) -> Result<Value> {
        let place = self.call(function, arguments)?;
        let has_result = place < self.thread.top;
        Ok(if has_result {
            self.thread.stack[place]
        } else {
            Value::Nil
        })
    }
}
