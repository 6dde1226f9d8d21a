//! Lists a stage with MONITOR_FILES periodically, and records the files that none of its pipes selects.

use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::blocking;
use stevedore_state::catalog::Stage;
use stevedore_state::pipes::{self, Pipe};
use stevedore_state::problems::{self, ProblemCommand, StageSurvey};
use stevedore_storage::ListOptions;
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::Result;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::file_selector::{FileSelector, StagePattern};
use stevedore_types::store_kind::StoreKind;

use crate::bound::Binder;
use crate::selection::Selection;
use crate::transitions::clipped;
use crate::unselected::{Unselected, has_news};

const PAGE: usize = 1_000;
/// The pauses between listings of a small stage. With [`CONFIRMATION`], a new file is reported within a minute.
const LOCAL_PAUSE: Duration = Duration::from_secs(10);
const STORE_PAUSE: Duration = Duration::from_secs(40);
/// A large stage costs one request in ten seconds, which is a tenth of what its pipes may send.
const PAUSE_PER_FILE: Duration = Duration::from_millis(10);
/// News is recorded only if it lasts this long while no pipe changes, because a deployment creates its pipes one by one.
const CONFIRMATION: Duration = Duration::from_secs(5);
/// Keeps the record well within the size of a command.
const MAX_PIPES: usize = 1_000;

pub(crate) struct StageMonitor {
    replica: Replica,
    binder: Arc<dyn Binder>,
    stage: Stage,
    /// The revision of the pipes under which the last listing had news.
    unconfirmed: Option<Option<u64>>,
}

/// Decides for each listed file whether it is worth a report.
struct Screen {
    source: ResolvedSource,
    data_files: FileSelector,
    ignored: Option<StagePattern>,
    selections: Vec<Selection>,
    unselected: Unselected,
}

impl Screen {
    fn add(&mut self, FileEntry { path, version }: &FileEntry) {
        let name = self.source.name_of(path);
        if self.selections.iter().any(|selection| selection.is_relevant(path)) {
            self.unselected.add_selected(name);
        } else if version.size > 0
            && self.data_files.selects(path)
            && !self.ignored.as_ref().is_some_and(|pattern| pattern.matches(name))
        {
            self.unselected.add(name, version.last_modified_ms);
        }
    }
}

impl StageMonitor {
    /// Runs until the stage changes. Ends at once unless the stage is monitored.
    pub(crate) async fn run(replica: Replica, binder: Arc<dyn Binder>, stage: Stage) {
        let mut monitor = Self { replica, binder, stage, unconfirmed: None };
        loop {
            match monitor.step().await {
                Ok(true) => {}
                Ok(false) => return,
                Err(error) => {
                    tracing::warn!(stage = monitor.stage.name, %error, "a stage could not be monitored");
                    monitor.replica.timer().sleep(STORE_PAUSE).await;
                }
            }
        }
    }

    /// Lists the stage once, and waits until the next listing is due. Returns whether there is one.
    async fn step(&mut self) -> Result<bool> {
        let monitoring = self.binder.monitoring_of(&self.stage)?;
        let recorded = problems::stage_survey(&*self.replica.local(), self.stage.id)?;
        if monitoring.is_enabled != Some(true) {
            if recorded.is_some() {
                self.record(None).await?;
            }
            return Ok(false);
        }
        let earlier = recorded.unwrap_or_default();
        let revision = self.revision()?;
        let (mut survey, mut pause) = match self.list(monitoring.ignore_pattern.as_deref()).await {
            Ok(listed) => listed,
            // The pipes report an outage.
            Err(error) if error.is_transient() => return Err(error),
            Err(error) => (StageSurvey { error: Some(clipped(error)), ..earlier.clone() }, STORE_PAUSE),
        };
        let is_news = has_news(&earlier, &survey);
        let is_confirmed = self.unconfirmed.take() == Some(revision) && self.revision()? == revision;
        survey.name.clone_from(&self.stage.name);
        survey.occurrence = earlier.occurrence + u64::from(is_news);
        let watches_pipes = survey.files > 0 || survey.pipes.is_empty();
        if is_news && !is_confirmed {
            self.unconfirmed = Some(revision);
            pause = CONFIRMATION;
        } else if survey != earlier {
            self.record(Some(survey)).await?;
        }
        // A new pipe may close the problem, or be the first.
        while !pause.is_zero() && (!watches_pipes || self.revision()? == revision) {
            let part = if watches_pipes { pause.min(CONFIRMATION) } else { pause };
            self.replica.timer().sleep(part).await;
            pause -= part;
        }
        Ok(true)
    }

    fn revision(&self) -> Result<Option<u64>> {
        pipes::definitions_revision(&*self.replica.local())
    }

    /// Also returns the pause that the listing calls for. A stage without pipes is not listed.
    async fn list(&self, ignore_pattern: Option<&str>) -> Result<(StageSurvey, Duration)> {
        let source = self.binder.bind_stage(&self.stage)?;
        let kind = source.store.root().kind();
        let mut pause = if kind == StoreKind::Fs { LOCAL_PAUSE } else { STORE_PAUSE };
        let view = self.replica.local();
        let mut all: Vec<Pipe> = blocking(move || pipes::pipes(&*view)).await??;
        all.retain(|Pipe { scope, .. }| {
            let overlaps =
                scope.prefix.starts_with(&source.prefix) || source.prefix.starts_with(&scope.prefix);
            scope.store == source.identity && overlaps
        });
        if all.is_empty() {
            return Ok((StageSurvey::default(), pause));
        }
        let mut pages = source.store.list(&source.prefix, ListOptions::default()).try_chunks(PAGE);
        let mut screen = Screen {
            data_files: FileSelector::new(kind, &source.prefix, None).continuous(),
            ignored: ignore_pattern.map(StagePattern::new).transpose()?,
            selections: all.iter().map(|pipe| Selection::of(&pipe.scope)).collect::<Result<_>>()?,
            unselected: Unselected::default(),
            source,
        };
        while let Some(page) = pages.try_next().await.map_err(|error| error.1)? {
            pause += PAUSE_PER_FILE * page.len() as u32;
            screen = blocking(move || {
                page.iter().for_each(|file| screen.add(file));
                screen
            })
            .await?;
        }
        let survey = blocking(move || screen.unselected.into_survey()).await?;
        let pipes = all.into_iter().take(MAX_PIPES).map(|pipe| pipe.name).collect();
        Ok((StageSurvey { pipes, ..survey }, pause))
    }

    async fn record(&self, survey: Option<StageSurvey>) -> Result<()> {
        let command =
            ProblemCommand::RecordStageSurvey { stage: self.stage.id, survey: survey.map(Box::new) };
        self.replica.propose(command.into()).await.map(drop)
    }
}
