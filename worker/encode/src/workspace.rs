//! Compressors and buffers, lent for one page at a time. There are as many as were in use at once.

use parking_lot::Mutex;

use crate::compress::Compressor;

/// What a large value has grown beyond this is not kept.
const KEPT_BYTES: usize = 3 << 20;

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

/// An empty one.
pub(crate) fn lend_buffer() -> Vec<u8> {
    BUFFERS.lock().pop().unwrap_or_default()
}

pub(crate) fn return_buffer(mut buffer: Vec<u8>) {
    if buffer.capacity() <= KEPT_BYTES {
        buffer.clear();
        BUFFERS.lock().push(buffer);
    }
}
