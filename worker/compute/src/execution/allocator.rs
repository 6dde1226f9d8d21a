//! Counts the memory that each query has allocated, including what DataFusion does not reserve.
//!
//! A large block ends with a tag that identifies the counter it was charged to, so any thread can free it. Small blocks have no
//! tag. They are counted only during planning, where one thread allocates and frees them.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::collections::VecDeque;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicIsize, Ordering};

use parking_lot::Mutex;

/// The index of a counter. 0 means no query.
type Tag = u16;

/// Blocks of this size or larger have a tag.
const LARGE_BYTES: usize = 4096;
/// Small blocks are added to a counter in steps of this size.
const STEP_BYTES: usize = 64 << 10;
/// Queries beyond this number are not counted.
const COUNTER_COUNT: Tag = 4096;

static COUNTERS: [AtomicIsize; COUNTER_COUNT as usize] = [const { AtomicIsize::new(0) }; _];
/// Counters are reused in FIFO order, so that a finished query's blocks are freed before its counter is used again.
static UNUSED: LazyLock<Mutex<VecDeque<Tag>>> = LazyLock::new(|| Mutex::new((1..COUNTER_COUNT).collect()));

// Constant and without destructors, so the allocator may use them at any time.
thread_local! {
    static TAG: Cell<Tag> = const { Cell::new(0) };
    /// Bytes of small blocks not yet added to the counter, or `None` if small blocks are not counted.
    static SMALL_BYTES: Cell<Option<isize>> = const { Cell::new(None) };
}

/// The counter of one query. It stays at 0 unless the process uses [`QueryAllocator`].
#[derive(Debug)]
pub(crate) struct Usage(Tag);

impl Usage {
    pub(crate) fn new() -> Self {
        let tag = UNUSED.lock().pop_front().unwrap_or(0);
        counter(tag).inspect(|counter| counter.store(0, Ordering::Relaxed));
        Self(tag)
    }

    pub(crate) fn bytes(&self) -> u64 {
        counter(self.0).map_or(0, |counter| u64::try_from(counter.load(Ordering::Relaxed)).unwrap_or(0))
    }

    /// Charges the large blocks that `work` allocates on this thread.
    pub(crate) fn count_large<T>(&self, work: impl FnOnce() -> T) -> T {
        let _outer = Outer(TAG.replace(self.0), SMALL_BYTES.get());
        work()
    }

    /// Charges all blocks that `work` allocates on this thread, less the small ones that it frees.
    pub(crate) fn count_all<T>(&self, work: impl FnOnce() -> T) -> T {
        let _outer = Outer(TAG.replace(self.0), SMALL_BYTES.replace(Some(0)));
        work()
    }
}

impl Drop for Usage {
    fn drop(&mut self) {
        if self.0 != 0 {
            UNUSED.lock().push_back(self.0);
        }
    }
}

/// Restores the thread's state, even after a panic.
struct Outer(Tag, Option<isize>);

impl Drop for Outer {
    fn drop(&mut self) {
        TAG.set(self.0);
        SMALL_BYTES.set(self.1);
    }
}

fn counter(tag: Tag) -> Option<&'static AtomicIsize> {
    COUNTERS.get(usize::from(tag)).filter(|_| tag != 0)
}

fn charge(tag: Tag, bytes: isize) {
    counter(tag).inspect(|counter| _ = counter.fetch_add(bytes, Ordering::Relaxed));
}

#[inline]
fn charge_small(bytes: isize) {
    let Some(before) = SMALL_BYTES.get() else { return };
    let mut pending = before + bytes;
    if pending.unsigned_abs() >= STEP_BYTES {
        charge(TAG.get(), std::mem::take(&mut pending));
    }
    SMALL_BYTES.set(Some(pending));
}

/// The layout of a block with room for its tag; `None` if that is too large.
#[inline]
fn with_tag(layout: Layout) -> Option<Layout> {
    if layout.size() < LARGE_BYTES {
        return Some(layout);
    }
    Layout::from_size_align(layout.size() + size_of::<Tag>(), layout.align()).ok()
}

/// The system allocator, with a counter for each query. A program that runs a worker installs it as its `#[global_allocator]`;
/// without it, the worker cannot tell which query to cancel when memory runs out.
#[derive(Debug)]
pub struct QueryAllocator;

#[expect(unsafe_code, reason = "an allocator handles raw memory")]
impl QueryAllocator {
    /// # Safety
    /// `block` is null, or has room for `size` bytes and for a tag if that is large.
    #[inline]
    unsafe fn allocated(block: *mut u8, size: usize) -> *mut u8 {
        if block.is_null() {
            return block;
        }
        if size < LARGE_BYTES {
            charge_small(size.cast_signed());
        } else {
            charge(TAG.get(), size.cast_signed());
            // SAFETY: the tag is within the block, after the bytes that its user may touch.
            unsafe { block.add(size).cast::<Tag>().write_unaligned(TAG.get()) };
        }
        block
    }

    /// # Safety
    /// `block` has passed [`Self::allocated`] with this size, and is not freed yet.
    #[inline]
    unsafe fn tag_of(block: *mut u8, size: usize) -> Option<Tag> {
        // SAFETY: `allocated` wrote the tag there.
        (size >= LARGE_BYTES).then(|| unsafe { block.add(size).cast::<Tag>().read_unaligned() })
    }

    #[inline]
    fn freed(tag: Option<Tag>, size: usize) {
        match tag {
            Some(tag) => charge(tag, -size.cast_signed()),
            None => charge_small(-size.cast_signed()),
        }
    }
}

#[expect(unsafe_code, reason = "an allocator handles raw memory")]
// SAFETY: every call goes to the system allocator with `with_tag` of the caller's layout, so a block is freed with the layout that it
// was allocated with. Nothing here allocates or panics.
unsafe impl GlobalAlloc for QueryAllocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let Some(tagged) = with_tag(layout) else { return std::ptr::null_mut() };
        // SAFETY: see above.
        unsafe { Self::allocated(System.alloc(tagged), layout.size()) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        let Some(tagged) = with_tag(layout) else { return std::ptr::null_mut() };
        // SAFETY: see above.
        unsafe { Self::allocated(System.alloc_zeroed(tagged), layout.size()) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let Some(tagged) = with_tag(layout) else { return };
        // SAFETY: see above.
        unsafe {
            Self::freed(Self::tag_of(block, layout.size()), layout.size());
            System.dealloc(block, tagged);
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        let resized = Layout::from_size_align(size, layout.align()).ok().and_then(with_tag);
        let (Some(tagged), Some(resized)) = (with_tag(layout), resized) else { return std::ptr::null_mut() };
        // SAFETY: see above. The tag is read while the old block is still valid.
        unsafe {
            let tag = Self::tag_of(block, layout.size());
            let block = System.realloc(block, tagged, resized.size());
            if !block.is_null() {
                Self::freed(tag, layout.size());
            }
            Self::allocated(block, size)
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[global_allocator]
    static ALLOCATOR: QueryAllocator = QueryAllocator;

    #[test]
    fn a_block_counts_for_its_query_until_any_thread_frees_it() {
        let (first, second) = (Usage::new(), Usage::new());
        let block = first.count_large(|| vec![0_u8; 1 << 20]);
        let _uncounted = vec![1_u8; 1 << 20];
        assert_eq!((first.bytes(), second.bytes()), (1 << 20, 0));
        std::thread::scope(|scope| scope.spawn(|| second.count_large(|| drop(block))).join().unwrap());
        assert_eq!((first.bytes(), second.bytes()), (0, 0));
    }

    #[test]
    fn a_block_keeps_its_content_as_it_grows_and_shrinks() {
        let usage = Usage::new();
        usage.count_large(|| {
            let mut block: Vec<u8> = Vec::new();
            for size in [1, LARGE_BYTES - 1, LARGE_BYTES, 3 << 20, LARGE_BYTES + 1, 7] {
                block.resize(size, 0xff);
                block.shrink_to_fit();
                assert!(block.iter().all(|byte| *byte == 0xff));
                assert_eq!(usage.bytes(), if size < LARGE_BYTES { 0 } else { size as u64 });
            }
        });
    }

    #[test]
    fn small_blocks_count_during_planning_only() {
        let usage = Usage::new();
        let blocks = || (0..100).map(|_| vec![0_u8; 2048]).collect::<Vec<_>>();
        let _running = usage.count_large(blocks);
        assert_eq!(usage.bytes(), 0);
        let _planning = usage.count_all(blocks);
        assert!(usage.bytes() > (100 * 2048 - STEP_BYTES) as u64);
    }
}
