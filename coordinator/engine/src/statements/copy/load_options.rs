//! Binds ON_CHANGE, REJECTS, SETTLE_TIME, MARKER_FILE and MANIFEST.

use stevedore_access::{Needs, On};
use stevedore_bind::external::{ResolvedTable, external_name};
use stevedore_bind::names::qualified;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_cluster::security::audit::Entry;
use stevedore_parser::ast::{
    CopyInto, CopyOptions, CreateMode, CreateTable, LocationRef, ObjectRef, OnError,
};
use stevedore_state::accounts::sponsors::{self, Access, ReferenceKind};
use stevedore_state::accounts::{Rights, Seen};
use stevedore_state::catalog::{self, Table};
use stevedore_state::jobs::{LoadOptions, RejectsTable};
use stevedore_tables::stores::ResolvedSource;
use stevedore_types::clock::UnixMillis;
use stevedore_types::file_identity::OnChange;
use stevedore_types::location::Location;
use stevedore_types::manifest::ManifestScope;
use stevedore_types::privilege::Privilege;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, Result, quote, rejects};
use uuid::Uuid;

use super::bind::BoundCopy;
use crate::core::Engine;

const SFTP_SETTLE_TIME_MS: u64 = 60_000;

/// An SFTP upload that has paused looks complete. Markers and manifests rule that out, and an INSERT reads every file.
pub(super) fn apply_store_defaults(options: &mut CopyOptions, copy: &CopyInto, root: &Location) {
    if root.kind() == StoreKind::Sftp
        && options.marker_file.is_none()
        && !options.manifest()
        && !copy.is_insert
    {
        options.settle_time_ms.get_or_insert(SFTP_SETTLE_TIME_MS);
    }
}

pub(super) fn manifest_scope(copy: &CopyInto) -> Option<ManifestScope> {
    copy.options.manifest().then(|| match copy.location() {
        LocationRef::Uri { .. } => ManifestScope::Bucket,
        LocationRef::Stage { .. } | LocationRef::UserStage { .. } => ManifestScope::Stage,
    })
}

/// The options that select files, apart from REJECTS.
pub(super) fn selection_options(bound: &BoundCopy, source: &ResolvedSource) -> LoadOptions {
    LoadOptions {
        naming: source.naming(),
        on_change: bound.options.on_change,
        settle_time_ms: bound.options.settle_time_ms,
        marker_file: bound.options.marker_file.clone(),
        manifest: bound.manifest,
        ..LoadOptions::default()
    }
}

impl Engine {
    pub(super) async fn check_load_options(
        &self,
        handle: &StatementHandle,
        copy: &CopyInto,
        table: &ResolvedTable,
        options: &CopyOptions,
    ) -> Result<()> {
        if options.manifest() && options.marker_file.is_some() {
            return Err(
                Error::invalid("MANIFEST and MARKER_FILE are mutually exclusive").hint("remove MARKER_FILE")
            );
        }
        if options.skips_deliveries && !options.manifest() && options.marker_file.is_none() {
            return Err(Error::invalid("ON_ERROR = SKIP_DELIVERY requires MARKER_FILE or MANIFEST")
                .hint("add MARKER_FILE = '_SUCCESS' or MANIFEST = TRUE, or use ON_ERROR = SKIP_FILE"));
        }
        if options.skips_deliveries && !options.manifest() && copy.files.is_some() {
            return Err(Error::invalid("FILES could load part of a delivery under ON_ERROR = SKIP_DELIVERY")
                .hint("name the delivery's directory in the path, or use ON_ERROR = SKIP_FILE"));
        }
        let replaces = options.on_change == Some(OnChange::Replace);
        let restricted = [
            replaces.then_some(("ON_CHANGE = REPLACE", copy.options.on_change.is_some())),
            options.rejects.as_ref().map(|_| ("REJECTS", copy.options.rejects.is_some())),
        ];
        for (option, is_own) in restricted.into_iter().flatten() {
            let option = if is_own { option.to_owned() } else { format!("the stage's option {option}") };
            if let Some(external) = table.external.as_ref().filter(|_| replaces) {
                return Err(Error::not_supported(format!(
                    "{option} for the external table '{}'",
                    external.name
                ))
                .hint("load a table of Stevedore's own, which an external table follows FROM CHANGES"));
            }
            if handle.transaction.is_some() {
                return Err(Error::not_supported(format!("{option} in a transaction"))
                    .hint("run the COPY outside of BEGIN … COMMIT, or with autocommit"));
            }
        }
        if replaces && copy.options.on_change.is_none() {
            let mut needs = Needs::default();
            needs.relation(Privilege::Delete, &copy.table);
            self.access.require(handle, &needs, &mut Entry::default()).await.map_err(|error| {
                error.context("the stage's COPY_OPTIONS replace rows (ON_CHANGE = SKIP keeps them)")
            })?;
        }
        match &options.rejects {
            None if copy.options.rejects_limit.is_some() => {
                Err(Error::invalid("REJECTS_LIMIT requires REJECTS").hint("add REJECTS = <table>"))
            }
            None => Ok(()),
            Some(_) if options.on_error() == OnError::Abort => Err(Error::invalid(
                "REJECTS keeps no rows under ON_ERROR = ABORT, because the first bad row fails the load",
            )
            .hint("add ON_ERROR = CONTINUE or ON_ERROR = SKIP_FILE")),
            Some(name) if qualified(handle, name) == qualified(handle, &copy.table) => {
                Err(Error::invalid("REJECTS names the table that is loaded")
                    .hint("name another table; it is created if it is missing"))
            }
            Some(name) => match external_name(&*self.replica.local(), handle, name)? {
                Some(name) => Err(Error::not_supported(format!("the external table '{name}' as REJECTS"))
                    .hint(format!(
                        "name a table of the default catalog: REJECTS = default.default.{}",
                        quote::identifier(&name.table)
                    ))),
                None => check_rejects_of_stage(
                    &Rights::of(self.replica.local(), &handle.who)?,
                    copy,
                    qualified(handle, name),
                ),
            },
        }
    }

    /// Creates the rejects table if it is missing.
    pub(super) async fn bind_rejects(
        &self,
        handle: &StatementHandle,
        options: &CopyOptions,
    ) -> Result<Option<RejectsTable>> {
        let Some(name) = &options.rejects else { return Ok(None) };
        if let rejects @ Some(_) = self.existing_rejects(handle, options).await? {
            return Ok(rejects);
        }
        // The result that is recorded under the handle's id must be that of the COPY.
        let handle = StatementHandle { id: Uuid::now_v7(), key: String::new(), ..handle.clone() };
        self.create_table(&handle, &definition(name)).await.map_err(in_rejects)?;
        let created = self.existing_rejects(&handle, options).await?;
        created.map(Some).ok_or_else(|| in_rejects(Error::invalid(format!("'{name}' is not a table"))))
    }

    /// Checks that the user may add rows to the table or, if it is missing, create it.
    pub(super) async fn existing_rejects(
        &self,
        handle: &StatementHandle,
        options: &CopyOptions,
    ) -> Result<Option<RejectsTable>> {
        let Some(name) = &options.rejects else { return Ok(None) };
        let rights = self.access.rights(&handle.who).await?;
        let (database, table) = qualified(handle, name);
        let table = catalog::table(&**rights.view(), &database, &table)?;
        let mut needs = Needs::default();
        match table {
            Some(_) => needs.relation(Privilege::Insert, name),
            None => needs.on(Privilege::Create, On::DatabaseOf(name.clone())),
        }
        self.access.require_of(&rights, handle, &needs, &mut Entry::default()).map_err(in_rejects)?;
        let Some(table) = table else { return Ok(None) };
        stevedore_state::keyed::check_writable(&**rights.view(), table.id).map_err(in_rejects)?;
        let field_ids = field_ids(name, &self.tables.schema_of_table(&table).await?)?;
        let Table { id, uuid, schema_id, spec_id, .. } = table;
        Ok(Some(RejectsTable {
            table: id,
            uuid,
            schema_id,
            spec_id,
            field_ids,
            limit: options.rejects_limit(),
        }))
    }
}

/// A stage's option creates a table only where the user who set the option could create it.
fn check_rejects_of_stage(
    rights: &Rights,
    copy: &CopyInto,
    (database, table): (String, String),
) -> Result<()> {
    let view = &**rights.view();
    let (None, LocationRef::Stage { name, .. }) = (&copy.options.rejects, copy.location()) else {
        return Ok(());
    };
    let Some(found) = catalog::database(&*Seen::by(rights), &database)? else { return Ok(()) };
    let reference = ReferenceKind::StageRejects.of(name);
    if catalog::table(view, &database, &table)?.is_some()
        || reference.sponsors(view)?.iter().any(|sponsor| rights.is_own_work(Some(sponsor), UnixMillis::MAX))
        || sponsors::is_allowed(view, &reference, &Access::NewTable(found.id))?
    {
        return Ok(());
    }
    let message =
        format!("the option REJECTS of stage '{name}' may not create a table in database '{database}'");
    Err(Error::denied(message)
        .about(name)
        .hint(format!("to create it, add REJECTS = {} to the COPY", quote::table_name(&database, &table))))
}

fn in_rejects(error: Error) -> Error {
    error.context("REJECTS")
}

fn definition(name: &ObjectRef) -> CreateTable {
    let column = |(name, ty): (&str, _)| Column {
        id: 0,
        name: name.to_owned(),
        ty,
        nullable: true,
        default: None,
        comment: None,
    };
    CreateTable {
        table: name.clone(),
        mode: CreateMode::IfNotExists,
        transient: false,
        columns: rejects::COLUMNS.map(column).into(),
        partition_by: Vec::new(),
        cluster_by: Vec::new(),
        options: Vec::new(),
        comment: None,
        as_query: None,
        like: None,
        checks: Vec::new(),
        field_options: Default::default(),
    }
}

fn field_ids(table: &ObjectRef, schema: &TableSchema) -> Result<Vec<i32>> {
    let find = |(name, ty): (&str, _)| {
        let fits =
            |column: &&Column| column.name.eq_ignore_ascii_case(name) && column.ty == ty && column.nullable;
        schema.columns.iter().find(fits).map(|column| column.id).ok_or_else(|| {
            Error::invalid(format!(
                "table '{table}' cannot hold rejected rows: it has no nullable column '{name}' of type {ty}"
            ))
            .hint("name a table that does not exist in REJECTS, and it is created")
        })
    };
    rejects::COLUMNS.into_iter().map(find).collect()
}
