//! Connects the exports of the plugin world with the code that the macros write.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::arguments::{Argument, Arguments, Errors, take_word};
use crate::bindings::hostd::plugin::types::{Description, WatchedPart};
use crate::bindings::hostd::plugin::{queries, settings, triggers, typed};
use crate::bindings::{Guest, Response, Undelivered};
use crate::describe::{CommandInfo, PluginInfo};
use crate::dispatch::{self, Runner, Slot, Tokens};
use crate::invariants::{self, InvariantInfo};
use crate::migration;
use crate::outbox::Ended;
use crate::ownership::{self, OwnershipInfo};
use crate::redis::RedisInfo;
use crate::replies::ReplyBuffer;
use crate::schema::{SettingInfo, Types};
use crate::state::read_cache;
use crate::{Context, IntoReply, Rejection, Result, View, Watched, encoded_reply, shared_buffer};

/// A table of commands: what `#[plugin]` and `#[commands]` make of an `impl` block.
pub trait Commands {
    /// The commands' constants.
    const COMMANDS: &'static [CommandInfo];
    /// What they declare for Redis, in the same order.
    const REDIS: &'static [RedisInfo];
    /// Their functions, in the same order.
    const RUNNERS: &'static [Runner];
    /// The block's invariants.
    const INVARIANTS: &'static [InvariantInfo] = &[];
    /// The block's ownership checks.
    const OWNERSHIP: &'static [OwnershipInfo] = &[];
}

/// A whole plugin: what `#[plugin]` makes of an `impl` block.
pub trait Plugin {
    /// Its constants.
    const INFO: PluginInfo;
    /// How it words its refusals of bad arguments.
    const ERRORS: Errors;
    /// What its commands declare for Redis, in the order of `INFO.commands`. Not in `INFO`, which every plugin contains.
    const REDIS: &'static [&'static [RedisInfo]];
    /// Its commands by their names.
    const SLOTS: &'static [Slot];
    /// Its declared queries.
    const QUERIES: &'static [crate::queries::QueryInfo] = &[];
    /// Its settings.
    const SETTINGS: &'static [SettingInfo] = &[];
    /// The invariants of each block. Empty if no block has any.
    const INVARIANTS: &'static [&'static [InvariantInfo]] = &[];
    /// The ownership checks of the blocks. Empty if no block has any.
    const OWNERSHIP: &'static [&'static [OwnershipInfo]] = &[];
    /// The named steps that have code.
    const MIGRATIONS: &'static [migration::Step] = &[];

    /// Whether it does without the reset of its memory after each call.
    const KEEPS_MEMORY: bool = false;
    /// Arguments and fields of plain text that are named like passwords, and are none.
    const NOT_PASSWORDS: &'static [&'static str] = &[];

    /// Runs once in each instance, before anything else.
    fn init() {}

    /// A timer is due.
    fn wake(ctx: &mut Context, id: Vec<u8>) -> Result<()> {
        let _ = ctx;
        crate::error!(
            "timer {} is due, and the plugin has no method with #[wake]",
            id.escape_ascii()
        );
        Ok(())
    }

    /// Runs a step of the job that a due timer belongs to; `None` for the plugin's own timers.
    fn step(ctx: &mut Context, id: &[u8]) -> Option<Result<()>> {
        let _ = (ctx, id);
        None
    }

    /// A request of the outbox has ended.
    fn respond(ctx: &mut Context, ended: Ended) -> Result<()> {
        let _ = ctx;
        Err(ended.unknown())
    }
}

impl<P: Plugin> Guest for P {
    fn describe() -> Description {
        start::<P>();
        P::INFO.describe()
    }

    fn schema() -> String {
        start::<P>();
        // A constant, so that other plugins do not refer to the import even without optimisation.
        let require: Option<fn()> = const {
            if cfg!(target_arch = "wasm32") && P::INFO.needs_host() {
                Some(typed::require)
            } else {
                None
            }
        };
        if let Some(require) = require {
            require();
        }
        let mut types = Types::new();
        if const { P::INFO.has_triggers() } {
            core::hint::black_box::<fn()>(triggers::require);
            types = crate::routes::reserved_types(P::INFO.commands);
        }
        if const { !P::SETTINGS.is_empty() } {
            // Without the import hostd ignores the declarations, so it is there even if no code reads a setting.
            core::hint::black_box::<fn(&str) -> Vec<u8>>(settings::get);
            import_typed();
        }
        if const { !P::QUERIES.is_empty() } {
            // So hostd also checks a query that no code runs yet.
            core::hint::black_box::<fn(u32, &[u8]) -> Vec<u8>>(queries::run);
            import_typed();
        }
        crate::schema::document::<P>(&mut types)
    }

    fn watched() -> Vec<WatchedPart> {
        start::<P>();
        P::INFO.watched.iter().map(Watched::describe).collect()
    }

    fn resets_memory() -> bool {
        !P::KEEPS_MEMORY
    }

    fn initialize(spare_bytes: u32) {
        /// Memory that a call can allocate without growing it.
        const HEAP_BYTES: u32 = 1 << 20;
        start::<P>();
        // The small block makes the allocator prepare for others.
        for bytes in [1, HEAP_BYTES.min(spare_bytes / 2)] {
            drop(core::hint::black_box(Vec::<u8>::with_capacity(
                bytes as usize,
            )));
        }
        crate::shared_buffer::lend_call_area();
    }

    fn encode_replies() {
        encoded_reply::allow();
    }

    fn database_count() -> u32 {
        P::INFO.databases
    }

    fn waiting_commands() -> Vec<String> {
        let commands = P::INFO.commands.iter().copied().flatten();
        let waiting = commands.filter(|command| command.waits);
        waiting.map(|command| command.name.to_owned()).collect()
    }

    fn apply(command: String, arguments: Vec<Vec<u8>>) -> Result<Tokens> {
        call::<P>(
            true,
            command.as_bytes(),
            &mut Arguments::new(arguments, P::ERRORS),
        )
    }

    fn query(command: String, arguments: Vec<Vec<u8>>) -> Result<Tokens> {
        call::<P>(
            false,
            command.as_bytes(),
            &mut Arguments::new(arguments, P::ERRORS),
        )
    }

    fn call_packed(writes: bool, packed: Vec<u8>) -> Result<Tokens> {
        call_packed::<P>(writes, &packed)
    }

    fn call_in_buffer(writes: bool, bytes: u32) -> u32 {
        shared_buffer::call(bytes, |packed| call_packed::<P>(writes, packed))
    }

    fn take_result() -> Result<Tokens> {
        shared_buffer::take_result()
    }

    fn wake(id: Vec<u8>) -> Result<()> {
        start::<P>();
        let ctx = &mut Context::new();
        P::step(ctx, &id).unwrap_or_else(|| P::wake(ctx, id))
    }

    fn respond(
        handler: String,
        context: Vec<u8>,
        outcome: Result<Response, Undelivered>,
    ) -> Result<()> {
        start::<P>();
        let ended = Ended {
            handler,
            context,
            outcome,
        };
        P::respond(&mut Context::new(), ended)
    }

    /// hostd calls this only for a plugin that lists schema versions from which it migrates.
    fn migrate(_: u32, _: Vec<u8>) -> Result<Option<Vec<u8>>> {
        Err(migration::unknown())
    }

    fn migrate_key(_: u32, key: Vec<u8>, value: Vec<u8>) -> Result<Vec<migration::Pair>> {
        start::<P>();
        if const { P::MIGRATIONS.is_empty() } {
            return Err(migration::unknown());
        }
        migration::run(P::MIGRATIONS, &key, value)
    }
}

/// Makes a plugin that contains the caller import `typed`, without which hostd refuses its schema. It calls nothing.
pub(crate) fn import_typed() {
    core::hint::black_box::<fn()>(typed::require);
}

#[inline]
fn call_packed<P: Plugin>(writes: bool, mut packed: &[u8]) -> Result<Tokens> {
    let command = take_word(&mut packed).unwrap_or_default();
    call::<P>(writes, command, &mut Arguments::packed(packed, P::ERRORS))
}

/// Runs a write command, a read command, an invariant or an ownership check.
#[inline]
fn call<P: Plugin>(writes: bool, command: &[u8], arguments: &mut Arguments) -> Result<Tokens> {
    start::<P>();
    match dispatch::find(P::SLOTS, command).map(|entry| entry.runner) {
        Some(Runner::Write(run)) if writes => {
            let outcome = run(&mut Context::new(), arguments);
            crate::passwords::check_examined(outcome.is_ok());
            outcome
        }
        Some(Runner::Read(run)) if !writes => run(&View::new(), arguments),
        _ => {
            if const { !P::INVARIANTS.is_empty() }
                && !writes
                && let Some(outcome) = invariants::run(P::INVARIANTS, command, arguments)
            {
                return finish(outcome);
            }
            if const { !P::OWNERSHIP.is_empty() }
                && !writes
                && let Some(is_allowed) = ownership::run(P::OWNERSHIP, command, arguments)
            {
                return finish(i64::from(is_allowed));
            }
            Err(unknown(command))
        }
    }
}

/// The host calls only commands that `describe` has returned.
#[cold]
fn unknown(command: &[u8]) -> Rejection {
    Rejection::invalid_argument(format!("unknown command '{}'", command.escape_ascii()))
}

/// Prepares for a call by the host.
#[inline]
fn start<P: Plugin>() {
    static HAS_STARTED: AtomicBool = AtomicBool::new(false);
    read_cache::turn_off();
    // On other targets there is no host, and panics stay as they are.
    if cfg!(target_arch = "wasm32") && !HAS_STARTED.load(Ordering::Relaxed) {
        HAS_STARTED.store(true, Ordering::Relaxed);
        // The trap that follows a panic has no text.
        std::panic::set_hook(Box::new(crate::log::write_panic));
        P::init();
        #[cfg(feature = "log")]
        crate::log::set_logger();
    }
}

/// Makes a reply of what a command returned.
#[inline]
pub fn finish(value: impl IntoReply) -> Result<Tokens> {
    if let Some(tokens) = encoded_reply::encode(&value) {
        // hostd allows such replies only if it resets the memory, which frees the value at no cost.
        core::mem::forget(value);
        return Ok(tokens);
    }
    let mut out = ReplyBuffer::new();
    value.into_reply(&mut out)?;
    Ok(out.into_tokens())
}

/// The return types of a method with `#[wake]`.
pub trait Unit {
    /// Its outcome.
    fn into_outcome(self) -> Result<()>;
}

impl Unit for () {
    fn into_outcome(self) -> Result<()> {
        Ok(())
    }
}

impl<E: Into<Rejection>> Unit for Result<(), E> {
    fn into_outcome(self) -> Result<()> {
        self.map_err(Into::into)
    }
}

/// Reads a timer's id as the type that the method with `#[wake]` takes.
///
/// # Panics
/// When the id is not of that type: a timer of another version of the plugin, or a mistake.
pub fn wake_id<T: Argument>(id: Vec<u8>) -> T {
    T::parse(id).expect("the timer's id has the type that the #[wake] method takes")
}

/// Marks a plugin as used on targets where nothing is exported.
pub const fn exported<P: Plugin>() {}
