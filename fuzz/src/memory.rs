//! An allocator that rejects allocations that no fuzzer-sized input should need.
//!
//! libFuzzer's `-malloc_limit_mb` requires a sanitizer; this allocator does not. Reaching a limit aborts the process, and the
//! fuzzer reports the input.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering};

/// The largest single allocation. The Parquet library reserves the size that a page declares, up to 2 GiB, but touches only as
/// much as the page really contains. `-rss_limit_mb` bounds the memory that is touched.
const MAX_ALLOCATION_BYTES: usize = 1 << 31;
/// The limit on all live allocations together.
const MAX_TOTAL_BYTES: usize = 5 << 29;

static LIVE: AtomicUsize = AtomicUsize::new(0);

struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn take(bytes: usize) {
    let live = LIVE.fetch_add(bytes, Ordering::Relaxed) + bytes;
    if bytes > MAX_ALLOCATION_BYTES || live > MAX_TOTAL_BYTES {
        // Printing allocates.
        LIVE.store(0, Ordering::Relaxed);
        eprintln!(
            "allocation of {bytes} bytes ({live} in all)\n{}",
            std::backtrace::Backtrace::force_capture()
        );
        std::process::abort();
    }
}

// SAFETY: every call is forwarded unchanged to the system allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        take(layout.size());
        // SAFETY: as above.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        take(layout.size());
        // SAFETY: as above.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        let _ = LIVE.try_update(Ordering::Relaxed, Ordering::Relaxed, |live| {
            Some(live.saturating_sub(layout.size()))
        });
        // SAFETY: as above.
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        let _ = LIVE.try_update(Ordering::Relaxed, Ordering::Relaxed, |live| {
            Some(live.saturating_sub(layout.size()))
        });
        take(size);
        // SAFETY: as above.
        unsafe { System.realloc(pointer, layout, size) }
    }
}
