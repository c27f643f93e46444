//! Compares the states of all members at one checkpoint, on demand. It reads the rows on their disks instead of trusting
//! the digests that they keep. The first difference is found by halving the rows until one key is left.
//!
//! This crate must not know how a member reads its rows.

#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::unwrap_used))]

mod judge;
mod member;
mod search;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all, try_join_all};
use hostd_machine::{Names, RowsQuestion, Sum};
use hostd_protocol::{Failure, FailureCode, Verdict, Verified, VerifiedNode, hex};
use hostd_replica::{
    Replica,
    inspect::{Inspector, Meter},
};
use tokio::time::{Duration, Instant};

use self::{
    judge::{Judgement, judge},
    member::{Limit, Member, Tables},
    search::{Lost, first_difference},
};

/// How often the comparison is started again because of a new checkpoint.
const ATTEMPTS: u32 = 4;

/// Compares the members for the clients of a running node, for one request at a time. Clones share their turn.
#[derive(Clone)]
pub struct Verification {
    replica: Inspector,
    turn: Arc<tokio::sync::Mutex<()>>,
    /// Rows that all members have read for the newest comparison.
    read_by_all: Meter,
}

impl Verification {
    /// A node must have only one.
    pub fn new(replica: &Replica) -> Self {
        Self {
            replica: Inspector(replica.clone()),
            turn: Arc::default(),
            read_by_all: Meter::default(),
        }
    }

    /// Makes a checkpoint and compares the states of all members at it.
    ///
    /// # Errors
    /// When no checkpoint could be made, or this node compares for somebody else already. What single
    /// members do not say is no error.
    #[inline(never)]
    pub fn verify(&self, deadline: Instant) -> BoxFuture<'_, Result<Verified, Failure>> {
        self.verify_within(Limit::Deadline(deadline))
    }

    /// As [`Self::verify`], but waits for each member until it has made no progress for `stall`.
    pub fn verify_unless_stalled(
        &self,
        stall: Duration,
    ) -> BoxFuture<'_, Result<Verified, Failure>> {
        self.verify_within(Limit::Stall(stall))
    }

    /// Rows that all members together have read for this node's newest verification.
    pub fn verify_progress(&self) -> u64 {
        self.read_by_all.get()
    }

    fn verify_within(&self, limit: Limit) -> BoxFuture<'_, Result<Verified, Failure>> {
        Box::pin(async move {
            let Ok(_turn) = self.turn.try_lock() else {
                return Err(Failure::new(
                    FailureCode::Overloaded,
                    "this node already compares the nodes for another request; try again in a moment",
                ));
            };
            self.read_by_all.reset();
            let mut attempt = 1;
            loop {
                let checkpoint = self.replica.checkpoint(limit.deadline()).await?;
                let members = Member::all(&self.replica, checkpoint, limit);
                let compared = async {
                    let responses = all_tables(&members, attempt < ATTEMPTS).await?;
                    Some(self.compare(checkpoint, &members, responses).await)
                };
                let compared = tokio::select! {
                    biased;
                    _ = join_all(members.iter().map(|it| it.poll(&self.read_by_all))), if !members.is_empty() => None,
                    compared = compared => compared,
                };
                if let Some(mut verified) = compared {
                    self.recount(&mut verified).await?;
                    return Ok(verified);
                }
                attempt += 1;
            }
        })
    }

    /// Checks totals and references against the rows. This node does that for all that agree with it.
    async fn recount(&self, verified: &mut Verified) -> Result<(), Failure> {
        let mut nodes = verified.nodes.iter_mut();
        let Some(own) =
            nodes.find(|it| it.id == self.replica.id() && it.verdict == Verdict::Agrees)
        else {
            return Ok(());
        };
        // The thread stops reading when this future is dropped.
        let read = Arc::new(self.read_by_all.clone());
        let (wanted, view) = (Arc::downgrade(&read), self.replica.views().latest());
        let recount = move || {
            view.tables()
                .recount(&|rows| wanted.upgrade().inspect(|it| it.add(rows)).is_some())
        };
        let failure = |reason: String| {
            Failure::new(
                FailureCode::Fault,
                format!("totals and references are not verified: {reason}"),
            )
        };
        let found = self.replica.config().mode.beside(recount).await;
        let found = found.ok_or_else(|| failure("the node stops".into()))?;
        for (plugin, problem) in found.map_err(|fault| failure(fault.to_string()))? {
            own.add_table_problem(plugin, problem);
        }
        Ok(())
    }

    async fn compare(
        &self,
        checkpoint: u64,
        members: &[Member<'_>],
        responses: Vec<Result<Tables, Lost>>,
    ) -> Verified {
        let digests = members
            .iter()
            .zip(&responses)
            .filter_map(|(member, response)| {
                let tables = response.as_ref().ok()?;
                Some((member.id, tables.all))
            });
        let judgement = judge(digests.collect(), members.len());
        let names = self.replica.names().await;
        let mut nodes = Vec::new();
        for (member, tables) in members.iter().zip(&responses) {
            let mut row = row(member, tables, &judgement);
            let found = members
                .iter()
                .zip(&responses)
                .find_map(|(other, response)| {
                    (Some(other.id) == judgement.reference)
                        .then_some((other, response.as_ref().ok()?))
                });
            if let (Ok(tables), Some((other, others))) = (tables, found)
                && tables.all != others.all
            {
                row.against = Some(other.id);
                let named = differences(&mut row, (member, tables), (other, others), &names).await;
                if let Err(lost) = named {
                    row.reason = format!("the first key could not be found: {}", lost.reason());
                }
            }
            nodes.push(row);
        }
        Verified {
            checkpoint,
            majority: judgement.majority,
            nodes,
        }
    }
}

/// The sums of each member. With `may_retry`, `None` as soon as one has passed the checkpoint: the others would read in vain.
async fn all_tables(members: &[Member<'_>], may_retry: bool) -> Option<Vec<Result<Tables, Lost>>> {
    let mut asked = Vec::new();
    for member in members {
        asked.push(async move {
            match member.tables().await {
                Err(Lost::Passed) if may_retry => Err(()),
                response => Ok(response),
            }
        });
    }
    try_join_all(asked).await.ok()
}

/// A member's result, without the keys that differ.
fn row(
    member: &Member<'_>,
    response: &Result<Tables, Lost>,
    judgement: &Judgement,
) -> VerifiedNode {
    let mut row = VerifiedNode {
        id: member.id,
        address: member.node.address.clone(),
        verdict: Verdict::Agrees,
        reason: String::new(),
        rows: 0,
        digest: String::new(),
        kept: String::new(),
        against: None,
        differences: Vec::new(),
    };
    match response {
        Ok(tables) => {
            row.rows = tables.all.rows;
            row.digest = hex(&tables.all.digest);
            row.kept = hex(&tables.kept);
            if tables.kept != tables.all.digest {
                row.verdict = Verdict::Differs;
                row.reason = "its rows do not match the digest that it keeps".into();
            } else if !judgement.right.contains(&member.id) {
                row.verdict = Verdict::Differs;
            }
        }
        Err(lost) => {
            row.verdict = match lost {
                Lost::Damaged(_) => Verdict::Damaged,
                Lost::Unreachable(_) => Verdict::Unreachable,
                Lost::Passed | Lost::Silent(_) => Verdict::Silent,
            };
            lost.reason().clone_into(&mut row.reason);
        }
    }
    row
}

/// Names the first differing key of each table.
async fn differences(
    row: &mut VerifiedNode,
    (member, tables): (&Member<'_>, &Tables),
    (other, others): (&Member<'_>, &Tables),
    names: &Names,
) -> Result<(), Lost> {
    let sum = |tables: &Tables, table: u8| {
        let found = tables.each.iter().find(|(number, _)| *number == table);
        found.map_or_else(Sum::default, |(_, sum)| *sum)
    };
    let all = tables.each.iter().chain(&others.each);
    let all = RowsQuestion::tables_in_order(all.map(|(table, _)| *table).collect());
    for table in all {
        let right = sum(others, table);
        if sum(tables, table) == right {
            continue;
        }
        let Some((start, end)) = RowsQuestion::table(table) else {
            continue;
        };
        let found = first_difference(other, member, start, end, right.rows).await?;
        row.differences
            .extend(found.map(|found| found.describe(names)));
    }
    Ok(())
}
