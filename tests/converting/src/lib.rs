//! The SDK with *conversions*, which components from before hostd 0.8 can have. hostd still runs
//! them, because old logs do. A fixture uses this crate under the name `hostd-sdk`, and implements
//! [`Conversions`].

#![forbid(unsafe_code)]

use std::cell::Cell;
use std::marker::PhantomData;

use hostd_sdk::__private::__sdk::{Errors, RedisInfo, Slot};
use hostd_sdk::__private::{Plugin, PluginInfo, Tokens};
use hostd_sdk::bindings::hostd::plugin::types::{Description, WatchedPart};
use hostd_sdk::bindings::{Guest, Response, Undelivered};
pub use hostd_sdk::*;

/// What the macros of the SDK refer to, with another export.
pub mod __private {
    pub use hostd_sdk::__private::*;

    pub use crate::export_converting as export_plugin;
}

/// Exports a plugin with its conversions.
#[macro_export]
macro_rules! export_converting {
    ($plugin:ident) => {
        type Exported = $crate::Converting<$plugin>;
        $crate::bindings::export_plugin!(Exported);
    };
}

/// A key and its value.
pub type Pair = (Vec<u8>, Vec<u8>);

/// The exports `migrate` and `migrate-key` of `wit/world.wit`.
pub trait Conversions: Plugin {
    /// The schema versions from which it migrates.
    const FROM: &'static [u32];
    /// Whether it converts key by key, and not as a whole.
    const IS_BY_KEY: bool;

    /// Changes a copy of all data, and returns the cursor of the next turn.
    fn convert_all(_ctx: &Context, _from: u32, _cursor: Vec<u8>) -> Option<Vec<u8>> {
        None
    }

    /// Converts one pair.
    fn convert_key(key: Vec<u8>, value: Vec<u8>) -> Result<Pair> {
        Ok((key, value))
    }
}

/// The plugin `P` with its conversions.
#[derive(Debug)]
pub struct Converting<P>(PhantomData<P>);

macro_rules! as_in_the_plugin {
    ($(fn $name:ident($($parameter:ident: $type:ty),*) $(-> $result:ty)?;)*) => {$(
        fn $name($($parameter: $type),*) $(-> $result)? {
            <P as Guest>::$name($($parameter),*)
        }
    )*};
}

impl<P: Conversions> Guest for Converting<P> {
    fn describe() -> Description {
        Description {
            migrates_state_versions: P::FROM.to_vec(),
            migrates_by_key: P::IS_BY_KEY,
            ..<P as Guest>::describe()
        }
    }

    fn migrate(from: u32, cursor: Vec<u8>) -> Result<Option<Vec<u8>>> {
        <Turn<P> as Guest>::wake([&from.to_le_bytes()[..], &cursor].concat())?;
        Ok(NEXT_CURSOR.take())
    }

    fn migrate_key(_: u32, key: Vec<u8>, value: Vec<u8>) -> Result<Vec<Pair>> {
        Ok(vec![P::convert_key(key, value)?])
    }

    as_in_the_plugin! {
        fn schema() -> String;
        fn watched() -> Vec<WatchedPart>;
        fn resets_memory() -> bool;
        fn initialize(spare_bytes: u32);
        fn encode_replies();
        fn database_count() -> u32;
        fn waiting_commands() -> Vec<String>;
        fn apply(command: String, arguments: Vec<Vec<u8>>) -> Result<Tokens>;
        fn query(command: String, arguments: Vec<Vec<u8>>) -> Result<Tokens>;
        fn call_packed(writes: bool, packed: Vec<u8>) -> Result<Tokens>;
        fn call_in_buffer(writes: bool, bytes: u32) -> u32;
        fn take_result() -> Result<Tokens>;
        fn wake(id: Vec<u8>) -> Result<()>;
        fn respond(handler: String, context: Vec<u8>, outcome: Result<Response, Undelivered>) -> Result<()>;
    }
}

thread_local! {
    static NEXT_CURSOR: Cell<Option<Vec<u8>>> = const { Cell::new(None) };
}

/// Runs one turn of a migration as the handler of a timer, because only the SDK can make a context.
struct Turn<P>(PhantomData<P>);

impl<P: Conversions> Plugin for Turn<P> {
    const INFO: PluginInfo = P::INFO;
    const ERRORS: Errors = P::ERRORS;
    const REDIS: &'static [&'static [RedisInfo]] = &[];
    const SLOTS: &'static [Slot] = &[];

    fn wake(ctx: &mut Context, id: Vec<u8>) -> Result<()> {
        let (from, cursor) = id
            .split_first_chunk()
            .expect("it begins with the schema version");
        NEXT_CURSOR.set(P::convert_all(
            ctx,
            u32::from_le_bytes(*from),
            cursor.to_vec(),
        ));
        Ok(())
    }
}
