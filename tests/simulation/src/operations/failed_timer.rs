//! A timer fails, and is then retried or dropped. It must not be lost, and its handler must take effect once after a
//! retry, and never after a drop.

use std::time::Duration;

use hostd_client::{CallError, Client, Reply, TimerAction, TimerChange, TimerQuery};

use crate::chance::Chance;
use crate::faults::Fault;
use crate::world::{Violation, World};

/// How often, and with which pause, the operator checks whether a timer has fired.
const POLLS: u32 = 20;
const PAUSE: Duration = Duration::from_millis(100);

/// The handler of a `gated-` timer fails until there is a key with its id. Then it appends `!` to the value.
pub(crate) struct FailedTimer;

impl Fault for FailedTimer {
    fn name(&self) -> &'static str {
        "failed-timer"
    }

    fn begin(&self, world: &mut World, chance: &mut Chance, _for_ms: u64) {
        let id = format!("gated-{}-{}", world.now_ms(), chance.below(1_000_000));
        let action = if chance.percent(70) {
            TimerAction::Retry
        } else {
            TimerAction::Drop
        };
        let (operator, mailbox) = (world.operator.clone(), world.mailbox.clone());
        operator.act(world, "failed-timer", move |client| {
            Box::pin(async move {
                if let Some(text) = violation(&client, &id, action).await? {
                    mailbox.put(move |world| world.fail(Violation::new("failed timers", text)));
                }
                Ok(())
            })
        });
    }
}

/// What went wrong, if anything. A call that fails ends the attempt.
async fn violation(
    client: &Client,
    id: &str,
    action: TimerAction,
) -> Result<Option<String>, CallError> {
    client.call("hostile.timer", [id, "50"]).await?;
    if !has_fired(client, id).await? {
        return Ok(None);
    }
    if !is_listed(client, id).await? {
        return Ok(Some(format!("the timer {id} has failed, and is lost")));
    }
    client.call("hostile.put", [id, "open"]).await?;
    let change = |action| TimerChange {
        action,
        plugin: "hostile".into(),
        ids: Some(vec![id.as_bytes().to_vec().into()]),
    };
    // The first may get no answer. Whatever it did, the second must not run the handler again.
    let first = client.change_timers(change(action)).await;
    tokio::time::sleep(PAUSE).await;
    let second = client.change_timers(change(action)).await;
    first.or(second)?;
    if !has_fired(client, id).await? {
        return Ok(None);
    }
    let expected = match action {
        TimerAction::Retry => "open!",
        TimerAction::Drop => "open",
    };
    let value = client.call("hostile.get", [id]).await?;
    let is_kept = is_listed(client, id).await?;
    let is_right = matches!(&value, Reply::Bytes(bytes) if bytes[..] == *expected.as_bytes());
    Ok((is_kept || !is_right).then(|| {
        format!(
            "after {action:?} of the timer {id}, its key has {value:?}; still failed: {is_kept}"
        )
    }))
}

async fn has_fired(client: &Client, id: &str) -> Result<bool, CallError> {
    for _ in 0..POLLS {
        tokio::time::sleep(PAUSE).await;
        if client.call("hostile.due", [id]).await? == Reply::Nil {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn is_listed(client: &Client, id: &str) -> Result<bool, CallError> {
    let page = client
        .timers(&TimerQuery::new(Some("hostile"), true))
        .await?;
    Ok(page.timers.iter().any(|timer| timer.name == id))
}
