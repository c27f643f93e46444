//! The initial rows, as JSON that both systems take. Text is random letters, which compress by less than half.

use serde_json::{Value, json};

use super::workload::{Call, DISTRICTS, Scale, last_name, skewed};
use crate::random::Random;

const DATE: &str = "2020-01-01T00:00:00Z";

/// Rows in one call, at most. The widest must fit into a command's fuel.
const BATCH: usize = 250;

/// The rows of one table.
type Part = (&'static str, Vec<Value>);

/// The calls that fill an empty database. They are the same each time.
pub(super) fn calls(scale: Scale) -> impl Iterator<Item = Call> {
    let batches = move || (1..=scale.items).step_by(BATCH);
    let maker = move |table: u64, w: u64, part: u64| Maker {
        scale,
        w,
        random: Random::new((table << 60) + (w << 20) + part),
    };
    let items = batches().map(move |first| maker(1, 0, first).items(first));
    let warehouses = (1..=scale.warehouses).flat_map(move |w| {
        let stock = batches().map(move |first| maker(2, w, first).stock(first));
        let customers = (1..=DISTRICTS).flat_map(move |d| maker(3, w, d).customers(d));
        let orders = (1..=DISTRICTS).flat_map(move |d| maker(4, w, d).orders(d));
        stock
            .chain(customers)
            .chain(orders)
            .chain(maker(5, w, 0).warehouse())
    });
    items.chain(warehouses).flat_map(|(table, rows)| {
        let call = |rows| Call::new("populate", &[]).and(json!({ table: rows }).to_string());
        rows.chunks(BATCH).map(call).collect::<Vec<_>>()
    })
}

/// Makes rows of the warehouse `w`.
struct Maker {
    scale: Scale,
    w: u64,
    random: Random,
}

impl Maker {
    fn items(mut self, first: u64) -> Part {
        let ids = (first..=self.scale.items).take(BATCH);
        let item = |id| {
            json!({
                "id": id, "im_id": self.random.between(1, 10_000), "name": self.letters(14, 24),
                "price": self.random.between(100, 10_000), "data": self.brand(),
            })
        };
        ("items", ids.map(item).collect())
    }

    fn stock(mut self, first: u64) -> Part {
        let ids = (first..=self.scale.items).take(BATCH);
        let stock = |id| {
            let mut row = json!({
                "w_id": self.w, "i_id": id, "quantity": self.random.between(10, 100),
                "ytd": 0, "order_cnt": 0, "remote_cnt": 0, "data": self.brand(),
            });
            for d in 1..=DISTRICTS {
                row[format!("dist_{d:02}")] = self.letters(24, 24).into();
            }
            row
        };
        ("stock", ids.map(stock).collect())
    }

    fn warehouse(mut self) -> [Part; 2] {
        let (w, orders) = (self.w, self.scale.customers);
        let mut site = |mut row: Value| {
            row["name"] = self.letters(6, 10).into();
            row["tax"] = self.random.between(0, 2_000).into();
            self.with_address(row)
        };
        let ytd = 1_000 * orders;
        let warehouse = site(json!({ "id": w, "ytd": DISTRICTS * ytd }));
        let district = |d| site(json!({ "w_id": w, "id": d, "ytd": ytd, "next_o_id": orders + 1 }));
        [
            ("warehouses", vec![warehouse]),
            ("districts", (1..=DISTRICTS).map(district).collect()),
        ]
    }

    fn customers(mut self, d: u64) -> [Part; 2] {
        let (mut customers, mut history) = (Vec::new(), Vec::new());
        let names = self.scale.names();
        for id in 1..=self.scale.customers {
            let name = if id <= names {
                id - 1
            } else {
                skewed(&mut self.random, 255, 0, names)
            };
            let credit = if self.random.below(10) == 0 {
                "BC"
            } else {
                "GC"
            };
            let row = json!({
                "w_id": self.w, "d_id": d, "id": id, "first": self.letters(8, 16), "middle": "OE",
                "last": last_name(name), "phone": self.random.text(b'0'..=b'9', 16), "since": DATE,
                "credit": credit, "credit_lim": 5_000_000, "discount": self.random.between(0, 5_000),
                "balance": -1_000, "ytd_payment": 1_000, "payment_cnt": 1, "delivery_cnt": 0,
                "data": self.letters(300, 500),
            });
            customers.push(self.with_address(row));
            // The plugin assigns the id. PostgreSQL needs no key.
            history.push(json!({
                "id": 0, "c_w_id": self.w, "c_d_id": d, "c_id": id, "w_id": self.w, "d_id": d,
                "date": DATE, "amount": 1_000, "data": self.letters(12, 24),
            }));
        }
        [("customers", customers), ("history", history)]
    }

    /// Each customer has one order. The newest 30 % are not delivered.
    fn orders(mut self, d: u64) -> [Part; 3] {
        let (mut orders, mut pending, mut lines) = (Vec::new(), Vec::new(), Vec::new());
        let mut buyers: Vec<u64> = (1..=self.scale.customers).collect();
        for id in 1..=self.scale.customers {
            let buyer = buyers.swap_remove(self.random.below(buyers.len() as u64) as usize);
            let is_delivered = 10 * id <= 7 * self.scale.customers;
            let count = self.random.between(5, 15);
            orders.push(json!({
                "w_id": self.w, "d_id": d, "id": id, "c_id": buyer, "entry_d": DATE, "ol_cnt": count,
                "carrier_id": is_delivered.then(|| self.random.between(1, 10)), "all_local": true,
            }));
            if !is_delivered {
                pending.push(json!({ "w_id": self.w, "d_id": d, "o_id": id }));
            }
            for number in 1..=count {
                lines.push(json!({
                    "w_id": self.w, "d_id": d, "o_id": id, "number": number, "supply_w_id": self.w,
                    "i_id": self.random.between(1, self.scale.items), "quantity": 5,
                    "amount": if is_delivered { 0 } else { self.random.between(1, 999_999) },
                    "delivery_d": is_delivered.then_some(DATE), "dist_info": self.letters(24, 24),
                }));
            }
        }
        [
            ("orders", orders),
            ("new_orders", pending),
            ("order_lines", lines),
        ]
    }

    fn with_address(&mut self, mut row: Value) -> Value {
        for column in ["street_1", "street_2", "city"] {
            row[column] = self.letters(10, 20).into();
        }
        row["state"] = self.letters(2, 2).into();
        row["zip"] = format!("{:04}11111", self.random.below(10_000)).into();
        row
    }

    fn brand(&mut self) -> String {
        let mut data = self.letters(26, 50);
        if self.random.below(10) == 0 {
            let at = self.random.below(data.len() as u64 - 7) as usize;
            data.replace_range(at..at + 8, "ORIGINAL");
        }
        data
    }

    fn letters(&mut self, least: u64, most: u64) -> String {
        let length = self.random.between(least, most) as usize;
        self.random.text(b'a'..=b'z', length)
    }
}
