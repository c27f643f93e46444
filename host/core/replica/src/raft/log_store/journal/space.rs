//! Which part of the ring is in use.
//!
//! Positions count all bytes since the journal began, so they only rise. A position's place in the
//! file is its remainder by the size of the ring.

use std::{collections::VecDeque, ops::Range};

use serde::{Deserialize, Serialize};

use super::frame::BLOCK_BYTES;

/// The ring is freed and prepared in parts. This is their number.
const PARTS: u64 = 256;

/// The place between two frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Boundary {
    /// Where the next frame begins. If it does not fit before the end of the ring, it begins at the next round.
    pub(crate) position: u64,
    /// Number of the group commit before it.
    pub(crate) number: u64,
}

#[derive(Debug)]
pub(crate) struct Space {
    ring_bytes: u64,
    start: Boundary,
    end: Boundary,
    /// Places at which the used space may begin later, oldest first.
    boundaries: VecDeque<Boundary>,
    /// The rest of the ring that was last left out, because a frame did not fit there.
    skipped: Range<u64>,
}

impl Space {
    pub(crate) fn new(ring_bytes: u64, start: Boundary) -> Self {
        Self {
            ring_bytes,
            start,
            end: start,
            boundaries: VecDeque::new(),
            skipped: 0..0,
        }
    }

    pub(crate) fn start(&self) -> Boundary {
        self.start
    }

    pub(crate) fn end(&self) -> Boundary {
        self.end
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.start.position == self.end.position
    }

    /// Where the next frame may begin: after the last one, or at the beginning of the ring.
    pub(crate) fn next(&self) -> [u64; 2] {
        let end = self.end.position;
        [end, end.next_multiple_of(self.ring_bytes)]
    }

    /// Where a frame of so many bytes is to be written. `None` while there is no space for it.
    ///
    /// At least one block stays free: see [`super::Journal::settle`].
    pub(crate) fn find(&self, length: u64) -> Option<u64> {
        let [end, lap] = self.next();
        let position = if end % self.ring_bytes + length > self.ring_bytes {
            lap
        } else {
            end
        };
        (position + length < self.limit()).then_some(position)
    }

    /// Where the block with the oldest frame comes round again.
    fn limit(&self) -> u64 {
        self.start.position - self.start.position % BLOCK_BYTES + self.ring_bytes
    }

    /// The next block, if the used space ends within a block that is in use. Only frames of hostd 0.2 leave it so.
    pub(crate) fn realigned(&self) -> Option<Boundary> {
        let position = self.end.position.next_multiple_of(BLOCK_BYTES);
        let is_shared = position != self.end.position || position >= self.limit();
        is_shared.then_some(Boundary {
            position,
            ..self.end
        })
    }

    /// Whether a frame of so many bytes always fits once the ring is empty.
    pub(crate) fn can_hold(&self, length: u64) -> bool {
        length <= self.ring_bytes / 2
    }

    /// Notes where the frame begins that is taken next.
    pub(crate) fn skip_to(&mut self, position: u64) {
        if position > self.end.position {
            self.skipped = self.end.position..position;
        }
    }

    /// Whether no frame in use has a part in the block at this offset of the file.
    #[hostd_planted::site("erase-zeroes-frames")]
    pub(crate) fn is_free(&self, offset: u64) -> bool {
        let (end, ring) = (self.end.position, self.ring_bytes);
        // The position that the block has when it is written next.
        let next = end + (offset + ring - end % ring) % ring;
        next < self.limit()
            || next
                .checked_sub(ring)
                .is_some_and(|it| self.skipped.contains(&it))
    }

    /// Marks the space up to the end of a new frame as used.
    pub(crate) fn take(&mut self, end: Boundary) {
        assert!(
            end.position >= self.end.position,
            "a frame must come after all others in the journal"
        );
        let last = self.boundaries.back();
        let last = last.map_or(self.start.position, |boundary| boundary.position);
        if end.position - last >= self.ring_bytes / PARTS {
            self.boundaries.push_back(end);
        }
        self.end = end;
    }

    /// Whether so little space is free that some must be freed.
    pub(crate) fn is_scarce(&self) -> bool {
        self.end.position - self.start.position > self.ring_bytes / 4 * 3
    }

    /// Where the used space should begin: after its oldest part, and after all following parts that are not needed.
    /// `needed` is the first position that is needed.
    pub(crate) fn next_start(&self, needed: Option<u64>) -> Boundary {
        let start = self.last_unneeded(needed);
        start
            .or(self.boundaries.front().copied())
            .unwrap_or(self.end)
    }

    /// Where the used space can begin without moving an entry.
    pub(crate) fn needed_start(&self, needed: Option<u64>) -> Boundary {
        self.last_unneeded(needed).unwrap_or(self.start)
    }

    /// Whether a start would read much that is not needed any more.
    pub(crate) fn has_much_unneeded(&self, needed: Option<u64>) -> bool {
        self.needed_start(needed).position - self.start.position > slack(self.ring_bytes)
    }

    fn last_unneeded(&self, needed: Option<u64>) -> Option<Boundary> {
        let unneeded = |boundary: &&Boundary| needed.is_none_or(|at| boundary.position <= at);
        self.boundaries.iter().take_while(unneeded).last().copied()
    }

    /// Frees the space before this place.
    pub(crate) fn free(&mut self, start: Boundary) {
        assert!(
            (self.start.position..=self.end.position).contains(&start.position),
            "only space of the journal that is in use can be freed"
        );
        self.start = start;
        let is_freed = |boundary: &mut Boundary| boundary.position <= start.position;
        while self.boundaries.pop_front_if(is_freed).is_some() {}
    }
}

/// How much of a ring is prepared at once.
pub(super) fn part(ring_bytes: u64) -> u64 {
    (ring_bytes / PARTS).max(BLOCK_BYTES)
}

/// How much a start may read before the needed frames, and after them. Moving either limit costs a commit of `log.redb`.
pub(super) fn slack(ring_bytes: u64) -> u64 {
    ring_bytes / 8
}
