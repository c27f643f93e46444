//! Frees what a script cannot reach any more.
//!
//! Most scripts end before there is anything to do. It happens only between instructions of the script itself, never
//! while a built-in function runs that may hold values.

use super::{Guard, Lua, Thread};
use crate::heap::{Closure, Function, Heap, Upvalue};
use crate::value::Value;

/// How many bytes a script allocates before garbage is collected for the first time.
pub(super) const GARBAGE_MIN: usize = 8 << 20;

/// What was reached.
struct Marks {
    strings: Vec<bool>,
    tables: Vec<bool>,
    functions: Vec<bool>,
    upvalues: Vec<bool>,
    /// Tables and functions whose content was not looked at yet.
    waiting: Vec<Value>,
}

impl Marks {
    fn mark(&mut self, value: Value) {
        match value {
            Value::String(id) => self.strings[id.0 as usize] = true,
            Value::Table(id) if !std::mem::replace(&mut self.tables[id.0 as usize], true) => {
                self.waiting.push(value);
            }
            Value::Function(id) if !std::mem::replace(&mut self.functions[id.0 as usize], true) => {
                self.waiting.push(value);
            }
            _ => {}
        }
    }

    fn mark_closure(&mut self, closure: &Closure, heap: &Heap) {
        for id in &closure.upvalues {
            self.upvalues[*id as usize] = true;
            if let Upvalue::Closed(value) = heap.upvalues.at(*id) {
                self.mark(*value);
            }
        }
    }

    fn mark_thread(&mut self, thread: &Thread, heap: &Heap) {
        for value in &thread.stack {
            self.mark(*value);
        }
        for frame in &thread.frames {
            self.mark_closure(&frame.closure, heap);
            if let Guard::Handler(handler) = frame.guard {
                self.mark(handler);
            }
        }
        for (_, id) in &thread.open {
            self.upvalues[*id as usize] = true;
        }
    }

    fn follow(&mut self, heap: &Heap) {
        while let Some(value) = self.waiting.pop() {
            match value {
                Value::Table(id) => {
                    let table = heap.tables.at(id.0);
                    if let Some(metatable) = table.metatable {
                        self.mark(Value::Table(metatable));
                    }
                    for (key, value) in table.pairs() {
                        self.mark(key);
                        self.mark(value);
                    }
                }
                Value::Function(id) => match heap.functions.at(id.0) {
                    Function::Lua(closure) => self.mark_closure(closure, heap),
                    Function::Bound(_, values) => {
                        for value in values {
                            self.mark(*value);
                        }
                    }
                    Function::Freed => {}
                },
                _ => {}
            }
        }
    }
}

impl Lua<'_> {
    #[inline]
    pub(super) fn collect_if_needed(&mut self) {
        if self.heap.allocated > self.garbage_max && self.depth <= 1 && self.current == 0 {
            self.collect();
        }
    }

    #[cold]
    fn collect(&mut self) {
        let end = self
            .free_place()
            .max(self.thread.top)
            .min(self.thread.stack.len());
        // Old values there may refer to what is freed now.
        self.thread.stack[end..].fill(Value::Nil);
        let heap = &mut self.heap;
        let mut marks = Marks {
            strings: vec![false; heap.strings.len()],
            tables: vec![false; heap.tables.len()],
            functions: vec![false; heap.functions.len()],
            upvalues: vec![false; heap.upvalues.len()],
            waiting: heap.roots(),
        };
        for value in std::mem::take(&mut marks.waiting) {
            marks.mark(value);
        }
        marks.mark_thread(&self.thread, heap);
        for thread in &self.threads {
            marks.mark_thread(thread, heap);
        }
        marks.follow(heap);
        let bytes = heap.strings.sweep(&marks.strings)
            + heap.tables.sweep(&marks.tables, crate::table::Table::bytes)
            + heap.functions.sweep(&marks.functions, |_| 100)
            + heap.upvalues.sweep(&marks.upvalues, |_| 24);
        heap.allocated = 0;
        self.garbage_max = GARBAGE_MIN.max(bytes / 2);
    }
}
