//! Recognizes files that are new to a table's ledger, although a query has given the table their rows. Such a file loads with the
//! warning `copied_rows`. A pipe stops before it unless ON_WARNING accepts that.

use chrono::{DateTime, SecondsFormat};
use stevedore_state::catalog::{self, Table};
use stevedore_state::keyed::sql_name;
use stevedore_state::ledger::{LoadOutcome, Verdicts, VersionStatus};
use stevedore_state::pipes::{first_query, is_filled_by_pipes, replaced_tables};
use stevedore_state::rebuilds::{FileSet, Origins, origins};
use stevedore_state::view::ReadView;
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::Result;
use stevedore_types::clock::{Clock, UnixMillis};
use stevedore_types::file_identity::{FileEntry, OnChange};
use stevedore_types::file_selector::StagePattern;
use stevedore_types::uploaded_file::UPLOAD_FOLDER;

use super::source_ledger::SourceLedger;

/// Why a table may have the rows of a file.
pub struct Suspicion {
    /// Completes "the file was …".
    pub finding: &'static str,
    /// The statement that marks such files as loaded.
    pub remedy: String,
}

impl Suspicion {
    /// Completes "2 files …".
    pub(super) fn warning(&self) -> String {
        format!(
            "counted as new, although {} (if the table has those rows, {} marks such files as loaded, and REVERT JOB removes \
             duplicates; if not, ADOPT NOTHING ends this warning)",
            self.finding, self.remedy
        )
    }
}

struct Selection {
    files: FileSet,
    pattern: Option<StagePattern>,
}

impl Selection {
    /// Returns `None` for files of another store.
    fn new(files: &FileSet, source: &ResolvedSource) -> Result<Option<Self>> {
        if files.store != source.identity && !source.declared_aliases().contains(&files.store) {
            return Ok(None);
        }
        let pattern = files.pattern.as_deref().map(StagePattern::new).transpose()?;
        Ok(Some(Self { files: files.clone(), pattern }))
    }

    fn contains(&self, path: &str) -> bool {
        let Some(rest) = path.strip_prefix(&self.files.prefix) else { return false };
        let is_named = |name: &String| name.trim_start_matches('/') == rest.trim_start_matches('/');
        self.pattern.as_ref().is_none_or(|pattern| pattern.matches(rest))
            && self.files.names.as_ref().is_none_or(|names| names.iter().any(is_named))
    }
}

struct CopiedHistory {
    verdicts: Verdicts,
    through_commit: u64,
    suspicion: Suspicion,
}

struct Queried {
    selection: Selection,
    /// In real time.
    before_ms: UnixMillis,
    suspicion: Suspicion,
}

#[derive(Default)]
pub struct CopiedFiles {
    histories: Vec<CopiedHistory>,
    queried: Vec<Queried>,
    decided: Vec<Selection>,
    on_change: Option<OnChange>,
}

/// The last dropped table of this name, if a query that the origins do not record may have copied its rows.
pub fn replaced_table(view: &dyn ReadView, table: &Table, known: &Origins) -> Result<Option<Table>> {
    if known.is_decided || first_query(view, table)?.is_none() {
        return Ok(None);
    }
    Ok(replaced_tables(view, table)?.into_iter().next().filter(|old| known.copy_of(old).is_none()))
}

impl CopiedFiles {
    pub fn open(
        view: &dyn ReadView,
        clock: &dyn Clock,
        table: &Table,
        source: &ResolvedSource,
        on_change: Option<OnChange>,
    ) -> Result<Self> {
        let known = origins(view, table)?;
        let mut copied = Self { on_change, ..Self::default() };
        for files in &known.decided_files {
            copied.decided.extend(Selection::new(files, source)?);
        }
        if table.num_rows == 0 || is_filled_by_pipes(view, table)? {
            return Ok(copied);
        }
        let suspicion = |finding: &'static str, adopted: &str| -> Result<Suspicion> {
            Ok(Suspicion {
                finding,
                remedy: format!("ALTER TABLE {} ADOPT {adopted}", sql_name(view, table.id)?),
            })
        };
        let mut originals = Vec::from_iter(replaced_table(view, table, &known)?.map(|old| (old, u64::MAX)));
        for origin in &known.tables {
            let original =
                catalog::table_by_id(view, origin.table)?.filter(|original| origin.is_of(original));
            originals.extend(original.map(|original| (original, origin.through_commit)));
        }
        for (original, through_commit) in originals {
            let verdicts = SourceLedger::open(view, &original, source)?.verdicts;
            if !verdicts.is_empty() {
                let suspicion = suspicion("loaded into a table that this one copied or replaced", "HISTORY")?;
                copied.histories.push(CopiedHistory { verdicts, through_commit, suspicion });
            }
        }
        for queried in &known.queried {
            let Some(selection) = Selection::new(&queried.files, source)? else { continue };
            let time = DateTime::from_timestamp_millis(queried.before_ms).unwrap_or_default();
            let time = time.to_rfc3339_opts(SecondsFormat::Millis, true);
            let adopted = format!("FILES FROM <the query's location> BEFORE '{time}'");
            let suspicion = suspicion("read by a query that filled the table", &adopted)?;
            copied.queried.push(Queried {
                selection,
                before_ms: clock.to_real_ms(queried.before_ms),
                suspicion,
            });
        }
        Ok(copied)
    }

    /// Whether ALTER TABLE … ADOPT FILES has stated that the table lacks the rows of a file that it has not marked.
    pub fn is_decided(&self, path: &str) -> bool {
        self.decided.iter().any(|selection| selection.contains(path))
    }

    /// For a file that the table's own ledger lacks.
    pub fn suspect(&self, view: &dyn ReadView, file: &FileEntry) -> Result<Option<&Suspicion>> {
        if self.is_decided(&file.path) {
            return Ok(None);
        }
        for history in &self.histories {
            if self.was_copied(view, history, file)? {
                return Ok(Some(&history.suspicion));
            }
        }
        let was_read = |queried: &&Queried| {
            file.version.last_modified_ms < queried.before_ms && queried.selection.contains(&file.path)
        };
        Ok(self.queried.iter().find(was_read).map(|queried| &queried.suspicion))
    }

    fn was_copied(&self, view: &dyn ReadView, history: &CopiedHistory, file: &FileEntry) -> Result<bool> {
        let ledger = history.verdicts.ledger();
        let verdict = history.verdicts.of(view, &file.path, &file.version)?;
        let is_known = match (verdict.status, verdict.current()) {
            (VersionStatus::Loaded | VersionStatus::Reverted, _) => true,
            // An upload's path includes a hash of its content.
            (_, Some(_)) if file.path.starts_with(UPLOAD_FOLDER) => true,
            (VersionStatus::Changed, Some(load)) if self.on_change != Some(OnChange::Append) => {
                !ledger.table().had_purge(view, &load.by)?
            }
            _ => false,
        };
        if !is_known {
            return Ok(false);
        }
        let loads = ledger.loads(view, &file.path)?;
        Ok(loads.iter().any(|load| {
            load.outcome == LoadOutcome::Loaded && load.by.commit_number <= history.through_commit
        }))
    }
}
