//! The leader's background work for external tables: it sends renewed credentials to running slices, and deletes leftover
//! files and the old records that are outside any table's directory.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use stevedore_cluster::workers::Workers;
use stevedore_proto::v1::coordinator_message::Message;
use stevedore_state::copied_directory::copied_directory;
use stevedore_state::external_catalogs::{self, ExternalName};
use stevedore_state::jobs::{self, Job};
use stevedore_state::view::ReadView;
use stevedore_storage::renewable::RENEWAL_ID;
use stevedore_tables::catalog::external_records;
use stevedore_tables::committer::sweep;
use stevedore_tables::context::Context;
use stevedore_tables::external::{self, ExternalTable};
use stevedore_tables::stores::access_of;
use stevedore_tables::unpurged;
use stevedore_types::Result;
use stevedore_types::ids::JobId;
use uuid::Uuid;

use crate::planner::plan::JobPlan;

const RENEW_EVERY: Duration = Duration::from_secs(1);
const DELETE_RECORDS_EVERY: Duration = Duration::from_secs(3600);

/// The external tables that a job writes or reads.
type Tables = Vec<(ExternalName, Uuid)>;

/// Runs until it is aborted.
pub(super) async fn run(context: Context, workers: Arc<Workers>) {
    let timer = context.replica.timer();
    let (mut known, mut delete_at) = (HashMap::new(), timer.now());
    let mut delete_unpurged_at = timer.now() + DELETE_RECORDS_EVERY;
    loop {
        timer.sleep(RENEW_EVERY).await;
        if delete_unpurged_at <= timer.now() {
            delete_unpurged_at = timer.now() + DELETE_RECORDS_EVERY;
            tokio::spawn(delete_old_records(context.clone(), unpurged::FOLDER));
        }
        if !matches!(external_catalogs::writer(&*context.replica.local()), Ok(Some(_))) {
            continue;
        }
        if let Err(error) = renew_all(&context, &workers, &mut known).await {
            tracing::debug!(%error, "the renewal of credentials was postponed");
        }
        if delete_at <= timer.now() {
            delete_at = timer.now() + DELETE_RECORDS_EVERY;
            tokio::spawn(delete_old_records(context.clone(), external_records::FOLDER));
        }
    }
}

async fn renew_all(context: &Context, workers: &Workers, known: &mut HashMap<JobId, Tables>) -> Result<()> {
    let mut running = jobs::live_jobs(&*context.replica.local())?;
    running.retain(|job| !workers.attempts_of(*job).is_empty());
    known.retain(|job, _| running.contains(job));
    let mut users: HashMap<(ExternalName, Uuid), Vec<JobId>> = HashMap::new();
    for job in running {
        let tables = match known.remove(&job) {
            Some(tables) => tables,
            None => tables_of(context, job).await?,
        };
        tables.iter().for_each(|table| users.entry(table.clone()).or_default().push(job));
        known.insert(job, tables);
    }
    let renewals = users.iter().map(|((name, uuid), jobs)| async move {
        if let Err(error) = renew(context, workers, name, *uuid, jobs).await {
            tracing::debug!(table = %name, %error, "credentials were not renewed");
        }
    });
    join_all(renewals).await;
    Ok(())
}

async fn tables_of(context: &Context, job: JobId) -> Result<Tables> {
    let spec = context.spec(job)?;
    let mut tables = JobPlan::of(context, &spec).await?.external_tables();
    let link =
        spec.table.map(|table| external_catalogs::link(&*context.replica.local(), table)).transpose()?;
    tables.extend(link.flatten().map(|link| (link.name, link.uuid)));
    Ok(tables)
}

/// Workers ignore credentials that they already have, so no record of what was sent is needed.
async fn renew(
    context: &Context,
    workers: &Workers,
    name: &ExternalName,
    uuid: Uuid,
    jobs: &[JobId],
) -> Result<()> {
    let client = external::client(&context.stores, &*context.replica.local(), &name.catalog)?;
    let table = ExternalTable::recent(client, name, uuid, 0).await?;
    for uri in [table.location(), &table.data_location()] {
        let (spec, _) = table.storage(&context.stores, uri).await?;
        if spec.params.contains_key(RENEWAL_ID) {
            for attempt in jobs.iter().flat_map(|job| workers.attempts_of(*job)) {
                workers.send_to_holder(attempt, Message::Renew(access_of(&spec)));
            }
        }
    }
    Ok(())
}

async fn delete_old_records(context: Context, folder: &'static str) {
    let store = context.stores.warehouse().store();
    let before_ms = context.replica.real_now_ms() - context.scheduling.keep_load_records_ms;
    let delete =
        async { sweep::delete_files(store, &sweep::files_before(store, folder, before_ms).await?).await };
    if let Err(error) = delete.await {
        tracing::info!(%error, folder, "old records were not deleted");
    }
}

/// Starts to delete the data files of an ended job that are not in `kept`, unless a commit that failed may name them. Nothing
/// waits for that, since the catalog may be gone; its owner removes what remains as orphan files.
pub(super) fn sweep(context: &Context, view: &dyn ReadView, job: Job, kept: HashSet<String>) -> Result<()> {
    if job.slices == 0 || (!job.phase.is_committed() && external_catalogs::was_sent(view, job.id)?) {
        return Ok(());
    }
    // The original may have committed a job that has been aborted in its copy.
    if copied_directory(view)?.is_some() {
        return Ok(());
    }
    let Context { replica, stores, .. } = context.clone();
    tokio::spawn(async move {
        let swept = async {
            let Some(table) = ExternalTable::of_job(&stores, &*replica.local(), &job).await? else {
                return Ok(0);
            };
            let (_, store) = table.storage(&stores, &table.data_location()).await?;
            sweep::sweep_data(&store, &store.path_of_uri(&table.data_location())?, job.id, &kept).await
        };
        match swept.await {
            Ok(files) => metrics::counter!("stevedore_files_swept_total").increment(files),
            Err(error) => tracing::info!(job = %job.id, %error, "could not delete a job's leftover files"),
        }
    });
    Ok(())
}
