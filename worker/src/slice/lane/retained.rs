//! The rows that this worker retains for lanes, by id and bucket.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use stevedore_files::spool::Spooled;
use stevedore_types::{Error, Result};
use uuid::Uuid;

/// The Arrow IPC streams of each bucket.
pub(super) type Buckets = Vec<Vec<Spooled>>;

/// Cheap to clone; clones refer to the same rows.
#[derive(Clone, Default)]
pub(super) struct RetainedRows(Arc<Mutex<HashMap<String, Buckets>>>);

impl fmt::Debug for RetainedRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RetainedRows({} portions)", self.0.lock().len())
    }
}

/// Keeps rows available until it is dropped.
pub(super) struct Retained {
    pub(super) id: String,
    rows: RetainedRows,
}

impl Drop for Retained {
    fn drop(&mut self) {
        self.rows.0.lock().remove(&self.id);
    }
}

impl RetainedRows {
    pub(super) fn insert(&self, buckets: Buckets) -> Retained {
        let id = Uuid::new_v4().simple().to_string();
        self.0.lock().insert(id.clone(), buckets);
        Retained { id, rows: self.clone() }
    }

    /// # Errors
    /// Not found, unless this worker has the rows of every id.
    pub(super) fn bucket(&self, ids: &[String], bucket: u32) -> Result<Vec<Spooled>> {
        let (rows, mut pieces) = (self.0.lock(), Vec::new());
        for id in ids {
            let of_id = rows.get(id).and_then(|buckets| buckets.get(bucket as usize));
            pieces
                .extend_from_slice(of_id.ok_or_else(|| Error::not_found("the rows are no longer retained"))?);
        }
        Ok(pieces)
    }
}
