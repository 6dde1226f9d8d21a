//! Binds PURGE_TO, and keeps its directory apart from every location that a pipe loads.
//!
//! Files are moved with the connection of their source. So a user who may write only to the source's stage must not reach the
//! rest of its bucket through this option.

use stevedore_access::{Needs, On};
use stevedore_bind::formats::copy_options_of;
use stevedore_bind::names::location_of;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::audit::Entry;
use stevedore_jobs::scheduler::archive::Archive;
use stevedore_parser::ast::{ConnectionRef, CopyInto, CopyOptions, LocationRef, Statement};
use stevedore_parser::connection::StoreOptions;
use stevedore_state::catalog::{self, StageKind};
use stevedore_state::pipes::{self, Pipe, Scope};
use stevedore_tables::stores::{LocationPlan, ResolvedSource, SourcePlan, external_location};
use stevedore_types::ids::StageId;
use stevedore_types::location::azure::AzureUri;
use stevedore_types::location::{Location, directory_of};
use stevedore_types::plan_options::PurgeTo;
use stevedore_types::privilege::Privilege;
use stevedore_types::{Error, Result, sftp};

use super::for_pipe::{owners_handle, stage_of_copy};
use crate::core::Engine;
use crate::statements::checks::advice;

const HINT: &str = "name a directory outside the location, or one whose name starts with '_'";

/// The stage or URL from which files are moved.
struct Origin<'a> {
    stage: Option<&'a str>,
    /// The statement defines that stage, so its user has the stage's keys.
    is_being_defined: bool,
    place: LocationPlan,
    /// The whole stage, or the URL.
    root: ResolvedSource,
}

impl Engine {
    /// `options` include those of the stage.
    pub(super) async fn bind_purge_to(
        &self,
        handle: &StatementHandle,
        copy: &CopyInto,
        options: &CopyOptions,
        plan: &SourcePlan,
    ) -> Result<Option<PurgeTo>> {
        let Some(text) = options.purge_directory() else { return Ok(None) };
        let origin = self.origin(stage_name(copy.location()), plan.place.clone())?;
        let source = self.stores.resolve(&*self.replica.local(), plan)?;
        let bound = async {
            let archive = self.writable_archive(handle, text, &origin).await?;
            if is_loaded_by_copy(&archive, &source, plan).await? {
                return Err(
                    Error::invalid(format!("this COPY would load the files in '{text}' again")).hint(HINT)
                );
            }
            // CREATE PIPE does this for a pipe, because it knows which pipe it replaces.
            if !options.is_of_pipe {
                self.refuse_loading_pipe(handle, text, &archive, None).await?;
            }
            Ok(archive.directory)
        };
        // A stage's option keeps the files of its directories apart, whichever of them a COPY names.
        let (base, context) = match copy.options.purge_directory() {
            Some(_) => (&source.prefix, "PURGE_TO"),
            None => (&origin.root.prefix, "the stage's option PURGE_TO (PURGE = FALSE keeps the files)"),
        };
        let directory = bound.await.map_err(|error: Error| error.context(context))?;
        Ok(Some(PurgeTo { base: directory_of(base).to_owned(), directory }))
    }

    /// Checks the option of a stage that is being defined. Others will move files by it, so its author needs the privilege too.
    pub(crate) async fn check_purge_to_of_stage(
        &self,
        handle: &StatementHandle,
        name: &str,
        kind: &StageKind,
        options: &CopyOptions,
    ) -> Result<()> {
        let Some(text) = options.purge_directory() else { return Ok(()) };
        let checked = async {
            let origin = Origin { is_being_defined: true, ..self.origin_of_stage(name, kind)? };
            let archive = self.writable_archive(handle, text, &origin).await?;
            self.refuse_loading_pipe(handle, text, &archive, None).await
        };
        checked.await.map_err(|error| error.context("PURGE_TO"))
    }

    /// Refuses a pipe that would move its files to another pipe, or load those that a pipe or stage has moved.
    pub(crate) async fn check_purge_to_of_pipe(
        &self,
        handle: &StatementHandle,
        name: &str,
        copy: &CopyInto,
        scope: &Scope,
    ) -> Result<()> {
        if let Some((text, archive)) = self.archive_of_copy(&handle.user, copy)? {
            let checked = self.refuse_loading_pipe(handle, &text, &archive, Some(name)).await;
            checked.map_err(|error| error.context("PURGE_TO"))?;
        }
        for (kind, owner, archive) in self.stored_archives(name)? {
            if !archive.is_loaded_from(&scope.store, &scope.prefix, scope.pattern.as_deref()).await? {
                continue;
            }
            let seen = self.access.seen(&handle.who).await?;
            let is_visible = match kind {
                Mover::Pipe => pipes::pipe(&*seen, &owner)?.is_some(),
                Mover::Stage => catalog::stage(&*seen, &owner)?.is_some(),
            };
            let mover = match kind {
                Mover::Pipe if is_visible => format!("pipe '{owner}'"),
                Mover::Stage if is_visible => format!("stage '{owner}'"),
                _ => "another pipe or stage".to_owned(),
            };
            return Err(Error::invalid(format!(
                "the pipe would load the files that {mover} moves with PURGE_TO"
            ))
            .hint("exclude that directory with a longer path or with PATTERN"));
        }
        Ok(())
    }

    /// The archives of all stages, and of all pipes but one. A definition that is no longer valid moves no files.
    fn stored_archives(&self, except_pipe: &str) -> Result<Vec<(Mover, String, Archive)>> {
        let view = self.replica.local();
        let mut archives = Vec::new();
        for stage in catalog::stages(&*view)? {
            let options = copy_options_of(&stage.copy_options)?;
            let Some(text) = options.purge_directory() else { continue };
            let origin = self.origin_of_stage(&stage.name, &stage.kind);
            let found = origin.and_then(|origin| self.locate_archive(&stage.creator, text, &origin));
            if let Some((archive, _)) = advice("PURGE_TO of a stage", found.map(Some)) {
                archives.push((Mover::Stage, stage.name, archive));
            }
        }
        for pipe in pipes::pipes(&*view)? {
            // This avoids parsing most statements.
            if pipe.name == except_pipe
                || !pipe.definition.statement.to_ascii_uppercase().contains("PURGE_TO")
            {
                continue;
            }
            if let Some(archive) = advice("PURGE_TO of a pipe", self.archive_of_pipe(&pipe)) {
                archives.push((Mover::Pipe, pipe.name, archive));
            }
        }
        Ok(archives)
    }

    fn archive_of_pipe(&self, pipe: &Pipe) -> Result<Option<Archive>> {
        let handle = owners_handle(&self.replica, pipe)?;
        let (Statement::CopyIntoTable(copy), _) = self.parse(&handle)? else { return Ok(None) };
        Ok(self.archive_of_copy(&handle.user, &copy)?.map(|(_, archive)| archive))
    }

    /// Also returns the option as it is written.
    fn archive_of_copy(&self, user: &str, copy: &CopyInto) -> Result<Option<(String, Archive)>> {
        let of_stage = stage_of_copy(&self.replica, copy)?.map(|stage| copy_options_of(&stage.copy_options));
        let options = copy.options.or(&of_stage.transpose()?.unwrap_or_default());
        let Some(text) = options.purge_directory() else { return Ok(None) };
        let (plan, _) = self.stores.plan(&*self.replica.local(), user, copy.location(), None, None)?;
        let origin = self.origin(stage_name(copy.location()), plan.place)?;
        Ok(Some((text.to_owned(), self.locate_archive(user, text, &origin)?.0)))
    }

    fn origin<'a>(&self, stage: Option<&'a str>, place: LocationPlan) -> Result<Origin<'a>> {
        Ok(Origin { stage, is_being_defined: false, root: self.resolve_place(&place, "")?, place })
    }

    fn origin_of_stage<'a>(&self, name: &'a str, kind: &StageKind) -> Result<Origin<'a>> {
        let place = match kind {
            StageKind::External { url, source } => external_location(name, url, source),
            StageKind::Internal => {
                // A new stage has no id yet, and shares its store with no other.
                let existing = catalog::stage(&*self.replica.local(), name)?;
                LocationPlan::Internal(existing.map_or(StageId(u64::MAX), |stage| stage.id))
            }
        };
        self.origin(Some(name), place)
    }

    fn resolve_place(&self, place: &LocationPlan, path: &str) -> Result<ResolvedSource> {
        let (place, path) = (place.clone(), path.to_owned());
        let plan = SourcePlan { place, path, files: None, pattern: None, folder_columns: None };
        self.stores.resolve(&*self.replica.local(), &plan)
    }

    /// Also returns whether the option names a stage that has the origin's credentials.
    fn locate_archive(&self, user: &str, text: &str, origin: &Origin<'_>) -> Result<(Archive, bool)> {
        let source = &origin.root;
        let other_store = || {
            Error::invalid(format!("'{text}' is in another store than the loaded files")).hint(
                "files move only within their bucket, internal stage, SFTP account or local file system",
            )
        };
        let target = match parse_directory(text)? {
            LocationRef::Uri { url, .. } => {
                let location = Location::parse(&url)?;
                if source.is_internal() || location.store_root() != source.spec.root {
                    return Err(other_store());
                }
                if let Some(azure) = AzureUri::parse(&url) {
                    azure.complete(&mut source.spec.params.clone())?;
                }
                return Ok((Archive::new(source, location.path().to_owned()), false));
            }
            LocationRef::Stage { name, path } if origin.stage == Some(&name) => {
                self.resolve_place(&origin.place, &path)?
            }
            location => {
                let view = self.replica.local();
                self.stores.resolve(&*view, &self.stores.plan(&*view, user, &location, None, None)?.0)?
            }
        };
        let archive = Archive::new(source, target.prefix.clone());
        if !archive.is_in_store(&target.identity) {
            return Err(other_store());
        }
        Ok((archive, has_same_credentials(source, &target)))
    }

    /// The caller has checked that the user may write to the origin.
    async fn writable_archive(
        &self,
        handle: &StatementHandle,
        text: &str,
        origin: &Origin<'_>,
    ) -> Result<Archive> {
        let location = parse_directory(text)?;
        if stage_name(&location).is_some_and(|name| origin.stage != Some(name)) {
            let mut needs = Needs::default();
            needs.files(&location, Privilege::Write);
            self.access.require(handle, &needs, &mut Entry::default()).await?;
        }
        let (archive, has_same_credentials) = self.locate_archive(&handle.user, text, origin)?;
        let is_in_stage = origin.stage.is_some() && archive.directory.starts_with(&origin.root.prefix);
        if !has_same_credentials && !is_in_stage {
            let needs = needs_of_connection(origin, &archive.directory);
            self.access.require(handle, &needs, &mut Entry::default()).await?;
        }
        origin.root.store.check_allowed(&archive.directory)?;
        Ok(archive)
    }

    async fn refuse_loading_pipe(
        &self,
        handle: &StatementHandle,
        text: &str,
        archive: &Archive,
        except_pipe: Option<&str>,
    ) -> Result<()> {
        let mut all = pipes::pipes(&*self.replica.local())?;
        all.retain(|pipe| Some(pipe.name.as_str()) != except_pipe);
        let Some(pipe) = archive.find_loading_pipe(all).await? else { return Ok(()) };
        let loader = match pipes::pipe(&*self.access.seen(&handle.who).await?, &pipe.name)? {
            Some(pipe) => format!("pipe '{}'", pipe.name),
            None => "a pipe".to_owned(),
        };
        Err(Error::invalid(format!("{loader} would load the files in '{text}' again")).hint(HINT))
    }
}

/// The kind of object that has the option.
#[derive(Clone, Copy)]
enum Mover {
    Pipe,
    Stage,
}

/// The slash at the end is optional.
fn parse_directory(text: &str) -> Result<LocationRef> {
    if !text.starts_with('@') && !text.contains("://") {
        return Err(Error::invalid(format!("'{text}' is neither a URL nor a path in a stage"))
            .hint("use '@stage/done/', 's3://bucket/done/' or 'fs:///data/done/'"));
    }
    let slash = if text.ends_with('/') { "" } else { "/" };
    location_of(&format!("{text}{slash}"), None)
}

fn stage_name(location: &LocationRef) -> Option<&str> {
    match location {
        LocationRef::Stage { name, .. } => Some(name),
        LocationRef::UserStage { .. } | LocationRef::Uri { .. } => None,
    }
}

async fn is_loaded_by_copy(archive: &Archive, source: &ResolvedSource, plan: &SourcePlan) -> Result<bool> {
    let Some(files) = &plan.files else {
        return archive.is_loaded_from(&source.identity, &source.prefix, plan.pattern.as_deref()).await;
    };
    let slash = if directory_of(&source.prefix) == source.prefix { "" } else { "/" };
    Ok(files.iter().any(|file| format!("{}{slash}{file}", source.prefix).starts_with(&archive.directory)))
}

fn has_same_credentials(a: &ResolvedSource, b: &ResolvedSource) -> bool {
    let [of_a, of_b] =
        [a, b].map(|source| source.spec.params.iter().filter(|(key, _)| *key != sftp::PASSWORD_ID));
    a.spec.secrets == b.spec.secrets && of_a.eq(of_b)
}

/// What it takes to write to a directory with the origin's connection, as for a stage with that URL.
fn needs_of_connection(origin: &Origin<'_>, directory: &str) -> Needs {
    let mut needs = Needs::default();
    let spec = &origin.root.spec;
    let kind = spec.root.kind();
    let connection = match &origin.place {
        LocationPlan::Connection { connection, .. } => {
            ConnectionRef::Named { name: connection.clone(), storage_type: kind }
        }
        _ => {
            if let Some(stage) = origin.stage.filter(|_| !origin.is_being_defined && !spec.secrets.is_empty())
            {
                needs.on(Privilege::Ownership, On::Stage(stage.to_owned()));
            }
            let options = StoreOptions { kind, params: spec.params.clone(), secrets: spec.secrets.clone() };
            ConnectionRef::Inline(options)
        }
    };
    let url = format!("{}{directory}", spec.root);
    needs.files(&LocationRef::Uri { url, connection: Some(connection) }, Privilege::Write);
    needs
}
