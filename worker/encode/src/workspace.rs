//! A compressor and buffers, lent for one page at a time. There are as many as threads have encoded at once.

use parking_lot::Mutex;

use crate::compress::Compressor;

/// A workspace that a large value has grown beyond this is not kept.
const KEPT_BYTES: usize = 6 << 20;

static IDLE: Mutex<Vec<Workspace>> = Mutex::new(Vec::new());

#[derive(Default)]
pub(crate) struct Workspace {
    /// Empty when it is lent.
    pub(crate) page: Vec<u8>,
    pub(crate) compressor: Compressor,
}

impl Workspace {
    pub(crate) fn lend<T>(work: impl FnOnce(&mut Self) -> T) -> T {
        let idle = IDLE.lock().pop();
        let mut workspace = idle.unwrap_or_default();
        let done = work(&mut workspace);
        if workspace.page.capacity() + workspace.compressor.output_bytes() <= KEPT_BYTES {
            workspace.page.clear();
            IDLE.lock().push(workspace);
        }
        done
    }
}
