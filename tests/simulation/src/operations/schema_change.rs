//! A plugin with tables gets new indexes and loses them again, while its rows are written. Each index must agree with its
//! table, and a version that would misread the rows, or whose migration would lose values, must never run.

use std::time::Duration;

use hostd_client::{CallError, Client, PluginChange, Reply};

use super::plugins;
use crate::chance::Chance;
use crate::faults::Fault;
use crate::fixtures::Orders;
use crate::trace::Counters;
use crate::world::{Violation, World};

/// Enough rows that an index is filled in three steps.
const ROWS: i64 = 2_100;
const ROWS_AT_ONCE: i64 = 700;

/// Writes beside each change.
const WRITES: u64 = 30;

/// Changes from the first version to the next one, or back.
pub(crate) struct SchemaChange;

impl Fault for SchemaChange {
    fn name(&self) -> &'static str {
        "schema-change"
    }

    fn begin(&self, world: &mut World, chance: &mut Chance, _for_ms: u64) {
        // Rows that the first step of a filling passes.
        let ids: Vec<u64> = (0..WRITES).map(|_| 1 + chance.below(1_000)).collect();
        let versions = world.fixtures.orders.clone();
        let (operator, mailbox) = (world.operator.clone(), world.mailbox.clone());
        operator.act(world, "schema-change", move |client| {
            Box::pin(async move {
                if let Err(text) = change(&client, &versions, &ids).await? {
                    mailbox.put(move |world| world.fail(Violation::new("schemas", text)));
                }
                Ok(())
            })
        });
    }
}

/// Begins a migration that loses a value, and cancels it. Then lets another one run to its end.
pub(crate) struct LossyMigration;

impl Fault for LossyMigration {
    fn name(&self) -> &'static str {
        "lossy-migration"
    }

    fn begin(&self, world: &mut World, chance: &mut Chance, _for_ms: u64) {
        let email = format!("lost-{}", chance.below(1 << 40));
        let versions = world.fixtures.orders.clone();
        let (operator, mailbox) = (world.operator.clone(), world.mailbox.clone());
        let counters = world.counters.clone();
        operator.act(world, "lossy-migration", move |client| {
            Box::pin(async move {
                if let Err(text) = lose(&client, &versions, &email, &counters).await? {
                    mailbox.put(move |world| world.fail(Violation::new("migrations", text)));
                }
                Ok(())
            })
        });
    }
}

/// The inner error is a violation.
async fn lose(
    client: &Client,
    versions: &Orders,
    email: &str,
    counters: &Counters,
) -> Result<Result<(), String>, CallError> {
    // This fails in a cluster version whose migrations do not account for the data.
    client.migration_report("orders").await?;
    match fill(client, versions).await? {
        Ok(version) if version == "1.0.0" => {}
        other => return Ok(other.map(drop)),
    }
    client.call("orders.place", ["ada", "1", email]).await?;
    for cancels in [true, false] {
        plugins::replace(client, &versions.lossy).await?;
        let is_cancelled = cancels && client.cancel_migration("orders").await.is_ok();
        for id in 1..WRITES {
            let (installed, _) = client.plugins().await?;
            let Some(orders) = installed.into_iter().find(|plugin| plugin.name == "orders") else {
                return Ok(Ok(()));
            };
            if orders.state_version != 1 {
                return Ok(Err(format!(
                    "a migration has taken over without the address {email}"
                )));
            }
            if is_cancelled
                && orders
                    .failed
                    .is_none_or(|failed| !failed.reason.starts_with("cancelled"))
            {
                return Ok(Err("a migration has gone on after it was cancelled".into()));
            }
            if orders.migration.is_none() {
                let what = if is_cancelled {
                    "lossy migrations cancelled"
                } else {
                    "lossy migrations refused"
                };
                counters.add(what, 1);
                break;
            }
            client.call("orders.remove-order", [id.to_string()]).await?;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    Ok(check(client).await?.map(drop))
}

/// Installs the plugin and adds rows, as far as that is not done. Returns the version that runs, or a violation.
async fn fill(client: &Client, versions: &Orders) -> Result<Result<String, String>, CallError> {
    let (installed, _) = client.plugins().await?;
    if installed.iter().all(|plugin| plugin.name != "orders") {
        plugins::replace(client, &versions.first).await?;
    }
    let (version, rows) = match check(client).await? {
        Ok(checked) => checked,
        Err(violation) => return Ok(Err(violation)),
    };
    for _ in 0..(ROWS - rows) / ROWS_AT_ONCE {
        client
            .call("orders.place-many", [ROWS_AT_ONCE.to_string()])
            .await?;
    }
    Ok(Ok(version))
}

/// The inner error is a violation. A call that fails ends the attempt.
async fn change(
    client: &Client,
    versions: &Orders,
    ids: &[u64],
) -> Result<Result<(), String>, CallError> {
    let version = match fill(client, versions).await? {
        Ok(version) => version,
        Err(violation) => return Ok(Err(violation)),
    };
    // If it is not refused, the check below cannot read the rows.
    if plugins::replace(client, &versions.broken).await.is_err() {
        if version == "1.0.0" {
            plugins::replace(client, &versions.next).await?;
        } else if let Err(CallError::Rejected(_)) = plugins::replace(client, &versions.first).await
        {
            // The next version has written rows, so there is no way back but to begin anew.
            let (plugin, purge) = ("orders".into(), true);
            client
                .change_plugins(PluginChange::Remove { plugin, purge })
                .await?;
            return Ok(Ok(()));
        }
        for (number, id) in ids.iter().enumerate() {
            let command = ["orders.pay", "orders.remove-order"][number % 2];
            match client.call(command, [id.to_string()]).await {
                Ok(_) | Err(CallError::Rejected(_)) => {}
                Err(error) => return Err(error),
            }
        }
    }
    Ok(check(client).await?.map(drop))
}

/// The version that runs and the number of its rows, or what is wrong with them.
async fn check(client: &Client) -> Result<Result<(String, i64), String>, CallError> {
    match client.call("orders.check-indexes", [""; 0]).await {
        Ok(Reply::Array(parts)) => match &parts[..] {
            [Reply::Text(version), Reply::Integer(rows)] => Ok(Ok((version.clone(), *rows))),
            other => Ok(Err(format!("the check of the indexes replies {other:?}"))),
        },
        Ok(other) => Ok(Err(format!("the check of the indexes replies {other:?}"))),
        Err(error) if ["rejected", "trapped"].contains(&error.code()) => Ok(Err(format!(
            "the orders cannot be read through their indexes: {error}"
        ))),
        Err(error) => Err(error),
    }
}
