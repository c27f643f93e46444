//! Cheaper allocation and comparison of memory.

#![expect(
    unsafe_code,
    reason = "an allocator hands out memory that the compiler knows nothing of"
)]

use core::alloc::{GlobalAlloc, Layout};
use core::cell::Cell;
use core::ptr::null_mut;
use std::alloc::System;

use crate::shared_buffer;

/// Sizes of blocks are multiples of this. It is also the alignment that the system's allocator has anyway.
const STEP_BYTES: usize = 8;

/// How many sizes have a free list.
const SIZES: usize = 128;

/// How many blocks a free list keeps.
const KEPT_MAX: usize = 64;

/// Before so much is allocated, the free lists are emptied: their blocks may lie in the way.
const LARGE_BYTES: usize = 256 << 10;

/// Size of the arena from which the first small blocks are cut.
const ARENA_BYTES: usize = 32 << 10;

/// Whether only one thread can use an allocator. WebAssembly has no others, and a test has its own allocator.
const ONE_THREAD: bool = cfg!(any(test, target_arch = "wasm32"));

/// An allocator that costs a command less fuel than the system's.
///
/// It cuts the first blocks of up to 1 KiB from an arena, which a call rarely uses up. It keeps some freed blocks of each
/// size in free lists, and hands them out again. All else is left to the system's allocator.
///
/// `hostctl plugin build` gives it to each plugin that has no allocator of its own. With another build, choose it like this:
///
/// ```
/// #[cfg(target_arch = "wasm32")]
/// #[global_allocator]
/// static MEMORY: hostd_sdk::CommandMemory = hostd_sdk::CommandMemory::new();
/// # fn main() {}
/// ```
#[derive(Debug)]
pub struct CommandMemory {
    lists: [FreeList; SIZES],
    /// Null until the first small block is needed.
    arena: Cell<*mut u8>,
    /// Bytes of the arena that are given out.
    arena_used: Cell<usize>,
}

/// Free blocks of one size. Each begins with the address of the next.
#[derive(Debug)]
struct FreeList {
    first: Cell<*mut u8>,
    length: Cell<usize>,
}

impl FreeList {
    /// Takes a block; null if there is none.
    #[inline]
    fn pop(&self) -> *mut u8 {
        let block = self.first.get();
        if !block.is_null() {
            // SAFETY: `push` has written an address there.
            self.first
                .set(unsafe { block.cast::<*mut u8>().read_unaligned() });
            self.length.set(self.length.get() - 1);
        }
        block
    }

    /// # Safety
    /// The block has this list's size, and nobody uses it any more.
    #[inline]
    unsafe fn push(&self, block: *mut u8) {
        // SAFETY: the smallest block has room for an address.
        unsafe { block.cast::<*mut u8>().write_unaligned(self.first.get()) };
        self.first.set(block);
        self.length.set(self.length.get() + 1);
    }
}

/// The index of the free list for a layout, if it has one.
#[inline]
fn index(layout: Layout) -> Option<usize> {
    let index = layout.size().wrapping_sub(1) / STEP_BYTES;
    (ONE_THREAD && index < SIZES && layout.align() <= STEP_BYTES).then_some(index)
}

/// What the system's allocator knows of the blocks of a free list.
#[inline]
fn block_layout(index: usize) -> Layout {
    // SAFETY: the alignment is a power of two, and the size is small.
    unsafe { Layout::from_size_align_unchecked((index + 1) * STEP_BYTES, STEP_BYTES) }
}

impl CommandMemory {
    /// An allocator whose free lists are empty.
    pub const fn new() -> Self {
        Self {
            lists: [const {
                FreeList {
                    first: Cell::new(null_mut()),
                    length: Cell::new(0),
                }
            }; SIZES],
            arena: Cell::new(null_mut()),
            arena_used: Cell::new(0),
        }
    }

    /// Prepares for an allocation of so many bytes by the system's allocator.
    fn make_room(&self, bytes: usize) {
        if bytes < LARGE_BYTES {
            return;
        }
        for (index, list) in self.lists.iter().enumerate() {
            while list.length.get() > 0 {
                // SAFETY: the block was allocated with this layout.
                unsafe { self.release(list.pop(), block_layout(index)) };
            }
        }
    }

    /// Returns a block to the system's allocator. One of the arena or of the shared buffer is lost.
    ///
    /// # Safety
    /// As for [`GlobalAlloc::dealloc`].
    unsafe fn release(&self, block: *mut u8, layout: Layout) {
        let arena = self.arena.get();
        let is_in_arena = !arena.is_null() && block.addr().wrapping_sub(arena.addr()) < ARENA_BYTES;
        if !is_in_arena && !shared_buffer::has(block) {
            // SAFETY: the caller's promise.
            unsafe { System.dealloc(block, layout) };
        }
    }

    /// # Safety
    /// As for [`GlobalAlloc::alloc`].
    #[inline(never)]
    unsafe fn alloc_new(&self, layout: Layout) -> *mut u8 {
        let Some(layout) = index(layout).map(block_layout) else {
            self.make_room(layout.size());
            // SAFETY: the caller's promise.
            return unsafe { System.alloc(layout) };
        };
        if let Some(block) = shared_buffer::allocate(layout.size()) {
            return block;
        }
        // SAFETY: no size is 0, and a block of the arena ends within it.
        unsafe {
            if self.arena.get().is_null() {
                let whole = Layout::from_size_align_unchecked(ARENA_BYTES, STEP_BYTES);
                self.arena.set(System.alloc(whole));
            }
            let (arena, used) = (self.arena.get(), self.arena_used.get());
            if arena.is_null() || layout.size() > ARENA_BYTES - used {
                return System.alloc(layout);
            }
            self.arena_used.set(used + layout.size());
            arena.add(used)
        }
    }
}

impl Default for CommandMemory {
    fn default() -> Self {
        Self::new()
    }
}

// SAFETY: with several threads the free lists and the arena are never written, and nothing else is shared.
unsafe impl Sync for CommandMemory {}

// SAFETY: the blocks belong to the allocator.
unsafe impl Send for CommandMemory {}

// SAFETY: every block is a part of the arena or of the shared buffer that is given out once, or one of the system's allocator,
// which knows it by `block_layout` if its layout has a free list, and otherwise by its own. A block is in a free list only
// between `dealloc` and the next `alloc` that returns it.
unsafe impl GlobalAlloc for CommandMemory {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match index(layout).map(|index| self.lists[index].pop()) {
            Some(block) if !block.is_null() => block,
            // SAFETY: the caller's promise.
            _ => unsafe { self.alloc_new(layout) },
        }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller's promise.
        unsafe {
            match index(layout) {
                Some(index) if self.lists[index].length.get() < KEPT_MAX => {
                    self.lists[index].push(block);
                }
                index => self.release(block, index.map_or(layout, block_layout)),
            }
        }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_bytes: usize) -> *mut u8 {
        // SAFETY: the caller promises that the new size is valid with this alignment. The old block stays allocated until
        // its content is copied, so the two do not overlap.
        unsafe {
            let new_layout = Layout::from_size_align_unchecked(new_bytes, layout.align());
            match (index(layout), index(new_layout)) {
                (None, None) => {
                    self.make_room(new_bytes);
                    return System.realloc(block, layout, new_bytes);
                }
                (old, new) if old == new => return block,
                _ => {}
            }
            let new = self.alloc(new_layout);
            if !new.is_null() {
                new.copy_from_nonoverlapping(block, layout.size().min(new_bytes));
                self.dealloc(block, layout);
            }
            new
        }
    }
}

/// Makes all comparisons of bytes and texts in a plugin take eight bytes at a time.
///
/// Rust's `memcmp` for WebAssembly takes one, for about 25 units of fuel. That matters if long keys with a common prefix
/// are sorted or searched. `hostctl plugin build` applies the macro by default. With another build, use it once, and not
/// if C code in the plugin defines `memcmp`.
///
/// ```
/// hostd_sdk::fast_memcmp!();
/// # fn main() {}
/// ```
#[macro_export]
macro_rules! fast_memcmp {
    () => {
        #[cfg(target_arch = "wasm32")]
        const _: () = {
            #[unsafe(no_mangle)]
            unsafe extern "C" fn memcmp(one: *const u8, other: *const u8, length: usize) -> i32 {
                // SAFETY: the caller's promise.
                unsafe { $crate::__private::memcmp(one, other, length) }
            }
        };
    };
}

/// Defines the allocator and `memcmp` if the build asks for them. Only the build can tell whether a plugin has its own.
#[doc(hidden)]
#[macro_export]
macro_rules! __default_memory {
    () => {
        #[cfg(target_arch = "wasm32")]
        #[allow(
            unexpected_cfgs,
            reason = "the plugin's manifest does not declare them"
        )]
        const _: () = {
            #[cfg(hostd_allocator)]
            #[global_allocator]
            static MEMORY: $crate::CommandMemory = $crate::CommandMemory::new();

            #[cfg(hostd_memcmp)]
            $crate::fast_memcmp!();
        };
    };
}

/// C's `memcmp`. It must not compare slices, which would call itself.
///
/// # Safety
/// Both addresses have so many readable bytes.
#[inline]
pub unsafe fn memcmp(one: *const u8, other: *const u8, length: usize) -> i32 {
    // SAFETY: nothing is read at or behind `length`.
    unsafe {
        let word = |bytes: *const u8, at: usize| bytes.add(at).cast::<u64>().read_unaligned();
        let differing = |at| u64::from_le(word(one, at) ^ word(other, at));
        let order = |at: usize| i32::from(*one.add(at)) - i32::from(*other.add(at));
        if length < 8 {
            let mut orders = (0..length).map(order);
            return orders.find(|order| *order != 0).unwrap_or(0);
        }
        let (mut at, last) = (0, length - 8);
        // Written out, because a loop costs as much fuel as its body.
        while last - at >= 32
            && differing(at) | differing(at + 8) | differing(at + 16) | differing(at + 24) == 0
        {
            at += 32;
        }
        loop {
            let bits = differing(at);
            if bits != 0 {
                return order(at + bits.trailing_zeros() as usize / 8);
            }
            if at == last {
                return 0;
            }
            at = (at + 8).min(last);
        }
    }
}

#[cfg(test)]
mod tests {
    use rand_xoshiro::SplitMix64;
    use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};

    use super::*;

    /// A block whose bytes are all `mark`.
    struct Block {
        at: *mut u8,
        layout: Layout,
        mark: u8,
    }

    impl Block {
        fn fill(&self) {
            // SAFETY: the block has this size.
            unsafe { self.at.write_bytes(self.mark, self.layout.size()) };
        }

        fn assert_holds(&self, bytes: usize) {
            // SAFETY: the block has this size, and was filled.
            let content = unsafe { core::slice::from_raw_parts(self.at, bytes) };
            assert!(content.iter().all(|byte| *byte == self.mark));
            assert!(self.at.addr().is_multiple_of(self.layout.align()));
        }
    }

    fn layout(bytes: usize, align: usize) -> Layout {
        Layout::from_size_align(bytes, align).unwrap()
    }

    #[test]
    fn blocks_are_aligned_and_keep_their_content() {
        let memory = CommandMemory::new();
        let mut blocks: Vec<Block> = Vec::new();
        let mut random = SplitMix64::seed_from_u64(7);
        let mut below = |limit: usize| random.next_u32() as usize % limit;
        for step in 0..20_000_u32 {
            match below(5) {
                0 | 1 if blocks.len() < 30 => {
                    let layout = layout(1 + below(1_500), 1 << below(6));
                    // SAFETY: the size is not 0.
                    let at = unsafe { memory.alloc(layout) };
                    let mark = step as u8;
                    let block = Block { at, layout, mark };
                    block.fill();
                    blocks.push(block);
                }
                2 if !blocks.is_empty() => {
                    let number = below(blocks.len());
                    let block = &mut blocks[number];
                    let (old, new) = (block.layout, 1 + below(3_000));
                    // SAFETY: the block was taken with this layout.
                    block.at = unsafe { memory.realloc(block.at, old, new) };
                    block.layout = layout(new, old.align());
                    block.assert_holds(old.size().min(new));
                    block.fill();
                }
                _ if !blocks.is_empty() => {
                    let block = blocks.swap_remove(below(blocks.len()));
                    block.assert_holds(block.layout.size());
                    // SAFETY: the block was taken with this layout.
                    unsafe { memory.dealloc(block.at, block.layout) };
                }
                _ => {}
            }
        }
        for block in blocks {
            block.assert_holds(block.layout.size());
            // SAFETY: the block was taken with this layout.
            unsafe { memory.dealloc(block.at, block.layout) };
        }
        memory.make_room(LARGE_BYTES);
    }

    #[test]
    fn some_freed_blocks_are_kept_until_much_memory_is_needed() {
        let memory = CommandMemory::new();
        let (small, large) = (layout(100, 1), layout(LARGE_BYTES, 1));
        let kept = || memory.lists[index(small).unwrap()].length.get();
        // SAFETY: each block is used with the layout that it has.
        unsafe {
            let blocks: Vec<_> = (0..2 * KEPT_MAX).map(|_| memory.alloc(small)).collect();
            for block in &blocks {
                memory.dealloc(*block, small);
            }
            assert_eq!(kept(), KEPT_MAX);
            let again = memory.alloc(layout(97, 1));
            assert_eq!(again, blocks[KEPT_MAX - 1]);
            assert_eq!(memory.realloc(again, layout(97, 1), 100), again);
            memory.dealloc(again, small);
            memory.dealloc(memory.alloc(large), large);
        }
        assert_eq!(kept(), 0);
    }

    #[test]
    fn memcmp_finds_the_first_difference_at_every_position() {
        // SAFETY: both slices have this length.
        let order = |a: &[u8], b: &[u8]| unsafe { memcmp(a.as_ptr(), b.as_ptr(), a.len()) };
        for length in 0..100 {
            let one = vec![7; length];
            assert_eq!(order(&one, &one.clone()), 0);
            for at in 0..length {
                let mut other = one.clone();
                other[at] = 200;
                other[at + 1..].fill(0);
                assert!(order(&one, &other) < 0 && order(&other, &one) > 0);
            }
        }
    }
}
