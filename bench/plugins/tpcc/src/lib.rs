//! The transactions of TPC-C, for `cargo xtask bench tpcc`. In place of a screen, each replies with a sum of values that it
//! has read, which the benchmark compares with PostgreSQL's.

#![forbid(unsafe_code)]

mod load;
mod tables;

use hostd_sdk::prelude::*;
use load::Load;
use tables::{Customer, District, History, Item, NewOrder, Order, OrderLine, Stock, Warehouse};

/// 100 % in basis points.
const WHOLE: i64 = 10_000;

struct Tpcc;

#[plugin(
    tables = [Warehouse, District, Customer, History, Order, NewOrder, OrderLine, Item, Stock],
    groups = [Load]
)]
impl Tpcc {
    /// Places an order. An unused item rolls it back.
    #[write]
    fn new_order(
        ctx: &Context,
        w_id: u32,
        d_id: u32,
        c_id: u32,
        #[names("item", "warehouse", "quantity")] lines: Vec<(u32, u32, u32)>,
    ) -> Result<i64> {
        let taxes = ctx.table::<Warehouse>().select(|row| row.tax);
        let tax = taxes.get(w_id).ok_or_else(missing)?;
        let discounts = ctx.table::<Customer>().select(|row| row.discount);
        let discount = discounts.get((w_id, d_id, c_id)).ok_or_else(missing)?;
        let districts = ctx.table::<District>();
        let district = districts.update((w_id, d_id), |row| row.next_o_id += 1)?;
        let o_id = district.next_o_id - 1;
        let (mut cents, mut originals, mut all_local) = (0, 0, true);
        let stocks = ctx.table::<Stock>();
        let items = ctx
            .table::<Item>()
            .get_many(lines.iter().map(|line| line.0));
        let supplies = stocks.get_many(lines.iter().map(|line| (line.1, line.0)));
        for (index, (item, mut stock)) in items.into_iter().zip(supplies).enumerate() {
            let (i_id, supply_w_id, quantity) = lines[index];
            let item =
                item.ok_or_else(|| Rejection::new("unused_item", "the item number is not valid"))?;
            // An earlier line with the same item may have changed this row.
            if lines[..index].iter().any(|line| line.0 == i_id) {
                stock = stocks.get((supply_w_id, i_id));
            }
            let mut stock = stock.ok_or_else(missing)?;
            take(&mut stock, quantity, w_id);
            stocks.put(&stock)?;
            let line = OrderLine {
                w_id,
                d_id,
                o_id,
                number: index as u32 + 1,
                i_id,
                supply_w_id,
                delivery_d: None,
                quantity,
                amount: i64::from(quantity) * item.price,
                dist_info: dist_info(&stock, d_id).to_owned(),
            };
            ctx.table::<OrderLine>().insert(&line)?;
            cents += line.amount;
            all_local &= supply_w_id == w_id;
            if item.data.contains("ORIGINAL") && stock.data.contains("ORIGINAL") {
                originals += 1;
            }
        }
        ctx.table::<Order>().insert(&Order {
            w_id,
            d_id,
            id: o_id,
            c_id,
            entry_d: ctx.timestamp(),
            carrier_id: None,
            ol_cnt: lines.len() as u32,
            all_local,
        })?;
        ctx.table::<NewOrder>()
            .insert(&NewOrder { w_id, d_id, o_id })?;
        let total = cents * (WHOLE - discount) * (WHOLE + tax + district.tax) / (WHOLE * WHOLE);
        Ok(total + originals + i64::from(o_id))
    }

    /// Books a payment. `who` is the customer's id or last name.
    #[write]
    fn payment(
        ctx: &Context,
        w_id: u32,
        d_id: u32,
        c_w_id: u32,
        c_d_id: u32,
        who: String,
        amount: i64,
    ) -> Result<i64> {
        let c_id = customer_id(ctx, c_w_id, c_d_id, &who)?;
        let pay = |row: &mut Customer| {
            row.balance -= amount;
            row.ytd_payment += amount;
            row.payment_cnt += 1;
            if row.credit == "BC" {
                let entry = format!("{c_id} {c_d_id} {c_w_id} {d_id} {w_id} {amount}|");
                row.data.truncate(500 - entry.len());
                row.data.insert_str(0, &entry);
            }
        };
        let customer = ctx
            .table::<Customer>()
            .update((c_w_id, c_d_id, c_id), pay)?;
        let (districts, warehouses) = (ctx.table::<District>(), ctx.table::<Warehouse>());
        let district = districts.update((w_id, d_id), |row| row.ytd += amount)?;
        let warehouse = warehouses.update(w_id, |row| row.ytd += amount)?;
        let history = ctx.table::<History>();
        history.insert(&History {
            id: history.next_id(),
            c_w_id,
            c_d_id,
            c_id,
            w_id,
            d_id,
            date: ctx.timestamp(),
            amount,
            data: [warehouse.name, district.name].join("    "),
        })?;
        Ok(customer.balance + i64::from(c_id) + customer.data.len() as i64)
    }

    /// Reads a customer's last order.
    #[read]
    fn order_status(view: &View, w_id: u32, d_id: u32, who: String) -> Result<i64> {
        let c_id = customer_id(view, w_id, d_id, &who)?;
        let balances = view.table::<Customer>().select(|row| row.balance);
        let balance = balances.get((w_id, d_id, c_id)).ok_or_else(missing)?;
        let orders = view.table::<Order>().index(Order::BY_CUSTOMER);
        let ids = orders.eq(w_id).eq(d_id).eq(c_id).select(|row| row.id);
        let o_id = ids.reverse().limit(1).next().ok_or_else(missing)?;
        let lines = view.table::<OrderLine>().all().eq(w_id).eq(d_id).eq(o_id);
        let lines = lines.select(|row| (row.amount, row.i_id));
        let values = lines.map(|(amount, i_id)| amount + i64::from(i_id));
        Ok(i64::from(o_id) + balance + values.sum::<i64>())
    }

    /// Delivers one order in each district of a warehouse.
    #[write]
    fn delivery(ctx: &Context, w_id: u32, carrier_id: u32) -> Result<i64> {
        let oldest = |d_id: u32| {
            let pending = ctx.table::<NewOrder>().all().eq(w_id).eq(d_id);
            pending.limit(1).next()
        };
        (1..=10)
            .filter_map(oldest)
            .map(|order| deliver(ctx, &order, carrier_id))
            .sum()
    }

    /// Counts the recently sold items that are running out.
    #[read]
    fn stock_level(view: &View, w_id: u32, d_id: u32, threshold: u32) -> Result<i64> {
        let next_ids = view.table::<District>().select(|row| row.next_o_id);
        let next_id = next_ids.get((w_id, d_id)).ok_or_else(missing)?;
        let since = next_id.saturating_sub(20);
        let lines = view.table::<OrderLine>().all().eq(w_id).eq(d_id);
        let mut sold: Vec<u32> = lines.range(since..).select(|line| line.i_id).collect();
        sold.sort_unstable();
        sold.dedup();
        let mut low = 0;
        let quantities = view.table::<Stock>().select(|row| row.quantity);
        for quantity in quantities.get_many(sold.iter().map(|i_id| (w_id, i_id))) {
            low += i64::from(quantity.ok_or_else(missing)? < threshold);
        }
        Ok(low)
    }

    /// Counts the orders of a district. It is rejected unless the consistency conditions 1 to 4 hold.
    #[read]
    fn audit(view: &View, w_id: u32, d_id: u32) -> Result<i64> {
        let warehouse = view.table::<Warehouse>().get(w_id).ok_or_else(missing)?;
        let districts = view.table::<District>();
        let ytd: i64 = districts.all().eq(w_id).map(|row| row.ytd).sum();
        condition(1, ytd == warehouse.ytd)?;

        let newest = districts.get((w_id, d_id)).ok_or_else(missing)?.next_o_id - 1;
        let (mut count, mut last, mut line_count) = (0, 0, 0);
        for order in view.table::<Order>().all().eq(w_id).eq(d_id) {
            count += 1;
            last = order.id;
            line_count += order.ol_cnt as usize;
        }
        condition(2, last == newest)?;
        let pending = view.table::<NewOrder>().all().eq(w_id).eq(d_id);
        for (age, order) in pending.reverse().enumerate() {
            condition(
                if age == 0 { 2 } else { 3 },
                order.o_id + age as u32 == newest,
            )?;
        }
        let lines = view.table::<OrderLine>().all().eq(w_id).eq(d_id);
        condition(4, lines.count() == line_count)?;
        Ok(count)
    }
}

fn take(stock: &mut Stock, quantity: u32, for_w_id: u32) {
    let refill = if stock.quantity >= quantity + 10 {
        0
    } else {
        91
    };
    stock.quantity = stock.quantity + refill - quantity;
    stock.ytd += quantity;
    stock.order_cnt += 1;
    stock.remote_cnt += u32::from(stock.w_id != for_w_id);
}

fn dist_info(stock: &Stock, d_id: u32) -> &str {
    [
        &stock.dist_01,
        &stock.dist_02,
        &stock.dist_03,
        &stock.dist_04,
        &stock.dist_05,
        &stock.dist_06,
        &stock.dist_07,
        &stock.dist_08,
        &stock.dist_09,
        &stock.dist_10,
    ][d_id as usize - 1]
}

/// Returns the customer's new balance.
fn deliver(ctx: &Context, pending: &NewOrder, carrier_id: u32) -> Result<i64> {
    let NewOrder { w_id, d_id, o_id } = *pending;
    ctx.table::<NewOrder>().delete((w_id, d_id, o_id));
    let (orders, lines) = (ctx.table::<Order>(), ctx.table::<OrderLine>());
    let order = orders.update((w_id, d_id, o_id), |row| row.carrier_id = Some(carrier_id))?;
    let (delivery_d, mut cents) = (Some(ctx.timestamp()), 0);
    for line in lines.all().eq(w_id).eq(d_id).eq(o_id).limit(order.ol_cnt) {
        cents += line.amount;
        lines.put(&OrderLine { delivery_d, ..line })?;
    }
    let charge = |row: &mut Customer| {
        row.balance += cents;
        row.delivery_cnt += 1;
    };
    let customers = ctx.table::<Customer>();
    Ok(customers.update((w_id, d_id, order.c_id), charge)?.balance)
}

/// `who` is an id, or a last name: then the median by first name is meant.
fn customer_id(view: &View, w_id: u32, d_id: u32, who: &str) -> Result<u32> {
    who.parse().or_else(|_| {
        let index = view.table::<Customer>().index(Customer::BY_NAME);
        let ids: Vec<u32> = index
            .eq(w_id)
            .eq(d_id)
            .eq(who)
            .select(|row| row.id)
            .collect();
        ids[..ids.len().div_ceil(2)]
            .last()
            .copied()
            .ok_or_else(missing)
    })
}

fn condition(number: u32, holds: bool) -> Result<()> {
    let violated = || Rejection::new("inconsistent", format!("condition {number} is violated"));
    holds.then_some(()).ok_or_else(violated)
}

fn missing() -> Rejection {
    Rejection::not_found("a row is missing")
}
