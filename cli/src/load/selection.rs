//! Removes the files that are not to be loaded: those that `--exclude` matches, Redshift manifests and Excel's lock files.
//!
//! A PATTERN cannot exclude files, so the remaining ones are named individually.

use regex::RegexSet;
use stevedore_detect::plan::{Choice, Files, is_manifest_name};
use stevedore_storage::FileTally;
use stevedore_types::file_selector::{FileSelector, StagePattern};
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, Result};

use super::remedies::client_text;
use super::upload::Sending;
use super::{manifest, print_note, sources};
use crate::client::Client;
use crate::source::expression;
use crate::transfer;

/// Excel keeps such a file next to each open workbook.
pub(super) fn is_lock_file(path: &str) -> bool {
    path.rsplit('/').next().is_some_and(|name| name.starts_with("~$") && name.contains(".xls"))
}

/// Whether filtering may remove one of the files.
pub(super) async fn has_side_file(client: &Client, files: &Files) -> Result<bool> {
    Ok(paths(client, files, StoreKind::Fs)
        .await?
        .iter()
        .any(|path| is_manifest_name(path) || is_lock_file(path)))
}

/// The globs of `--exclude`. Each matches a file's name or the last components of its path.
#[derive(Debug, Clone)]
pub(crate) struct Exclusions(RegexSet);

impl Exclusions {
    pub(crate) fn parse(globs: &[String]) -> Result<Self> {
        let pattern =
            |glob: &String| Ok(format!("(?s)(?:^|/)(?:{})$", expression(glob.trim_start_matches("./"))?));
        let patterns = globs.iter().map(pattern).collect::<Result<Vec<_>>>()?;
        RegexSet::new(patterns)
            .map(Self)
            .map_err(|error| Error::invalid(client_text!("invalid `--exclude`: {}", error)))
    }

    /// A regular expression for whole paths. `None` if nothing is excluded.
    pub(crate) fn whole_pattern(globs: &[String]) -> Result<Option<String>> {
        let patterns =
            globs.iter().map(|glob| expression(glob.trim_start_matches("./"))).collect::<Result<Vec<_>>>()?;
        Ok((!patterns.is_empty()).then(|| format!("(.*/)?({})", patterns.join("|"))))
    }

    pub(crate) fn matches(&self, path: &str) -> bool {
        self.0.is_match(path)
    }

    /// Filters files that are to be uploaded. Blocks.
    pub(super) fn filter_local(&self, files: Vec<Sending>) -> Vec<Sending> {
        let (mut kept, mut skipped) = (Vec::new(), Skipped::default());
        for sending in files {
            if self.matches(&sending.file.path.to_string_lossy()) {
                skipped.excluded.add(&sending.shown);
            } else if is_lock_file(&sending.shown) {
                skipped.locks.add(&sending.shown);
            } else if manifest::read_local(&sending.file).is_some() {
                skipped.manifests.add(&sending.shown);
            } else {
                kept.push(sending);
            }
        }
        skipped.print();
        kept
    }

    /// Filters the files of the stage at `url`.
    pub(super) async fn filter_staged(
        &self,
        client: &Client,
        url: &str,
        files: Files,
        shown: &str,
    ) -> Result<Files> {
        let paths = paths(client, &files, StoreKind::of_uri(url)?).await?;
        let (mut kept, mut skipped) = (Vec::new(), Skipped::default());
        for path in &paths {
            if self.matches(&format!("{url}{path}")) {
                skipped.excluded.add(path);
            } else if is_lock_file(path) {
                skipped.locks.add(path);
            } else if manifest::read_staged(client, files.stage_and_prefix().0, path).await?.is_some() {
                skipped.manifests.add(path);
            } else {
                kept.push(path.clone());
            }
        }
        skipped.print();
        if kept.len() == paths.len() {
            return Ok(files);
        }
        if kept.is_empty() {
            return Err(Error::not_found(format!("all files of '{shown}' are skipped")));
        }
        let location = format!("@{}/", files.stage_and_prefix().0);
        Ok(Files { location, choice: sources::named(kept, "select the data files with a glob")? })
    }
}

/// The paths in the stage that a COPY would read.
async fn paths(client: &Client, files: &Files, storage: StoreKind) -> Result<Vec<String>> {
    let (stage, prefix) = files.stage_and_prefix();
    let pattern = match &files.choice {
        Choice::Named(names) => return Ok(names.iter().map(|name| format!("{prefix}{name}")).collect()),
        Choice::Pattern(pattern) => Some(pattern.as_str()),
        Choice::All => None,
    };
    let location = sources::stage_path(stage, prefix);
    let listed = transfer::list(client, &location, pattern).await?;
    let selector = FileSelector::new(storage, prefix, pattern.map(StagePattern::new).transpose()?);
    listed.iter().try_for_each(|file| selector.refuse_table_directory(&file.path))?;
    Ok(listed
        .into_iter()
        .map(|file| file.path)
        .filter(|path| selector.exclusion_of_match(path).is_none())
        .collect())
}

#[derive(Default)]
struct Skipped {
    excluded: FileTally,
    manifests: FileTally,
    locks: FileTally,
}

impl Skipped {
    fn print(&self) {
        let name = |path: &str| path.rsplit('/').next().unwrap_or(path).to_owned();
        let manifests = "skipped as a Redshift manifest (name it alone to load only the files that it lists)";
        let notes = [
            self.excluded.note(&client_text!("skipped by `--exclude`"), name),
            self.locks.note("skipped as an Excel lock file", name),
            self.manifests.note(manifests, name),
        ];
        notes.iter().flatten().for_each(|note| print_note(note));
    }
}
