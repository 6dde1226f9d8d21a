//! Makes the files of a load readable for the server: through a temporary stage if it can see them, otherwise by upload.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::path::Path;
use std::sync::atomic::Ordering;

use stevedore_detect::plan::{Choice, Files};
use stevedore_proto::v1;
use stevedore_status::error_of_status;
use stevedore_types::diagnostic::Code;
use stevedore_types::quote::{glob, shell_word};
use stevedore_types::{Error, ErrorKind, Result};

use super::Work;
use crate::load::access::{Wanted, choose_connection};
use crate::load::environment::Connection;
use crate::load::input::Input;
use crate::load::remedies::client_text;
use crate::load::selection::Exclusions;
use crate::load::sources::{LocalSources, Sources, StageFiles, stage_path};
use crate::load::upload::{Ready, Sending};
use crate::load::{blocking, job, links, rows_of};
use crate::local_files::LocalFile;
use crate::source::format_of;
use crate::transfer::Progress;

/// The position of `url` in the result of DESC STAGE.
const URL_COLUMN: usize = 3;

impl Work<'_> {
    /// Makes the files available to the server, and returns them for use in statements.
    pub(super) async fn files(
        &self,
        sources: &Sources,
        input: Option<&Input>,
        exists: bool,
    ) -> Result<(Files, Ready)> {
        let shown = self.load.display_sources();
        match (sources, input) {
            (Sources::Server(target), _) => {
                let wanted = match &target.choice {
                    Choice::Named(names) if let Some(name) = names.first() => Wanted::File(name),
                    _ => Wanted::Prefix(&target.path),
                };
                let connection =
                    choose_connection(self.scratch, self.load.connection.as_deref(), &target.url, wanted)
                        .await?;
                let stage = match self.scratch.stage(&target.url, &connection).await {
                    Ok(stage) => stage,
                    // The path does not exist on this machine, and the server is not allowed to read it.
                    Err(error) if error.kind() == ErrorKind::PermissionDenied && !shown.contains("://") => {
                        return Err(nothing_found(&target.choice, &shown));
                    }
                    Err(error) => return Err(connection.masked(error)),
                };
                let spelled = self.spelled(target, &stage).await;
                self.staged(&target.url, files_of(target, spelled, &stage)).await
            }
            (Sources::Stage(stage, target), _) => {
                if self.load.connection.is_some() {
                    return Err(Error::invalid(client_text!(
                        "`--connection` does not apply to a stage, which has its own"
                    )));
                }
                let url = self.stage_url(stage).await?;
                let spelled = self.spelled(target, stage).await;
                self.staged(&url, files_of(target, spelled, stage)).await
            }
            (Sources::Local(local), _) => {
                if !self.sends.load(Ordering::Relaxed)
                    && let Some(stage) = self.common_stage(local).await?
                {
                    return self.staged(&local.target.url, files_of(&local.target, None, &stage)).await;
                }
                let folder = Path::new(local.target.url.trim_start_matches("fs://"));
                let (local, exclusions) = (local.clone(), Exclusions::parse(&self.load.exclude)?);
                let mut sending = blocking(move || Ok(exclusions.filter_local(sending_of(&local)?))).await?;
                if !self.load.force {
                    sending = blocking(move || Ok(links::merge(sending))).await?;
                }
                if let Some(keyed) = self.keyed {
                    keyed.check_uploads(folder, &sending)?;
                    if exists {
                        keyed.check_folder(&sending).await?;
                    }
                }
                self.send(&sending, exists, shown).await
            }
            (Sources::Input, Some(input)) => {
                self.send(std::slice::from_ref(input.sending()), exists, shown).await
            }
            (Sources::Input, None) => Err(Error::internal("standard input was not read")),
        }
    }

    /// The kind of store decides which file names are temporary. An internal stage has no such files, like a bucket.
    async fn stage_url(&self, stage: &str) -> Result<String> {
        let mut url = None;
        if stage != "~" {
            let batches =
                self.client.query(&format!("DESC STAGE {stage}")).await.map_err(Error::without_position)?;
            url = rows_of(&batches)?.concat().into_iter().nth(URL_COLUMN);
        }
        Ok(url.filter(|url| url.contains("://")).unwrap_or_else(|| "s3://".to_owned()))
    }

    /// Whether the names of the files are examined. This takes a listing, which an ordinary load does not need.
    pub(super) fn filters(&self, files: &Files) -> bool {
        matches!(files.choice, Choice::Named(_))
            || !self.load.exclude.is_empty()
            || self.has_seen_side_file.load(Ordering::Relaxed)
    }

    /// Selects the files that the server reads in place.
    async fn staged(&self, url: &str, mut files: Files) -> Result<(Files, Ready)> {
        if self.filters(&files) {
            files = Exclusions::parse(&self.load.exclude)?
                .filter_staged(self.client, url, files, &self.load.display_sources())
                .await?;
        }
        Ok((files, Ready::default()))
    }

    /// Returns the argument's path if it was parsed as a glob but a file has exactly that name.
    async fn spelled(&self, target: &StageFiles, stage: &str) -> Option<String> {
        let path = target.spelled.clone()?;
        let file = Some(stage_path(stage, &path));
        let request = v1::DescribeStageFileRequest { file, with_sha256: false };
        self.client.stages().describe_stage_file(request).await.is_ok().then_some(path)
    }

    /// Returns a stage through which the server sees these same local files. Returns `None` if it has no access or sees
    /// different files.
    async fn common_stage(&self, local: &LocalSources) -> Result<Option<String>> {
        // An outage says nothing about what the server can see.
        let unseen = |error| if job::is_lost(&error) { Err(error) } else { Ok(None) };
        let stage = match self.scratch.stage(&local.target.url, &Connection::default()).await {
            Ok(stage) => stage,
            Err(error) => return unseen(error),
        };
        let folder = local.target.url.trim_start_matches("fs://");
        for file in &local.sample {
            let Some(path) = file.path.strip_prefix(folder).ok().and_then(Path::to_str) else {
                return Ok(None);
            };
            let file_there = Some(v1::StagePath { stage: stage.clone(), path: path.to_owned() });
            let request = v1::DescribeStageFileRequest { file: file_there, with_sha256: false };
            match self.client.stages().describe_stage_file(request).await.map(tonic::Response::into_inner) {
                Ok(there) if (there.size, there.last_modified_ms) == (file.size, file.modified_ms) => {}
                Ok(_) => return self.check_fallback(local).map(|()| None),
                Err(status) => {
                    unseen(error_of_status(&status))?;
                    return self.check_fallback(local).map(|()| None);
                }
            }
        }
        Ok(Some(stage))
    }

    /// Uploads have no partition columns. So that one file that the server cannot read does not cost the others theirs, such a
    /// batch fails, and the watch splits it.
    pub(super) fn check_fallback(&self, local: &LocalSources) -> Result<()> {
        let is_partitioned =
            |name: &String| name.rsplit_once('/').is_some_and(|(folder, _)| folder.contains('='));
        match &local.target.choice {
            Choice::Named(names) if self.settled.len() > 1 && names.iter().any(is_partitioned) => {
                Err(Error::conflict("the server cannot read some of the files in place")
                    .hint("replace links to other directories by their files"))
            }
            _ => Ok(()),
        }
    }

    async fn send(&self, files: &[Sending], exists: bool, shown: String) -> Result<(Files, Ready)> {
        if files.iter().all(|sending| sending.file.size == 0) {
            return Err(Error::not_found(format!("no file matches '{shown}' (empty files are ignored)")));
        }
        self.check_formats(files)?;
        let bar = Progress::new(self.options.progress);
        let ready = self.uploads.send(files, exists.then_some(self.table), &bar).await;
        bar.finish();
        let ready = ready?;
        Ok((ready.files(), ready))
    }

    /// Rejects files of mixed formats before they are uploaded.
    fn check_formats(&self, files: &[Sending]) -> Result<()> {
        let says_type = |options: &String| options.to_ascii_uppercase().contains("TYPE");
        if self.load.format.is_some() || self.load.format_options.as_ref().is_some_and(says_type) {
            return Ok(());
        }
        let formats = files.iter().filter_map(|file| Some((format_of(&file.shown)?, &file.shown)));
        let mut counts = HashMap::<_, usize>::new();
        formats.clone().for_each(|(format, _)| *counts.entry(format).or_default() += 1);
        let Some((first, name)) = formats.clone().min_by_key(|(format, _)| Reverse(counts[format])) else {
            return Ok(());
        };
        match formats.clone().find(|(format, _)| *format != first) {
            Some((other, other_name)) => Err(Error::invalid(format!(
                "'{name}' is {first} and '{other_name}' is {other}: the extensions indicate different formats"
            ))
            .hint(client_text!(
                "skip the second with `--exclude {}`, or specify the format with `--format`",
                shell_word(&glob(other_name))
            ))),
            None => Ok(()),
        }
    }
}

fn files_of(target: &StageFiles, spelled: Option<String>, stage: &str) -> Files {
    match spelled {
        Some(path) => Files { location: format!("@{stage}/"), choice: Choice::Named(vec![path]) },
        None => Files { location: format!("@{stage}/{}", target.path), choice: target.choice.clone() },
    }
}

/// Whether a load that reads local files in place failed because the server cannot see them.
pub(super) fn is_unseen(error: &Error) -> bool {
    match error.kind() {
        ErrorKind::PermissionDenied => true,
        ErrorKind::NotFound => {
            error.file().is_some()
                || error.has_code(&Code::MISSING_FILE)
                || error.has_code(&Code::NO_MATCHING_FILE)
        }
        _ => false,
    }
}

/// Lists the files with their display names and their ledger identities.
fn sending_of(local: &LocalSources) -> Result<Vec<Sending>> {
    let current = std::env::current_dir().unwrap_or_default();
    let name = |path: &Path| path.to_string_lossy().into_owned();
    let sending = |file: LocalFile| {
        let shown = name(file.path.strip_prefix(&current).unwrap_or(&file.path));
        // A file has one identity, whichever symbolic links lead to its directory.
        let folder = file.path.parent().and_then(|folder| folder.canonicalize().ok());
        let whole = folder.zip(file.path.file_name()).map(|(folder, own)| folder.join(own));
        let known_as = name(whole.as_deref().unwrap_or(&file.path));
        Sending { known_as, file, shown, other_paths: Vec::new(), content_ids: Vec::new() }
    };
    Ok(local.files()?.into_iter().map(sending).collect())
}

/// Builds a not-found error that explains how the argument was interpreted.
pub(super) fn nothing_found(choice: &Choice, shown: &str) -> Error {
    let error = match choice {
        Choice::Pattern(_) => {
            Error::not_found(format!("no file matches the glob '{shown}' (empty files are ignored)"))
                .hint("*, ?, [ ] and { } are wildcards, unless a file has exactly this name")
        }
        Choice::Named(_) => {
            let error = Error::not_found(format!("no file named '{shown}' was found, or it is empty"));
            match shown.contains("://") || shown.starts_with('@') {
                true => error.hint(format!("to load a directory, end the URL with a slash: '{shown}/'")),
                false => error.hint("check the path; a relative path starts at the current directory"),
            }
        }
        Choice::All => Error::not_found(format!("no file found in '{shown}' (empty files are ignored)")),
    };
    error.diagnosed(Code::NO_MATCHING_FILE)
}
