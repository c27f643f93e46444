//! Uses the crates that most programs use.

use chrono::{DateTime, Utc};
use hostd_sdk::prelude::*;
use hostd_sdk::state::Serde;
use rust_decimal::Decimal;
use time::OffsetDateTime;
use uuid::Uuid;

struct Common;

#[plugin]
impl Common {
    /// Draws from each source of random numbers. Replies how many different results there have been.
    #[write]
    fn draw(ctx: &Context) -> u64 {
        let mut bytes = [0; 15];
        getrandom02::getrandom(&mut bytes).unwrap();
        let seen = ctx.map::<Vec<u8>, ()>("seen");
        // These come from two numbers of the host.
        seen.insert(&bytes[..8], &());
        seen.insert(&bytes[8..], &());
        seen.insert(Uuid::new_v4().as_bytes().as_slice(), &());
        seen.insert(rand::random::<[u8; 8]>().as_slice(), &());
        seen.count()
    }

    /// The date, as each crate has it.
    #[write]
    fn dates(ctx: &Context) -> (String, String, u64) {
        let now = ctx.system_time(ctx.now());
        let (chrono, time) = (DateTime::<Utc>::from(now), OffsetDateTime::from(now));
        assert_eq!([ctx.time_at(chrono), ctx.time_at(time)], [ctx.now(); 2]);
        let id = Uuid::new_v7(now.try_into().unwrap());
        let (seconds, _) = id.get_timestamp().unwrap().to_unix();
        let chrono = chrono.format("%F %T").to_string();
        (chrono, time.date().to_string(), seconds)
    }

    /// Stores a document, and the first price in it.
    #[write]
    fn store(ctx: &Context, json: &str) {
        let price = regex::Regex::new("[0-9]+[.][0-9]+").unwrap().find(json);
        let price: Decimal = price.unwrap().as_str().parse().unwrap();
        let document: serde_json::Value = serde_json::from_str(json).unwrap();
        let cell = ctx.cell::<Stored>("stored");
        cell.set(&(Serde(document), Serde(price)));
    }

    /// What was stored.
    #[read]
    fn load(view: &View) -> Option<(String, String)> {
        let (document, price) = view.cell::<Stored>("stored").get()?;
        Some((document.0.to_string(), price.0.to_string()))
    }

    /// Whether the flags of the crate's own configuration have reached the compiler.
    #[read]
    fn flagged() -> bool {
        cfg!(own_flag)
    }
}

type Stored = (Serde<serde_json::Value>, Serde<Decimal>);
