//! Sends SET and GET by turns in one pipeline, which redis-benchmark cannot do.

use std::net::SocketAddr;

use anyhow::{Result, ensure};

use super::resp::{Connection, RespReply};
use super::{Rows, key};
use crate::load::{self, Lane, Measured};
use crate::options::Timing;
use crate::random::Random;

/// Puts a server under load: one client sends so many pairs, waits for all answers, and sends the next ones, as
/// redis-benchmark does with pipelines. Latencies are those of a whole pipeline.
pub(crate) async fn run(address: SocketAddr, in_flight: usize, timing: Timing) -> Result<Measured> {
    let client = Pairs {
        connection: Connection::open(address).await?,
        in_flight,
        written: 0,
        random: Random::new(0),
    };
    let mut measured = load::run(vec![client], timing).await?;
    measured.operations *= in_flight as u64;
    measured.total *= in_flight as u64;
    Ok(measured)
}

/// The client. It is the only one, so each GET finds what the SET before it wrote.
struct Pairs {
    connection: Connection,
    in_flight: usize,
    /// The number of written values, from which each new value is made.
    written: u64,
    random: Random,
}

impl Lane for Pairs {
    async fn once(&mut self) -> Result<()> {
        let first = self.written;
        let value = |number: u64| format!("{number:0width$}", width = Rows::USUAL.value_bytes);
        for _ in 0..self.in_flight {
            let key = key(self.random.below(Rows::USUAL.count));
            let value = value(self.written);
            self.written += 1;
            let set: [&[u8]; 3] = [b"SET", key.as_bytes(), value.as_bytes()];
            self.connection.add(&set);
            self.connection.add(&[b"GET", key.as_bytes()]);
        }
        self.connection.flush().await?;
        let mut wrong = None;
        for number in first..self.written {
            let set = self.connection.answer().await?;
            let get = self.connection.answer().await?;
            let read = RespReply::Value(Some(value(number).into_bytes()));
            if set != RespReply::Status("OK".to_owned()) || get != read {
                wrong.get_or_insert((set, get));
            }
        }
        // All answers were read, so the next ones belong to the next pipeline.
        ensure!(
            wrong.is_none(),
            "SET and the GET behind it answered {wrong:?}"
        );
        Ok(())
    }
}
