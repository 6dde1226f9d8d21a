//! A cache of the result columns that workers recently reported for queries.
//!
//! Drivers request a query's columns twice before they fetch its rows. For a query over tables only, the columns follow from
//! its text, its settings and the columns of those tables, so a worker need not plan it each time. Entries are kept for only
//! seconds, because the next worker may run another version.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use arrow::datatypes::{DataType, SchemaRef};
use parking_lot::Mutex;

const CACHE_TTL: Duration = Duration::from_secs(5);
const MAX_QUERIES: usize = 256;
const MAX_KEY_BYTES: usize = 64 << 10;

/// The columns of a query's rows, and the types of its parameters.
pub(crate) type Described = (SchemaRef, Vec<DataType>);

/// Keyed by a string that contains everything that the columns depend on.
#[derive(Default)]
pub(crate) struct ResultColumns(Mutex<HashMap<String, (Instant, Described)>>);

impl ResultColumns {
    pub(crate) fn get(&self, key: &str) -> Option<Described> {
        self.0
            .lock()
            .get(key)
            .filter(|(at, _)| at.elapsed() < CACHE_TTL)
            .map(|(_, described)| described.clone())
    }

    pub(crate) fn keep(&self, key: String, described: Described) {
        let mut kept = self.0.lock();
        if kept.len() >= MAX_QUERIES {
            kept.clear();
        }
        if key.len() <= MAX_KEY_BYTES {
            kept.insert(key, (Instant::now(), described));
        }
    }
}
