//! Switches between coroutines. Each one has a stack of its own.

use super::{ALL, Arguments, Lua, Thread};
use crate::library::{Error, Result, fail};
use crate::value::{CoroutineId, Value};

/// What a coroutine does.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Status {
    /// It runs, or has resumed the one that does.
    #[default]
    Running,
    /// It has not begun, or has yielded.
    Suspended,
    Dead,
}

impl Lua<'_> {
    pub(crate) fn create_coroutine(&mut self, function: Value) -> Value {
        if self.threads.is_empty() {
            self.threads.push(Thread::default());
        }
        self.threads.push(Thread {
            stack: vec![function],
            status: Status::Suspended,
            ..Thread::default()
        });
        Value::Coroutine(CoroutineId(self.threads.len() as u64 - 1))
    }

    /// The coroutine that runs, if it is not the script itself.
    pub(crate) fn running_coroutine(&self) -> Option<CoroutineId> {
        (self.current > 0).then_some(CoroutineId(self.current))
    }

    pub(crate) fn coroutine_status(&self, id: CoroutineId) -> &'static str {
        if id.0 == self.current {
            return "running";
        }
        match self.threads[id.0 as usize].status {
            Status::Running => "normal",
            Status::Suspended => "suspended",
            Status::Dead => "dead",
        }
    }

    /// Runs a coroutine until it yields or ends. Adds what it gives back.
    pub(crate) fn resume(
        &mut self,
        id: CoroutineId,
        arguments: &[Value],
        results: &mut Vec<Value>,
    ) -> Result<()> {
        const DEPTH_MAX: usize = 100;
        match self.coroutine_status(id) {
            "suspended" => {}
            status => {
                let text = match status {
                    "dead" => "cannot resume dead coroutine",
                    _ => "cannot resume non-suspended coroutine",
                };
                return Err(Error::Thrown(self.heap.string(text)));
            }
        }
        if self.depth >= DEPTH_MAX {
            return fail("C stack overflow");
        }
        let resumer = std::mem::replace(&mut self.current, id.0);
        let arguments_end = std::mem::take(&mut self.arguments_end);
        self.switch(resumer, id.0);
        self.depth += 1;
        self.thread.depth = self.depth;
        self.thread.status = Status::Running;
        let outcome = self.continue_with(arguments);
        self.depth -= 1;
        let outcome = match outcome {
            Ok(()) => {
                results.extend_from_slice(&self.thread.stack[..self.thread.top]);
                self.thread.status = Status::Dead;
                Ok(())
            }
            // What was yielded are the arguments of `yield`.
            Err(Error::Yield) => {
                let (place, _) = self.thread.waiting.expect("a call has yielded");
                results.extend_from_slice(&self.thread.stack[place + 1..self.thread.top]);
                self.thread.status = Status::Suspended;
                Ok(())
            }
            Err(error) => {
                self.thread.status = Status::Dead;
                Err(error)
            }
        };
        if self.thread.status == Status::Dead {
            self.thread.stack = Vec::new();
            self.thread.frames = Vec::new();
        }
        self.switch(id.0, resumer);
        self.current = resumer;
        self.arguments_end = arguments_end;
        outcome
    }

    fn continue_with(&mut self, arguments: &[Value]) -> Result<()> {
        if let Some((place, wanted)) = self.thread.waiting.take() {
            self.put_results(place, arguments, wanted);
            return self.run_frames(0);
        }
        self.need(1 + arguments.len());
        self.thread.stack[1..=arguments.len()].copy_from_slice(arguments);
        if self.begin(0, arguments.len(), ALL)? {
            self.run_frames(0)?;
        }
        Ok(())
    }

    fn switch(&mut self, from: u64, to: u64) {
        std::mem::swap(&mut self.thread, &mut self.threads[from as usize]);
        std::mem::swap(&mut self.thread, &mut self.threads[to as usize]);
    }

    /// Stops the coroutine that runs. The arguments are what it gives back.
    pub(crate) fn yield_with(&mut self, arguments: Arguments) -> Error {
        if self.current == 0 || self.depth != self.thread.depth {
            return Error::Plain("attempt to yield across metamethod/C-call boundary".into());
        }
        self.thread.top = arguments.first + arguments.count;
        Error::Yield
    }
}
