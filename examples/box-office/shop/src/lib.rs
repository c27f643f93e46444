//! Sells the seats of one show. A customer holds a seat for five minutes, and pays for it through an outside service.

#![forbid(unsafe_code)]

use hostd_sdk::Timestamp;
use hostd_sdk::prelude::*;
use hostd_sdk::serde_json::json;

const SEATS: u32 = 48;
const PRICE_CENTS: u32 = 2_500;
const HOLD_TIME: Duration = Duration::from_mins(5);

/// The status with which the payment service declines a card.
const DECLINED: u16 = 402;

/// So that nobody can block the whole hall.
const UNPAID_MAX: usize = 4;

#[derive(Clone, Copy, PartialEq, Record)]
enum Status {
    Held,
    Paying,
    Paid,
}

#[derive(Record)]
#[table(name = "orders")]
#[index(by_customer = (customer, created), by_status = (status, created), unique(by_seat = seat))]
struct Order {
    #[key]
    id: u64,
    customer: String,
    seat: u32,
    status: Status,
    created: Timestamp,
    /// Whether the last payment was declined.
    declined: bool,
    ticket: Option<i64>,
    /// Where the ticket is sent. Version 2 adds it.
    #[cfg(feature = "v2")]
    email: Option<String>,
}

/// What everybody may know of a seat.
#[derive(Record)]
struct Seat {
    number: u32,
    /// Missing while it is free.
    status: Option<Status>,
}

struct Shop;

#[plugin(name = "shop", tables = [Order], calls = ["ticket.ticket", "log.append"])]
impl Shop {
    /// The seat map.
    #[read(example = "seats")]
    fn seats(view: &View) -> Vec<Seat> {
        let free = |number| Seat {
            number,
            status: None,
        };
        let mut seats: Vec<Seat> = (1..=SEATS).map(free).collect();
        for order in view.table::<Order>().all() {
            seats[order.seat as usize - 1].status = Some(order.status);
        }
        seats
    }

    /// The orders of a customer, newest first.
    #[read(example = "orders-of ada")]
    fn orders_of(view: &View, #[key] customer: String) -> Vec<Order> {
        let by_customer = view.table::<Order>().index(Order::BY_CUSTOMER);
        by_customer.eq(&customer).reverse().collect()
    }

    /// For staff: the unpaid holds, oldest first.
    #[read(example = "unpaid")]
    fn unpaid(view: &View) -> Vec<Order> {
        let by_status = view.table::<Order>().index(Order::BY_STATUS);
        by_status.eq(Status::Held).collect()
    }

    /// Holds a seat for five minutes, and replies with the number of the order.
    #[write(example = "hold ada 14")]
    fn hold(ctx: &Context, #[key] customer: String, seat: u32) -> Result<u64> {
        let orders = ctx.table::<Order>();
        if !(1..=SEATS).contains(&seat) {
            return Err(Rejection::not_found("there is no such seat"));
        }
        if orders.index(Order::BY_SEAT).eq(seat).count() > 0 {
            return Err(Rejection::new("taken", "this seat is taken"));
        }
        let own = orders.index(Order::BY_CUSTOMER).eq(&customer);
        if own.filter(|order| order.status != Status::Paid).count() >= UNPAID_MAX {
            return Err(Rejection::new("too_many", "pay for your other seats first"));
        }
        let id = orders.next_id();
        orders.insert(&Order {
            id,
            customer,
            seat,
            status: Status::Held,
            created: ctx.timestamp(),
            declined: false,
            ticket: None,
            #[cfg(feature = "v2")]
            email: ctx.claim("email"),
        })?;
        ctx.job(Self::EXPIRE, &id).start_after(HOLD_TIME, &());
        Ok(id)
    }

    #[step]
    fn expire(ctx: &Context, id: u64, _state: ()) -> Option<()> {
        let orders = ctx.table::<Order>();
        // While a payment is under way, its response decides.
        if orders.get(id)?.status == Status::Held {
            orders.delete(id);
        }
        None
    }

    /// Begins to pay for a seat that is held. The order shows how that ends.
    #[write(example = "pay ada 1")]
    fn pay(ctx: &Context, #[key] customer: String, id: u64) -> Result<()> {
        let orders = ctx.table::<Order>();
        let is_own_hold = |order: Order| order.customer == customer && order.status == Status::Held;
        if !orders.get(id).is_some_and(is_own_hold) {
            return Err(Rejection::not_found("you hold no such seat"));
        }
        orders.update(id, |order| order.status = Status::Paying)?;
        let charge = json!({ "order": id, "customer": customer, "cents": PRICE_CENTS });
        let request = ctx.endpoint("payments").post("/charges");
        request.json(&charge).then(Self::CHARGED, &id);
        Ok(())
    }

    /// Runs once for each payment, however often its request was sent. All of it takes effect together.
    #[response]
    fn charged(ctx: &Context, id: u64, response: Result<Response, Undelivered>) -> Result<()> {
        let orders = ctx.table::<Order>();
        // Without a response nobody knows whether the card was charged. The error leaves that to an operator.
        let response = response?;
        let expiry = ctx.job(Self::EXPIRE, &id);
        if response.status() == DECLINED {
            if expiry.is_running() {
                orders.update(id, |order| {
                    order.status = Status::Held;
                    order.declined = true;
                })?;
            } else {
                orders.delete(id);
            }
            return Ok(());
        }
        // Any other failure, such as 401, can follow an attempt that has charged the card. So nobody may pay again.
        response.error_for_status()?;
        expiry.cancel();
        let ticket: i64 = ctx.call("ticket.ticket", ())?;
        let order = orders.update(id, |order| {
            order.status = Status::Paid;
            order.ticket = Some(ticket);
        })?;
        let sale = json!({ "order": id, "customer": order.customer, "seat": order.seat, "ticket": ticket });
        ctx.call::<()>("log.append", ("audit", sale.to_string()))?;
        ctx.endpoint("crm").post("/sales").json(&sale).send();
        Ok(())
    }

    /// No seat is held forever.
    #[invariant]
    fn holds_end(view: &View, order: Order) -> Result<()> {
        let expires = view.job(Self::EXPIRE, &order.id).is_running();
        ensure!(order.status != Status::Held || expires, "it never expires");
        Ok(())
    }

    /// Each order that is being paid has one charge under way, and no other order has any.
    #[invariant]
    fn charged_once(view: &View, order: Order) -> Result<()> {
        let charges = view.pending(Self::CHARGED).count(&order.id);
        let expected = usize::from(order.status == Status::Paying);
        ensure!(charges == expected, "it has {charges} charges");
        Ok(())
    }

    /// Paid orders have a ticket, and no others do.
    #[invariant]
    fn ticketed(_view: &View, order: Order) -> Result<()> {
        ensure!(order.ticket.is_some() == (order.status == Status::Paid));
        Ok(())
    }
}
