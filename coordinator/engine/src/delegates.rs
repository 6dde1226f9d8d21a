//! The public methods of [`Engine`] that its services implement.

use arrow::array::RecordBatch;
use stevedore_cluster::security::audit::Entry;
use stevedore_state::accounts::{Identity, Rights};
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::Result;
use stevedore_types::ids::JobId;
use stevedore_types::privilege::Privilege;
use stevedore_types::worker_group::WorkerGroup;

use crate::core::Engine;
use crate::listing::tables::TableListing;
use crate::monitor::Monitor;
use crate::monitor::activity::{Activity, ActivityFilter};
use crate::monitor::directory::{Directory, DirectoryFilter};
use crate::monitor::files::{FileFilter, FilePage};
use crate::monitor::load_details::LoadDetails;
use crate::monitor::load_files::{LoadFileFilter, LoadFilePage};
use crate::monitor::loads::{LoadFilter, LoadPage};
use crate::monitor::rejects::LoadRejects;
use crate::monitor::selection::{SelectedFiles, StageSettings};

impl Engine {
    /// The current privileges of a user.
    ///
    /// # Errors
    /// Unauthenticated, for an anonymous caller in a cluster that has users; unavailable.
    pub async fn rights(&self, who: &Identity) -> Result<Rights> {
        self.access.rights(who).await
    }

    /// Whether a user may see and cancel the work with this id: it is either not a job, or their own job.
    ///
    /// # Errors
    /// Unauthenticated; unavailable.
    pub async fn may_see_job(&self, who: &Identity, id: JobId) -> Result<bool> {
        self.access.may_see_job(who, id).await
    }

    /// Resolves a location in a stage by its catalog name, and checks the user's privilege on it. `~` is the user's own stage.
    ///
    /// # Errors
    /// Not found; permission denied; invalid input for a path that leaves the stage.
    pub async fn place_in_stage(
        &self,
        (user, who): (&str, &Identity),
        stage: &str,
        path: &str,
        pattern: Option<String>,
        privilege: Privilege,
        entry: &mut Entry,
    ) -> Result<ResolvedSource> {
        self.listings.place_in_stage((user, who), stage, path, pattern, privilege, entry).await
    }

    /// The names of all databases that a user can see, including virtual ones.
    pub async fn list_databases(&self, who: &Identity) -> Result<Vec<String>> {
        self.listings.list_databases(who).await
    }

    /// All tables that a user can see, including virtual ones.
    ///
    /// # Errors
    /// Unavailable; storage, if columns are requested.
    pub async fn list_tables(&self, who: &Identity, with_columns: bool) -> Result<Vec<TableListing>> {
        self.listings.list_tables(who, with_columns).await
    }

    /// Whether a task's warehouse is one that no worker has joined yet.
    ///
    /// # Errors
    /// Storage; unavailable, when the leader cannot be asked for its workers.
    pub async fn awaits_workers(&self, group: &WorkerGroup) -> Result<bool> {
        self.listings.awaits_workers(group).await
    }

    /// Describes what a job is waiting for while its group has no worker. Empty if the group has one, or if that is unknown.
    pub async fn lacking(&self, group: &WorkerGroup) -> String {
        self.listings.lacking(group).await
    }

    /// Sums over the tables that the user may see, whoever loaded them.
    pub async fn activity(&self, who: &Identity, filter: &ActivityFilter) -> Result<Activity> {
        Monitor::new(self).activity(who, filter).await
    }

    /// The rows that a user sees in a table of `system` that describes the catalog.
    ///
    /// # Errors
    /// Not found; unavailable.
    pub async fn system_table(&self, who: &Identity, name: &str) -> Result<Vec<RecordBatch>> {
        Monitor::new(self).system_table(who, name).await
    }

    /// One table's row of `system.table_health`.
    ///
    /// # Errors
    /// Not found; storage.
    pub async fn table_health(&self, who: &Identity, database: &str, name: &str) -> Result<RecordBatch> {
        Monitor::new(self).table_health(who, database, name).await
    }

    /// The newest rows of `task_history`: the runs of a task, or without one, the last ended run of each task.
    ///
    /// # Errors
    /// Unavailable.
    pub async fn task_runs(&self, who: &Identity, task: Option<&str>) -> Result<Vec<RecordBatch>> {
        Monitor::new(self).task_runs(who, task).await
    }

    /// Lists a page of a directory. The stage `~` is that of `user`.
    ///
    /// # Errors
    /// Those of LIST; invalid input for a limit that is out of range.
    pub async fn list_directory(
        &self,
        user: &str,
        who: &Identity,
        stage: &str,
        filter: &DirectoryFilter,
    ) -> Result<Directory> {
        Monitor::new(self).list_directory(user, who, stage, filter).await
    }

    /// Searches the tables that a user may see, and the pipes that they may monitor.
    ///
    /// # Errors
    /// Not found or permission denied for the filter's pipe; invalid input for its name or page token.
    pub async fn find_files(&self, who: &Identity, filter: &FileFilter) -> Result<FilePage> {
        Monitor::new(self).find_files(who, filter).await
    }

    /// Describes a job of any kind.
    ///
    /// # Errors
    /// Not found, also if the user may not see the job.
    pub async fn load(&self, who: &Identity, id: JobId) -> Result<LoadDetails> {
        Monitor::new(self).load(who, id).await
    }

    /// Lists the files that a COPY has claimed or skipped. Other jobs have none.
    ///
    /// # Errors
    /// Invalid input for the limit or page token; not found, also if the user may not see the job.
    pub async fn load_files(
        &self,
        who: &Identity,
        id: JobId,
        filter: &LoadFileFilter,
    ) -> Result<LoadFilePage> {
        Monitor::new(self).load_files(who, id, filter).await
    }

    /// Lists the jobs that the user may see in SHOW JOBS.
    ///
    /// # Errors
    /// Invalid input for the limit or page token; not found for the pipe.
    pub async fn loads(&self, who: &Identity, filter: &LoadFilter) -> Result<LoadPage> {
        Monitor::new(self).loads(who, filter).await
    }

    /// # Errors
    /// Not found, if the job does not exist or the user may not see it.
    pub async fn load_rejects(&self, who: &Identity, id: JobId) -> Result<LoadRejects> {
        Monitor::new(self).load_rejects(who, id).await
    }

    /// Requires READ on the stage.
    pub async fn stage_settings(&self, user: &str, who: &Identity, stage: &str) -> Result<StageSettings> {
        Monitor::new(self).stage_settings(user, who, stage).await
    }

    /// Lists the first `limit` data files under a path prefix.
    ///
    /// # Errors
    /// Those of LIST; not supported for the directory of a table.
    pub async fn select_files(
        &self,
        (user, who): (&str, &Identity),
        stage: &str,
        path: &str,
        pattern: Option<String>,
        limit: usize,
    ) -> Result<SelectedFiles> {
        Monitor::new(self).select_files((user, who), stage, path, pattern, limit).await
    }
}
