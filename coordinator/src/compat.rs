//! Functions of released versions that Stevedore no longer uses, kept so that programs which call them still compile.

use std::collections::HashMap;

use iceberg::spec::{SnapshotRef, TableMetadata};
use stevedore_iceberg::row_lineage::JOB_ID;
use stevedore_types::clock::{Clock, SystemClock};
use stevedore_types::file_format::FormatKind;
use stevedore_types::schema::{Column, ColumnChange};
use stevedore_types::storage_type::StorageType;
use stevedore_types::{Error, ErrorKind, Result};

use crate::cluster::workers::WorkerCapacity;
use crate::tables::committer::{Append, Committer, Prepared, RewrittenRows};

/// The snapshot that a job committed on its own.
#[deprecated(since = "0.3.0", note = "does not find group commits; read the job's record instead")]
pub fn find_commit<'a>(metadata: &'a TableMetadata, job_id: &str) -> Option<&'a SnapshotRef> {
    metadata
        .snapshots()
        .find(|snapshot| snapshot.summary().additional_properties.get(JOB_ID).is_some_and(|id| id == job_id))
}

#[deprecated(since = "0.3.0", note = "use `for_table`")]
pub fn for_load(
    fleet: WorkerCapacity,
    table: &TableMetadata,
    _source: StorageType,
    _format: FormatKind,
) -> WorkerCapacity {
    crate::jobs::planner::slots::for_table(fleet, table)
}

#[allow(non_upper_case_globals)]
impl crate::tables::maintenance::compaction::CompactionMode {
    #[deprecated(since = "0.3.0", note = "use `Auto`")]
    pub const Thrifty: Self = Self::Auto;
    #[deprecated(since = "0.3.0", note = "use `Full`")]
    pub const Thorough: Self = Self::Full;
}

#[deprecated(since = "0.3.0", note = "the result of `Committer::append_together`")]
#[derive(Debug)]
pub struct Together {
    pub prepared: Option<Prepared>,
    pub refused: Vec<(usize, Error)>,
}

/// Each of these builds a change and writes the next metadata file, as one step.
#[allow(deprecated)]
impl Committer {
    #[deprecated(since = "0.3.0", note = "writes a metadata file that no catalog knows")]
    pub async fn append(&self, metadata_location: &str, append: &Append) -> Result<Prepared> {
        let pending = self.plan_append(&self.load(metadata_location).await?, append).await?;
        self.write_version(metadata_location, &pending).await
    }

    #[deprecated(since = "0.3.0", note = "writes a metadata file that no catalog knows")]
    pub async fn overwrite(&self, metadata_location: &str, append: &Append) -> Result<Prepared> {
        let pending = self.plan_overwrite(&self.load(metadata_location).await?, append).await?;
        self.write_version(metadata_location, &pending).await
    }

    #[deprecated(since = "0.3.0", note = "writes a metadata file that no catalog knows")]
    pub async fn truncate(
        &self,
        metadata_location: &str,
        job_id: &str,
        commit_id: &str,
        now_ms: i64,
    ) -> Result<Prepared> {
        let pending =
            self.plan_truncate(&self.load(metadata_location).await?, job_id, commit_id, now_ms).await?;
        self.write_version(metadata_location, &pending).await
    }

    #[deprecated(since = "0.3.0", note = "writes a metadata file that no catalog knows")]
    pub async fn rewrite(
        &self,
        metadata_location: &str,
        append: &Append,
        removed: &[String],
        base: Option<i64>,
        rows: RewrittenRows,
    ) -> Result<Prepared> {
        let pending =
            self.plan_rewrite(&self.load(metadata_location).await?, append, removed, base, rows).await?;
        self.write_version(metadata_location, &pending).await
    }

    #[deprecated(since = "0.3.0", note = "writes a metadata file that no catalog knows")]
    pub async fn add_columns(
        &self,
        metadata_location: &str,
        columns: &[Column],
        last_reserved_id: i32,
    ) -> Result<Prepared> {
        let pending =
            self.plan_add_columns(&*self.load(metadata_location).await?, columns, last_reserved_id).await?;
        self.write_version(metadata_location, &pending).await
    }

    #[deprecated(since = "0.3.0", note = "writes a metadata file that no catalog knows")]
    pub async fn drop_column(&self, metadata_location: &str, name: &str) -> Result<Prepared> {
        let pending = self.plan_drop_column(&*self.load(metadata_location).await?, name).await?;
        self.write_version(metadata_location, &pending).await
    }

    #[deprecated(since = "0.3.0", note = "writes a metadata file that no catalog knows")]
    pub async fn rename_column(&self, metadata_location: &str, name: &str, to: &str) -> Result<Prepared> {
        let pending = self.plan_rename_column(&*self.load(metadata_location).await?, name, to).await?;
        self.write_version(metadata_location, &pending).await
    }

    #[deprecated(since = "0.3.0", note = "writes a metadata file that no catalog knows")]
    pub async fn modify_columns(
        &self,
        metadata_location: &str,
        changes: &[ColumnChange],
    ) -> Result<Prepared> {
        let pending = self.plan_modify_columns(&*self.load(metadata_location).await?, changes).await?;
        self.write_version(metadata_location, &pending).await
    }

    #[deprecated(since = "0.3.0", note = "writes a metadata file that no catalog knows")]
    pub async fn set_properties(
        &self,
        metadata_location: &str,
        set: HashMap<String, String>,
        remove: &[String],
    ) -> Result<Prepared> {
        let pending = self.plan_set_properties(&*self.load(metadata_location).await?, set, remove).await?;
        self.write_version(metadata_location, &pending).await
    }

    #[deprecated(since = "0.3.0", note = "writes a metadata file that no catalog knows")]
    pub async fn expire(&self, metadata_location: &str, snapshots: &[i64]) -> Result<Prepared> {
        let pending =
            self.plan_expire(&*self.load(metadata_location).await?, snapshots, SystemClock.now_ms()).await?;
        self.write_version(metadata_location, &pending).await
    }

    #[deprecated(since = "0.3.0", note = "writes a metadata file that no catalog knows")]
    pub async fn append_together(&self, metadata_location: &str, appends: &[Append]) -> Result<Together> {
        let group = self.plan_group_append(&self.load(metadata_location).await?, appends).await?;
        let prepared = match &group.pending {
            Some(pending) => Some(self.write_version(metadata_location, pending).await?),
            None => None,
        };
        Ok(Together { prepared, refused: group.rejected })
    }

    #[deprecated(since = "0.3.0", note = "use `discard_files`")]
    pub async fn discard(&self, prepared: &Prepared) {
        self.discard_files(&prepared.written).await;
    }

    /// Deletes the version if `answer` is an error other than an unknown outcome.
    #[deprecated(since = "0.3.0", note = "the kind of an error does not prove that a commit was not applied")]
    pub async fn answered<T>(&self, prepared: &Prepared, answer: Result<T>) -> Result<T> {
        if matches!(&answer, Err(error) if error.kind() != ErrorKind::OutcomeUnknown) {
            self.discard(prepared).await;
        }
        answer
    }
}

// Paths that moved or were renamed.
// Each module `in_…` is re-exported by the module that it is named after.

pub mod in_root {
    #[deprecated(since = "0.3.0", note = "use `security::audit`")]
    pub use crate::security::audit;
    #[deprecated(since = "0.3.0", note = "use `cluster::backup`")]
    pub mod backup {
        #[deprecated(since = "0.3.0", note = "use `UnsavedBackup`")]
        pub use crate::cluster::backup::UnsavedBackup as Made;
        pub use crate::cluster::backup::*;
    }
    #[deprecated(since = "0.3.0", note = "use `tables::committer`")]
    pub mod committer {
        #[deprecated(since = "0.3.0", note = "use `ExpiredFiles`")]
        pub use crate::tables::committer::ExpiredFiles as Leftovers;
        #[deprecated(since = "0.3.0", note = "use `RewrittenRows`")]
        pub use crate::tables::committer::RewrittenRows as Rows;
        pub use crate::tables::committer::*;
        #[deprecated(since = "0.3.0", note = "use `tables::committer::options`")]
        pub mod options {
            #[deprecated(since = "0.3.0", note = "use `MAX_SNAPSHOTS`")]
            pub use crate::tables::committer::options::MAX_SNAPSHOTS as MOST_SNAPSHOTS;
            pub use crate::tables::committer::options::*;
        }
    }
    #[deprecated(since = "0.3.0", note = "use `jobs::cron`")]
    pub mod cron {
        #[deprecated(since = "0.3.0", note = "use `jobs::cron::task_driver`")]
        pub use crate::jobs::cron::task_driver as driver;
        pub use crate::jobs::cron::*;
        #[deprecated(since = "0.3.0", note = "use `jobs::schedule`")]
        pub use crate::jobs::schedule;
    }
    #[deprecated(since = "0.3.0", note = "use `jobs::planner`")]
    pub mod planner {
        pub use crate::jobs::planner::*;
        #[deprecated(since = "0.3.0", note = "use `jobs::planner::level`")]
        pub mod level {
            #[deprecated(since = "0.3.0", note = "use `downgrade_to_level_0`")]
            pub use crate::jobs::planner::level::downgrade_to_level_0 as without_news;
            pub use crate::jobs::planner::level::*;
        }
        #[deprecated(since = "0.3.0", note = "use `jobs::planner::plan`")]
        pub mod plan {
            pub use crate::jobs::planner::plan::*;
            #[deprecated(since = "0.3.0", note = "use `tables::stores::LocationPlan`")]
            pub use crate::tables::stores::LocationPlan as PlacePlan;
            #[deprecated(since = "0.3.0", note = "use `tables::stores::SourcePlan`")]
            pub use crate::tables::stores::SourcePlan;
        }
        #[deprecated(since = "0.3.0", note = "use `jobs::planner::planning`")]
        pub mod planning {
            #[deprecated(since = "0.3.0", note = "use `cluster::workers::WorkerCapacity`")]
            pub use crate::cluster::workers::WorkerCapacity as Fleet;
            pub use crate::jobs::planner::planning::*;
            #[deprecated(since = "0.3.0", note = "use `jobs::planner::slice_commands::plan_slices`")]
            pub use crate::jobs::planner::slice_commands::plan_slices;
            #[deprecated(since = "0.3.0", note = "use `jobs::planner::splitting::can_split`")]
            pub use crate::jobs::planner::splitting::can_split;
        }
        #[deprecated(since = "0.3.0", note = "use `jobs::planner::relations`")]
        pub mod relations {
            #[deprecated(since = "0.3.0", note = "use `MAX_QUERY_FILES`")]
            pub use crate::jobs::planner::relations::MAX_QUERY_FILES as MOST_QUERY_FILES;
            pub use crate::jobs::planner::relations::*;
        }
        #[deprecated(since = "0.3.0", note = "use `jobs::planner::slices`")]
        pub mod slices {
            #[deprecated(since = "0.3.0", note = "use `config::MIN_SLICE_BYTES`")]
            pub use crate::config::MIN_SLICE_BYTES;
            pub use crate::jobs::planner::slices::*;
        }
        #[deprecated(since = "0.3.0", note = "use `jobs::planner::spec`")]
        pub mod spec {
            #[deprecated(since = "0.3.0", note = "use `jobs::planner::copy_questions::CopyQuestion`")]
            pub use crate::jobs::planner::copy_questions::CopyQuestion;
            #[deprecated(since = "0.3.0", note = "use `jobs::planner::copy_questions::copy_check`")]
            pub use crate::jobs::planner::copy_questions::copy_check;
            #[deprecated(since = "0.3.0", note = "use `jobs::planner::copy_questions::file_columns`")]
            pub use crate::jobs::planner::copy_questions::file_columns;
            #[deprecated(since = "0.3.0", note = "use `jobs::planner::relations::MAX_QUERY_FILES`")]
            pub use crate::jobs::planner::relations::MAX_QUERY_FILES as MOST_QUERY_FILES;
            #[deprecated(since = "0.3.0", note = "use `jobs::planner::relations::relation`")]
            pub use crate::jobs::planner::relations::relation;
            pub use crate::jobs::planner::spec::*;
        }
    }
    #[deprecated(since = "0.3.0", note = "use `cluster::replica`")]
    pub use crate::cluster::replica;
    #[deprecated(since = "0.3.0", note = "use `jobs::progress`")]
    pub use crate::jobs::progress;
    #[deprecated(since = "0.3.0", note = "use `cluster::restore`")]
    pub mod restore {
        #[deprecated(since = "0.3.0", note = "use `BackupSource`")]
        pub use crate::cluster::restore::BackupSource as Source;
        #[deprecated(since = "0.3.0", note = "use `Replayed`")]
        pub use crate::cluster::restore::Replayed as MadeUp;
        pub use crate::cluster::restore::*;
    }
    #[deprecated(since = "0.3.0", note = "use `engine::results`")]
    pub use crate::engine::results;
    #[deprecated(since = "0.3.0", note = "use `jobs::schedule`")]
    pub use crate::jobs::schedule;
    #[deprecated(since = "0.3.0", note = "use `jobs::scheduler`")]
    pub mod scheduler {
        pub use crate::jobs::scheduler::*;
        #[deprecated(since = "0.3.0", note = "use `jobs::scheduler::decide`")]
        pub mod decide {
            #[deprecated(since = "0.3.0", note = "use `cluster::workers::WorkerView`")]
            pub use crate::cluster::workers::WorkerView;
            pub use crate::jobs::scheduler::decide::*;
        }
        #[deprecated(since = "0.3.0", note = "use `jobs::scheduler::job_driver`")]
        pub use crate::jobs::scheduler::job_driver as driver;
        #[deprecated(since = "0.3.0", note = "use `jobs::scheduler::phases`")]
        pub mod phases {
            #[deprecated(since = "0.3.0", note = "use `context::Context`")]
            pub use crate::context::Context;
            pub use crate::jobs::scheduler::phases::*;
        }
        #[deprecated(since = "0.3.0", note = "use `cluster::workers`")]
        pub use crate::cluster::workers;
        #[deprecated(since = "0.3.0", note = "use `jobs::progress`")]
        pub use crate::jobs::progress;
    }
    #[deprecated(since = "0.3.0", note = "use `security::sign_in`")]
    pub use crate::security::sign_in;
    #[deprecated(since = "0.3.0", note = "use `tables::stores`")]
    pub mod stores {
        #[deprecated(since = "0.3.0", note = "use `HivePartitionRoot`")]
        pub use crate::tables::stores::HivePartitionRoot as FolderColumns;
        #[deprecated(since = "0.3.0", note = "use `LocationPlan`")]
        pub use crate::tables::stores::LocationPlan as PlacePlan;
        pub use crate::tables::stores::*;
    }
    #[deprecated(since = "0.3.0", note = "use `tables::table_queues`")]
    pub use crate::tables::table_queues;
    #[deprecated(since = "0.3.0", note = "use `tables::maintenance`")]
    pub mod upkeep {
        pub use crate::tables::maintenance::*;
        #[deprecated(since = "0.3.0", note = "use `tables::maintenance::compaction`")]
        pub mod compaction {
            #[deprecated(since = "0.3.0", note = "use `CompactionMode`")]
            pub use crate::tables::maintenance::compaction::CompactionMode as Zeal;
            pub use crate::tables::maintenance::compaction::*;
        }
    }
    #[deprecated(since = "0.3.0", note = "use `cluster::worker_directory`")]
    pub use crate::cluster::worker_directory;
    #[deprecated(since = "0.3.0", note = "use `cluster::workers`")]
    pub mod workers {
        #[deprecated(since = "0.3.0", note = "use `WorkerCapacity`")]
        pub use crate::cluster::workers::WorkerCapacity as Fleet;
        #[deprecated(since = "0.3.0", note = "use `WorkerHealth`")]
        pub use crate::cluster::workers::WorkerHealth as Condition;
        pub use crate::cluster::workers::*;
    }
}

pub mod in_api {
    #[deprecated(since = "0.3.0", note = "use `api::auth`")]
    pub mod doors {
        #[deprecated(since = "0.3.0", note = "use `AuthLayer`")]
        pub use crate::api::auth::AuthLayer as Doors;
        #[deprecated(since = "0.3.0", note = "use `AuthService`")]
        pub use crate::api::auth::AuthService as Door;
        #[deprecated(since = "0.3.0", note = "use `Authenticator`")]
        pub use crate::api::auth::Authenticator as Porter;
        pub use crate::api::auth::*;
    }
}
