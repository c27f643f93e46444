//! An operator installs a bank, audits it and migrates it, again and again. In every other round, one account is overdrawn.
//!
//! An audit sees one revision: it finds that debt exactly once, although transfers move it between the first and the last
//! row. Every migration ends. It takes over exactly if there is no debt, and with all accounts that were opened meanwhile.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use hostd_client::{CallError, CallOptions, PluginChange, Reply};
use tokio::time::sleep;

use super::{Boxed, User, Workload, lock};
use crate::fixtures::Fixtures;
use crate::operations::plugins;
use crate::world::{CLIENTS, World};

/// The operator. The client after it only reads, because a round can take longer than clients may go without an answer.
pub(super) const OPERATOR: u64 = CLIENTS + 93;

pub(crate) const PLUGIN: &str = "audited";

/// The balance with which an overdrawn account is opened.
pub(crate) const DEBT: i64 = -50;

/// Enough rows that an audit and a migration take two steps. They are costly, so only some rounds have them.
const MANY_ROWS: u64 = 1_010;
const FEW_ROWS: u64 = 10;

/// Pause after a round.
const PAUSE: Duration = Duration::from_secs(1);

/// Compiles both versions of the plugin.
pub(crate) fn prepare(fixtures: &mut Fixtures, plugins: &Path) -> Result<()> {
    fixtures.audited = fixtures.compile(plugins, &["audited.wasm", "audited-next.wasm"])?;
    Ok(())
}

#[derive(Default)]
pub(super) struct Invariants {
    versions: Vec<Arc<[u8]>>,
    writes: AtomicU64,
    broken: Mutex<Option<String>>,
}

/// Repeats a request until the cluster has decided it.
pub(super) async fn insist<T, F>(mut request: impl FnMut() -> F) -> Result<T, CallError>
where
    F: Future<Output = Result<T, CallError>>,
{
    loop {
        match request().await {
            Err(CallError::Failed(_)) => sleep(Duration::from_millis(50)).await,
            decided => return decided,
        }
    }
}

/// Checks that an audit finds so many rows, and nothing but the debt.
async fn audit(user: &User, rows: u64, has_debt: bool) -> Result<()> {
    let report = insist(|| user.client.audit(PLUGIN, None, |_| {})).await?;
    user.counters.add("audits", 1);
    ensure!(!report.checked.is_empty(), "an audit has checked nothing");
    for checked in report.checked {
        let found = [checked.runs, checked.broken, checked.unknown];
        let expected = match checked.table {
            Some(_) => [rows, has_debt.into(), 0],
            None => [1, 0, 0],
        };
        ensure!(
            found == expected,
            "an audit counts {found:?} runs, broken and unknown ones instead of {expected:?}: {checked}"
        );
    }
    Ok(())
}

impl Invariants {
    pub(super) fn new(world: &World) -> Self {
        Self {
            versions: world.fixtures.audited.clone(),
            ..Self::default()
        }
    }

    /// Runs a command exactly once.
    async fn write(&self, user: &User, line: &str) -> Result<(), CallError> {
        let number = self.writes.fetch_add(1, Ordering::Relaxed);
        let options = CallOptions {
            plugin: Some(PLUGIN.into()),
            key: Some(format!("{PLUGIN} {number}")),
            ..CallOptions::default()
        };
        let words: Vec<_> = line.split(' ').map(str::to_owned).collect();
        let call = || user.client.call_with(&words[0], &words[1..], &options);
        insist(call).await.map(drop)
    }

    /// Any error but a [`CallError`] is a violation.
    async fn round(&self, user: &User) -> Result<()> {
        let has_debt = user.done.is_multiple_of(2);
        let last = if user.done.is_multiple_of(7) {
            MANY_ROWS
        } else {
            FEW_ROWS
        };
        let purge = PluginChange::Remove {
            plugin: PLUGIN.into(),
            purge: true,
        };
        insist(|| user.client.change_plugins(purge.clone())).await?;
        insist(|| plugins::replace(&user.client, &self.versions[0])).await?;
        self.write(user, &format!("open-many 2 {}", last - 1))
            .await?;
        let (balance, amount) = if has_debt { (DEBT, 150) } else { (50, 50) };
        self.write(user, &format!("open 1 {balance}")).await?;
        let transfers = async {
            for (from, to) in [(last, 1), (1, last), (last, 1)] {
                self.write(user, &format!("transfer {from} {to} {amount}"))
                    .await?;
            }
            Ok::<_, CallError>(())
        };
        let (audited, transferred) = tokio::join!(audit(user, last, has_debt), transfers);
        transferred?;
        audited?;
        self.migrate(user, last, has_debt).await
    }

    async fn migrate(&self, user: &User, last: u64, has_debt: bool) -> Result<()> {
        let (client, mut rows) = (&user.client, last);
        insist(|| plugins::replace(client, &self.versions[1])).await?;
        let plugin = loop {
            rows += 1;
            self.write(user, &format!("open {rows} 7")).await?;
            if insist(|| client.migration_awaits_verdict(PLUGIN)).await? {
                user.counters.add("verdicts awaited after a write", 1);
            }
            let (all, _) = insist(|| client.plugins()).await?;
            match all.into_iter().find(|it| it.name == PLUGIN) {
                Some(plugin) if plugin.migration.is_some() => {}
                Some(plugin) if plugin.versions[0].state_version == 1 => break plugin,
                // A repeated removal has arrived late.
                _ => return Ok(()),
            }
        };
        if has_debt {
            let failed = plugin.failed.filter(|_| plugin.state_version == 1);
            let reason = failed
                .context("a migration has taken over with a debt")?
                .reason;
            let expected = format!("solvent is broken for accounts/{last}: the balance is -51");
            ensure!(reason.contains(&expected), "a wrong verdict: {reason}");
            user.counters.add("migrations stopped by invariants", 1);
        } else if plugin.state_version == 2 {
            user.counters.add("migrations with invariants that hold", 1);
            // Only the last account may have been opened after the switch.
            for id in (last + 1..rows).map(|it| [it.to_string()]) {
                let balance = insist(|| client.call("audited.balance", &id)).await?;
                ensure!(
                    balance != Reply::Integer(7),
                    "the migration has missed the account {id:?}"
                );
            }
        } else {
            bail!("a correct migration has failed: {:?}", plugin.failed);
        }
        audit(user, rows, has_debt).await
    }
}

impl Workload for Invariants {
    fn name(&self) -> &'static str {
        "invariants"
    }

    fn step(self: Arc<Self>, user: User) -> Boxed<User> {
        Box::pin(async move {
            if user.number != OPERATOR {
                user.call("audited.balance", &["1"], None).await;
            } else if lock(&self.broken).is_none() {
                match self.round(&user).await {
                    Ok(()) => {}
                    Err(error) if error.is::<CallError>() => {
                        user.counters.add("audits given up", 1);
                    }
                    Err(error) => *lock(&self.broken) = Some(error.to_string()),
                }
                sleep(PAUSE).await;
            }
            user
        })
    }

    fn finish(self: Arc<Self>, _user: User) -> Boxed<()> {
        Box::pin(async {})
    }

    fn judge(&self, _world: &World) -> Result<(), String> {
        lock(&self.broken).clone().map_or(Ok(()), Err)
    }
}
