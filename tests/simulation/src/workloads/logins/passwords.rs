//! A user sets and changes its password at any node, and tries passwords meanwhile.
//!
//! An attempt matches only the password that is in force when its entry is applied. It does match that one, unless the change to
//! it was still under way. A change that is sent again takes effect once. No disk gets the text of a password.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;

use super::{Logins, Socket, User, ask};

/// Each password begins with it. It does not compress.
pub(super) const MARKER: &str = "WqZxKvJy";

/// The passwords that a user has, one after another. They are numbered from 1.
const PASSWORDS: u64 = 3;

/// How often a change is sent before the user gives up its account.
const SENDS_MAX: u32 = 8;

/// The longest delay of the attempt that overlaps a change.
const OVERLAP_MS_MAX: u64 = 10;

fn password(name: &str, number: u64) -> String {
    format!("{MARKER}-{name}-{number}")
}

fn call(command: &str, arguments: &[&str]) -> Value {
    json!({ "op": "call", "plugin": "accounts", "command": command, "args": arguments, "timeout_ms": 2_000 })
}

/// Null without a socket or an answer.
async fn send(socket: Option<(Socket, Value)>, request: Value) -> Value {
    match socket {
        Some((mut socket, _)) => ask(&mut socket, request).await,
        None => Value::Null,
    }
}

/// Tries the password with the number `tried`. The change to the one with the number `settled` is acknowledged.
async fn attempt(
    socket: Option<(Socket, Value)>,
    name: &str,
    (tried, settled): (u64, u64),
    user: &User,
) -> Result<(), String> {
    let request = call("try-password", &[name, &password(name, tried)]);
    let answer = send(socket, request).await;
    let Some(result) = answer["result"].as_str() else {
        return Ok(());
    };
    let (matches, in_force) = result.split_once(' ').expect("two words");
    let in_force: u64 = in_force.parse().expect("a number");
    if !(settled..=settled + 1).contains(&in_force) {
        return Err(format!(
            "{name} has set {settled} passwords, but {in_force} took effect"
        ));
    }
    let counted = match (matches == "true", tried == in_force) {
        (true, true) => "right passwords",
        (true, false) => {
            return Err(format!(
                "password {tried} of {name} matches although {in_force} is in force"
            ));
        }
        (false, true) if tried == settled => {
            return Err(format!(
                "password {tried} of {name} does not match although it is in force"
            ));
        }
        (false, _) if tried == settled => "attempts overtaken by a change",
        (false, _) if tried < settled => "old passwords",
        (false, _) => "wrong passwords",
    };
    user.counters.add(counted, 1);
    Ok(())
}

/// Whether this answer acknowledges the change to the password with this number.
fn is_acknowledged(answer: &Value, name: &str, number: u64) -> Result<bool, String> {
    let text = answer.to_string();
    match answer.get("result") {
        Some(result) if *result == number => Ok(true),
        Some(result) => Err(format!(
            "change {number} of {name} took effect as change {result}"
        )),
        None if text.contains("idempotency key") && text.contains("another command") => Err(
            format!("a retry of change {number} of {name} is taken for another request"),
        ),
        None if text.contains("old password is wrong") => Err(format!(
            "the old password of {name} does not match although it was in force before change {number}"
        )),
        None => Ok(false),
    }
}

impl Logins {
    /// The passwords of one new user.
    pub(super) async fn use_passwords(
        &self,
        name: &str,
        token: &str,
        user: &mut User,
    ) -> Result<(), String> {
        for number in 1..=PASSWORDS {
            let (old, new) = (password(name, number - 1), password(name, number));
            let mut change = if number == 1 || user.chance.percent(50) {
                call("set-password", &[&new])
            } else {
                call("change-password", &[&old, &new])
            };
            change["key"] = format!("{name}-{number}").into();

            let sockets = (self.open(token, user).await, self.open(token, user).await);
            let delay = Duration::from_millis(user.chance.below(OVERLAP_MS_MAX));
            let tried = (number - u64::from(user.chance.percent(80))).max(1);
            let overlapping = async {
                sleep(delay).await;
                attempt(sockets.0, name, (tried, number - 1), user).await
            };
            let (mut answer, overlapped) =
                tokio::join!(send(sockets.1, change.clone()), overlapping);
            overlapped?;

            let mut sends = 1;
            while !is_acknowledged(&answer, name, number)? {
                if sends == SENDS_MAX {
                    return Ok(());
                }
                sleep(Duration::from_millis(100)).await;
                answer = send(self.open(token, user).await, change.clone()).await;
                sends += 1;
            }
            user.counters.add("passwords set", 1);
            user.counters
                .add("passwords set after a failure", u64::from(sends > 1));

            for tried in [number, user.chance.within(1..=PASSWORDS + 1)] {
                let socket = self.open(token, user).await;
                attempt(socket, name, (tried, number), user).await?;
            }
            let again = send(self.open(token, user).await, change).await;
            let is_repeated = is_acknowledged(&again, name, number)?;
            user.counters
                .add("changes of passwords repeated", is_repeated.into());
        }
        Ok(())
    }
}
