//! Finds files that count as loaded although another engine has rolled their commits back.

use std::cmp::Reverse;
use std::collections::HashSet;

use iceberg::spec::TableMetadata;
use stevedore_iceberg::ancestry::Ancestry;
use stevedore_iceberg::row_lineage::JOB_ID;
use stevedore_state::jobs::{self, JobSpec};
use stevedore_state::ledger::{StoreLedger, latest_live};
use stevedore_state::view::ReadView;
use stevedore_storage::FileTally;
use stevedore_tables::committer::{EXTERNAL_JOB_IDS, JOB_IDS};
use stevedore_tables::file_versions::display_name;
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::ids::{FileIndex, JobId, TableId};

use crate::planner::spec::written_table;

/// Every load repeats the search, so it looks at no more files than this.
const MAX_FILES: u32 = 1_000;

/// The jobs of the snapshots that are certainly no ancestors of the current one, newest first.
fn discarded_jobs(metadata: &TableMetadata) -> Vec<JobId> {
    let steps: Vec<_> = Ancestry::of(metadata).steps_to(metadata.current_snapshot_id()).collect();
    let ancestors: HashSet<i64> = steps.iter().map(|step| step.snapshot.snapshot_id()).collect();
    // A snapshot from before an expired ancestor may be an ancestor too.
    let known_from = steps
        .last()
        .filter(|oldest| oldest.previous.is_some())
        .map(|oldest| oldest.snapshot.sequence_number());
    let mut discarded: Vec<_> = metadata
        .snapshots()
        .filter(|snapshot| {
            Some(snapshot.sequence_number()) > known_from && !ancestors.contains(&snapshot.snapshot_id())
        })
        .collect();
    discarded.sort_by_key(|snapshot| Reverse(snapshot.sequence_number()));
    let lists = discarded.iter().flat_map(|snapshot| {
        [JOB_ID, JOB_IDS, EXTERNAL_JOB_IDS].map(|key| snapshot.summary().additional_properties.get(key))
    });
    lists.flatten().flat_map(|ids| ids.split(',')).filter_map(|id| id.parse().ok()).collect()
}

/// The note for a load into the table. Files that were reverted or loaded again since are not reported. Blocks.
pub(crate) fn note(view: &dyn ReadView, table: TableId, metadata: &TableMetadata) -> Result<Option<Note>> {
    let (mut names, mut budget) = (FileTally::default(), MAX_FILES);
    for job in discarded_jobs(metadata) {
        let Some(JobSpec { store: Some(store), .. }) = jobs::job_spec(view, job)? else { continue };
        let ledger = StoreLedger::open(view, &written_table(view, table)?, &[store])?;
        let files = jobs::job(view, job)?.map_or(0, |job| job.files.min(budget));
        for index in 0..files {
            if let Some(file) = jobs::job_file(view, job, FileIndex(index))?
                && latest_live(&ledger.loads(view, &file.path)?).is_some_and(|load| load.by.job == job)
            {
                names.add(display_name(&file.name));
            }
        }
        budget -= files;
        if budget == 0 {
            break;
        }
    }
    let what =
        "still counted as loaded, although another engine rolled the load back (VERIFY lists all such files)";
    Ok(names.noted(Code::ROLLED_BACK, what, str::to_owned))
}
