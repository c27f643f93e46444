//! The tables, with the columns of clause 1.3. Amounts are cents; taxes and discounts are basis points.

// The specification names the columns.
#![allow(clippy::struct_field_names)]

use hostd_sdk::{Timestamp, prelude::*};

#[derive(Record)]
#[table(name = "warehouses")]
pub(crate) struct Warehouse {
    #[key]
    pub(crate) id: u32,
    pub(crate) name: String,
    pub(crate) street_1: String,
    pub(crate) street_2: String,
    pub(crate) city: String,
    pub(crate) state: String,
    pub(crate) zip: String,
    pub(crate) tax: i64,
    pub(crate) ytd: i64,
}

#[derive(Record)]
#[table(name = "districts")]
pub(crate) struct District {
    #[key]
    pub(crate) w_id: u32,
    #[key]
    pub(crate) id: u32,
    pub(crate) name: String,
    pub(crate) street_1: String,
    pub(crate) street_2: String,
    pub(crate) city: String,
    pub(crate) state: String,
    pub(crate) zip: String,
    pub(crate) tax: i64,
    pub(crate) ytd: i64,
    pub(crate) next_o_id: u32,
}

#[derive(Record)]
#[table(name = "customers")]
#[index(by_name = (w_id, d_id, last, first))]
pub(crate) struct Customer {
    #[key]
    pub(crate) w_id: u32,
    #[key]
    pub(crate) d_id: u32,
    #[key]
    pub(crate) id: u32,
    pub(crate) first: String,
    pub(crate) middle: String,
    pub(crate) last: String,
    pub(crate) street_1: String,
    pub(crate) street_2: String,
    pub(crate) city: String,
    pub(crate) state: String,
    pub(crate) zip: String,
    pub(crate) phone: String,
    pub(crate) since: Timestamp,
    pub(crate) credit: String,
    pub(crate) credit_lim: i64,
    pub(crate) discount: i64,
    pub(crate) balance: i64,
    pub(crate) ytd_payment: i64,
    pub(crate) payment_cnt: u32,
    pub(crate) delivery_cnt: u32,
    pub(crate) data: String,
}

#[derive(Record)]
#[table(name = "history")]
pub(crate) struct History {
    #[key]
    pub(crate) id: u64,
    pub(crate) c_w_id: u32,
    pub(crate) c_d_id: u32,
    pub(crate) c_id: u32,
    pub(crate) w_id: u32,
    pub(crate) d_id: u32,
    pub(crate) date: Timestamp,
    pub(crate) amount: i64,
    pub(crate) data: String,
}

#[derive(Record)]
#[table(name = "orders")]
#[index(by_customer = (w_id, d_id, c_id))]
pub(crate) struct Order {
    #[key]
    pub(crate) w_id: u32,
    #[key]
    pub(crate) d_id: u32,
    #[key]
    pub(crate) id: u32,
    pub(crate) c_id: u32,
    pub(crate) entry_d: Timestamp,
    pub(crate) carrier_id: Option<u32>,
    pub(crate) ol_cnt: u32,
    pub(crate) all_local: bool,
}

#[derive(Record)]
#[table(name = "new_orders")]
pub(crate) struct NewOrder {
    #[key]
    pub(crate) w_id: u32,
    #[key]
    pub(crate) d_id: u32,
    #[key]
    pub(crate) o_id: u32,
}

#[derive(Record)]
#[table(name = "order_lines")]
pub(crate) struct OrderLine {
    #[key]
    pub(crate) w_id: u32,
    #[key]
    pub(crate) d_id: u32,
    #[key]
    pub(crate) o_id: u32,
    #[key]
    pub(crate) number: u32,
    pub(crate) i_id: u32,
    pub(crate) supply_w_id: u32,
    pub(crate) delivery_d: Option<Timestamp>,
    pub(crate) quantity: u32,
    pub(crate) amount: i64,
    pub(crate) dist_info: String,
}

#[derive(Record)]
#[table(name = "items")]
pub(crate) struct Item {
    #[key]
    pub(crate) id: u32,
    pub(crate) im_id: u32,
    pub(crate) name: String,
    pub(crate) price: i64,
    pub(crate) data: String,
}

#[derive(Record)]
#[table(name = "stock")]
pub(crate) struct Stock {
    #[key]
    pub(crate) w_id: u32,
    #[key]
    pub(crate) i_id: u32,
    pub(crate) quantity: u32,
    pub(crate) dist_01: String,
    pub(crate) dist_02: String,
    pub(crate) dist_03: String,
    pub(crate) dist_04: String,
    pub(crate) dist_05: String,
    pub(crate) dist_06: String,
    pub(crate) dist_07: String,
    pub(crate) dist_08: String,
    pub(crate) dist_09: String,
    pub(crate) dist_10: String,
    pub(crate) ytd: u32,
    pub(crate) order_cnt: u32,
    pub(crate) remote_cnt: u32,
    pub(crate) data: String,
}
