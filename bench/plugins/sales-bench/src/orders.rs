//! The commands of both versions. An order's number is the seed of its key and its fields, and every write can be repeated.

use hostd_sdk::prelude::*;

use crate::Order;

const PRODUCTS: u64 = 10_000;

/// SplitMix64 (Steele, Lea and Flood, 2014). Different seeds give different first numbers, so keys are unique.
struct Random(u64);

impl Random {
    fn draw(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let bits = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }

    fn key(&mut self) -> String {
        format!("{:016x}{:016x}", self.draw(), self.draw())
    }

    /// Characters from `@` to `_`. Each has five random bits, which no compression removes.
    fn note(&mut self, bytes: usize) -> Vec<u8> {
        let mut note = Vec::with_capacity(bytes + 8);
        while note.len() < bytes {
            let eight = (self.draw() & 0x1f1f_1f1f_1f1f_1f1f) | 0x4040_4040_4040_4040;
            note.extend_from_slice(&eight.to_le_bytes());
        }
        note.truncate(bytes);
        note
    }
}

fn customer(number: u64) -> String {
    format!("customer-{number:010}")
}

pub(crate) struct Orders;

#[commands]
impl Orders {
    /// Stores the orders with the numbers `from..to`, and replies with their count.
    #[write]
    fn place(ctx: &Context, from: u64, to: u64, customers: u64, note_bytes: u32) -> Result<u64> {
        // A `Timestamp` has the same size, but needs cluster version 13, which rules out a comparison with state format 1.
        let placed = ctx.now().as_nanos() as i64;
        for mut random in (from..to).map(Random) {
            ctx.table::<Order>().put(&Order {
                id: random.key(),
                customer: customer(random.draw() % customers.max(1)),
                product: format!("product-{:010}", random.draw() % PRODUCTS),
                placed,
                cents: (random.draw() % 1_000_000) as u32,
                note: random.note(note_bytes as usize),
            })?;
        }
        Ok(to.saturating_sub(from))
    }

    /// Replaces the note of an order, which changes no index. Replies with 1.
    #[write]
    fn amend(ctx: &Context, number: u64, note: Vec<u8>) -> Result<u64> {
        let orders = ctx.table::<Order>();
        orders.update(Random(number).key(), |order| order.note = note)?;
        Ok(1)
    }

    /// Deletes the orders with the numbers `from..to`, and replies with how many existed.
    #[write]
    fn cancel(ctx: &Context, from: u64, to: u64) -> u64 {
        let delete = |number| ctx.table::<Order>().delete(Random(number).key());
        (from..to).filter_map(delete).count() as u64
    }

    /// Reads an order. Replies with 1, or with 0 if it is absent.
    #[read]
    fn find(view: &View, number: u64) -> u64 {
        let order = view.table::<Order>().get(Random(number).key());
        order.is_some().into()
    }

    /// Reads orders in the order of the keys, and replies with their count.
    #[read]
    fn browse(view: &View, limit: u32, number: u64) -> u64 {
        let orders = view.table::<Order>().all().range(Random(number).key()..);
        read_all(orders.limit(limit))
    }

    /// Counts what `browse` reads. It decodes no row, so more of its cost is the store's.
    #[read]
    fn tally(view: &View, limit: u32, number: u64) -> u64 {
        let orders = view.table::<Order>().all().range(Random(number).key()..);
        orders.limit(limit).count() as u64
    }

    /// Reads the orders of a customer through an index, and replies with their count.
    #[read]
    fn bought(view: &View, number: u64) -> u64 {
        let index = view.table::<Order>().index(Order::BY_CUSTOMER);
        read_all(index.eq(customer(number)))
    }

    /// Replies with its argument: a call without the store.
    #[read]
    fn repeat(_view: &View, number: u64) -> u64 {
        number
    }
}

/// Counts the orders. A query's own `count` would read only their keys.
fn read_all(orders: impl Iterator<Item = Order>) -> u64 {
    orders.map(|order| u64::from(!order.id.is_empty())).sum()
}
