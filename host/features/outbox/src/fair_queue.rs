//! Takes an endpoint's ready requests from its flows in turn. It must not know what makes a flow, or what becomes of a
//! request.
//!
//! Each flow that has unread requests has a cursor and one page in memory, however long it is.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

use hostd_machine::{Fault, ReadyRequest};

use crate::queue::Queue;

/// Requests that are read from the queue at once.
pub(crate) const PAGE: usize = 128;

#[derive(Default)]
pub(crate) struct FairQueue {
    cursors: BTreeMap<u64, Cursor>,
    /// A flow without a cursor has no unread request up to this number.
    known: u64,
    /// No request has become ready since the flows were listed.
    is_current: bool,
    /// The flow that had the last turn.
    turn: u64,
}

struct Cursor {
    /// The number after the last one that was read.
    from: u64,
    page: VecDeque<ReadyRequest>,
}

impl FairQueue {
    pub(crate) fn is_current(&self) -> bool {
        self.is_current
    }

    /// Called when a request may have become ready.
    pub(crate) fn grew(&mut self) {
        self.is_current = false;
    }

    /// Whether [`FairQueue::pop`] certainly has nothing.
    pub(crate) fn is_empty(&self) -> bool {
        self.is_current && self.cursors.is_empty()
    }

    /// The oldest unread request of the next flow. One that has moved to another flow can come twice.
    pub(crate) fn pop(&mut self, queue: &dyn Queue) -> Result<Option<ReadyRequest>, Fault> {
        if !self.is_current {
            let (grown, newest) = queue.grown_flows(self.known)?;
            for flow in grown {
                self.cursors.entry(flow).or_insert(Cursor {
                    from: self.known + 1,
                    page: VecDeque::new(),
                });
            }
            (self.known, self.is_current) = (newest, true);
        }
        while let Some(flow) = self.next_flow() {
            self.turn = flow;
            let cursor = self.cursors.get_mut(&flow).expect("it was just found");
            if cursor.page.is_empty() {
                // Newer requests are left for the next listing, which would give them a cursor again.
                let page = queue.flow(flow, cursor.from, PAGE)?.into_iter();
                for (number, request) in page.take_while(|(number, _)| *number <= self.known) {
                    cursor.from = number + 1;
                    cursor.page.push_back(request);
                }
            }
            if let Some(request) = cursor.page.pop_front() {
                return Ok(Some(request));
            }
            self.cursors.remove(&flow);
        }
        Ok(None)
    }

    fn next_flow(&self) -> Option<u64> {
        let later = self
            .cursors
            .range((Bound::Excluded(self.turn), Bound::Unbounded));
        later.chain(&self.cursors).next().map(|(flow, _)| *flow)
    }
}
