//! Pools of compressors and buffers, borrowed for one page at a time. Each pool grows to the peak number in use.

use parking_lot::Mutex;

use crate::compress::Compressor;

/// A buffer or compressor that a large value has grown beyond this size is not returned to the pool.
const KEPT_BYTES: usize = 3 << 20;
/// Pending pages can borrow many buffers at once.
const KEPT_BUFFERS: usize = 64;

static COMPRESSORS: Mutex<Vec<Compressor>> = Mutex::new(Vec::new());
static BUFFERS: Mutex<Vec<Vec<u8>>> = Mutex::new(Vec::new());

pub(crate) fn with_compressor<T>(work: impl FnOnce(&mut Compressor) -> T) -> T {
    let idle = COMPRESSORS.lock().pop();
    let mut compressor = idle.unwrap_or_default();
    let done = work(&mut compressor);
    if compressor.output_bytes() <= KEPT_BYTES {
        COMPRESSORS.lock().push(compressor);
    }
    done
}

/// Borrows an empty buffer.
pub(crate) fn lend_buffer() -> Vec<u8> {
    BUFFERS.lock().pop().unwrap_or_default()
}

pub(crate) fn return_buffer(mut buffer: Vec<u8>) {
    let mut buffers = BUFFERS.lock();
    if buffer.capacity() <= KEPT_BYTES && buffers.len() < KEPT_BUFFERS {
        buffer.clear();
        buffers.push(buffer);
    }
}
