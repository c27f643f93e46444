//! An order in several steps: reserve stock, charge, wait for the payment, then ship or refund.
//!
//! Responses, the webhook and the timer can come in any order. So each step first looks at the order's status.

#![forbid(unsafe_code)]

use hostd_sdk::prelude::*;

/// How long stock stays reserved for an order that is not paid.
const PAY_WITHIN: Duration = Duration::from_mins(15);

#[derive(Record)]
#[table(name = "items")]
struct Item {
    #[key]
    name: String,
    /// All units that ever came in.
    received: u64,
    available: u64,
}

#[derive(Record)]
#[table(name = "orders")]
#[index(by_item = item)]
struct Order {
    #[key]
    id: u64,
    item: String,
    units: u64,
    status: Status,
}

#[derive(Clone, Copy, PartialEq, Record)]
enum Status {
    Reserved,
    Shipping,
    Shipped,
    Cancelled,
    Refunding,
    Refunded,
}
use Status::{Cancelled, Refunded, Refunding, Reserved, Shipped, Shipping};

/// The body of the payment service's webhook.
#[derive(Record)]
struct Payment {
    order: u64,
}

struct Checkout;

#[plugin(tables = [Item, Order])]
impl Checkout {
    /// Adds units of an item, and replies how many are available.
    #[write(example = "restock lamp 5")]
    fn restock(ctx: &Context, name: String, units: u32) -> Result<u64> {
        let items = ctx.table::<Item>();
        let mut item = items.get(&name).unwrap_or(Item {
            name,
            received: 0,
            available: 0,
        });
        item.received += u64::from(units);
        item.available += u64::from(units);
        items.put(&item)?;
        Ok(item.available)
    }

    /// Reserves units, asks for the payment, and replies with the order's id.
    #[write(example = "order lamp 2")]
    fn order(ctx: &Context, item: String, units: u64) -> Result<u64> {
        if units == 0 {
            return Err(Rejection::invalid_argument("`units` must be 1 or more"));
        }
        let (items, orders) = (ctx.table::<Item>(), ctx.table::<Order>());
        if items.get(&item).is_none_or(|it| it.available < units) {
            return Err(Rejection::new("sold_out", "too few units are available"));
        }
        items.update(&item, |it| it.available -= units)?;
        let id = orders.next_id();
        orders.insert(&Order {
            id,
            item,
            units,
            status: Reserved,
        })?;
        let charge = ctx.endpoint("payments").post("/charges");
        charge.form([("order", id)]).then(Self::CHARGED, &id);
        ctx.timer(id.to_string()).set_after(PAY_WITHIN);
        Ok(id)
    }

    /// 402 is a decline. 2xx only means that the payment has begun. An error keeps the request for an operator.
    #[response]
    fn charged(ctx: &Context, id: u64, response: Result<Response, Undelivered>) -> Result<()> {
        let response = response?;
        if response.status() == 402 {
            return Self::cancel(ctx, id);
        }
        response.error_for_status().map(drop)
    }

    /// The time to pay is up, or the payment was declined.
    #[wake]
    fn cancel(ctx: &Context, id: u64) -> Result<()> {
        if Self::status(ctx, id)? != Reserved {
            return Ok(());
        }
        ctx.timer(id.to_string()).cancel();
        release(ctx, id)
    }

    /// Takes the payment service's word that an order is paid.
    #[write(route = "POST /paid", signature = "stripe", secret_file = "payments")]
    fn paid(ctx: &Context, body: Payment) -> Result<()> {
        let id = body.order;
        let status = Self::status(ctx, id)?;
        if matches!(status, Shipping | Shipped | Refunding | Refunded) {
            return Ok(()); // The payment is known already.
        }
        // A late payment: the order has expired, and its units may be sold to somebody else.
        if status == Cancelled {
            return refund(ctx, id);
        }
        ctx.timer(id.to_string()).cancel();
        let shipment = ctx.endpoint("warehouse").post("/shipments");
        shipment.form([("order", id)]).then(Self::SHIPPED, &id);
        set_status(ctx, id, Shipping)
    }

    /// With 422 the warehouse refuses the order, so both earlier steps are undone.
    #[response]
    fn shipped(ctx: &Context, id: u64, response: Result<Response, Undelivered>) -> Result<()> {
        let response = response?;
        if response.status() == 422 {
            release(ctx, id)?;
            return refund(ctx, id);
        }
        response.error_for_status()?;
        set_status(ctx, id, Shipped)
    }

    #[response]
    fn refunded(ctx: &Context, id: u64, response: Result<Response, Undelivered>) -> Result<()> {
        response?.error_for_status()?;
        set_status(ctx, id, Refunded)
    }

    /// Tells how far an order is.
    #[read(example = "status 1")]
    fn status(view: &View, id: u64) -> Result<Status> {
        let status = view.table::<Order>().get(id).map(|order| order.status);
        status.ok_or_else(|| Rejection::not_found(format!("there is no order {id}")))
    }

    /// Each unit is available or belongs to one order.
    #[invariant]
    fn stock_adds_up(view: &View, item: Item) -> Result<()> {
        let orders = view.table::<Order>().index(Order::BY_ITEM).eq(&item.name);
        let live = orders.filter(|order| matches!(order.status, Reserved | Shipping | Shipped));
        let sold: u64 = live.map(|order| order.units).sum();
        let (left, all) = (item.available, item.received);
        ensure!(sold + left == all, "{sold} sold and {left} left of {all}");
        Ok(())
    }

    /// An order waits for just what its status says, so it is neither stuck nor shipped or refunded twice.
    #[invariant]
    fn order_moves_on(view: &View, order: Order) -> Result<()> {
        let Order { id, status, .. } = order;
        ensure!(view.timer(id.to_string()).due().is_some() == (status == Reserved));
        ensure!(view.pending(Self::SHIPPED).count(&id) == usize::from(status == Shipping));
        ensure!(view.pending(Self::REFUNDED).count(&id) == usize::from(status == Refunding));
        Ok(())
    }
}

fn set_status(ctx: &Context, id: u64, status: Status) -> Result<()> {
    ctx.table::<Order>().update(id, |it| it.status = status)?;
    Ok(())
}

/// Undoes the reservation.
fn release(ctx: &Context, id: u64) -> Result<()> {
    let (items, orders) = (ctx.table::<Item>(), ctx.table::<Order>());
    let order = orders.update(id, |it| it.status = Cancelled)?;
    items.update(&order.item, |it| it.available += order.units)?;
    Ok(())
}

/// Undoes the charge.
fn refund(ctx: &Context, id: u64) -> Result<()> {
    let refund = ctx.endpoint("payments").post("/refunds");
    refund.form([("order", id)]).then(Checkout::REFUNDED, &id);
    set_status(ctx, id, Refunding)
}
