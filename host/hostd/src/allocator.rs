//! The allocator of the `hostd` binary, and the size of its pages. It must not know what is allocated.
//!
//! In a large heap of small pages, nearly every row that is looked up misses the processor's TLB. Transparent huge pages
//! avoid that, but take 100 to 200 MiB more, so a node gets them only once it is large. From then on, it also keeps freed
//! memory long enough for the next checkpoint to use it again.

use std::ffi::c_long;
use std::time::Duration;

use hostd_files::system;
use mimalloc::MiMalloc;
use mimalloc::sys::{
    mi_option_allow_thp, mi_option_arena_purge_immediate_size, mi_option_arena_purge_mult,
};

/// A request makes many small allocations that other threads free. With the C library's allocator that takes a fifth of the
/// processor time.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// The resident memory, and the `--memory`, from which a node uses huge pages.
const LARGE_BYTES: u64 = 192 << 20;
const BUDGET_BYTES_MIN: usize = 1 << 30;

/// How long a large node keeps freed memory, in multiples of mimalloc's purge delay of one second. Under load, checkpoints
/// are closer together.
const PURGE_DELAYS: c_long = 10;

/// A freed block of this size goes back to the system at once. With the default of 32 MiB, the kernel would fault in and
/// zero the changed rows' memory at each checkpoint.
const PURGE_AT_ONCE_KIB: c_long = 128 << 10;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The process has turned huge pages off, and may turn them on again.
pub(crate) struct SmallPages(());

impl SmallPages {
    /// `None` if the system has no huge pages, or the operator has turned them off.
    pub(crate) fn begin() -> Option<Self> {
        system::allow_huge_pages(false).then(|| {
            // With 2, the default, it gives only whole huge pages back to the system.
            mimalloc::option_set(mi_option_allow_thp, 1);
            Self(())
        })
    }

    pub(crate) async fn end_when_large(self, budget_bytes: usize) {
        if budget_bytes < BUDGET_BYTES_MIN {
            return;
        }
        while system::memory().resident < Some(LARGE_BYTES) {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        mimalloc::option_set(mi_option_allow_thp, 2);
        mimalloc::option_set(mi_option_arena_purge_mult, PURGE_DELAYS);
        mimalloc::option_set(mi_option_arena_purge_immediate_size, PURGE_AT_ONCE_KIB);
        system::allow_huge_pages(true);
    }
}
