//! Passes small data files from the read of their footers to the scan of their rows, so that each is fetched once.
//!
//! Statements never share these files, so each statement notices a missing or damaged one.

use std::collections::HashMap;

use bytes::Bytes;
use parking_lot::Mutex;

/// Further files are fetched again.
const MAX_BYTES: usize = 4 << 20;

/// The contents by location, and their total size.
#[derive(Debug, Default)]
pub(crate) struct SmallFiles(Mutex<(HashMap<String, Bytes>, usize)>);

impl SmallFiles {
    pub(super) fn keep(&self, location: &str, content: &[u8]) {
        let (files, bytes) = &mut *self.0.lock();
        if *bytes + content.len() <= MAX_BYTES && !files.contains_key(location) {
            *bytes += content.len();
            // A copy, because a response can keep a much larger network buffer alive.
            files.insert(location.to_owned(), Bytes::copy_from_slice(content));
        }
    }

    pub(super) fn take(&self, location: &str) -> Option<Bytes> {
        let (files, bytes) = &mut *self.0.lock();
        files.remove(location).inspect(|content| *bytes -= content.len())
    }
}
