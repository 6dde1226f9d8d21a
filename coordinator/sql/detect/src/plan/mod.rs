//! The load planner: detects the format of files, and proposes the CREATE TABLE and COPY INTO for them. Changes nothing.
//!
//! It runs on a coordinator, for `plan_load` and the console. `stevedore load` calls `plan_load`.

mod change_files;
mod column_order;
mod column_types;
mod detection;
mod exclusion;
mod field_names;
mod files;
mod flattening;
mod later_records;
mod questions;
mod request;
mod sampling;
mod server;
mod shorthands;
mod statements;
mod target;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use change_files::{may_wrap_events, recognize_envelope, stored_envelope};
pub use column_types::ColumnTypes;
pub use field_names::FieldNames;
pub use files::{Choice, Files, MAX_NAMES, MAX_PATTERN, escaped, extension, is_manifest_name};
use futures::future::BoxFuture;
pub use questions::Question;
pub use request::{Audience, LoadRequest};
pub use sampling::{Depth, infer_columns, profile_sample};
pub(crate) use server::read_column;
pub use server::{Listing, Rows, Server, Settings};
pub use shorthands::{Shorthands, TableOption};
pub use statements::{Layout, Plan};
use stevedore_parser::ast::CopyOptions;
use stevedore_parser::quote::literal;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::drift::SampleProfile;
use stevedore_types::file_identity::OnChange;
use stevedore_types::flattening::{FlatColumns, enclosing_objects};
use stevedore_types::location::hive_partitions::HivePartitionType;
use stevedore_types::options::table::SCHEMA_EVOLUTION;
use stevedore_types::schema::Column;
use stevedore_types::schema::aliases::Aliases;
use stevedore_types::schema::field_options::FieldOptions;
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::TypePolicy;
use stevedore_types::{Error, Result};

use self::statements::WarningRule;
use self::target::Target;
use crate::columns::check_new_columns;
use crate::notes::is_about_syntax;
use crate::remembered::MISSING_FIELDS;
pub use crate::table::{TableDescription, TableKey};
use crate::typing::{Typing, settle_notes};
use crate::{Detected, FormatOptions, Messages, Source, ambiguous};

/// The most files that are examined while a user waits.
pub const MAX_FILES: usize = 1_000;
pub fn plan<'a>(server: &'a dyn Server, request: &'a LoadRequest) -> BoxFuture<'a, Result<Plan>> {
    Box::pin(async move { Planner::open(server, request).await?.plan().await })
}

pub struct Planner<'a> {
    server: &'a dyn Server,
    request: &'a LoadRequest,
    settings: Settings,
    listing: Listing,
    findings: Mutex<Findings>,
}

#[derive(Default)]
struct Findings {
    notes: Vec<Note>,
    /// The files that made detection fail.
    mismatch: Option<Diagnostic>,
    may_have_manifest: bool,
}

impl<'a> Planner<'a> {
    pub async fn open(server: &'a dyn Server, request: &'a LoadRequest) -> Result<Self> {
        let table = Some(request.table.as_str()).filter(|table| !table.is_empty());
        let settings = server.settings(&request.files, table).await?;
        let mut planner =
            Self { server, request, settings, listing: Listing::default(), findings: Mutex::default() };
        // Named files can be loaded into an existing table without permission to list their bucket.
        if planner.is_reviewed() || request.new_table || !matches!(request.files.choice, Choice::Named(_)) {
            planner.listing = server.list(&request.files, request.max_files.min(MAX_FILES)).await?;
            planner.listing.is_complete &= !planner.needs_several_queries();
        }
        if planner.is_reviewed() {
            if planner.listing.files.is_empty() {
                return Err(planner.not_found());
            }
            planner.listing.notes.iter().for_each(|note| planner.note(note));
        }
        Ok(planner)
    }

    pub fn notes(&self) -> Vec<Note> {
        self.findings().notes.clone()
    }

    fn findings(&self) -> MutexGuard<'_, Findings> {
        self.findings.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Otherwise the job runs at once, and reports skipped files and fields itself.
    fn is_reviewed(&self) -> bool {
        self.request.audience == Audience::Sql
    }

    async fn plan(&self) -> Result<Plan> {
        let Self { request, settings, .. } = self;
        request.shorthands.check()?;
        let types = ColumnTypes::parse(request.types.as_slice(), request.audience)?;
        let table = if request.new_table { None } else { self.server.find_table(&request.table).await? };
        let known = table.as_ref().map(|table| &table.columns);
        let target = Target::new(table.as_ref())?;
        let other_options = self.copy_options()?;
        if let Some(table) = &table {
            self.note_unset_options(table);
        }
        let mut detected = self.detect(table.as_ref()).await?;
        let names = FieldNames(&request.columns);
        names.check(&detected).map_err(|error| self.with_doubt(error))?;
        let types = if known.is_none() { types.for_inference(names) } else { types };
        self.check_column_order(&detected, known.map_or(&[], Vec::as_slice)).await?;
        let mut profiled_format = None;
        let (mut new_columns, profile, is_sampled) = match known {
            Some(known) => {
                types.difference(&request.table, known)?.inspect(|note| self.note(note));
                self.note_unknown_fields(&detected.format, known).await;
                (None, SampleProfile::default(), false)
            }
            None => {
                let mut sampled = self.sample_new_table(&mut detected, &types).await;
                if let Ok((profile, _)) = &sampled
                    && self.avoid_colliding_paths(&mut detected, profile)?
                {
                    sampled = self.sample_new_table(&mut detected, &types).await;
                }
                let (profile, depth) = sampled.map_err(|error| self.with_doubt(error))?;
                profiled_format = Some(detected.format.clone());
                let columns = self.new_columns(&mut detected, &profile, &types, depth).await?;
                (Some(columns), profile, depth != Depth::Whole && detected.format.kind.is_text())
            }
        };
        let unchecked = match &new_columns {
            Some(columns) => Some(columns).filter(|columns| self.may_hide_points(columns, is_sampled)),
            None => known,
        };
        let rejects_ambiguous_numbers =
            unchecked.is_some_and(|columns| later_records::needs_number_check(&detected, columns));
        let is_own_schema = !request.columns.is_empty() || self.is_reviewed();
        let open_end = is_own_schema
            .then(|| names.allow_open_end(&mut detected, known.map_or(&[], Vec::as_slice)))
            .flatten();
        if let Some((columns, open_end)) = new_columns.as_mut().zip(open_end.as_ref()) {
            columns.retain(|column| column.name != *open_end);
        }
        let field_options = match &mut new_columns {
            Some(columns) => self.apply_type_policy(columns, &profile, &detected.format, &types),
            None => FieldOptions::default(),
        };
        target.adapt_format(self, &mut detected);
        flattening::remember(&mut detected, table.as_ref())?;
        let Detected { format, to_remember, sample, .. } = detected;

        let mut load_format = to_remember
            .filter(|format| !settings.is_external || format.flattens_objects())
            .map(|format| format!("LOAD_FORMAT = {}", literal(&format.shown())));
        let mut table_options =
            Vec::from_iter(request.partition_by.as_ref().map(|by| format!("PARTITION BY ({by})")));
        table_options.push(TableOption::enabled(SCHEMA_EVOLUTION).in_sql());
        table_options.extend(request.shorthands.options().iter().map(TableOption::in_sql));
        table_options.extend(load_format.take_if(|_| known.is_none()));

        let mut row_options =
            vec![statements::on_error_clause(request.on_error.as_deref().unwrap_or("ABORT"))];
        if settings.may_have_inferred_types && known.is_some() {
            // Otherwise the code `01234` would become a number.
            row_options.push("LOSSLESS = TRUE".to_owned());
        }
        let Findings { notes, may_have_manifest, .. } = std::mem::take(&mut *self.findings());
        let is_for_init = request.new_table && self.is_reviewed();
        // A profile has all fields of all records, whatever this option says.
        let is_profiled = profiled_format.is_some_and(|profiled| {
            profiled.without(MISSING_FIELDS) == format.clone().without(MISSING_FIELDS)
        });
        let on_warning = match &settings.copy_options.on_warning {
            Some(of_stage) => WarningRule { rule: of_stage.clone(), is_default: false },
            None => WarningRule { rule: target.on_warning(request), is_default: true },
        };
        let has_chosen_records =
            target::stated_formats(self, format.kind).any(|stated| stated.has_option("RECORD_PATH"));
        let first = sample.iter().find(|file| file.field_count > 0 && format.kind.is_delimited());
        let mut plan = Plan {
            field_count: first.map_or(0, |file| file.field_count),
            header_names: first
                .filter(|_| format.has_header())
                .map(|file| file.names().to_vec())
                .unwrap_or_default(),
            target_columns: Vec::new(),
            profile: (is_for_init && is_profiled).then_some(profile),
            table: request.table.clone(),
            rejects_late_fields: is_sampled && format.kind.is_json(),
            force: (request.force || settings.copy_options.force()).then_some(request.force),
            is_detected: !sample.is_empty(),
            save_format: load_format
                .map(|option| format!("ALTER TABLE {} SET OPTIONS ({option})", request.table)),
            rejects_ambiguous_numbers,
            new_columns,
            field_options,
            table_options,
            is_sampled,
            format,
            row_options,
            other_options,
            may_have_manifest,
            on_warning: Some(on_warning),
            has_safe_defaults: true,
            // A reviewed statement may also run for later files.
            has_open_end: open_end.is_some(),
            has_chosen_records,
            unites_columns: known.is_none() && !self.is_reviewed() && open_end.is_none(),
            notes,
        };
        names.apply(&mut plan, known.map_or(&[], Vec::as_slice));
        if let Some(columns) = plan.new_columns.as_ref().filter(|_| !request.columns.is_empty()) {
            check_new_columns(columns, &request.files.location)?;
        }
        Ok(plan)
    }

    /// `stevedore load` sets them itself.
    fn note_unset_options(&self, table: &TableDescription) {
        for option in self.request.shorthands.options() {
            if self.is_reviewed() && option.changes(&table.options) {
                let (name, option) = (&self.request.table, option.in_sql());
                self.note(&format!("the table exists; ALTER TABLE {name} SET {option} changes it"));
            }
        }
    }

    /// A doubt about the dialect may explain why the files cannot be read.
    fn with_doubt(&self, error: Error) -> Error {
        let findings = self.findings();
        match findings.notes.iter().find(|note| is_about_syntax(note)) {
            Some(note) => error.hint(&note.text).with_remedies(&note.diagnostic.remedies),
            None => error,
        }
    }

    /// The evidence is not conclusive, so it stops no unattended load.
    async fn check_column_order(&self, detected: &Detected, known: &[Column]) -> Result<()> {
        match column_order::check(self, detected, known).await {
            Err(error) if !self.is_reviewed() => {
                let mismatch = error.diagnostic().filter(|found| found.code == Code::FILES_DIFFER);
                self.findings()
                    .notes
                    .extend(mismatch.map(|found| Note::new(found.clone(), error.to_string())));
                Ok(())
            }
            checked => checked,
        }
    }

    async fn sample_new_table(
        &self,
        detected: &mut Detected,
        types: &ColumnTypes,
    ) -> Result<(SampleProfile, Depth)> {
        let format = &detected.format;
        let mut depth = Depth::choose(self.request, &self.listing, format);
        let mut profile = self.sample_fields(format, depth).await?;
        // A field may first appear beyond the sample.
        if depth != Depth::Whole
            && format.kind.is_json()
            && !types.are_all_in(&types.with_objects(profile.columns(), format))
        {
            depth = Depth::Whole;
            profile = self.sample_fields(format, depth).await?;
        }
        if depth != Depth::Whole && self.is_reviewed() {
            self.note(
                "the columns are inferred from a sample; a later value that does not fit them is a bad row",
            );
        }
        Ok((self.skip_later_headers(detected, profile, depth).await?, depth))
    }

    async fn new_columns(
        &self,
        detected: &mut Detected,
        profile: &SampleProfile,
        types: &ColumnTypes,
        depth: Depth,
    ) -> Result<Vec<Column>> {
        let mut columns = profile.columns();
        self.note_later_text(detected, profile).await;
        ambiguous::keep_as_text(&mut columns, &detected.format, &detected.notes);
        self.add_url_keys(&mut columns);
        let columns = types.apply(types.with_objects(columns, &detected.format))?;
        self.check_later_points(detected, &columns, depth).await?;
        self.convert_stated_columns(detected, &columns);
        self.suggest_change_format(&detected.format, &columns);
        check_new_columns(&columns, &self.request.files.location)?;
        Ok(columns)
    }

    /// Change files declare their types.
    fn apply_type_policy(
        &self,
        columns: &mut [Column],
        profile: &SampleProfile,
        format: &FormatOptions,
        stated: &ColumnTypes,
    ) -> FieldOptions {
        if format.has_option("CHANGE_FORMAT") {
            return FieldOptions::default();
        }
        let mut policy = TypePolicy::new(&profile.fields);
        policy.allows_provisional = !self.settings.is_external;
        let notes = &mut self.findings().notes;
        let fixed = [stated.names(), settle_notes(notes, profile, &policy)].concat();
        let typing = Typing::apply(columns, &fixed, profile, format, policy);
        notes.extend(typing.notes(columns));
        typing.attributes
    }

    fn add_url_keys(&self, columns: &mut Vec<Column>) {
        for key in &self.settings.url_keys {
            if !columns.iter().any(|column| column.name.eq_ignore_ascii_case(&key.name)) {
                let ty = HivePartitionType::default().with(key.value.as_deref()).sql_type();
                columns.push(Column::new(&key.name, ty));
            }
        }
    }

    /// A stated type, like that of an existing table, resolves values that detection would keep as text.
    fn convert_stated_columns(&self, detected: &mut Detected, columns: &[Column]) {
        detected.format = ambiguous::options_for(detected.format.clone(), &detected.sample, columns);
        for note in self.findings().notes.iter_mut() {
            if let Some(warning) = ambiguous::note_for(note.clone(), &detected.format, columns, None) {
                *note = warning;
            }
        }
    }

    /// Warns of the first file's fields that the table lacks. The load reports those of other files, and unreadable files.
    async fn note_unknown_fields(&self, format: &FormatOptions, known: &[Column]) {
        let is_positional = format.kind.is_delimited() && !format.has_header();
        if !self.is_reviewed() || is_positional || matches!(known, [only] if only.ty == SqlType::Variant) {
            return;
        }
        let depth = Depth::First { files: 1, records: 1_000 };
        let mut fields =
            infer_columns(self.server, &self.request.files, format, depth).await.unwrap_or_default();
        let known = FlatColumns::of_table(known, &Aliases::default(), format.kind);
        fields.retain(|field| !known.has_column(&field.name));
        if format.flattens_objects() {
            fields.retain(|field| {
                !known.has_columns_within(&field.name)
                    && !enclosing_objects(&field.name).any(|object| known.takes_whole(object))
            });
        }
        if !fields.is_empty() {
            self.note(&format!("the table has no column for {}", Column::in_sql(&fields)));
        }
    }

    /// Overrides the stage's options where they would load a file twice.
    fn copy_options(&self) -> Result<Vec<String>> {
        let (request, of_stage) = (self.request, &self.settings.copy_options);
        if self.settings.is_external && request.on_change == Some(OnChange::Replace) {
            return Err(Error::not_supported("replacing files in an external catalog"));
        }
        let inherited =
            CopyOptions { on_error: None, on_change: None, force: None, ..of_stage.clone() }.to_string();
        if !inherited.is_empty() {
            self.note(&format!("the stage's copy options also apply: {inherited}"));
        }
        let on_change = request.on_change.or(of_stage.on_change.map(|_| OnChange::Error));
        let options = [
            request.rejects.as_ref().map(|table| format!("REJECTS = {table}")),
            on_change.map(|mode| format!("ON_CHANGE = {}", mode.as_str().to_uppercase())),
        ];
        Ok(options.into_iter().flatten().collect())
    }
}
