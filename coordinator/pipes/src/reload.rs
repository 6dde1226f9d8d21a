//! Recognizes files that are new to a table's ledger, although the table may have their rows: it was rebuilt or swapped, or the
//! files have a new address. A pipe stops before it loads such a file, until its owner decides with ALTER PIPE … ADOPT.

use stevedore_jobs::planner::copied_files::CopiedFiles;
use stevedore_jobs::planner::source_ledger::SourceLedger;
use stevedore_jobs::webhooks::timestamp;
use stevedore_state::catalog::Table;
use stevedore_state::ledger::{LoadHistory, Verdicts, VersionStatus};
use stevedore_state::pipes::{self, EarlierTarget, Pipe};
use stevedore_state::rebuilds;
use stevedore_state::view::ReadView;
use stevedore_types::Result;
use stevedore_types::clock::{Clock, UnixMillis};
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::file_identity::{FileEntry, OnChange};

use crate::bound::BoundPipe;

/// What an earlier history shows of a file.
pub(crate) enum Evidence {
    /// The pipe's own location: a path identifies a file.
    Paths(Verdicts),
    /// Another location: only an identical file counts.
    Copies(Verdicts),
    /// TRUNCATE or a restore has lost the history. Files up to this real time may have been loaded.
    Age(UnixMillis),
}

pub(crate) struct EarlierLoads<'a> {
    view: &'a dyn ReadView,
    bound: &'a BoundPipe,
    own: Verdicts,
    /// In real time.
    begun_ms: UnixMillis,
    /// Newest first.
    pub(crate) histories: Vec<(LoadHistory, Evidence)>,
}

/// A file that was loaded before.
#[derive(Clone)]
pub(crate) struct Reload {
    pub(crate) file: FileEntry,
    /// A predicate for the file.
    finding: String,
    /// The statement to run if the table has its rows.
    remedy: String,
    /// The table cannot have its rows.
    pub(crate) is_safe: bool,
    /// That will no longer be evident once the first files are loaded.
    pub(crate) needs_decision: bool,
}

/// The earliest time at which a table can have read the rows of another one.
pub(crate) fn begun_ms(view: &dyn ReadView, clock: &dyn Clock, table: &Table) -> Result<UnixMillis> {
    let id = pipes::first_query(view, table)?.map_or(table.uuid, |job| job.0);
    Ok(id.get_timestamp().map_or(table.created_on_ms, |time| {
        let (seconds, nanos) = time.to_unix();
        clock.to_clock_ms(seconds.cast_signed() * 1_000 + i64::from(nanos / 1_000_000))
    }))
}

impl<'a> EarlierLoads<'a> {
    pub(crate) fn open(
        view: &'a dyn ReadView,
        clock: &dyn Clock,
        pipe: &Pipe,
        bound: &'a BoundPipe,
    ) -> Result<Self> {
        let BoundPipe { table, scope, source, .. } = bound;
        let SourceLedger { verdicts, namesakes, .. } = SourceLedger::open(view, table, source)?;
        let mut earlier = Self {
            view,
            bound,
            own: verdicts,
            begun_ms: clock.to_real_ms(begun_ms(view, clock, table)?),
            histories: Vec::new(),
        };
        let is_decided = rebuilds::origins(view, table)?.is_decided;
        for EarlierTarget { mut history, last_load_ms } in pipes::earlier_targets(view, pipe)? {
            // The table's own ledger has all that counts of other histories, but the files may have moved too.
            if is_decided {
                history.table = table.id;
                history.generation = table.ledger_generation;
            }
            let last_load_ms = last_load_ms.map(|ms| clock.to_real_ms(ms));
            // The stage's URL may have changed while the files stayed where they were.
            let in_place = LoadHistory { folder: scope.folder.clone(), ..history.clone() };
            earlier.add(in_place, last_load_ms)?;
            earlier.add(history, last_load_ms)?;
        }
        let here = LoadHistory {
            table: table.id,
            generation: table.ledger_generation,
            store: scope.store.clone(),
            folder: scope.folder.clone(),
        };
        // A new pipe has no earlier targets.
        for replaced in pipes::replaced_tables(view, table)? {
            if !is_decided && earlier.histories.iter().all(|(history, _)| history.table == table.id) {
                earlier.add(
                    LoadHistory {
                        table: replaced.id,
                        generation: replaced.ledger_generation,
                        ..here.clone()
                    },
                    None,
                )?;
            }
        }
        if earlier.histories.is_empty() {
            let history =
                |(store, verdicts)| (LoadHistory { store, ..here.clone() }, Evidence::Copies(verdicts));
            earlier.histories.extend(namesakes.into_iter().map(history));
        }
        Ok(earlier)
    }

    pub(crate) fn is_of_own_ledger(&self, history: &LoadHistory) -> bool {
        (history.table, history.generation) == (self.bound.table.id, self.bound.table.ledger_generation)
    }

    fn add(&mut self, history: LoadHistory, last_load_ms: Option<UnixMillis>) -> Result<()> {
        let scope = &self.bound.scope;
        let is_here = history.has_location(&scope.store, &scope.folder);
        if (is_here
            && self.is_of_own_ledger(&history)
            && self.own.ledger().covers(self.view, &history.store)?)
            || self.histories.iter().any(|(known, _)| *known == history)
        {
            return Ok(());
        }
        let evidence = match history.open(self.view)? {
            _ if history.is_outdated(self.view)? => {
                is_here.then_some(Evidence::Age(self.begun_ms.max(last_load_ms.unwrap_or(0))))
            }
            Some(verdicts) if verdicts.is_empty() => None,
            Some(verdicts) if is_here => Some(Evidence::Paths(verdicts)),
            Some(verdicts) => Some(Evidence::Copies(verdicts)),
            // An external table loses its history only by CLEAR LOAD HISTORY, which asks for a reload.
            None => last_load_ms.filter(|_| is_here && !self.bound.is_external).map(Evidence::Age),
        };
        self.histories.extend(evidence.map(|evidence| (history, evidence)));
        Ok(())
    }

    /// Whether loading a file could add rows that the pipe would not have added with that history.
    fn was_loaded(&self, history: &LoadHistory, evidence: &Evidence, file: &FileEntry) -> Result<bool> {
        let BoundPipe { scope, on_change, purges, .. } = self.bound;
        let verdicts = match evidence {
            Evidence::Age(last_load_ms) => return Ok(file.version.last_modified_ms <= *last_load_ms),
            Evidence::Paths(verdicts) | Evidence::Copies(verdicts) => verdicts,
        };
        let verdict = verdicts.of(self.view, &history.path_of(&scope.folder, &file.path), &file.version)?;
        Ok(match verdict.status {
            _ if verdict.original_of(&file.version).is_some() => true,
            _ if matches!(evidence, Evidence::Copies(_)) => false,
            VersionStatus::Loaded | VersionStatus::Reverted => true,
            _ if *on_change == Some(OnChange::Replace) => verdict.current().is_some(),
            // A copy in another store may have another ETag.
            VersionStatus::Changed if history.store != scope.store => true,
            VersionStatus::Changed if *on_change == Some(OnChange::Append) => false,
            VersionStatus::Changed => match verdict.current() {
                Some(load) if *purges => !verdicts.ledger().table().had_purge(self.view, &load.by)?,
                _ => !purges,
            },
            VersionStatus::New => false,
        })
    }

    /// Whether the table certainly lacks the rows of a history.
    pub(crate) fn lacks_rows_of(&self, history: &LoadHistory) -> Result<bool> {
        let table = &self.bound.table;
        Ok(pipes::is_empty_table(self.view, table)?
            || (!self.is_of_own_ledger(history) && pipes::is_filled_by_pipes(self.view, table)?))
    }
}

impl Reload {
    /// Finds one of these files that was loaded before, preferably one that is not safe to load. Blocks.
    pub(crate) fn among(
        view: &dyn ReadView,
        clock: &dyn Clock,
        pipe: &Pipe,
        bound: &BoundPipe,
        files: &[FileEntry],
    ) -> Result<Option<Self>> {
        if pipes::progress(view, pipe.id)?.may_reload {
            return Ok(None);
        }
        let (earlier, mut found) = (EarlierLoads::open(view, clock, pipe, bound)?, Vec::new());
        let copied = CopiedFiles::open(view, clock, &bound.table, &bound.source, bound.on_change)?;
        for (history, evidence) in &earlier.histories {
            for file in files.iter().filter(|file| !copied.is_decided(&file.path)) {
                if earlier.was_loaded(history, evidence, file)?
                    && earlier.own.of(view, &file.path, &file.version)?.entry.loaded_by.is_none()
                {
                    let is_own = earlier.is_of_own_ledger(history);
                    let adopted = match evidence {
                        Evidence::Age(_) => "FILES BEFORE '<the time up to which it has all files>'",
                        Evidence::Paths(_) | Evidence::Copies(_) => "HISTORY",
                    };
                    let remedy =
                        format!("ALTER PIPE {} ADOPT {adopted}", stevedore_parser::quote::name(&pipe.name));
                    let finding = match evidence {
                        Evidence::Age(ms) => format!(
                            "may be in a load history that TRUNCATE or a restore has lost, which ended at about {}",
                            timestamp(Some(clock.to_clock_ms(*ms))).as_str().unwrap_or_default()
                        ),
                        _ if is_own => "was loaded from another endpoint or location".to_owned(),
                        _ => "was loaded into an earlier table".to_owned(),
                    };
                    let (is_safe, needs_decision) =
                        (earlier.lacks_rows_of(history)?, is_own || bound.is_external);
                    found.push(Self { file: file.clone(), finding, remedy, is_safe, needs_decision });
                    break;
                }
            }
        }
        if found.is_empty() && bound.rules.on_warning.applies_to(&Code::COPIED_ROWS) {
            return Self::among_copied(view, &copied, &earlier.own, files);
        }
        Ok(found.into_iter().min_by_key(|reload| (reload.is_safe, !reload.needs_decision)))
    }

    /// Finds a file about which a COPY would warn.
    fn among_copied(
        view: &dyn ReadView,
        copied: &CopiedFiles,
        own: &Verdicts,
        files: &[FileEntry],
    ) -> Result<Option<Self>> {
        for file in files {
            if let Some(suspicion) = copied.suspect(view, file)?
                && own.of(view, &file.path, &file.version)?.entry.loaded_by.is_none()
            {
                return Ok(Some(Self {
                    file: file.clone(),
                    finding: format!("was {}", suspicion.finding),
                    remedy: suspicion.remedy.clone(),
                    is_safe: false,
                    needs_decision: false,
                }));
            }
        }
        Ok(None)
    }

    pub(crate) fn warning(&self, pipe: &Pipe) -> Note {
        let name = pipe.scope.name_of(&self.file.path);
        let text =
            format!("loading files again because the table lacks their rows: '{name}' {}", self.finding);
        Note::new(Diagnostic::from(Code::RELOADED_FILE).with_file(name), text)
    }

    pub(crate) fn reason(&self, pipe: &Pipe) -> String {
        format!(
            "the table already has rows, and the pipe would load files again: '{}' {}; if the table has the rows of \
             those files, run {}; to load them again, use ADOPT NOTHING",
            pipe.scope.name_of(&self.file.path),
            self.finding,
            self.remedy,
        )
    }
}
