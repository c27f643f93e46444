//! What a running plugin has left, and the native stack that it runs on.

use corosensei::stack::DefaultStack;
use wasmtime::Trap;

use crate::Fault;

/// How many calls can be inside each other in one plugin. A function with a large frame counts as several. Fixed by the
/// cluster version.
pub(super) const FRAMES_MAX: i64 = 50_000;

/// The native stack for each of those.
pub(super) const FRAME_BYTES: usize = 4 << 10;

/// The native stack that a plugin's code may use. The rest is for the innermost function, which is not counted if it calls no other.
pub(in crate::sandbox) const NATIVE_STACK_BYTES: usize =
    FRAMES_MAX as usize * FRAME_BYTES + (10 << 20);

/// The stack that the host's functions have below that.
const HOST_STACK_BYTES: usize = 2 << 20;

/// The counters of an instance. The plugin's rewritten code uses the first four fields by their offsets.
#[repr(C)]
pub(in crate::sandbox) struct Counters {
    /// Below zero if the plugin has overdrawn it since the last check.
    pub(super) fuel: i64,
    /// Below zero after an overflow.
    pub(super) frames: i64,
    /// Not zero if the plugin has reached an `unreachable` of its own. The checks stop it with the same instruction.
    pub(super) has_panicked: i64,
    /// 1 from cluster version 15 on, and else 0. Older logs were written with a native stack of 512 KiB, which no call that
    /// succeeded has filled with more than 32 768 frames. So there each function takes one frame, and none can read `frames`.
    pub(in crate::sandbox) has_own_stack_rules: i64,
    /// The fuel that does not fit into `fuel`. No call lives long enough to need it.
    reserve: u64,
}

impl Counters {
    pub(in crate::sandbox) fn new() -> Self {
        Self {
            fuel: 0,
            frames: FRAMES_MAX,
            has_panicked: 0,
            has_own_stack_rules: 1,
            reserve: 0,
        }
    }

    #[inline]
    pub(in crate::sandbox) fn fuel(&self) -> u64 {
        self.reserve.saturating_add_signed(self.fuel)
    }

    #[inline]
    pub(in crate::sandbox) fn set_fuel(&mut self, fuel: u64) {
        self.fuel = i64::try_from(fuel).unwrap_or(i64::MAX);
        self.reserve = fuel - self.fuel.cast_unsigned();
    }

    /// Gives the error of a call the trap that its check stands for.
    pub(in crate::sandbox) fn explain(&mut self, error: wasmtime::Error) -> wasmtime::Error {
        match error.downcast_ref() {
            Some(Trap::UnreachableCodeReached) if self.frames < 0 => {
                error.context(Trap::StackOverflow)
            }
            Some(Trap::UnreachableCodeReached) if self.has_panicked == 0 => {
                self.set_fuel(0);
                error.context(Trap::OutOfFuel)
            }
            // Another compiler or processor may have had enough, so this must not become an outcome. In an old log it is one:
            // the stack of that time has overflowed far earlier.
            Some(Trap::StackOverflow) if self.has_own_stack_rules != 0 => {
                Fault::Instances("a plugin's frames are larger than hostd has allowed for".into())
                    .into()
            }
            _ => error,
        }
    }
}

/// The native stack of an instance. It is mostly address space: only the pages that calls reach take memory.
pub(in crate::sandbox) struct Stack(DefaultStack);

impl Stack {
    pub(in crate::sandbox) fn new() -> Result<Self, Fault> {
        let stack = DefaultStack::new(NATIVE_STACK_BYTES + HOST_STACK_BYTES);
        stack
            .map(Self)
            .map_err(|error| Fault::Instances(format!("no stack for a plugin: {error}")))
    }

    /// Runs `work` on this stack. wasmtime assumes that it has [`NATIVE_STACK_BYTES`], so every call of a plugin needs this.
    #[inline]
    pub(in crate::sandbox) fn run<T>(&mut self, work: impl FnOnce() -> T) -> T {
        corosensei::on_stack(&mut self.0, work)
    }
}
