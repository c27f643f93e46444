//! The plugin `sales` with a third index, whose order is unrelated to that of the keys.

#![forbid(unsafe_code)]

#[path = "../../sales-bench/src/orders.rs"]
mod orders;

use hostd_sdk::prelude::*;
use orders::Orders;

#[derive(Record)]
#[table(name = "orders")]
#[index(by_customer = (customer, placed), by_product = (product, placed), by_cents = cents)]
struct Order {
    #[key]
    id: String,
    customer: String,
    product: String,
    placed: i64,
    cents: u32,
    note: Vec<u8>,
}

struct Sales;

#[plugin(name = "sales", version = "1.1.0", tables = [Order], groups = [Orders])]
impl Sales {}
