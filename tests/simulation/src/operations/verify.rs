//! Compares the states of all nodes (`hostctl verify`), during other faults.

use std::collections::BTreeMap;
use std::time::Duration;

use hostd_protocol::{Verdict, Verified};

use crate::chance::Chance;
use crate::checks::Invariants;
use crate::faults::Fault;
use crate::world::{Violation, World};

/// The longest time that the client waits.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// The result must agree with the nodes' digests.
pub(crate) struct Verify;

impl Fault for Verify {
    fn name(&self) -> &'static str {
        "verify"
    }

    fn begin(&self, world: &mut World, _chance: &mut Chance, for_ms: u64) {
        let has_deadline = for_ms.is_multiple_of(3);
        let (operator, mailbox) = (world.operator.clone(), world.mailbox.clone());
        operator.act(world, "verify", move |client| {
            Box::pin(async move {
                let verified = if has_deadline {
                    client.verify(WAIT_TIMEOUT).await?
                } else {
                    client.verify_with_progress(WAIT_TIMEOUT, |_| {}).await?
                };
                mailbox.put(move |world| {
                    let answered = verified.nodes.iter().filter(|row| !row.digest.is_empty());
                    world
                        .counters
                        .add("states compared", answered.count() as u64);
                    if let Err(text) = judge(&verified, &world.invariants) {
                        world.fail(Violation::new("verify", text));
                    }
                });
                Ok(())
            })
        });
    }
}

/// Checks the result. The majority is right. Without a majority, no node counts as right unless all agree.
fn judge(verified: &Verified, invariants: &Invariants) -> Result<(), String> {
    let mut alike: BTreeMap<&str, usize> = BTreeMap::new();
    for row in verified.nodes.iter().filter(|row| !row.digest.is_empty()) {
        *alike.entry(&row.digest).or_default() += 1;
        let told = invariants.digest(row.id, verified.checkpoint);
        if told.is_some_and(|told| Some(told) != short(&row.kept)) {
            return Err(format!(
                "node {} reported another digest for checkpoint {} than the result has: {row:?}",
                row.id, verified.checkpoint
            ));
        }
    }
    let most = |times: &usize| *times > verified.nodes.len() / 2;
    if verified.majority != alike.values().any(most) {
        return Err(format!("the majority is wrong: {verified:?}"));
    }
    for row in verified.nodes.iter().filter(|row| !row.digest.is_empty()) {
        let right = (alike.len() == 1 || alike.get(&*row.digest).is_some_and(most))
            && row.kept == row.digest;
        let blamed = match row.verdict {
            Verdict::Agrees => false,
            Verdict::Differs => true,
            _ => {
                return Err(format!(
                    "node {} answered, but the result is: {row:?}",
                    row.id
                ));
            }
        };
        if right == blamed {
            return Err(format!(
                "the result for node {} is wrong: {verified:?}",
                row.id
            ));
        }
        if row.against.is_some() && row.reason.is_empty() && row.differences.is_empty() {
            return Err(format!(
                "the result does not name the differences of node {}: {verified:?}",
                row.id
            ));
        }
    }
    Ok(())
}

/// The beginning of a digest, as in the events of nodes.
fn short(digest: &str) -> Option<u64> {
    let first = digest.get(..16)?;
    u64::from_str_radix(first, 16).ok().map(u64::swap_bytes)
}
