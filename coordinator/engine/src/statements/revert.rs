//! REVERT: a job that removes the rows of earlier loads, or with DRY RUN only counts them.

use std::collections::BTreeMap;

use stevedore_access::Needs;
use stevedore_bind::columns::statements::REVERT;
use stevedore_bind::execution::Execution;
use stevedore_bind::names::{existing_table, location_of, qualified};
use stevedore_bind::results::Value;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::audit::Entry;
use stevedore_cluster::supervisor::blocking;
use stevedore_jobs::loads::removal_plan::Targets;
use stevedore_jobs::planner::plan::{FileToRevert, JobPlan, LoadsToRevert, RevertPlan};
use stevedore_parser::ast::{Deliveries, Revert, RevertTarget};
use stevedore_state::catalog::Table;
use stevedore_state::jobs::{self, JobKind, JobSpec, RemovedLoad};
use stevedore_tables::file_versions::local_store;
use stevedore_types::ids::JobId;
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, Result};

use crate::core::Engine;
use crate::jobs::query_job;

impl Engine {
    pub(crate) async fn revert(
        &self,
        handle: &StatementHandle,
        revert: &Revert,
        deliveries: Option<Deliveries>,
    ) -> Result<Execution> {
        if revert.dry_run {
            let (table, loads) = self.loads_to_revert(handle, revert).await?;
            let targets = Targets::select(self.replica.read().await?, table.id, move |selection| {
                selection.reverted(&loads, deliveries.or(Some(Deliveries::All)))
            })
            .await?;
            let plan = targets
                .plan(&self.context(), &handle.group()?, handle.asked_by.as_ref(), revert.options.on_updated)
                .await?;
            return Ok(result_of(plan.loads));
        }
        let id = JobId(handle.id);
        if !self.job_exists(handle).await? {
            self.create_job(id, self.bind_revert(handle, revert, deliveries).await?).await?;
        }
        self.job_result(id).await?;
        let view = self.replica.local();
        let loads = blocking(move || jobs::removed_loads(&*view, id)).await??;
        let deleted: u64 = loads.iter().map(|load| load.deleted).sum();
        Ok(result_of(loads).with_affected(deleted.cast_signed()))
    }

    pub(crate) async fn bind_revert(
        &self,
        handle: &StatementHandle,
        revert: &Revert,
        deliveries: Option<Deliveries>,
    ) -> Result<JobSpec> {
        if revert.dry_run {
            return Err(Error::invalid("REVERT with DRY RUN changes nothing, so it does not run as a job")
                .hint("run it through Flight SQL"));
        }
        let (table, loads) = self.loads_to_revert(handle, revert).await?;
        let plan = RevertPlan { loads, options: revert.options, settings: handle.settings.clone() };
        let plan = match deliveries {
            Some(deliveries) => JobPlan::RevertDeliveries(Box::new(plan), deliveries),
            None => JobPlan::Revert(Box::new(plan)),
        };
        let plan = self.store_plan(JobId(handle.id), plan).await?;
        let (database, name) = qualified(handle, &revert.table);
        Ok(JobSpec {
            table: Some(table.id),
            table_name: format!("{database}.{name}"),
            epoch: table.epoch,
            schema_id: table.schema_id,
            spec_id: table.spec_id,
            ..query_job(JobKind::Revert, handle, plan)?
        })
    }

    async fn loads_to_revert(
        &self,
        handle: &StatementHandle,
        revert: &Revert,
    ) -> Result<(Table, LoadsToRevert)> {
        let table = existing_table(&*self.replica.read().await?, handle, &revert.table)?;
        stevedore_state::keyed::check_writable(&*self.replica.local(), table.id)?;
        let names = match &revert.target {
            RevertTarget::Job(job) => return Ok((table, LoadsToRevert::Job(*job))),
            RevertTarget::Files(names) => names,
        };
        let mut files = Vec::with_capacity(names.len());
        for name in names {
            files.push(self.file_to_revert(handle, name).await?);
        }
        Ok((table, LoadsToRevert::Files(files)))
    }

    async fn file_to_revert(&self, handle: &StatementHandle, name: &str) -> Result<FileToRevert> {
        let location = if let Some(path) = name.strip_prefix('/') {
            Some((local_store()?, path.to_owned()))
        } else if name.starts_with('@') && name.contains('/') {
            let (location, mut needs) = (location_of(name, None)?, Needs::default());
            needs.files(&location, Privilege::Read);
            self.access.require(handle, &needs, &mut Entry::default()).await?;
            let view = &*self.replica.local();
            let (plan, _) = self.stores.plan(view, &handle.user, &location, None, None)?;
            let source = self.stores.resolve(view, &plan)?;
            Some((source.identity.clone(), source.file()?.to_owned()))
        } else {
            None
        };
        Ok(FileToRevert { name: name.to_owned(), location })
    }
}

/// One row for each file, with the sums over its loads.
fn result_of(loads: Vec<RemovedLoad>) -> Execution {
    let mut files: BTreeMap<String, [u64; 4]> = BTreeMap::new();
    for RemovedLoad { id: _, name, deleted, updated, unknown, rejects } in loads {
        for (sum, count) in
            files.entry(name).or_default().iter_mut().zip([deleted, updated, unknown, rejects])
        {
            *sum += count;
        }
    }
    let row = |(name, sums): (String, [u64; 4])| {
        std::iter::once(name.into()).chain(sums.map(Value::from)).collect()
    };
    Execution::streamed(REVERT, files.into_iter().map(row))
}
