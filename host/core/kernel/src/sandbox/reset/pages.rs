//! Finds the pages of an instance's memory that calls write, and puts them back.
//!
//! All pages start write-protected. The first write to one faults: the handler saves the page, and makes it writable. From
//! then on it is *hot*, and is copied back after every call, so the usual call never enters the kernel. A page that stays
//! unchanged for a while is protected again.

#![expect(
    unsafe_code,
    reason = "wasmtime has no API that tracks or restores a memory"
)]

use std::ops::Range;
use std::ptr::{NonNull, with_exposed_provenance_mut};
use std::sync::Arc;
use std::sync::atomic::{AtomicIsize, Ordering};

use parking_lot::Mutex;
use rustix::mm::{MprotectFlags, mprotect};
use wasmtime::component::WasmList;
use wasmtime::unix::StoreExt as _;
use wasmtime::{Caller, Func, Store, TypedFunc};

/// With more hot pages than this, a new instance is cheaper than copying them.
const HOT_BYTES_MAX: usize = 8 << 20;

/// Hot pages are compared with the image after one call of so many. A prime, so that each command of a repeated
/// sequence has its turn.
const COMPARED_EVERY: u32 = 13;

/// A page is protected again if it was unchanged in so many comparisons. Copying it that often costs about as much as a
/// fault.
const UNCHANGED_MAX: u32 = 16;

/// That number doubles each time, so many times at most. A page that calls change and change back, such as one with
/// reference counts, always looks unchanged.
const DOUBLINGS_MAX: u8 = 6;

/// If a call writes consecutive pages, each fault takes twice as many as the one before, up to this number.
const AHEAD_PAGES_MAX: usize = 32;

/// Runs of hot pages in this process. Each splits a mapping in three, and Linux allows a process 65 530 mappings by default.
static RUNS: AtomicIsize = AtomicIsize::new(0);
const RUNS_MAX: isize = 8_192;

/// Tracks the writes to the memory of one store.
pub(in crate::sandbox) struct Tracker {
    pages: Arc<Mutex<Pages>>,
    /// wasmtime hands a fault to a store's handler only while a function of that store runs. The host also writes to a
    /// plugin's memory before it enters the plugin, so such a call happens inside this function of another store.
    outer: (Store<Work>, TypedFunc<(), ()>),
}

/// What the outer function does.
struct Work(Option<NonNull<dyn FnMut()>>);

// SAFETY: it is `None`, except while `Tracker::track` runs on one thread.
unsafe impl Send for Work {}

struct Pages {
    /// The address of the memory in this process.
    start: usize,
    page_bytes: usize,
    /// For each page of the image.
    is_hot: Vec<bool>,
    /// For each page of the image, how often it was protected again.
    coolings: Vec<u8>,
    hot: Vec<Hot>,
    /// The contents of the hot pages in the image, in the order of `hot`. Neither list grows beyond its first capacity,
    /// because a signal handler must not allocate.
    saved: Vec<u8>,
    /// Pages that stay hot.
    pinned: Range<usize>,
    /// The pages that the last fault has taken.
    last_fault: Range<usize>,
    /// This memory's part of [`RUNS`].
    runs: isize,
    restores: u32,
    /// Set once all pages are writable, and the image is lost.
    has_ended: bool,
}

struct Hot {
    page: usize,
    /// Comparisons since it last differed from the image.
    unchanged: u32,
    /// Whether it is far inside a run of pages that one call has taken. That is a large value, which most calls do not have.
    is_bulk: bool,
    /// Whether the image has only zeros there, as in unused parts of a heap. Writing those reads no memory.
    is_zero: bool,
}

impl Hot {
    fn put_back(&self, content: &mut [u8], image: &[u8]) {
        if self.is_zero {
            content.fill(0);
        } else {
            content.copy_from_slice(image);
        }
    }
}

impl Tracker {
    /// Takes the present content of `memory`, which is all of the store's, as the image.
    ///
    /// # Safety
    /// The tracker must be dropped before the store, and nothing may refer to the memory while it restores that.
    pub(super) unsafe fn new<T>(
        store: &mut Store<T>,
        memory: &WasmList<u8>,
    ) -> wasmtime::Result<Self> {
        assert!(!store.engine().get_memory_may_move(), "its address is kept");
        let memory = memory.as_le_slice(&*store);
        let page_bytes = rustix::param::page_size();
        let hot_bytes_max = memory.len().min(HOT_BYTES_MAX);
        let mut pages = Pages {
            start: memory.as_ptr().expose_provenance(),
            page_bytes,
            is_hot: vec![false; memory.len() / page_bytes],
            coolings: vec![0; memory.len() / page_bytes],
            hot: Vec::with_capacity(hot_bytes_max / page_bytes),
            saved: Vec::with_capacity(hot_bytes_max),
            pinned: 0..0,
            last_fault: 0..0,
            runs: 0,
            restores: 0,
            has_ended: false,
        };
        if !pages.protect(0..pages.is_hot.len(), MprotectFlags::READ) {
            pages.end();
        }
        let pages = Arc::new(Mutex::new(pages));

        let mut outer = Store::new(store.engine(), Work(None));
        let function = Func::wrap(&mut outer, |mut caller: Caller<'_, Work>| {
            let mut work = caller.data_mut().0.take().expect("`track` has set it");
            // SAFETY: `track` borrows the closure until this function has returned.
            unsafe { work.as_mut()() };
        });
        let function = function.typed(&outer)?;
        handle_faults(store, &pages);
        handle_faults(&mut outer, &pages);
        Ok(Self {
            pages,
            outer: (outer, function),
        })
    }

    /// Keeps these addresses of the memory writable, so that the host can write them at any time.
    pub(super) fn pin(&mut self, addresses: Range<usize>) {
        let pages = &mut *self.pages.lock();
        let (first, end) = (addresses.start - pages.start, addresses.end - pages.start);
        pages.pinned = first / pages.page_bytes..end.div_ceil(pages.page_bytes);
        for page in pages.pinned.clone() {
            pages.fault(pages.start + page * pages.page_bytes);
            pages.last_fault = 0..0;
        }
    }

    /// Runs code that may write to the memory. Other code may only write to pinned addresses, and call the plugin.
    pub(in crate::sandbox) fn track<R>(&mut self, work: impl FnOnce() -> R) -> R {
        let (mut work, mut result) = (Some(work), None);
        let mut run = || result = work.take().map(|work| work());
        let run: NonNull<dyn FnMut() + '_> = NonNull::from(&mut run);
        // SAFETY: this only hides the lifetime. The outer function takes the pointer, and has returned when the borrow ends.
        let run: NonNull<dyn FnMut() + 'static> = unsafe { std::mem::transmute(run) };
        let (store, function) = &mut self.outer;
        store.data_mut().0 = Some(run);
        let returned = function.call(store, ());
        returned.expect("a host function without a result does not fail");
        result.expect("the outer function has run it")
    }

    /// Makes the memory equal to the image. Returns false if the image is lost.
    pub(super) fn restore(&mut self) -> bool {
        self.pages.lock().restore()
    }
}

impl Drop for Tracker {
    /// wasmtime gives the memory to another instance, and expects it to be writable.
    fn drop(&mut self) {
        self.pages.lock().end();
    }
}

fn handle_faults<T>(store: &mut Store<T>, pages: &Arc<Mutex<Pages>>) {
    let pages = Arc::clone(pages);
    // SAFETY: the handler neither allocates nor waits. The lock is free whenever a protected page is written, and the kernel
    // passes a valid `siginfo_t`. For other signals than a fault, its address is that of code.
    unsafe {
        store.set_signal_handler(move |_, signal, _| {
            let address = (*signal).si_addr().addr();
            pages.try_lock().is_some_and(|mut it| it.fault(address))
        });
    }
}

impl Pages {
    /// Handles a fault. Returns whether it was the first write to a page of the image, which can be repeated now.
    fn fault(&mut self, address: usize) -> bool {
        let page = address.wrapping_sub(self.start) / self.page_bytes;
        if self.has_ended || self.is_hot.get(page) != Some(&false) {
            return false;
        }
        let wanted = if page == self.last_fault.end {
            (2 * self.last_fault.len()).clamp(1, AHEAD_PAGES_MAX)
        } else {
            1
        };
        let following = self.is_hot[page..].iter().take(wanted);
        let taken = page..page + following.take_while(|is_hot| !**is_hot).count();
        let fits = self.hot.len() + taken.len() <= self.hot.capacity()
            && self.saved.len() + taken.len() * self.page_bytes <= self.saved.capacity()
            && RUNS.load(Ordering::Relaxed) < RUNS_MAX;
        if !fits || !self.protect(taken.clone(), MprotectFlags::READ | MprotectFlags::WRITE) {
            self.end();
            return true;
        }
        // A long run is a large value, which few calls have.
        let is_long = wanted > 2;
        for page in taken.clone() {
            if is_long {
                self.coolings[page] = 0;
            }
            let unchanged = if is_long { UNCHANGED_MAX - 2 } else { 0 };
            // SAFETY: the page is part of the memory, and the code that writes to it is interrupted.
            let content = unsafe { std::slice::from_raw_parts(self.page(page), self.page_bytes) };
            self.saved.extend_from_slice(content);
            self.hot.push(Hot {
                page,
                unchanged,
                is_bulk: wanted == AHEAD_PAGES_MAX,
                is_zero: content.iter().fold(0, |any, byte| any | byte) == 0,
            });
            self.set_hot(page, true);
        }
        self.last_fault = taken;
        true
    }

    #[hostd_planted::site("keep-memory")]
    fn restore(&mut self) -> bool {
        if self.has_ended {
            return false;
        }
        self.restores = self.restores.wrapping_add(1);
        let compares = self.restores.is_multiple_of(COMPARED_EVERY);
        let mut has_cold = false;
        let images = self.saved.chunks_exact(self.page_bytes);
        for (hot, image) in self.hot.iter_mut().zip(images) {
            let page = with_exposed_provenance_mut(self.start + hot.page * self.page_bytes);
            // SAFETY: the page is a writable part of the memory, which never moves or shrinks and outlives the tracker. No call
            // runs, so nothing else refers to it.
            let content = unsafe { std::slice::from_raw_parts_mut(page, self.page_bytes) };
            // Otherwise one large reply would make dozens of small calls copy its pages.
            if hot.is_bulk && content == image {
                (hot.unchanged, has_cold) = (u32::MAX, true);
                continue;
            }
            if compares {
                let is_unchanged = content == image;
                hot.unchanged = if is_unchanged {
                    hot.unchanged.saturating_add(1)
                } else {
                    0
                };
            }
            hot.put_back(content, image);
        }
        if compares || has_cold {
            self.cool();
        }
        !self.has_ended
    }

    /// Protects the pages that calls have stopped changing.
    fn cool(&mut self) {
        let mut cold = Vec::new();
        for position in (0..self.hot.len()).rev() {
            let Hot {
                page, unchanged, ..
            } = self.hot[position];
            if unchanged >= UNCHANGED_MAX << self.coolings[page] && !self.pinned.contains(&page) {
                self.coolings[page] = DOUBLINGS_MAX.min(self.coolings[page] + 1);
                cold.push(self.hot.swap_remove(position).page);
                let last = self.saved.len() - self.page_bytes;
                self.saved.copy_within(last.., position * self.page_bytes);
                self.saved.truncate(last);
            }
        }
        cold.sort_unstable();
        for run in cold.chunk_by(|page, next| page + 1 == *next) {
            let run = run[0]..run[0] + run.len();
            run.clone().for_each(|page| self.set_hot(page, false));
            if RUNS.load(Ordering::Relaxed) > RUNS_MAX || !self.protect(run, MprotectFlags::READ) {
                return self.end();
            }
        }
    }

    fn set_hot(&mut self, page: usize, is_hot: bool) {
        self.is_hot[page] = is_hot;
        let neighbours = [page.wrapping_sub(1), page + 1];
        let is_run = |page| isize::from(self.is_hot.get(page) == Some(&true));
        let added = 1 - neighbours.map(is_run).iter().sum::<isize>();
        let added = if is_hot { added } else { -added };
        self.runs += added;
        RUNS.fetch_add(added, Ordering::Relaxed);
    }

    /// Makes all pages writable.
    fn end(&mut self) {
        if std::mem::replace(&mut self.has_ended, true) {
            return;
        }
        RUNS.fetch_sub(self.runs, Ordering::Relaxed);
        let writable = MprotectFlags::READ | MprotectFlags::WRITE;
        // This only joins mappings. If it failed, a write of the plugin would trap on this node alone.
        if !self.protect(0..self.is_hot.len(), writable) {
            std::process::abort();
        }
    }

    fn page(&self, page: usize) -> *mut u8 {
        with_exposed_provenance_mut(self.start + page * self.page_bytes)
    }

    fn protect(&self, pages: Range<usize>, flags: MprotectFlags) -> bool {
        let (start, bytes) = (self.page(pages.start), pages.len() * self.page_bytes);
        // SAFETY: the pages are part of the memory, and stay readable. `fault` makes them writable again.
        unsafe { mprotect(start.cast(), bytes, flags).is_ok() }
    }
}
