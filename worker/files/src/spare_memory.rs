//! Returns free memory to the operating system.
//!
//! The C library's allocator keeps freed memory for reuse. A worker that once read a file with large values would keep that
//! memory forever, which operators notice and other programs cannot use. Large blocks are returned as soon as they are freed,
//! and the rest after reading has stopped. This must never slow down work, so the rest is kept while files are being read, and
//! is returned at most once per second.

use std::time::Duration;

use crate::read::MemoryBudget;

/// How long reading must have been idle; also the polling interval.
const SETTLED: Duration = Duration::from_millis(100);
/// The minimum time between two releases.
const PAUSE: Duration = Duration::from_secs(1);

/// The allocator does not retain blocks of this many bytes or more. By default it raises this threshold as blocks are freed.
/// Batches of 8 MiB then fragment its per-thread heaps, which grow to several times the memory in use. A much lower threshold
/// costs time, because the operating system zeroes every page that it hands out.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
const LARGE_BLOCK: libc::c_int = 2 << 20;
/// The bytes that the allocator may keep at the top of each heap. Without this, a fixed threshold for large blocks makes it
/// release and request memory constantly. New heaps start with the same padding. Otherwise each page of growth needs a system
/// call, which blocks the page faults of all threads.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
const KEPT: libc::c_int = 16 << 20;
/// Replaces both of these sizes under [`Retention::Minimal`].
#[cfg(all(target_os = "linux", target_env = "gnu"))]
const MINIMAL: libc::c_int = 512 << 10;
/// Environment variables with which operators configure the allocator themselves.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
const SET_BY: [&str; 2] = ["GLIBC_TUNABLES", "MALLOC_MMAP_THRESHOLD_"];

/// How much freed memory the allocator keeps for reuse.
#[derive(Debug, Clone, Copy)]
pub enum Retention {
    Normal,
    /// Slower. [`release`] cannot return the top of a thread's heap, so this is the only way to limit many heaps.
    Minimal,
}

/// Configures this process's allocator. Call it before starting threads, because their heaps keep their initial padding.
pub fn set_up_allocator() {
    set_retention(Retention::Normal);
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
pub fn set_retention(retention: Retention) {
    if SET_BY.iter().any(|variable| std::env::var_os(variable).is_some()) {
        return;
    }
    let (large_block, kept) = match retention {
        Retention::Normal => (LARGE_BLOCK, KEPT),
        Retention::Minimal => (MINIMAL, MINIMAL),
    };
    for (parameter, bytes) in
        [(libc::M_MMAP_THRESHOLD, large_block), (libc::M_TRIM_THRESHOLD, kept), (libc::M_TOP_PAD, kept)]
    {
        #[expect(
            unsafe_code,
            reason = "a call into the C library, which takes numbers and may be made by any thread"
        )]
        // SAFETY: mallopt(3) only sets a parameter, which the allocator reads during allocation.
        let set = unsafe { libc::mallopt(parameter, bytes) };
        if set == 0 {
            tracing::debug!(parameter, bytes, "the allocator rejected a setting");
        }
    }
}

/// Other allocators need no configuration.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub fn set_retention(_: Retention) {}

/// Runs until the future is dropped.
pub async fn give_back(memory: MemoryBudget) -> ! {
    loop {
        memory.reserved().await;
        loop {
            tokio::time::sleep(SETTLED).await;
            if memory.used() == 0 {
                break;
            }
        }
        release().await;
        tokio::time::sleep(PAUSE).await;
    }
}

/// Returns free memory to the system now.
pub async fn release() {
    // Trimming walks the entire heap.
    let _ = tokio::task::spawn_blocking(trim).await;
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn trim() {
    #[expect(
        unsafe_code,
        reason = "a call into the C library, which takes a number and may be made by any thread"
    )]
    // SAFETY: malloc_trim(3) touches only free memory, and locks the structures that it inspects.
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Other allocators return memory automatically.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
fn trim() {}
