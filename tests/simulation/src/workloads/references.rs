//! References and totals: a shop's random writes have the outcomes, counts and sums of a model. Its plugin has no references
//! at first. The upgrade that adds them fails while there are orphans. Later, a migration converts one of its tables.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hostd_client::{CallError, CallOptions, PluginInfo, Rejection, RejectionCode};
use hostd_protocol::json::of_reply;
use serde_json::{Value, json};

use super::invariants::insist;
use super::{Boxed, User, Workload, lock};
use crate::chance::Chance;
use crate::fixtures::Fixtures;
use crate::operations::plugins;
use crate::world::{CLIENTS, World};

/// The one who writes. The client after it only reads, because an upgrade can take longer than clients may go without an answer.
pub(super) const WRITER: u64 = CLIENTS + 95;

const PLUGIN: &str = "sales";
const TIERS: [&str; 3] = ["bronze", "silver", "gold"];
const CUSTOMERS: u64 = 5;
const ORDERS: u64 = 8;
/// A customer and an order that no random write changes.
const FIXED: u64 = 99;

/// Compiles the versions with references.
pub(crate) fn prepare(fixtures: &mut Fixtures, plugins: &Path) -> Result<()> {
    fixtures.sales = fixtures.compile(plugins, &["sales.wasm", "sales-next.wasm"])?;
    Ok(())
}

#[derive(Clone, Copy, Debug)]
enum Write {
    Customer {
        id: u64,
        tier: usize,
        referrer: Option<u64>,
    },
    Order {
        id: u64,
        customer: u64,
        cents: i128,
        lines: u64,
    },
    DropCustomer(u64),
    DropOrder(u64),
    Renumber(u64, u64),
    Reorder(u64),
}

impl Write {
    fn random(chance: &mut Chance) -> Self {
        let (customer, id) = (chance.below(CUSTOMERS), chance.below(ORDERS));
        match chance.below(12) {
            0..3 => Self::Customer {
                id: customer,
                tier: chance.below(3) as usize,
                referrer: Some(id).filter(|id| *id < CUSTOMERS),
            },
            3..7 => Self::Order {
                id,
                customer,
                // No float has so many digits.
                cents: (i128::from(chance.below(2_000)) - 500) * 100_000_000_000_000_000_001,
                lines: chance.below(3),
            },
            7 => Self::DropCustomer(customer),
            8 => Self::DropOrder(id),
            9 => Self::Reorder(id),
            _ => Self::Renumber(id, chance.below(ORDERS)),
        }
    }

    fn line(self) -> String {
        match self {
            Self::Customer { id, tier, referrer } => {
                let referrer = referrer.map(|it| it.to_string()).unwrap_or_default();
                format!("customer {id} {} {referrer}", TIERS[tier])
            }
            Self::Order {
                id,
                customer,
                cents,
                lines,
            } => format!("order {id} {customer} {} {lines}", money(cents)),
            Self::DropCustomer(id) => format!("drop-customer {id}"),
            Self::DropOrder(id) => format!("drop-order {id}"),
            Self::Renumber(id, new) => format!("renumber {id} {new}"),
            Self::Reorder(id) => format!("reorder {id}"),
        }
    }
}

fn money(cents: i128) -> String {
    let sign = if cents < 0 { "-" } else { "" };
    format!("{sign}{}.{:02}", cents.abs() / 100, cents.abs() % 100)
}

#[derive(Clone, Default)]
struct Model {
    has_references: bool,
    /// Tier and referrer.
    customers: BTreeMap<u64, (usize, Option<u64>)>,
    /// Customer and total.
    orders: BTreeMap<u64, (u64, i128)>,
    /// The orders that lines refer to.
    lines: BTreeSet<u64>,
}

impl Model {
    /// The state after a write, or the code of its rejection.
    fn after(mut self, write: Write) -> Result<Self, &'static str> {
        match write {
            Write::Customer { id, tier, referrer } => {
                self.customers.insert(id, (tier, referrer));
            }
            Write::Order {
                id,
                customer,
                cents,
                lines,
            } => {
                self.orders.insert(id, (customer, cents));
                self.lines.extend((lines > 0).then_some(id));
            }
            Write::DropCustomer(id) => {
                self.customers.remove(&id);
                for (_, referrer) in self.customers.values_mut() {
                    referrer.take_if(|it| self.has_references && *it == id);
                }
            }
            Write::DropOrder(id) => {
                self.orders.remove(&id);
                self.lines.retain(|it| !self.has_references || *it != id);
            }
            Write::Renumber(id, new) => {
                let order = self.orders.remove(&id).ok_or("not_found")?;
                if self.orders.insert(new, order).is_some() {
                    return Err("duplicate");
                }
            }
            Write::Reorder(id) => drop(self.orders.get(&id).ok_or("not_found")?),
        }
        match write {
            _ if !self.has_references || self.repair().is_none() => Ok(self),
            Write::Customer { .. } | Write::Order { .. } => Err("missing_reference"),
            _ => Err("still_referenced"),
        }
    }

    /// A write that gives an orphan its parent, if there is an orphan.
    fn repair(&self) -> Option<Write> {
        let referrers = self.customers.values().filter_map(|it| it.1);
        let mut wanted = referrers.chain(self.orders.values().map(|it| it.0));
        if let Some(id) = wanted.find(|id| !self.customers.contains_key(id)) {
            return Some(Write::Customer {
                id,
                tier: 0,
                referrer: None,
            });
        }
        let id = *self.lines.iter().find(|id| !self.orders.contains_key(id))?;
        Some(Write::Order {
            id,
            customer: FIXED,
            cents: 1,
            lines: 0,
        })
    }
}

/// Runs a command exactly once, and returns its reply or its code. `number` tells apart the calls of one step.
pub(super) async fn call_once(
    user: &User,
    plugin: &str,
    number: u64,
    line: &str,
) -> Result<Value, String> {
    let options = CallOptions {
        plugin: Some(plugin.into()),
        key: Some(format!("{plugin} {} {number}", user.done)),
        ..CallOptions::default()
    };
    let words: Vec<_> = line.split_whitespace().map(str::to_owned).collect();
    let outcome = insist(|| user.client.call_with(&words[0], &words[1..], &options)).await;
    outcome
        .map(|reply| of_reply(&reply))
        .map_err(|error| match error {
            CallError::Rejected(Rejection {
                code: RejectionCode::Rejected(own),
                ..
            }) => own,
            other => other.code().into(),
        })
}

/// What a verification finds wrong with totals and references.
pub(super) async fn table_problems(user: &User) -> Vec<String> {
    let verified = insist(|| {
        user.client
            .verify_with_progress(Duration::from_secs(5), |_| {})
    })
    .await;
    let nodes = verified.expect("nothing rejects a verification").nodes;
    let problems = nodes
        .iter()
        .flat_map(hostd_protocol::VerifiedNode::table_problems);
    problems.map(|it| format!("verify: {it}")).collect()
}

/// The writer, with what it knows.
struct Shop<'a> {
    user: &'a mut User,
    model: Model,
    calls: u64,
}

impl Shop<'_> {
    async fn call(&mut self, line: &str) -> Result<Value, String> {
        self.calls += 1;
        call_once(self.user, PLUGIN, self.calls, line).await
    }

    async fn write(&mut self, write: Write) -> Result<()> {
        let (found, after) = (
            self.call(&write.line()).await.err(),
            self.model.clone().after(write),
        );
        let expected = after.as_ref().err().copied();
        ensure!(
            found.as_deref() == expected,
            "{write:?} has the code {found:?} instead of {expected:?}"
        );
        match after {
            Ok(after) => self.model = after,
            Err("missing_reference" | "still_referenced") => {
                self.user.counters.add("orphans prevented", 1);
            }
            Err(_) => {}
        }
        Ok(())
    }

    async fn expect(&mut self, line: &str, pointer: &str, expected: Value) -> Result<()> {
        let reply = self.call(line).await.map_err(anyhow::Error::msg)?;
        let found = reply.pointer(pointer).unwrap_or_default();
        ensure!(
            *found == expected,
            "`{line}` replies {found} instead of {expected}"
        );
        Ok(())
    }

    async fn compare(&mut self) -> Result<()> {
        let (model, id) = (self.model.clone(), self.user.chance.below(CUSTOMERS));
        for (line, is_all) in [("revenue".into(), true), (format!("revenue {id}"), false)] {
            let totals = model
                .orders
                .values()
                .filter(|it| is_all || it.0 == id)
                .map(|it| it.1);
            let expected = json!([totals.clone().count(), money(totals.sum())]);
            self.expect(&line, "", expected).await?;
        }
        let count = model.customers.values().filter(|it| it.0 <= 1).count();
        self.expect("up-to silver", "", count.into()).await?;
        let referrer = model.customers.get(&id).and_then(|it| it.1);
        self.expect(&format!("get-customer {id}"), "/referrer", referrer.into())
            .await
    }

    /// Upgrades beside writes that mean the same in both versions.
    async fn upgrade(
        &mut self,
        version: &Arc<[u8]>,
        is_alike: fn(&Model, Write) -> bool,
    ) -> Result<PluginInfo> {
        insist(|| plugins::replace(&self.user.client, version)).await?;
        loop {
            let write = Write::random(&mut self.user.chance);
            if is_alike(&self.model, write) {
                self.write(write).await?;
                let (all, _) = insist(|| self.user.client.plugins()).await?;
                let plugin = all
                    .into_iter()
                    .find(|it| it.name == PLUGIN)
                    .context("the plugin is gone")?;
                if plugin.migration.is_none() {
                    return Ok(plugin);
                }
            }
        }
    }

    async fn add_references(&mut self, version: &Arc<[u8]>) -> Result<()> {
        self.write(Write::Order {
            id: FIXED,
            customer: FIXED,
            cents: 1,
            lines: 20,
        })
        .await?;
        let plugin = self
            .upgrade(version, |_, write| matches!(write, Write::Reorder(_)))
            .await?;
        let reason = plugin
            .failed
            .context("a reference was added in spite of orphans")?
            .reason;
        ensure!(reason.contains("refer"), "a wrong reason: {reason}");
        while let Some(write) = self.model.repair() {
            self.write(write).await?;
        }
        let leaves_no_orphan = |model: &Model, write| {
            model
                .clone()
                .after(write)
                .is_ok_and(|it| it.repair().is_none())
        };
        let failed = self.upgrade(version, leaves_no_orphan).await?.failed;
        ensure!(
            failed.is_none(),
            "references that hold were refused: {failed:?}"
        );
        self.model.has_references = true;
        Ok(())
    }

    async fn migrate(&mut self, version: &Arc<[u8]>) -> Result<()> {
        let plugin = self
            .upgrade(version, |_, write| !matches!(write, Write::Order { .. }))
            .await?;
        ensure!(
            plugin.description.is_some_and(|it| it.version == "2.0.0"),
            "a correct migration has failed: {:?}",
            plugin.failed
        );
        for (_, cents) in self.model.orders.values_mut() {
            *cents += 100;
        }
        self.user.counters.add("migrations with references", 1);
        Ok(())
    }

    async fn step(&mut self, versions: &[Arc<[u8]>]) -> Result<()> {
        match self.user.done {
            5 => self.add_references(&versions[0]).await?,
            25 => self.migrate(&versions[1]).await?,
            _ => {}
        }
        for _ in 0..4 {
            let write = Write::random(&mut self.user.chance);
            self.write(write).await?;
        }
        self.compare().await
    }
}

#[derive(Default)]
pub(super) struct References {
    versions: Vec<Arc<[u8]>>,
    model: Mutex<Model>,
    violations: Mutex<Vec<String>>,
}

impl References {
    pub(super) fn new(world: &World) -> Self {
        Self {
            versions: world.fixtures.sales.clone(),
            ..Self::default()
        }
    }
}

impl Workload for References {
    fn name(&self) -> &'static str {
        "references"
    }

    fn step(self: Arc<Self>, mut user: User) -> Boxed<User> {
        Box::pin(async move {
            if user.number != WRITER {
                user.call("sales.revenue", &[], None).await;
            } else if lock(&self.violations).is_empty() {
                let model = lock(&self.model).clone();
                let mut shop = Shop {
                    user: &mut user,
                    model,
                    calls: 0,
                };
                let stepped = shop.step(&self.versions).await;
                lock(&self.violations).extend(stepped.err().map(|it| it.to_string()));
                *lock(&self.model) = shop.model;
            }
            user
        })
    }

    fn finish(self: Arc<Self>, user: User) -> Boxed<()> {
        Box::pin(async move {
            let problems = table_problems(&user).await;
            lock(&self.violations).extend(problems);
        })
    }

    fn judge(&self, _world: &World) -> Result<(), String> {
        let violations = lock(&self.violations);
        violations
            .is_empty()
            .then_some(())
            .ok_or_else(|| violations.join("; "))
    }
}
