//! Redis's keys, replicated: strings, hashes, lists, sets, sorted sets and streams that may expire, and scripts. Replies
//! and error texts are Redis's own, so that its clients work unchanged.
//!
//! Read the files in this order: `store` defines how keys are stored, and changes them. `expiry`
//! defines expiry times, and removes expired keys. `notifications` tells subscribers about changes. Then there is a
//! file for each group of commands.

#![forbid(unsafe_code)]
#![expect(
    clippy::inline_always,
    reason = "a value that is passed from function to function costs fuel for each of its bytes"
)]
#![allow(
    clippy::type_complexity,
    reason = "the type of a reply shows its parts, and is used once"
)]

mod bit_fields;
mod bits;
mod channels;
mod comparing;
mod errors;
mod expiry;
mod floats;
mod hashes;
mod hyperloglog;
mod keys;
mod lists;
mod notifications;
mod numbers;
mod objects;
mod parts;
mod queues;
mod scripts;
mod set_algebra;
mod sets;
mod sorted_sets;
mod sorting;
mod steps;
mod store;
mod streams;
mod strings;
mod ttl;

use hostd_sdk::prelude::*;

hostd_sdk::fast_memcmp!();

/// Commands allocate a dozen times each.
#[cfg(target_arch = "wasm32")]
#[global_allocator]
static MEMORY: hostd_sdk::CommandMemory = hostd_sdk::CommandMemory::new();

struct Kv;

#[plugin(
    errors = "redis",
    // For the heap of Lua with the compiled scripts, which each script would otherwise build anew.
    keeps_memory = true,
    // 1 knew no media types, 2 only strings, 3 no ends, piles and order of fields, 4 no pieces of strings and long
    // members, no labels of the latter, and no nodes of lists.
    state_version = 5,
    reads = [1, 2, 3, 4],
    groups = [
        strings::Strings,
        numbers::Numbers,
        hashes::Hashes,
        lists::Lists,
        queues::Queues,
        sets::Sets,
        sorted_sets::Scores,
        sorted_sets::Ranges,
        sorted_sets::Popping,
        sorted_sets::Combining,
        set_algebra::SetAlgebra,
        sorted_sets::Geo,
        keys::Keys,
        ttl::Ttl,
        scripts::Scripts,
        scripts::Functions,
        streams::Streams,
        streams::Groups,
        channels::Channels,
        parts::Parts,
        bits::Bits,
        bit_fields::BitFields,
        hyperloglog::HyperLogLogs,
        objects::Objects,
        sorting::Sorting,
        notifications::Settings
    ],
    databases = store::DATABASES,
    // Libraries move tens of thousands of jobs with one script. This fuel lasts for less than the five seconds after
    // which Redis answers `BUSY` to other clients: see plugins/kv/README.md.
    limits = [
        fuel_per_command = 4_000_000_000,
        memory_bytes_max = 256 << 20,
        reply_bytes_max = 32 << 20,
        // For keys of 4 KiB: the row of an expiry has a letter and 8 bytes of time in front of the key.
        key_bytes_max = 4_096 + 9,
        events_max = 100_000,
        event_bytes_max = 16 << 20
    ],
    watched = [store::WATCHED]
)]
impl Kv {
    /// Some keys are past their deadlines, or elements of removed collections are left.
    #[wake]
    fn wake(ctx: &Context, timer: &[u8]) {
        expiry::wake(ctx, timer);
    }
}
