//! Numbers the source segments of a slice (`stevedore_iceberg::row_source`). Pure logic.
//!
//! A file's segment is its index in the slice. Each later part of a text or Avro file gets a further one, because its reader
//! counts records from the start of the part. Every read of a portion uses the same numbers.

use std::collections::HashMap;

use parking_lot::Mutex;

use super::portions::Portion;

pub(super) struct SegmentNumbers {
    files: usize,
    counts_from_part: bool,
    /// By file and start offset.
    parts: Mutex<HashMap<(usize, u64), u32>>,
}

impl SegmentNumbers {
    pub(super) fn new(files: usize, counts_from_part: bool) -> Self {
        Self { files, counts_from_part, parts: Mutex::default() }
    }

    /// The segment of a portion's first file. Its other files have the following ones.
    pub(super) fn first_of(&self, portion: &Portion) -> u32 {
        match portion {
            Portion::Part { file, range } if self.counts_from_part && range.start > 0 => {
                let mut parts = self.parts.lock();
                let next = (self.files + parts.len()) as u32;
                *parts.entry((*file, range.start)).or_insert(next)
            }
            _ => portion.first_file() as u32,
        }
    }
}
