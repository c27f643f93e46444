//! Runs any sequence of table operations: see `tests/conformance/tests/sdks/model.rs`.

#![forbid(unsafe_code)]

use std::ops::Bound;

use hostd_sdk::prelude::*;
use hostd_sdk::table::{Cursor, Page, Query};

#[derive(Record)]
#[table(name = "items")]
#[index(by_price = price)]
#[index(unique(by_name = name))]
#[index(by_tag = tags)]
#[totals(by_price, sums = price)]
struct Item {
    #[key]
    id: i32,
    price: Option<i32>,
    name: Option<String>,
    tags: Vec<String>,
}

#[derive(Record)]
struct Tree {
    children: Vec<Tree>,
}

#[derive(Record)]
#[table(name = "loads")]
#[index(by_name = name)]
struct Load {
    #[key]
    id: u32,
    name: String,
    text: String,
    flags: Vec<bool>,
    tree: Tree,
}

#[derive(Record)]
struct End {
    value: Option<i32>,
    closed: bool,
}

#[derive(Record)]
struct Plan {
    order: String,
    from: Option<End>,
    to: Option<End>,
    prefix: String,
    reverse: bool,
    limit: Option<u32>,
}

#[derive(Record)]
struct Op {
    kind: String,
    by: i32,
    item: Item,
}

#[derive(Record)]
struct Body {
    ops: Vec<Op>,
}

#[derive(Record)]
struct Walked {
    rows: Vec<Item>,
    outcomes: Vec<String>,
}

fn bound<T>(end: Option<&End>, value: fn(Option<i32>) -> Option<T>) -> Bound<T> {
    match end.and_then(|end| Some((value(end.value)?, end.closed))) {
        Some((value, true)) => Bound::Included(value),
        Some((value, false)) => Bound::Excluded(value),
        None => Bound::Unbounded,
    }
}

fn query(view: &View, plan: &Plan) -> Query<Item> {
    let (items, from, to) = (view.table::<Item>(), plan.from.as_ref(), plan.to.as_ref());
    let query = match plan.order.as_str() {
        "id" => (items.all()).range((bound(from, |it| it), bound(to, |it| it))),
        "price" => (items.index(Item::BY_PRICE)).range((bound(from, Some), bound(to, Some))),
        _ => items.index(Item::BY_TAG).starting_with(&plan.prefix),
    };
    let query = if plan.reverse { query.reverse() } else { query };
    match plan.limit {
        Some(limit) => query.limit(limit),
        None => query,
    }
}

/// `base` is added to the operation's id.
fn run(ctx: &Context, op: &Op, base: i32) -> String {
    let (items, id) = (ctx.table::<Item>(), base + op.item.id);
    let with_id = |id| Item {
        id,
        price: op.item.price,
        name: op.item.name.clone(),
        tags: op.item.tags.clone(),
    };
    let raise = |row: &mut Item| row.price = Some(row.price.unwrap_or(0) % 1000 + op.by);
    let done = match op.kind.as_str() {
        "insert" => items.insert(&with_id(id)),
        "put" => items.put(&with_id(id)),
        "delete" => return items.delete(id).is_some().to_string(),
        "next" => return items.next_id().to_string(),
        "raise" => items.update(id, raise).map(drop),
        "move" => items.update(id, |row| row.id += op.by).map(drop),
        kind => (items.update(id, |row| {
            row.tags.clone_from(&op.item.tags);
            match kind {
                "raise-inside" => drop(items.update(id + op.by / 2, raise)),
                _ => drop(items.delete(id + op.by / 2)),
            }
        }))
        .map(drop),
    };
    done.map_or_else(|it| it.code().into(), |()| "ok".into())
}

struct Model;

#[plugin(tables = [Item, Load], limits = [fuel_per_command = 5_000_000_000, memory_bytes_max = 256 << 20])]
impl Model {
    /// Runs operations.
    #[write]
    fn change(ctx: &Context, body: Body) -> Vec<String> {
        body.ops.iter().map(|op| run(ctx, op, 0)).collect()
    }

    /// Runs operations for each row of a query.
    #[write]
    fn walk(ctx: &Context, plan: Plan, body: Body) -> Walked {
        let (mut rows, mut outcomes) = (Vec::new(), Vec::new());
        for row in query(ctx, &plan) {
            outcomes.extend(body.ops.iter().map(|op| run(ctx, op, row.id)));
            rows.push(row);
        }
        Walked { rows, outcomes }
    }

    /// The rows of a query.
    #[read]
    fn rows(view: &View, plan: Plan) -> Vec<Item> {
        query(view, &plan).collect()
    }

    /// Their number and the sum of their prices.
    #[read]
    fn totals(view: &View, plan: Plan) -> Result<Vec<i64>> {
        let count = query(view, &plan).count().try_into().unwrap_or(-1);
        Ok(vec![count, query(view, &plan).sum_of(|it| it.price)?])
    }

    /// A page of them.
    #[read]
    fn page(view: &View, plan: Plan, size: u32, after: Option<Cursor>) -> Page<Item> {
        query(view, &plan).page(after, size)
    }

    /// Stores a row of these sizes.
    #[write]
    fn load(ctx: &Context, id: u32, name: u32, text: u32, flags: u32, depth: u32) -> Result<()> {
        let leaf = Tree { children: vec![] };
        ctx.table::<Load>().put(&Load {
            id,
            name: "n".repeat(name as usize),
            text: "t".repeat(text as usize),
            flags: vec![true; flags as usize],
            tree: (0..depth).fold(leaf, |it, _| Tree { children: vec![it] }),
        })
    }

    /// A page of those rows.
    #[read]
    fn loads(view: &View, size: u32, after: Option<Cursor>) -> Page<Load> {
        view.table::<Load>().index(Load::BY_NAME).page(after, size)
    }
}
