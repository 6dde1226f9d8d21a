//! Keeps what the files of a load have shown until it commits. A new leader inspects them again.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use stevedore_types::ids::JobId;

use crate::planner::evolution::FileColumns;

/// For each job, the columns of all its files, and the id of the schema that they were compared with.
#[derive(Default)]
pub(crate) struct Inspections(Mutex<HashMap<JobId, (i32, Arc<FileColumns>)>>);

impl Inspections {
    pub(super) fn keep(&self, job: JobId, schema_id: i32, found: Arc<FileColumns>) {
        self.0.lock().insert(job, (schema_id, found));
    }

    pub(super) fn get(&self, job: JobId, schema_id: i32) -> Option<Arc<FileColumns>> {
        self.0
            .lock()
            .get(&job)
            .filter(|(compared, _)| *compared == schema_id)
            .map(|(_, found)| Arc::clone(found))
    }

    pub(crate) fn retain(&self, is_live: impl Fn(&JobId) -> bool) {
        self.0.lock().retain(|job, _| is_live(job));
    }
}
