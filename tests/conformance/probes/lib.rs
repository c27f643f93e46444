//! A plugin with the same commands in each language.

use hostd_sdk::prelude::*;
use hostd_sdk::{Date, HttpResponse, Timestamp};

hostd_sdk::collections! {
    const TOTAL: Counter = "total";
    const SEEN: Map<String, Vec<u8>> = "seen";
}

#[derive(Record)]
#[table(name = "users")]
struct User {
    #[key]
    name: String,
    #[secret]
    api_key: String,
}

struct Votes;

#[plugin(strict = true, topics = [noted: i64], settings = [fee: u64 = 7], tables = [User], not_passwords = ["smtp_password"])]
impl Votes {
    /// Panics.
    #[write]
    fn crash(text: String) {
        panic!("bad {text}");
    }

    /// Panics with a secret.
    #[write]
    fn leak(#[secret] smtp_password: String) {
        panic!("wrong {smtp_password}");
    }

    /// Answers with the JSON of a row.
    #[read(route = "GET /user")]
    fn user() -> HttpResponse {
        HttpResponse::bytes("application/json", r#"{"name":"ada","api_key":"sk-4711"}"#)
    }

    /// Writes, and then rejects.
    #[write]
    fn refuse(ctx: &Context, code: String, message: String) -> Result<()> {
        ctx.collection(TOTAL).add(1);
        Err(Rejection::new(code, message))
    }

    /// Adds to a counter.
    #[write]
    fn add(ctx: &Context, amount: i64) -> i64 {
        ctx.topic(Self::NOTED).publish(&amount);
        ctx.collection(TOTAL).add(amount)
    }

    /// Reads a setting.
    #[read]
    fn fee(view: &View) -> u64 {
        view.setting(Self::FEE)
    }

    /// Divides.
    #[read]
    fn divide(a: f64, b: f64) -> f64 {
        a / b
    }

    /// Replies with its argument.
    #[read]
    fn narrow(value: f32) -> f32 {
        value
    }

    /// Replies with its arguments.
    #[read]
    fn dates(day: Date, at: Timestamp) -> (Date, Timestamp) {
        (day, at)
    }

    /// Subtracts from the time.
    #[write]
    fn ago(ctx: &Context, span: Duration) -> Time {
        ctx.now() - span
    }

    /// Starts the job.
    #[write]
    fn start(ctx: &Context, left: u32, delay: Duration) {
        ctx.job(Self::COUNTDOWN, &()).start_after(delay, &left);
    }

    /// Cancels the job, and starts it.
    #[write]
    fn restart(ctx: &Context, left: u32) {
        let job = ctx.job(Self::COUNTDOWN, &());
        job.cancel();
        job.start(&left);
    }

    /// Starts the job twice.
    #[write]
    fn twice(ctx: &Context, first: u32, second: u32) {
        let job = ctx.job(Self::COUNTDOWN, &());
        job.start(&7);
        job.cancel();
        job.start(&first);
        job.start(&second);
        job.cancel();
    }

    #[step]
    fn countdown(ctx: &Context, left: u32) -> Result<Option<u32>> {
        if left == 13 {
            return Err(Rejection::new("unlucky", "not 13"));
        }
        ctx.topic(Self::NOTED).publish(&left.into());
        if left == 3 {
            let job = ctx.job(Self::COUNTDOWN, &());
            job.start(&0);
            job.start_after(Duration::from_hours(1), &2);
        }
        Ok((left > 1).then(|| left - 1))
    }

    /// Sets a timer.
    #[write]
    fn remind(ctx: &Context, id: String, delay: Duration) {
        ctx.timer(id).set_after(delay);
    }

    #[wake]
    fn wake(ctx: &Context, id: String) {
        ctx.publish("due", id);
    }

    /// Only Rust has this command.
    #[write]
    fn note(ctx: &Context) {
        let id = ctx.random().uuid();
        log::warn!("noted");
        ctx.collection(SEEN).insert(&id.to_string(), &Vec::new());
    }
}
