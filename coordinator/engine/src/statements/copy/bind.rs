//! Binds a COPY statement to the objects that it names.

use futures::{FutureExt, StreamExt, stream};
use iceberg::spec::{TableMetadata, TableMetadataRef};
use stevedore_access::Needs;
use stevedore_bind::external::ResolvedTable;
use stevedore_bind::formats::{copy_options_of, declared_format, with_name_matching};
use stevedore_bind::legacy;
use stevedore_bind::names::{qualified, target_columns};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_bind::session::settings::group_of;
use stevedore_cluster::security::audit::Entry;
use stevedore_jobs::keyed::guards::check_placeholders;
use stevedore_jobs::planner::evolution::{Inspection, inspect_files};
use stevedore_jobs::planner::plan::{CopyPlan, TransformPlan};
use stevedore_jobs::selector::{Load, Purpose, Reader};
use stevedore_parser::ast::{
    ColumnMatchMode, ColumnRef, CopyInto, CopyOptions, CopySource, FileFormatRef, OnError, TransformItem,
};
use stevedore_state::catalog::Table;
use stevedore_state::jobs::{ClaimRule, ErrorMode, OnError as StateOnError};
use stevedore_state::streams;
use stevedore_tables::committer::options::takes_new_columns;
use stevedore_tables::committer::{Evolution, assign_ids};
use stevedore_tables::stores::{HivePartitionRoot, SourcePlan};
use stevedore_types::diagnostic::Code;
use stevedore_types::file_format::FileFormat;
use stevedore_types::file_identity::FileEntry;
use stevedore_types::load_rules::LoadRules;
use stevedore_types::location::Location;
use stevedore_types::manifest::ManifestScope;
use stevedore_types::plan_options::{PlanOptions, PurgeTo};
use stevedore_types::privilege::Privilege;
use stevedore_types::schema::field_options::FieldOptions;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::{Error, Result};

use super::empty_files::bind_empty_file_column;
use super::evolution::{awaits_header, evolution_plan, has_open_select};
use super::load_options::{apply_store_defaults, manifest_scope, selection_options};
use super::policy::Policy;
use super::rescue::bind_rescued_column;
use super::timezone;
use crate::core::Engine;
use crate::query::relations::stands_for_url;
use crate::statements::checks::check_format;

/// A COPY, bound to the objects that it names.
pub(crate) struct BoundCopy {
    /// `database.table`, for messages.
    pub(crate) table_name: String,
    /// The target table.
    pub(crate) table: ResolvedTable,
    /// The statement's options, falling back to the stage's.
    pub(crate) options: CopyOptions,
    pub(crate) plan: CopyPlan,
    pub(crate) manifest: Option<ManifestScope>,
    /// For a COPY that does not run: the table as its automatic fixes would leave it.
    pub(crate) fixed_table: Option<TableMetadataRef>,
}

fn on_error_of(on_error: OnError) -> StateOnError {
    let (mode, limit) = match on_error {
        OnError::Abort => (ErrorMode::Abort, 0),
        OnError::AbortAfter(n) => (ErrorMode::AbortN, n),
        OnError::Continue => (ErrorMode::Continue, 0),
        OnError::SkipFile => (ErrorMode::SkipFile, 0),
        OnError::SkipFileCount(n) => (ErrorMode::SkipFileN, n),
        OnError::SkipFilePercent(percent) => (ErrorMode::SkipFilePercent, u64::from(percent)),
    };
    StateOnError { mode, limit }
}

/// Why a COPY would fail, each error with the part of the statement that it is about. A COPY reports the first, and EXPLAIN all.
#[derive(Debug, Default)]
pub(super) struct Problems(pub(super) Vec<(&'static str, Error)>);

impl Problems {
    pub(super) fn add(&mut self, part: &'static str, error: Error) {
        self.0.push((part, error));
    }

    pub(super) fn check<T>(&mut self, part: &'static str, result: Result<T>) -> Option<T> {
        result.map_err(|error| self.add(part, error)).ok()
    }
}

/// What a COPY names. A part is `None` if it has a problem.
pub(super) struct CopyParts {
    table: Option<ResolvedTable>,
    pub(super) source: Option<SourcePlan>,
    pub(super) format: Option<FileFormat>,
    pub(super) options: CopyOptions,
    purge_to: Option<PurgeTo>,
}

impl Engine {
    /// Binds a COPY to the objects that it names, and builds its plan.
    pub(crate) async fn bind_copy_plan(
        &self,
        handle: &StatementHandle,
        copy: &CopyInto,
    ) -> Result<BoundCopy> {
        let mut problems = Problems::default();
        let parts = self.resolve_copy(handle, copy, &mut problems).await?;
        let bound = self.plan_copy(handle, copy, parts, &mut problems).await?;
        match problems.0.into_iter().next() {
            Some((_, error)) => Err(error),
            None => bound.ok_or_else(|| Error::internal("a COPY has neither a plan nor a problem")),
        }
    }

    /// The first step of binding: finds the table, the files, their format and the options.
    pub(super) async fn resolve_copy(
        &self,
        handle: &StatementHandle,
        copy: &CopyInto,
        problems: &mut Problems,
    ) -> Result<CopyParts> {
        let view = handle.state(&self.replica).await?;
        let table = problems.check("table", self.tables.resolve_table(&*view, handle, &copy.table).await);
        let mut policy = Policy::default();
        if let Some(table) = &table {
            problems.check("table", stevedore_state::keyed::check_writable(&*view, table.id));
            policy = Policy::of_table(&*view, table, handle.defined_on_ms)?;
        }
        let planned =
            self.stores.plan(&*view, &handle.user, copy.location(), copy.files.clone(), copy.pattern.clone());
        let (mut source, stage) = problems.check("location", planned).unzip();
        let stage = stage.flatten();
        if let Some(source) = &mut source
            && stage.as_ref().is_some_and(stands_for_url)
        {
            source.folder_columns = Some(HivePartitionRoot::BelowBucket);
        }
        let stage_options =
            stage.as_ref().and_then(|stage| problems.check("stage", copy_options_of(&stage.copy_options)));
        let declared = declared_format(&*view, copy.file_format.as_ref(), stage.as_ref());
        if let Some(FileFormatRef::Inline(format)) = &copy.file_format {
            problems.check("file format", check_format(&*view, handle, format));
        }
        let stated = declared.as_ref().map_or_default(|declared| policy.stated_format(declared.as_deref()));
        let format = problems.check("file format", declared.and_then(|format| policy.format(format)));
        let mut options = policy.options(copy, stage_options.unwrap_or_default(), format.as_ref(), stated);
        let resolved = source
            .as_ref()
            .and_then(|source| problems.check("location", self.stores.resolve(&*view, source)));
        if let Some(resolved) = &resolved {
            apply_store_defaults(&mut options, copy, &resolved.spec.root);
        }
        if let Some(table) = &table {
            problems.check("options", self.check_load_options(handle, copy, table, &options).await);
        }
        let mut purge_to = None;
        if let (Some(source), Some(resolved), true) = (&source, &resolved, options.purge())
            && problems.check("options", self.check_purge(handle, copy, &resolved.spec.root).await).is_some()
        {
            let bound = self.bind_purge_to(handle, copy, &options, source).boxed().await;
            purge_to = problems.check("options", bound).flatten();
        }
        let format =
            format.and_then(|format| problems.check("file format", with_name_matching(format, &options)));
        Ok(CopyParts { table, source, format, options, purge_to })
    }

    async fn check_purge(&self, handle: &StatementHandle, copy: &CopyInto, root: &Location) -> Result<()> {
        if !copy.options.purge() {
            let mut needs = Needs::default();
            needs.files(copy.location(), Privilege::Write);
            self.access.require(handle, &needs, &mut Entry::default()).await.map_err(|error| {
                error.context("the stage's COPY_OPTIONS delete loaded files (PURGE = FALSE keeps them)")
            })?;
        }
        if root.kind().traits().is_read_only {
            return Err(Error::not_supported(format!("PURGE in '{root}', where files cannot be deleted"))
                .hint("omit PURGE: a table loads each file only once"));
        }
        Ok(())
    }

    /// The second step of binding. Returns `None` if a part is missing; a plan that has problems must not run.
    pub(super) async fn plan_copy(
        &self,
        handle: &StatementHandle,
        copy: &CopyInto,
        CopyParts { table, source, format, options, purge_to }: CopyParts,
        problems: &mut Problems,
    ) -> Result<Option<BoundCopy>> {
        let Some(table) = table else { return Ok(None) };
        if let Some(format) = &format {
            problems.check("table", check_placeholders(&*self.replica.local(), table.id, format));
        }
        let Some(schema) = problems.check("table", self.tables.schema_of(&table).await) else {
            return Ok(None);
        };
        let mut columns = bind_columns(copy, &schema, problems);
        problems.check("options", bind_empty_file_column(&mut columns, &options, &schema));
        let transform = bind_transform(copy, &columns, problems);
        let (Some(mut source), Some(format)) = (source, format) else { return Ok(None) };
        if !options.hive_partitioning() {
            source.folder_columns = None;
        }
        let evolves_select = self.evolves_select(handle, copy, &table, &schema, &options).await?;
        let evolution = evolution_plan(&table, copy, &format, evolves_select);
        let evolution = problems.check("options", evolution).flatten();
        let mut plan =
            CopyPlan { evolution, ..copy_plan(handle, copy, source, format, transform, &columns, &options) };
        PlanOptions::update(&mut plan.settings, |options| {
            options.purge_to = purge_to;
            options.load_rules.awaits_header = awaits_header(&table, copy, &plan.format);
        })?;
        if plan.lossless && legacy::is_legacy_table(&*self.replica.local(), table.id)? {
            PlanOptions { has_padded_directories: true, ..PlanOptions::default() }.add_to(&mut plan.settings);
        }
        problems.check("table", self.bind_field_options(&mut plan, &table, &schema).await);
        problems.check("options", bind_rescued_column(&mut plan, copy, &schema));
        problems.check("table", timezone::bind(&self.replica, &table, copy, &mut plan));
        if plan.evolution.is_some()
            && let Err(error) = self.require_alter(handle, copy).await
        {
            let context = "every load with schema evolution needs ALTER, even if its files add no column";
            problems.add("table", error.context(context));
        }
        let (database, _) = qualified(handle, &copy.table);
        let table_name = format!("{database}.{}", table.name);
        Ok(Some(BoundCopy {
            table_name,
            table,
            options,
            plan,
            manifest: manifest_scope(copy),
            fixed_table: None,
        }))
    }

    /// The input of the selector, for a COPY that does not run.
    pub(super) async fn previewed_load(
        &self,
        handle: &StatementHandle,
        bound: &BoundCopy,
        purpose: Purpose,
    ) -> Result<Load> {
        let source = self.stores.resolve(&*self.replica.local(), &bound.plan.source)?;
        Ok(Load {
            purpose,
            replica: self.replica.clone(),
            table: Table::clone(&bound.table),
            rule: ClaimRule { force: bound.options.force(), max_files: bound.options.max_files },
            options: selection_options(bound, &source),
            source,
            rules: bound.plan.rules()?,
            error_mode: bound.plan.on_error.mode,
            purges: bound.options.purge(),
            transaction: handle.transaction_id(),
            reader: Some(Reader {
                context: self.context(),
                group: handle.group()?,
                table_name: bound.table_name.clone(),
                plan: bound.plan.clone(),
                metadata: self.tables.metadata_of(&bound.table).await?,
            }),
        })
    }

    /// Whether a COPY with a SELECT adds columns. Without ALTER, it holds a file with a new field instead.
    async fn evolves_select(
        &self,
        handle: &StatementHandle,
        copy: &CopyInto,
        table: &ResolvedTable,
        schema: &TableSchema,
        options: &CopyOptions,
    ) -> Result<bool> {
        Ok(takes_new_columns(&table.options)
            && has_open_select(copy, schema, options)
            && self.require_alter(handle, copy).await.is_ok())
    }

    pub(super) async fn target_metadata(&self, bound: &BoundCopy) -> Result<TableMetadataRef> {
        match &bound.fixed_table {
            Some(metadata) => Ok(metadata.clone()),
            None => self.tables.metadata_of(&bound.table).await,
        }
    }

    pub(super) async fn require_alter(&self, handle: &StatementHandle, copy: &CopyInto) -> Result<()> {
        let mut needs = Needs::default();
        needs.relation(Privilege::Alter, &copy.table);
        self.access.require(handle, &needs, &mut Entry::default()).await.map(drop)
    }

    async fn bind_field_options(
        &self,
        plan: &mut CopyPlan,
        table: &ResolvedTable,
        schema: &TableSchema,
    ) -> Result<()> {
        let metadata = self.tables.metadata_of(table).await?;
        set_field_options(plan, &metadata, schema)?;
        if self.removes_padding(plan, table, &metadata).await {
            PlanOptions::update(&mut plan.settings, |options| options.load_rules.removes_padding = true)?;
        }
        Ok(())
    }

    /// A feed that has always been padded keeps its spaces, or its new keys would differ from the stored ones.
    async fn removes_padding(
        &self,
        plan: &CopyPlan,
        table: &ResolvedTable,
        metadata: &TableMetadata,
    ) -> bool {
        let format = &plan.format;
        let may_have_header = format.parse_header || !format.is_explicit("PARSE_HEADER");
        let is_open = format.kind.is_delimited() && may_have_header && !format.is_explicit("TRIM_SPACE");
        if !is_open || metadata.current_snapshot().is_none() {
            return false;
        }
        let is_unpadded = async {
            let committer = match &table.external {
                Some(external) => &external.committer(&self.stores, &self.committer).await?,
                None => &self.committer,
            };
            committer.has_unpadded_strings(metadata).await
        };
        is_unpadded.await.unwrap_or_else(|error| {
            tracing::info!(%error, "it is unknown whether a table's strings are padded");
            false
        })
    }

    /// The columns that a COPY of these files would add or widen, with field ids that the table does not use.
    pub(crate) async fn new_columns(
        &self,
        handle: &StatementHandle,
        bound: &BoundCopy,
        files: &[FileEntry],
    ) -> Result<Vec<Column>> {
        let Some(evolution) = &bound.plan.evolution else { return Ok(Vec::new()) };
        let source = self.stores.resolve(&*self.replica.local(), &bound.plan.source)?;
        let (files, group) = (stream::iter(files.to_vec()).map(Ok), group_of(&bound.plan.settings)?);
        let metadata = self.target_metadata(bound).await?;
        let inspection = Inspection::against(&metadata, metadata.current_schema())?;
        let found =
            inspect_files(&self.workers, &group, &source, &bound.plan, evolution, files, &inspection).await?;
        let mut columns = found.changes(&metadata, metadata.current_schema())?;
        for column in &columns {
            if streams::is_change_column(&column.name)
                && let Some(error) = streams::hides_column(
                    &*self.access.seen(&handle.who).await?,
                    bound.table.id,
                    &column.name,
                )?
            {
                return Err(error);
            }
        }
        assign_ids(&mut columns, metadata.last_column_id().max(bound.table.last_field_id));
        let new = Evolution { columns };
        new.check_names(&metadata)?;
        Ok(new.columns)
    }
}

/// The target columns that exist.
fn bind_columns<'a>(copy: &CopyInto, schema: &'a TableSchema, problems: &mut Problems) -> Vec<&'a Column> {
    if let Some(columns) =
        problems.check("columns", target_columns(schema, copy.columns.as_deref(), &copy.table))
    {
        return columns;
    }
    let names = copy.columns.iter().flat_map(|names| names.chunks(1));
    names
        .filter_map(|name| problems.check("columns", target_columns(schema, Some(name), &copy.table)))
        .flatten()
        .collect()
}

fn bind_transform(copy: &CopyInto, columns: &[&Column], problems: &mut Problems) -> Option<TransformPlan> {
    let CopySource::Transform(transform) = &copy.source else { return None };
    let targets = columns.len();
    if let Some(items) = transform.items.as_ref().filter(|_| copy.columns.is_none()) {
        problems.check("transform", check_select_order(copy, items, columns));
    }
    if transform.parameters > 0 {
        problems.add("transform", Error::not_supported_yet("parameters in the transform of COPY INTO"));
    }
    // A problem with the column list would only be repeated.
    if let Some(count) = transform.expression_count()
        && count != targets
        && (copy.columns.is_none() || problems.0.is_empty())
    {
        let message = format!("the transform has {count} expressions, but the target has {targets} columns");
        let hint = format!("list the target columns: COPY INTO {} (…) FROM (…)", copy.table.in_sql());
        problems.add("transform", Error::invalid(message).hint(hint));
    }
    Some(TransformPlan { sql: transform.sql.clone(), relation: transform.relation.clone() })
}

/// The items of a SELECT fill the columns by position, whatever their names say.
fn check_select_order(copy: &CopyInto, items: &[TransformItem], columns: &[&Column]) -> Result<()> {
    if items.len() != columns.len() || items.iter().any(TransformItem::is_star) {
        return Ok(());
    }
    let mut misplaced = Vec::new();
    for (item, column) in items.iter().zip(columns) {
        let name = match (&item.alias, &item.source) {
            (Some(name), _) | (None, Some(ColumnRef::Name(name))) => name,
            _ => continue,
        };
        if !name.eq_ignore_ascii_case(&column.name) {
            misplaced.push((name, &column.name));
        }
    }
    // A name that belongs to a column which its own item fills is only read twice.
    let is_displaced = |name: &str| misplaced.iter().any(|(_, column)| column.eq_ignore_ascii_case(name));
    let mut swapped = misplaced.iter().filter(|(name, _)| is_displaced(name));
    let (Some((name, column)), Some(_)) = (swapped.next(), swapped.next()) else { return Ok(()) };
    let message = format!(
        "the SELECT has the table's columns in another order, so '{name}' would fill column '{column}'"
    );
    let hint = format!(
        "list the target columns in the order of the SELECT: COPY INTO {} (…) FROM (…)",
        copy.table.in_sql()
    );
    Err(Error::invalid(message).diagnosed(Code::MISPLACED_FIELDS).hint(hint))
}

pub(super) fn set_field_options(
    plan: &mut CopyPlan,
    metadata: &TableMetadata,
    schema: &TableSchema,
) -> Result<()> {
    let FieldOptions { aliases, null_markers, provisional } =
        FieldOptions::from_properties(metadata.properties(), schema);
    PlanOptions::update(&mut plan.settings, |options| {
        options.load_rules.aliases = aliases;
        options.load_rules.null_markers = null_markers;
        options.load_rules.provisional = provisional;
    })
}

/// The plan of a bound COPY that does not change the table's schema.
fn copy_plan(
    handle: &StatementHandle,
    copy: &CopyInto,
    source: SourcePlan,
    format: FileFormat,
    transform: Option<TransformPlan>,
    columns: &[&Column],
    options: &CopyOptions,
) -> CopyPlan {
    let mut settings = handle.settings.clone();
    let load_rules = LoadRules { has_column_list: copy.columns.is_some(), ..options.rules() };
    PlanOptions { load_rules, ..PlanOptions::default() }.add_to(&mut settings);
    CopyPlan {
        source,
        format,
        transform,
        field_ids: columns.iter().map(|column| column.id).collect(),
        case_sensitive: options.column_match_mode() == ColumnMatchMode::CaseSensitive,
        disable_variant_check: options.disable_variant_check(),
        lossless: options.lossless == Some(true),
        on_error: on_error_of(options.on_error()),
        return_failed_only: options.return_failed_only(),
        settings,
        traceparent: stevedore_server::telemetry::current_traceparent(),
        evolution: None,
    }
}
