//! What the code that waits for changes needs to know about the keys of the state.

use std::marker::PhantomData;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use stevedore_records::keys::{self, Key};
use stevedore_state::catalog::{Stage, Table};
use stevedore_state::jobs::{self, Job};
use stevedore_state::keyed::KeyedTable;
use stevedore_state::pipes::Pipe;
use stevedore_state::tasks::Task;
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::ids::JobId;

/// The part of a key or prefix by which reads are matched with writes. Records whose number grows with files share the topic of
/// their ledger, job or pipe.
pub(crate) fn topic(key: &[u8]) -> &[u8] {
    let length = match key.first() {
        // Two bytes of tags, and the id of a table or pipe.
        Some(b'L' | b'i') => 2 + size_of::<u64>(),
        Some(b'j') => 1 + size_of::<uuid::Uuid>(),
        _ => key.len(),
    };
    key.get(..length).unwrap_or(key)
}

/// All records of one type. Each key is a topic of its own.
pub struct Collection<T> {
    prefix: Key,
    record: PhantomData<fn() -> T>,
}

impl<T: DeserializeOwned> Collection<T> {
    fn new(prefix: Key) -> Self {
        Self { prefix, record: PhantomData }
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        key.starts_with(&self.prefix)
    }

    pub fn keys(&self, view: &dyn ReadView) -> Result<Vec<Bytes>> {
        Ok(keys::scan_all(view, &self.prefix)?.into_iter().map(|(key, _)| key).collect())
    }

    pub fn read(&self, view: &dyn ReadView, key: &[u8]) -> Result<Option<T>> {
        keys::read(view, key)
    }
}

/// Includes dropped and external tables.
pub fn tables() -> Collection<Table> {
    Collection::new(keys::tables())
}

/// Includes dropped tables.
pub fn keyed_tables() -> Collection<KeyedTable> {
    Collection::new(stevedore_state::keyed::definitions_prefix())
}

pub fn pipes() -> Collection<Pipe> {
    Collection::new(stevedore_state::pipes::definitions_prefix())
}

pub fn stages() -> Collection<Stage> {
    Collection::new(keys::stages())
}

pub fn tasks() -> Collection<Task> {
    Collection::new(keys::tasks())
}

/// Each key ends with the job's number, and is deleted when the job ends.
pub(crate) fn live_jobs() -> Collection<JobId> {
    Collection::new(keys::live_jobs())
}

/// The job that a key of [`live_jobs`] was written for, unless its record is gone.
pub(crate) fn job_of_live_key(view: &dyn ReadView, key: &[u8]) -> Result<Option<Job>> {
    let number = keys::last_u64(key)?;
    let newest_up_to_number = jobs::jobs(view, Some(number + 1), 1)?.pop();
    Ok(newest_up_to_number.filter(|job| job.number == number))
}

/// Makes the view's read set cover the records and the slices of all jobs, without reading them.
pub fn cover_all_jobs(view: &dyn ReadView) -> Result<()> {
    for prefix in [keys::all_jobs(), keys::all_job_details()] {
        view.scan(&prefix, None, 1)?;
    }
    Ok(())
}
