//! Measures the floor for applying a transfer: the recipe `bank` in a bare wasmtime with fuel, on a hash map.
//!
//! ```text
//! cargo run --release -p hostd-machine --example floor -- target/plugins/bank.wasm 100000
//! ```
//!
//! It runs the plugin's core module, and so saves the component model. It has no checks, limits, rollback, versions or
//! checkpoints, and does not prefetch. The example `throughput` measures the same calls in the machine.

use std::time::Instant;

use hashbrown::HashMap;
use rand_core::{Rng as _, SeedableRng as _};
use rand_pcg::Pcg64;
use wasmparser::{Parser, Payload};
use wasmtime::{Caller, Config, Engine, Linker, Memory, Module, Result, Store, TypedFunc, bail};

const TABLES: &str = "hostd:plugin/tables@0.1.0";

/// Offset of the exchange area in the shared buffer; see `wit/world.wit`.
const EXCHANGE: usize = 4 << 10;

/// Stands for the size of a result that is not in the shared buffer.
const ABSENT: u32 = u32::MAX;

const FUEL_PER_CALL: u64 = 1_000_000;
const ROUNDS: usize = 7;
const TRANSFERS_PER_ROUND: u32 = 400_000;

/// The accounts by name: a row's length and its bytes. All of it is inline, so a look-up follows no pointer.
type Rows = HashMap<[u8; 16], (u8, [u8; 47])>;

#[derive(Default)]
struct Host {
    rows: Rows,
    /// The plugin's memory, and the address of the shared buffer in it.
    buffer: Option<(Memory, usize)>,
}

struct Bank {
    store: Store<Host>,
    call_in_buffer: TypedFunc<(u32, u32), u32>,
}

impl Bank {
    fn new(component: &[u8]) -> Result<Self> {
        let mut config = Config::new();
        config
            .consume_fuel(true)
            .cranelift_nan_canonicalization(true);
        let engine = Engine::new(&config)?;
        let module = Module::new(&engine, core_module(component))?;
        let mut linker = Linker::<Host>::new(&engine);
        linker.func_wrap(TABLES, "get-in-buffer", get)?;
        linker.func_wrap(TABLES, "write-in-buffer", write)?;
        linker.define_unknown_imports_as_traps(&module)?;
        let mut store = Store::new(&engine, Host::default());
        store.set_fuel(FUEL_PER_CALL)?;
        let instance = linker.instantiate(&mut store, &module)?;
        let memory = instance.get_memory(&mut store, "memory").expect("a memory");
        let shared_buffer = instance.get_typed_func::<(), u32>(&mut store, "shared-buffer")?;
        let (list, mut address) = (shared_buffer.call(&mut store, ())?, [0; 4]);
        memory.read(&store, list as usize, &mut address)?;
        store.data_mut().buffer = Some((memory, u32::from_le_bytes(address) as usize));
        let call_in_buffer = instance.get_typed_func(&mut store, "call-in-buffer")?;
        Ok(Self {
            store,
            call_in_buffer,
        })
    }

    fn call(&mut self, packed: &[u8]) -> Result<()> {
        let (memory, address) = self.store.data().buffer.expect("a shared buffer");
        memory.write(&mut self.store, address, packed)?;
        self.store.set_fuel(FUEL_PER_CALL)?;
        let size = self
            .call_in_buffer
            .call(&mut self.store, (1, packed.len() as u32))?;
        if size == ABSENT {
            bail!("the plugin rejected {}", packed.escape_ascii());
        }
        Ok(())
    }
}

/// The plugin's own module. The others of a component are small adapters.
fn core_module(component: &[u8]) -> &[u8] {
    let modules = Parser::new(0)
        .parse_all(component)
        .filter_map(|payload| match payload {
            Ok(Payload::ModuleSection {
                unchecked_range, ..
            }) => component.get(unchecked_range.start as usize..unchecked_range.end as usize),
            _ => None,
        });
    modules.max_by_key(|it| it.len()).unwrap_or(component)
}

fn get(mut caller: Caller<'_, Host>, _table: u32, key_bytes: u32, _fields_bytes: u32) -> u32 {
    let (area, rows) = exchange(&mut caller);
    // The key is `02`, the name and `00`.
    let name: [u8; 16] = padded(&area[1..key_bytes as usize - 1]);
    let Some((length, row)) = rows.get(&name) else {
        return ABSENT;
    };
    area[..row.len()].copy_from_slice(row);
    u32::from(*length)
}

fn write(
    mut caller: Caller<'_, Host>,
    _table: u32,
    _mode: u32,
    key_bytes: u32,
    row_bytes: u32,
) -> u32 {
    let (area, rows) = exchange(&mut caller);
    let row = &area[key_bytes as usize..][..row_bytes as usize];
    // The first field is a tag of three bytes, a length and the name.
    let name = &row[4..][..usize::from(row[3])];
    rows.insert(padded(name), (row.len() as u8, padded(row)));
    ABSENT
}

fn exchange<'a>(caller: &'a mut Caller<'_, Host>) -> (&'a mut [u8], &'a mut Rows) {
    let (memory, address) = caller.data().buffer.expect("a shared buffer");
    let (bytes, host) = memory.data_and_store_mut(caller);
    (&mut bytes[address + EXCHANGE..], &mut host.rows)
}

fn padded<const N: usize>(bytes: &[u8]) -> [u8; N] {
    let mut all = [0; N];
    all[..bytes.len()].copy_from_slice(bytes);
    all
}

/// The words of a call, each after its length.
fn pack(call: &str) -> Vec<u8> {
    let mut packed = Vec::new();
    for word in call.split(' ') {
        packed.extend((word.len() as u32).to_le_bytes());
        packed.extend(word.bytes());
    }
    packed
}

fn main() -> Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let [file, accounts] = &words[..] else {
        bail!("usage: floor BANK.wasm ACCOUNTS");
    };
    let Ok(accounts @ 2..=100_000_000) = accounts.parse::<u32>() else {
        bail!("ACCOUNTS must be a number from 2 to 100000000");
    };
    let mut bank = Bank::new(&std::fs::read(file)?)?;
    for number in 0..accounts {
        bank.call(&pack(&format!("open account:{number} 1000000000")))?;
    }
    let mut random = Pcg64::seed_from_u64(1);
    let mut transfer = || {
        let from = random.next_u32() % accounts;
        let to = (from + 1 + random.next_u32() % (accounts - 1)) % accounts;
        pack(&format!("transfer account:{from} account:{to} 1"))
    };
    let calls: Vec<_> = (0..TRANSFERS_PER_ROUND).map(|_| transfer()).collect();
    let mut times = Vec::new();
    for _ in 0..ROUNDS {
        let begun = Instant::now();
        for call in &calls {
            bank.call(call)?;
        }
        times.push(begun.elapsed() / TRANSFERS_PER_ROUND);
    }
    times.sort();
    let median_us = times[ROUNDS / 2].as_secs_f64() * 1e6;
    let fuel = FUEL_PER_CALL - bank.store.get_fuel()?;
    println!("{median_us:.2} µs and {fuel} fuel for a transfer; all rounds: {times:?}");
    Ok(())
}
