//! Stores the rows which the benchmark generates.

use hostd_sdk::prelude::*;

use crate::tables::{
    Customer, District, History, Item, NewOrder, Order, OrderLine, Stock, Warehouse,
};

/// Rows for each table.
#[derive(Record)]
struct Rows {
    warehouses: Option<Vec<Warehouse>>,
    districts: Option<Vec<District>>,
    customers: Option<Vec<Customer>>,
    history: Option<Vec<History>>,
    orders: Option<Vec<Order>>,
    new_orders: Option<Vec<NewOrder>>,
    order_lines: Option<Vec<OrderLine>>,
    items: Option<Vec<Item>>,
    stock: Option<Vec<Stock>>,
}

pub(crate) struct Load;

#[commands]
impl Load {
    /// Inserts rows, and replies with 0.
    #[write]
    fn populate(ctx: &Context, rows: Rows) -> Result<i64> {
        for row in rows.warehouses.unwrap_or_default() {
            ctx.table::<Warehouse>().insert(&row)?;
        }
        for row in rows.districts.unwrap_or_default() {
            ctx.table::<District>().insert(&row)?;
        }
        for row in rows.customers.unwrap_or_default() {
            ctx.table::<Customer>().insert(&row)?;
        }
        for row in rows.orders.unwrap_or_default() {
            ctx.table::<Order>().insert(&row)?;
        }
        for row in rows.new_orders.unwrap_or_default() {
            ctx.table::<NewOrder>().insert(&row)?;
        }
        for row in rows.order_lines.unwrap_or_default() {
            ctx.table::<OrderLine>().insert(&row)?;
        }
        for row in rows.items.unwrap_or_default() {
            ctx.table::<Item>().insert(&row)?;
        }
        for row in rows.stock.unwrap_or_default() {
            ctx.table::<Stock>().insert(&row)?;
        }
        let history = ctx.table::<History>();
        for row in rows.history.unwrap_or_default() {
            history.insert(&History {
                id: history.next_id(),
                ..row
            })?;
        }
        Ok(0)
    }
}
