//! ALTER PIPE … ADOPT: which of a pipe's files its table already has.

use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::blocking;
use stevedore_jobs::planner::source_ledger::SourceLedger;
use stevedore_state::command::Command;
use stevedore_state::jobs::{JobSpec, LoadOptions};
use stevedore_state::ledger::{Adoption, JobFacts, LoadHistory, LoadOutcome, LoadStep};
use stevedore_state::pipes::{self, Pipe, PipeChange};
use stevedore_state::view::ReadView;
use stevedore_types::clock::UnixMillis;
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};

use crate::bound::{Binder, BoundPipe};
use crate::reload::{EarlierLoads, Evidence, begun_ms};

/// Paths read from a ledger at a time.
const PAGE: usize = 1000;

/// Binds a pipe and records its scope, which its loader may not have done yet.
pub async fn bind_now(replica: &Replica, binder: &dyn Binder, pipe: &mut Pipe) -> Result<BoundPipe> {
    let bound = binder.bind(pipe).await?;
    if bound.scope != pipe.scope {
        pipe.scope = bound.scope.clone();
        replica
            .propose(pipe.change(PipeChange::SetScope { version: pipe.version, scope: bound.scope.clone() }))
            .await?;
    }
    Ok(bound)
}

/// The note for a new pipe whose table got its rows in another way, as in a migration.
pub fn note_for_unknown_rows(view: &dyn ReadView, bound: &BoundPipe) -> Result<Option<String>> {
    let has_unknown_rows = !pipes::is_empty_table(view, &bound.table)?
        && !pipes::is_filled_by_pipes(view, &bound.table)?
        && SourceLedger::open(view, &bound.table, &bound.source)?.verdicts.is_empty();
    let text = "the table has rows but no load history for this location, so the pipe loads the existing files too; if the \
                table has their rows, create the pipe with START_WITH = NEW, or create it paused and run ALTER PIPE … ADOPT FILES; \
                REVERT JOB undoes a load";
    Ok(has_unknown_rows.then(|| text.to_owned()))
}

/// ADOPT FILES. Without a time, it covers all files of the listing.
pub fn of_files(pipe: &Pipe, before_ms: Option<UnixMillis>) -> Adoption {
    Adoption {
        pipe: Some(pipe.id),
        from: Vec::new(),
        before_ms: before_ms.unwrap_or(UnixMillis::MAX),
        is_strict: false,
        through_commit: None,
    }
}

/// ADOPT HISTORY.
///
/// # Errors
/// Invalid input if there is no history, or if the table cannot have its rows.
pub async fn of_history(
    replica: &Replica,
    pipe: &Pipe,
    bound: &BoundPipe,
    before_ms: Option<UnixMillis>,
) -> Result<Adoption> {
    let view = &*replica.read().await?;
    let (earlier, mut from) = (EarlierLoads::open(view, replica.clock(), pipe, bound)?, Vec::new());
    for (history, evidence) in &earlier.histories {
        if !matches!(evidence, Evidence::Age(_))
            && (earlier.is_of_own_ledger(history) || !earlier.lacks_rows_of(history)?)
        {
            from.push(history.clone());
        }
    }
    if from.is_empty() {
        return Err(Error::invalid(format!(
            "pipe '{}' has no earlier load history whose rows the table could have",
            pipe.name
        ))
        .hint(
            "the rows must be in the table, and TRUNCATE or a restore must not have lost the history; ADOPT FILES needs none",
        ));
    }
    Ok(Adoption {
        pipe: Some(pipe.id),
        from,
        before_ms: before_ms.unwrap_or(begun_ms(view, replica.clock(), &bound.table)?),
        is_strict: before_ms.is_none(),
        through_commit: None,
    })
}

/// Whether every load of the histories had PURGE. Otherwise the next version of an adopted file may be a correction, which
/// must not load as a new delivery.
pub(crate) fn all_had_purge(view: &dyn ReadView, histories: &[LoadHistory]) -> Result<bool> {
    for history in histories {
        let Some(verdicts) = history.open(view)? else { continue };
        let ledger = verdicts.ledger();
        let mut paths = ledger.paths(view, &history.folder, None, PAGE)?;
        while let Some(last) = paths.last() {
            for path in &paths {
                for load in ledger.loads(view, path)? {
                    if load.outcome == LoadOutcome::Loaded && !ledger.table().had_purge(view, &load.by)? {
                        return Ok(false);
                    }
                }
            }
            paths = ledger.paths(view, &history.folder, Some(last), PAGE)?;
        }
    }
    Ok(true)
}

/// The command that creates the job of an adoption. `statement` is its text in the job history.
pub async fn job(
    replica: &Replica,
    binder: &dyn Binder,
    pipe: &Pipe,
    job: JobId,
    statement: String,
    adoption: Adoption,
) -> Result<Command> {
    let (spec, options) = binder.bind_job(pipe, job, &[], false).await?;
    let (view, histories) = (replica.local(), adoption.from.clone());
    let purges = spec.purge && blocking(move || all_had_purge(&*view, &histories)).await??;
    let step = LoadStep::CreateAdoption {
        facts: JobFacts { purges, adoption: Some(adoption) },
        spec: Box::new(JobSpec { statement, purge: false, ..spec }),
        options: Box::new(LoadOptions { naming: options.naming, ..LoadOptions::default() }),
    };
    Ok(Command::LoadStep { job, step })
}
