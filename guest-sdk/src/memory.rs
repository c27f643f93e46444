//! An allocator for plugins: what a command allocates is usually free again when it ends.

#![expect(
    unsafe_code,
    reason = "an allocator hands out memory that the compiler knows nothing of"
)]

use core::alloc::{GlobalAlloc, Layout};
use core::cell::{Cell, UnsafeCell};
use std::alloc::System;

/// Size of the region: more than most commands allocate, and a fraction of a plugin's memory.
const REGION_BYTES: usize = 16 << 10;

/// The strictest alignment in the region: its own.
const ALIGN_MAX: usize = 16;

/// Whether only one thread can use an allocator. WebAssembly has no others, and a test has its own allocator.
const ONE_THREAD: bool = cfg!(any(test, target_arch = "wasm32"));

/// An allocator that costs a command less fuel than the system's.
///
/// It hands out a small region of memory piece by piece, and starts again at its beginning once every piece was given
/// back, as at the end of a command. What does not fit comes from the system's allocator.
///
/// A plugin chooses it like any other allocator:
///
/// ```
/// #[cfg(target_arch = "wasm32")]
/// #[global_allocator]
/// static MEMORY: hostd_sdk::CommandMemory = hostd_sdk::CommandMemory::new();
/// # fn main() {}
/// ```
///
/// It does not help a plugin that keeps allocated data in variables: the region is never empty again, and soon full.
#[derive(Debug)]
#[repr(C, align(16))]
pub struct CommandMemory {
    /// First, so that it is aligned as the whole.
    region: UnsafeCell<[u8; REGION_BYTES]>,
    taken: Cell<Taken>,
}

/// What of the region is taken. All pieces lie before `end`.
#[derive(Clone, Copy, Debug)]
struct Taken {
    pieces: usize,
    end: usize,
}

impl Taken {
    /// Takes a piece, if there is room for it. Returns where it begins.
    fn take(&mut self, layout: Layout) -> Option<usize> {
        if layout.align() > ALIGN_MAX {
            return None;
        }
        // No further than the region's end, which is a multiple of every alignment.
        let start = (self.end + layout.align() - 1) & !(layout.align() - 1);
        if layout.size() > REGION_BYTES - start {
            return None;
        }
        self.pieces += 1;
        self.end = start + layout.size();
        Some(start)
    }

    /// Gives back a piece.
    fn give_back(&mut self, start: usize, bytes: usize) {
        self.pieces -= 1;
        if self.pieces == 0 {
            self.end = 0;
        } else if start + bytes == self.end {
            self.end = start;
        }
    }

    /// Changes the size of a piece, if it can stay where it is.
    fn resize(&mut self, start: usize, bytes: usize, new_bytes: usize) -> bool {
        if start + bytes != self.end {
            return new_bytes <= bytes;
        }
        let fits = new_bytes <= REGION_BYTES - start;
        if fits {
            self.end = start + new_bytes;
        }
        fits
    }
}

impl CommandMemory {
    /// An allocator whose region is empty.
    pub const fn new() -> Self {
        Self {
            region: UnsafeCell::new([0; REGION_BYTES]),
            taken: Cell::new(Taken { pieces: 0, end: 0 }),
        }
    }

    /// Takes a piece of the region, if there is room for it.
    fn take(&self, layout: Layout) -> Option<*mut u8> {
        if !ONE_THREAD {
            return None;
        }
        let mut taken = self.taken.get();
        let start = taken.take(layout)?;
        self.taken.set(taken);
        Some(self.region.get().cast::<u8>().wrapping_add(start))
    }

    /// Where a piece of the region begins; `None` for memory of the system's allocator.
    fn start(&self, piece: *mut u8) -> Option<usize> {
        let start = piece.addr().wrapping_sub(self.region.get().addr());
        (start < REGION_BYTES).then_some(start)
    }
}

impl Default for CommandMemory {
    fn default() -> Self {
        Self::new()
    }
}

// SAFETY: with several threads the region is not used, and nothing else is shared.
unsafe impl Sync for CommandMemory {}

// SAFETY: a piece is aligned and lies in the region, and no two pieces overlap, because each begins behind all others.
// A piece that is given back was taken from the region if its address is there. All else is the system allocator's.
unsafe impl GlobalAlloc for CommandMemory {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match self.take(layout) {
            Some(piece) => piece,
            // SAFETY: the caller's promise.
            None => unsafe { System.alloc(layout) },
        }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        match self.take(layout) {
            Some(piece) => {
                // SAFETY: the piece has this size, and nobody else has it.
                unsafe { piece.write_bytes(0, layout.size()) };
                piece
            }
            // SAFETY: the caller's promise.
            None => unsafe { System.alloc_zeroed(layout) },
        }
    }

    unsafe fn dealloc(&self, piece: *mut u8, layout: Layout) {
        let Some(start) = self.start(piece) else {
            // SAFETY: the caller's promise, and the piece is not of the region.
            return unsafe { System.dealloc(piece, layout) };
        };
        let mut taken = self.taken.get();
        taken.give_back(start, layout.size());
        self.taken.set(taken);
    }

    unsafe fn realloc(&self, piece: *mut u8, layout: Layout, new_bytes: usize) -> *mut u8 {
        let Some(start) = self.start(piece) else {
            // SAFETY: the caller's promise, and the piece is not of the region.
            return unsafe { System.realloc(piece, layout, new_bytes) };
        };
        let mut taken = self.taken.get();
        if taken.resize(start, layout.size(), new_bytes) {
            self.taken.set(taken);
            return piece;
        }
        // SAFETY: the caller promises that the new size is valid with this alignment. The old piece stays taken until
        // its content is copied, so the two do not overlap.
        unsafe {
            let new_layout = Layout::from_size_align_unchecked(new_bytes, layout.align());
            let new = self.alloc(new_layout);
            if !new.is_null() {
                new.copy_from_nonoverlapping(piece, layout.size().min(new_bytes));
                self.dealloc(piece, layout);
            }
            new
        }
    }
}

#[cfg(test)]
mod tests {
    use rand_xoshiro::SplitMix64;
    use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};

    use super::*;

    /// A piece whose bytes are all `mark`.
    struct Piece {
        at: *mut u8,
        layout: Layout,
        mark: u8,
    }

    impl Piece {
        fn fill(&self) {
            // SAFETY: the piece has this size.
            unsafe { self.at.write_bytes(self.mark, self.layout.size()) };
        }

        fn assert_holds(&self, bytes: usize) {
            // SAFETY: the piece has this size, and was filled.
            let content = unsafe { core::slice::from_raw_parts(self.at, bytes) };
            assert!(content.iter().all(|byte| *byte == self.mark));
            assert!(self.at.addr().is_multiple_of(self.layout.align()));
        }
    }

    fn layout(bytes: usize, align: usize) -> Layout {
        Layout::from_size_align(bytes, align).unwrap()
    }

    #[test]
    fn pieces_are_aligned_and_keep_their_content() {
        let memory = CommandMemory::new();
        let mut pieces: Vec<Piece> = Vec::new();
        let mut random = SplitMix64::seed_from_u64(7);
        let mut below = |limit: usize| random.next_u32() as usize % limit;
        for step in 0..20_000_u32 {
            match below(5) {
                0 | 1 if pieces.len() < 30 => {
                    let layout = layout(1 + below(1_500), 1 << below(6));
                    // SAFETY: the size is not 0.
                    let at = unsafe { memory.alloc(layout) };
                    let mark = step as u8;
                    let piece = Piece { at, layout, mark };
                    piece.fill();
                    pieces.push(piece);
                }
                2 if !pieces.is_empty() => {
                    let number = below(pieces.len());
                    let piece = &mut pieces[number];
                    let (old, new) = (piece.layout, 1 + below(3_000));
                    // SAFETY: the piece was taken with this layout.
                    piece.at = unsafe { memory.realloc(piece.at, old, new) };
                    piece.layout = layout(new, old.align());
                    piece.assert_holds(old.size().min(new));
                    piece.fill();
                }
                _ if !pieces.is_empty() => {
                    let piece = pieces.swap_remove(below(pieces.len()));
                    piece.assert_holds(piece.layout.size());
                    // SAFETY: the piece was taken with this layout.
                    unsafe { memory.dealloc(piece.at, piece.layout) };
                }
                _ => assert_eq!(memory.taken.get().end, 0),
            }
        }
        for piece in pieces {
            piece.assert_holds(piece.layout.size());
            // SAFETY: the piece was taken with this layout.
            unsafe { memory.dealloc(piece.at, piece.layout) };
        }
        assert_eq!(memory.taken.get().end, 0);
    }

    #[test]
    fn the_last_piece_grows_in_place_and_what_is_too_large_moves_out() {
        let memory = CommandMemory::new();
        let first = layout(100, 1);
        // SAFETY: each piece is used with the layout that it has.
        unsafe {
            let one = memory.alloc(first);
            assert_eq!(memory.realloc(one, first, 200), one);
            let other = memory.alloc_zeroed(first);
            assert_eq!(other, one.add(200));
            let moved = memory.realloc(other, first, REGION_BYTES);
            assert_eq!(memory.start(moved), None);
            assert_eq!(memory.taken.get().end, 200);
            memory.dealloc(moved, layout(REGION_BYTES, 1));
            memory.dealloc(one, layout(200, 1));
            assert_eq!(memory.alloc(first), one);
            memory.dealloc(one, first);
        }
    }
}
