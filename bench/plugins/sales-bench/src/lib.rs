//! Orders with random keys and two indexes, for `cargo xtask bench growth`.

#![forbid(unsafe_code)]

mod orders;

use hostd_sdk::prelude::*;
use orders::Orders;

#[derive(Record)]
#[table(name = "orders")]
#[index(by_customer = (customer, placed), by_product = (product, placed))]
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

#[plugin(name = "sales", version = "1.0.0", tables = [Order], groups = [Orders])]
impl Sales {}
