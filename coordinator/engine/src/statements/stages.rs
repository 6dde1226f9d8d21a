//! CREATE, ALTER and DROP STAGE.

use std::collections::BTreeMap;

use stevedore_access::Needs;
use stevedore_bind::execution::Execution;
use stevedore_bind::formats::{copy_options_of, named_format, option_pairs};
use stevedore_bind::names::mode_flags;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::audit::Entry;
use stevedore_parser::ast::{
    AlterStage, ConnectionRef, ConnectionSpec, CreateStage, FileFormatRef, LocationRef,
};
use stevedore_parser::connection::StoreOptions;
use stevedore_state::catalog::{self, StageFormat, StageKind, StageSource};
use stevedore_state::command::{Command, StageChange};
use stevedore_state::result::CommandResult;
use stevedore_state::sealing::stage_owner;
use stevedore_state::view::ReadView;
use stevedore_types::file_format::FormatKind;
use stevedore_types::location::{Location, signatures};
use stevedore_types::privilege::Privilege;
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, Result};

use crate::core::Engine;

fn holds_signatures(source: &StageSource) -> bool {
    matches!(source, StageSource::Inline { secrets, .. } if secrets.keys().any(|key| signatures::is_placeholder(key)))
}

impl Engine {
    fn stage_source(
        &self,
        view: &dyn ReadView,
        stage: &str,
        url: &str,
        spec: Option<&ConnectionRef>,
    ) -> Result<StageSource> {
        let location = Location::parse(url)?;
        location.require_folder()?;
        let kind = StoreKind::of_uri(url)?;
        match spec {
            Some(ConnectionRef::Named { name, .. }) => {
                self.stores.require_connection(view, name, kind)?;
                Ok(StageSource::Named(name.clone()))
            }
            Some(ConnectionRef::Inline(options)) => self.inline_source(stage, options),
            None => Ok(StageSource::Inline {
                storage_type: kind.as_str().to_owned(),
                params: BTreeMap::new(),
                secrets: BTreeMap::new(),
            }),
        }
    }

    fn inline_source(&self, stage: &str, options: &StoreOptions) -> Result<StageSource> {
        Ok(StageSource::Inline {
            storage_type: options.kind.as_str().to_owned(),
            params: options.params.clone(),
            secrets: self.stores.seal_all(&stage_owner(stage), &options.secrets)?,
        })
    }

    /// The URL that a stage stores and, if it was signed, the source that holds its secrets.
    fn seal_url(&self, stage: &str, url: &str) -> Result<(String, Option<StageSource>)> {
        let (url, secrets) = signatures::extract(url);
        if secrets.is_empty() {
            return Ok((url, None));
        }
        let options = StoreOptions { kind: StoreKind::Https, params: BTreeMap::new(), secrets };
        Ok((url, Some(self.inline_source(stage, &options)?)))
    }

    /// Checks the privileges that CREATE STAGE would need, because the options may select the machine's identity.
    async fn require_access(&self, handle: &StatementHandle, url: &str, options: StoreOptions) -> Result<()> {
        let location =
            LocationRef::Uri { url: url.to_owned(), connection: Some(ConnectionRef::Inline(options)) };
        let mut needs = Needs::default();
        needs.files(&location, Privilege::Read);
        needs.files(&location, Privilege::Write);
        self.access.require(handle, &needs, &mut Entry::default()).await.map(drop)
    }

    pub(crate) async fn bind_stage(&self, handle: &StatementHandle, create: &CreateStage) -> Result<Command> {
        let view = self.replica.read().await?;
        let (if_not_exists, or_replace) = mode_flags(create.mode);
        let kind = match &create.location {
            None => StageKind::Internal,
            Some(LocationRef::Uri { url, connection }) => {
                let source = self.stage_source(&*view, &create.name, url, connection.as_ref())?;
                let (url, signed) = self.seal_url(&create.name, url)?;
                let source = signed.unwrap_or(source);
                // Reject a stage that could never be read now, rather than at its first use.
                self.stores.check_source(&*view, &create.name, &url, &source)?;
                StageKind::External { url, source }
            }
            Some(other) => return Err(Error::invalid(format!("a stage's URL cannot be {other}"))),
        };
        let file_format =
            create.file_format.as_ref().map(|format| stage_format(&*view, format)).transpose()?;
        Box::pin(self.check_purge_to_of_stage(handle, &create.name, &kind, &create.copy_options)).await?;
        Ok(Command::CreateStage {
            name: create.name.clone(),
            kind,
            file_format,
            copy_options: option_pairs(&create.copy_options),
            comment: create.comment.clone().unwrap_or_default(),
            creator: handle.user.clone(),
            if_not_exists,
            or_replace,
        })
    }

    pub(crate) async fn alter_stage(
        &self,
        handle: &StatementHandle,
        alter: &AlterStage,
    ) -> Result<Execution> {
        let view = self.replica.read().await?;
        let mut changes = Vec::new();
        let stage = catalog::stage(&*view, &alter.name)?;
        let current_url = stage.as_ref().and_then(|stage| match &stage.kind {
            StageKind::External { url, .. } => Some(url.clone()),
            StageKind::Internal => None,
        });
        if stage.is_some() && current_url.is_none() && (alter.url.is_some() || alter.connection.is_some()) {
            return Err(Error::invalid(format!(
                "stage '{}' is internal: it has no URL and no connection",
                alter.name
            )));
        }
        let mut source = stage.as_ref().and_then(|stage| match &stage.kind {
            StageKind::External { source, .. } => Some(source.clone()),
            StageKind::Internal => None,
        });
        let mut signed = source.clone().filter(holds_signatures);
        let (mut url, mut new_source) = (current_url, None);
        if let Some(new_url) = &alter.url {
            Location::parse(new_url)?.require_folder()?;
            if signed.is_some() {
                new_source = Some(self.stage_source(&*view, &alter.name, new_url, None)?);
            }
            let stored;
            (stored, signed) = self.seal_url(&alter.name, new_url)?;
            changes.push(StageChange::SetUrl(stored.clone()));
            url = Some(stored);
        }
        if let (Some(connection), Some(url)) = (&alter.connection, &url) {
            let storage_type = StoreKind::of_uri(url)?;
            new_source = Some(match connection {
                ConnectionSpec::Named(name) => {
                    self.stores.require_connection(&*view, name, storage_type)?;
                    StageSource::Named(name.clone())
                }
                ConnectionSpec::Inline(pairs) => {
                    let options = StoreOptions::for_url(url, pairs.iter().cloned())?;
                    self.require_access(handle, url, options.clone()).await?;
                    self.inline_source(&alter.name, &options)?
                }
            });
        }
        // A connection to a web server has no options, and must not replace the secrets of the URL.
        if let Some(new_source) = signed.or(new_source) {
            changes.push(StageChange::SetSource(new_source.clone()));
            source = Some(new_source);
        }
        if let (Some(url), Some(source)) = (&url, &source) {
            if let (Some(_), StageSource::Inline { params, secrets, .. }) = (&alter.url, source) {
                let secrets = self.stores.open_all(&stage_owner(&alter.name), secrets)?;
                let options = StoreOptions { kind: StoreKind::of_uri(url)?, params: params.clone(), secrets };
                self.require_access(handle, url, options).await?;
            }
            self.stores.check_source(&*view, &alter.name, url, source)?;
        }
        if let Some(format) = &alter.file_format {
            changes.push(StageChange::SetFileFormat(stage_format(&*view, format)?));
        }
        if let Some(options) = &alter.copy_options {
            if stage.is_some() {
                let kind = url
                    .zip(source)
                    .map_or(StageKind::Internal, |(url, source)| StageKind::External { url, source });
                Box::pin(self.check_purge_to_of_stage(handle, &alter.name, &kind, options)).await?;
            }
            let earlier = stage.as_ref().map(|stage| copy_options_of(&stage.copy_options));
            let earlier = earlier.transpose()?.unwrap_or_default();
            let monitoring = options.monitoring.or(&earlier.monitoring);
            let mut options = if options.monitoring.is_alone { earlier } else { options.clone() };
            options.monitoring = monitoring;
            changes.push(StageChange::SetCopyOptions(option_pairs(&options)));
        }
        if let Some(comment) = &alter.comment {
            changes.push(StageChange::SetComment(comment.clone()));
        }
        if alter.unset_file_format {
            changes.push(StageChange::UnsetFileFormat);
        }
        if alter.unset_comment {
            changes.push(StageChange::UnsetComment);
        }
        let command = Command::AlterStage { name: alter.name.clone(), if_exists: alter.if_exists, changes };
        self.proposer.command(handle, command).await
    }

    pub(crate) async fn drop_stage(
        &self,
        handle: &StatementHandle,
        name: String,
        if_exists: bool,
    ) -> Result<Execution> {
        let result = self.proposer.propose_once(handle, Command::DropStage { name, if_exists }).await?;
        if let CommandResult::StageDropped { stage: Some(stage), internal: true } = result {
            // The stage is dropped even if deleting its files fails; any remaining files are unreachable.
            if let Err(error) = self.stores.delete_internal_stage(stage).await {
                tracing::warn!(stage = stage.0, %error, "failed to delete the files of a dropped internal stage");
            }
        }
        Ok(Execution::nothing())
    }
}

fn stage_format(view: &dyn ReadView, format: &FileFormatRef) -> Result<StageFormat> {
    match format {
        FileFormatRef::Named(name) => {
            let format = named_format(view, name)?;
            // The state knows only saved formats and reserved names.
            let is_known = FormatKind::is_reserved_name(name) || catalog::file_format(view, name)?.is_some();
            Ok(if is_known {
                StageFormat::Named(name.clone())
            } else {
                StageFormat::Inline(Box::new(format))
            })
        }
        FileFormatRef::Inline(format) => Ok(StageFormat::Inline(format.clone())),
    }
}
