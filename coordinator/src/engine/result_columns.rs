//! The columns that workers lately said that queries give.
//!
//! Drivers ask for a query's columns twice before they fetch its rows. For a query over tables alone the answer follows
//! from its text, its settings and the columns of these tables, so a worker need not plan it each time. Answers are kept
//! for seconds only: the next worker may be of another version.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use arrow::datatypes::{DataType, SchemaRef};
use parking_lot::Mutex;

const KEPT_FOR: Duration = Duration::from_secs(5);
const MAX_QUERIES: usize = 256;
const MAX_KEY_BYTES: usize = 64 << 10;

/// The columns of a query's rows, and the types of its parameters.
pub(super) type Described = (SchemaRef, Vec<DataType>);

/// By a text that holds all that the answer depends on.
#[derive(Default)]
pub(super) struct ResultColumns(Mutex<HashMap<String, (Instant, Described)>>);

impl ResultColumns {
    pub(super) fn get(&self, key: &str) -> Option<Described> {
        self.0
            .lock()
            .get(key)
            .filter(|(at, _)| at.elapsed() < KEPT_FOR)
            .map(|(_, described)| described.clone())
    }

    pub(super) fn keep(&self, key: String, described: Described) {
        let mut kept = self.0.lock();
        if kept.len() >= MAX_QUERIES {
            kept.clear();
        }
        if key.len() <= MAX_KEY_BYTES {
            kept.insert(key, (Instant::now(), described));
        }
    }
}
