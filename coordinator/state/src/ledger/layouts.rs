//! The layout of the last file that a table has loaded by position from each location. Feature level 7.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::field_layout::{LEVEL, LoadedLayout};
use stevedore_types::ids::JobId;

use crate::jobs::{self, Job};
use crate::keys::{self, Key};
use crate::view::ReadView;
use crate::write_set::WriteSet;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Record {
    loaded: Option<LoadedLayout>,
    /// Replaces `loaded` when that job commits.
    pending: Option<(JobId, LoadedLayout)>,
}

/// The layout that the files of a job are compared with.
pub fn loaded_layout(view: &dyn ReadView, job: JobId) -> Result<Option<LoadedLayout>> {
    let Some(job) = jobs::job(view, job)? else { return Ok(None) };
    Ok(record_of(view, &job)?.and_then(|(_, record)| record.loaded))
}

pub(crate) fn report(writes: &mut WriteSet<'_>, job: &Job, layout: &LoadedLayout) -> Result<()> {
    if writes.level()? < LEVEL || job.phase.is_committed() {
        return Ok(());
    }
    let Some((key, record)) = record_of(writes.view(), job)? else { return Ok(()) };
    writes.put(key, &Record { pending: Some((job.id, layout.clone())), ..record })
}

pub(crate) fn after_commit(writes: &mut WriteSet<'_>, job: &Job) -> Result<()> {
    match record_of(writes.view(), job)? {
        Some((key, Record { pending: Some((reporter, layout)), .. })) if reporter == job.id => {
            writes.put(key, &Record { loaded: Some(layout), pending: None })
        }
        _ => Ok(()),
    }
}

/// `None` if the job loads no files.
fn record_of(view: &dyn ReadView, job: &Job) -> Result<Option<(Key, Record)>> {
    let store = jobs::job_spec(view, job.id)?.and_then(|spec| spec.store);
    let Some((table, store)) = job.table.zip(store) else { return Ok(None) };
    let folder = jobs::load_options(view, job.id)?.naming.folder;
    let key = keys::field_layout(table, job.ledger_generation, &format!("{store}/{folder}"));
    let record = keys::read(view, &key)?;
    Ok(Some((key, record.unwrap_or_default())))
}
