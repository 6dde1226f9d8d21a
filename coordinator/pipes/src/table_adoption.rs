//! ALTER TABLE … ADOPT, and the history that a swap carries over. They use the job of ALTER PIPE … ADOPT, once for each store.

use std::collections::BTreeMap;

use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::blocking;
use stevedore_jobs::planner::copied_files::replaced_table;
use stevedore_jobs::planner::plan::{CopyPlan, JobPlan};
use stevedore_state::catalog::{self, Table};
use stevedore_state::command::Command;
use stevedore_state::jobs::{JobSpec, LoadOptions, OnError};
use stevedore_state::ledger::{Adoption, FileNaming, JobFacts, LoadHistory, LoadStep};
use stevedore_state::rebuilds::{CopiedTable, origins};
use stevedore_state::view::ReadView;
use stevedore_tables::stores::SourcePlan;
use stevedore_types::clock::{Clock, UnixMillis};
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::ids::{JobId, derived_id};
use stevedore_types::{Error, Result};
use uuid::Uuid;

use crate::adoption::all_had_purge;
use crate::reload::begun_ms;

/// ADOPT FILES. Without a time, it covers all files of the listing.
pub fn of_files(before_ms: Option<UnixMillis>) -> Adoption {
    Adoption {
        pipe: None,
        from: Vec::new(),
        before_ms: before_ms.unwrap_or(UnixMillis::MAX),
        is_strict: false,
        through_commit: None,
    }
}

/// The loads that an exact copy includes.
pub fn of_copy(view: &dyn ReadView, original: &Table, copied: &CopiedTable) -> Result<Vec<Adoption>> {
    for_each_store(
        view,
        original,
        &Adoption { through_commit: Some(copied.through_commit), ..of_files(None) },
    )
}

/// ADOPT HISTORY. The newest histories come first, and so take precedence.
///
/// # Errors
/// Invalid input if there is no history, or if the table cannot have its rows.
pub fn of_history(
    view: &dyn ReadView,
    clock: &dyn Clock,
    table: &Table,
    before_ms: Option<UnixMillis>,
) -> Result<Vec<Adoption>> {
    let known = origins(view, table)?;
    let by_time = Adoption {
        before_ms: before_ms.unwrap_or(begun_ms(view, clock, table)?),
        is_strict: before_ms.is_none(),
        ..of_files(None)
    };
    let mut adoptions = Vec::new();
    for copied in known.tables.iter().rev() {
        let Some(original) = catalog::table_by_id(view, copied.table)?.filter(|found| copied.is_of(found))
        else {
            continue;
        };
        let is_bounded = before_ms.is_none() && known.accounts_for(table) && copied.can_catch_up(view)?;
        if is_bounded && copied.is_exact {
            adoptions.extend(of_copy(view, &original, copied)?);
        } else {
            let through_commit = is_bounded.then_some(copied.through_commit);
            adoptions.extend(for_each_store(
                view,
                &original,
                &Adoption { through_commit, ..by_time.clone() },
            )?);
        }
    }
    if let Some(replaced) = replaced_table(view, table, &known)? {
        adoptions.extend(for_each_store(view, &replaced, &by_time)?);
    }
    let mut is_usable = table.num_rows > 0 && !adoptions.is_empty();
    for history in adoptions.iter().flat_map(|adoption| &adoption.from) {
        is_usable &= !history.is_outdated(view)?;
    }
    if !is_usable {
        let error = format!("table '{}' has no earlier load history whose rows it could have", table.name);
        return Err(Error::invalid(error).hint(
            "a query must have copied the rows, and TRUNCATE or a restore must not have lost the history; ADOPT FILES FROM needs none",
        ));
    }
    Ok(adoptions)
}

fn for_each_store(view: &dyn ReadView, original: &Table, limits: &Adoption) -> Result<Vec<Adoption>> {
    let histories = LoadHistory::of_whole_stores(view, original)?;
    Ok(histories.into_iter().map(|history| Adoption { from: vec![history], ..limits.clone() }).collect())
}

/// The job with which a statement adopts a history. A retry finds it again.
pub fn job_id(statement: Uuid, history: &LoadHistory, through_commit: Option<u64>) -> JobId {
    let LoadHistory { table, generation, store, .. } = history;
    let limit = through_commit.unwrap_or_default();
    let what = format!("{table} {generation} {limit} {} {} {}", store.kind, store.endpoint, store.container);
    JobId(derived_id(statement, what.as_bytes()))
}

/// The plan of a COPY that reads no file.
pub fn plan(source: SourcePlan, settings: BTreeMap<String, String>) -> JobPlan {
    JobPlan::Copy(Box::new(CopyPlan {
        source,
        format: FileFormat::defaults(FormatKind::Csv),
        transform: None,
        field_ids: Vec::new(),
        case_sensitive: false,
        disable_variant_check: false,
        lossless: false,
        on_error: OnError::default(),
        return_failed_only: false,
        settings,
        traceparent: None,
        evolution: None,
    }))
}

pub async fn create_job(
    replica: &Replica,
    job: JobId,
    spec: JobSpec,
    naming: FileNaming,
    adoption: Adoption,
) -> Result<()> {
    let view = replica.local();
    let histories = adoption.from.clone();
    let purges = !histories.is_empty() && blocking(move || all_had_purge(&*view, &histories)).await??;
    let step = LoadStep::CreateAdoption {
        facts: JobFacts { purges, adoption: Some(adoption) },
        spec: Box::new(spec),
        options: Box::new(LoadOptions { naming, ..LoadOptions::default() }),
    };
    replica.propose(Command::LoadStep { job, step }).await.map(drop)
}
