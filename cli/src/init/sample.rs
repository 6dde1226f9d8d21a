//! What the files of one table show: the planner's format and columns, the producer, and the profile of their values.

use stevedore_api::flight_sql::FixRequest;
use stevedore_detect::dialect::Settled;
use stevedore_detect::feed::{Columns, Refinement, profiled_records};
use stevedore_detect::plan::{Audience, ColumnTypes, FieldNames, Files, LoadRequest, Plan};
use stevedore_detect::typing::settle_notes;
use stevedore_detect::{FormatOptions, join_options};
use stevedore_parser::quote::{self, literal};
use stevedore_types::diagnostic::Code;
use stevedore_types::drift::SampleProfile;
use stevedore_types::file_format::{ChangeFormat, FormatKind};
use stevedore_types::load_rules::{OnWarning, WarningAction};
use stevedore_types::schema::Column;
use stevedore_types::type_policy::TypePolicy;
use stevedore_types::{Error, Result};

use super::choices::Choices;
use super::existing_table::ExistingTable;
use super::flags::{Init, Kind};
use super::producers::{self, Envelope, encoded_values, settings};
use super::source::data_paths;
use crate::client::Client;
use crate::load::remedies::Scope;
use crate::load::rows_of;
use crate::load::tables::empty::lacks_rows;
use crate::load::tables::export::Export;
use crate::load::tables::format_flags::StatedFormat;
use crate::load::tables::grouping::TableFiles;

/// The fields that CHANGE_FORMAT adds.
pub(super) const CHANGE_FIELDS: [&str; 4] =
    [ChangeFormat::SEQUENCE, ChangeFormat::DELETED, ChangeFormat::RESYNC, ChangeFormat::SOURCE_TABLE];

pub(super) struct Sample {
    /// In the stage that exists while the command runs.
    files: Files,
    pub(super) format: FormatOptions,
    /// The planner's, until [`Self::refine`].
    pub(super) columns: Columns,
    pub(super) profile: SampleProfile,
    /// The columns whose types the profile must not change.
    fixed: Vec<String>,
    pub(super) has_rows: bool,
    pub(super) producer: Option<ChangeFormat>,
    pub(super) notes: Vec<String>,
    /// See [`Plan::has_open_end`].
    pub(super) has_open_end: bool,
    /// See [`Plan::has_chosen_records`].
    pub(super) has_chosen_records: bool,
    /// See [`Plan::target_columns`].
    pub(super) target_columns: Vec<String>,
    /// The names of the fields, if neither the files nor inference give them.
    field_names: Vec<String>,
}

/// What is known about a table before its files are read.
pub(super) struct Sampling<'a> {
    pub(super) kind: Kind,
    pub(super) format: Option<FormatKind>,
    pub(super) stated: StatedFormat,
    pub(super) dialect: &'a Settled,
    pub(super) choices: &'a Choices,
    pub(super) existing: Option<&'a ExistingTable>,
    pub(super) scope: Scope<'a>,
    pub(super) is_one_of_sheets: bool,
}

impl Sample {
    /// `None` if the files have neither rows nor a header.
    pub(super) async fn read(
        client: &Client,
        export: &Export<'_>,
        init: &Init,
        table: &TableFiles,
        sampling: Sampling<'_>,
    ) -> Result<Option<Self>> {
        let Sampling { kind, format, stated, dialect, choices, existing, scope, is_one_of_sheets } = sampling;
        let paths = data_paths(table);
        if paths.is_empty() {
            return Ok(None);
        }
        let files = export.files(&table.selection).await?;
        let mut request = LoadRequest {
            format,
            format_options: stated.options().to_owned(),
            header: stated.header,
            columns: stated.columns.clone(),
            types: (!init.types.is_empty()).then(|| init.types.join(",")),
            new_table: existing.is_none(),
            ..LoadRequest::new(files.clone(), existing.map_or("sampled", |table| &table.name).to_owned())
        };
        let mut settled = Vec::new();
        let envelope = match kind {
            Kind::Changes => Some(Envelope::read(client, &files).await),
            Kind::Append | Kind::Snapshots => None,
        };
        if let Some(options) = envelope.as_ref().and_then(|envelope| envelope.format_options(&paths, choices))
        {
            // Of two values for an option, the later one counts.
            request.format_options = join_options(&options, stated.options());
        } else {
            settled = dialect.apply(&mut request);
        }
        let mut plan = match export.plan(&request, &settled, None).await {
            Ok(plan) => plan,
            Err(error) => {
                // A header without rows is a guess, but no row depends on it.
                let accepting = OnWarning { action: WarningAction::Continue, ..OnWarning::default() };
                match export.plan(&request, &settled, Some(accepting)).await {
                    Ok(plan) if lacks_rows(client, &files, &plan).await => plan,
                    _ => {
                        let shown =
                            format!("{}/{}", init.source.trim_end_matches('/'), table.selection.directory);
                        return Err(scope
                            .render_error(with_selecting_flag(error, init))
                            .reworded(|text| text.replace(&files.location, &shown)));
                    }
                }
            }
        };
        if let Some(existing) = existing {
            existing.adapt(&mut plan).map_err(|error| scope.render_error(error))?;
        }
        let has_rows = !lacks_rows(client, &files, &plan).await;
        if !has_rows && !plan.format.has_header() {
            return Ok(None);
        }
        let profile = match plan.profile.take() {
            Some(profile) => profile,
            None if existing.is_some() => SampleProfile::default(),
            None => {
                let mut profile = read_profile(client, &files, &plan, paths.len()).await?;
                FieldNames(&stated.columns).rename_in(&mut profile);
                profile
            }
        };
        let producer = plan
            .format
            .get("CHANGE_FORMAT")
            .and_then(|name| ChangeFormat::parse("", name.trim_matches('\'')).ok());
        let declared = ColumnTypes::parse(&init.types, Audience::Cli)?.names();
        let list = plan.new_columns.or_else(|| existing.map(ExistingTable::file_columns)).unwrap_or_default();
        let fields: Vec<String> = list.iter().map(|column| column.name.clone()).collect();
        // A producer's files declare their types, or encode values as its recipe expects.
        let mut fixed = match producer {
            Some(_) => fields.clone(),
            None => declared.clone(),
        };
        let mut notes = plan.notes;
        // The other sheets have scripts of their own.
        notes.retain(|note| note.diagnostic.code != Code::OTHER_SHEETS || !is_one_of_sheets);
        fixed.extend(settle_notes(&mut notes, &profile, &TypePolicy::new(&profile.fields)));
        let notes = notes.iter().map(|note| scope.render_text(&note.text, &note.diagnostic.remedies));
        let mut notes: Vec<String> = notes.collect();
        if kind != Kind::Changes
            && let Some(producer) = producers::recognize(&fields, &paths)
        {
            notes.push(format!(
                "the files look like changes from {producer}, which only --kind changes applies"
            ));
        }
        let columns = Columns { list, ..Columns::default() };
        let is_positional = plan.format.kind.is_delimited() && !plan.format.has_header();
        let takes_column_names = existing.is_some() && is_positional && stated.columns.is_empty();
        let mut sample = Self {
            field_names: if takes_column_names { fields } else { stated.columns },
            has_open_end: plan.has_open_end,
            has_chosen_records: plan.has_chosen_records,
            target_columns: plan.target_columns,
            files,
            format: plan.format,
            columns,
            profile,
            fixed,
            has_rows,
            producer,
            notes,
        };
        let lacks_schemas =
            sample.format.kind.is_json() && envelope.is_some_and(|envelope| !envelope.has("schema"));
        if lacks_schemas && sample.producer == Some(ChangeFormat::Debezium) {
            let examined = settings::examined_paths(table, &paths);
            if encoded_values::check(client, &sample, &declared, &examined).await? {
                sample.format = sample.format.or("BINARY_FORMAT", "BASE64");
                sample.notes.push(
                    "decimals are in Base64, so each DECIMAL must keep the scale of its source column"
                        .to_owned(),
                );
            }
        }
        Ok(Some(sample))
    }

    pub(super) fn refine(&mut self, policy: &TypePolicy) {
        let Self { profile, format, fixed, .. } = self;
        profile.partial.retain(|name| !CHANGE_FIELDS.contains(&name.as_str()));
        self.columns = Refinement { profile, format, policy, fixed }.apply(&self.columns.list);
        self.notes.append(&mut self.columns.notes);
    }

    pub(super) fn column(&self, name: &str) -> Option<&Column> {
        self.columns.find(name)
    }

    /// What follows FROM in a query of some files. Their paths are relative to the table's directory.
    pub(super) fn relation(&self, paths: &[&str]) -> String {
        let names: Vec<String> = paths.iter().map(|path| literal(path)).collect();
        let files = format!(
            "{} (FILE_FORMAT => ({}), FILES => ({}))",
            literal(&self.files.location),
            self.format.in_sql(),
            names.join(", ")
        );
        if self.field_names.is_empty() {
            return files;
        }
        let fields = self
            .field_names
            .iter()
            .zip(1..)
            .map(|(name, position)| format!("${position} AS {}", quote::name(name)));
        format!("(SELECT {} FROM {files})", fields.collect::<Vec<_>>().join(", "))
    }
}

/// The planner proposes a pattern as for SQL.
fn with_selecting_flag(error: Error, init: &Init) -> Error {
    let Some(hint) = error.hint_text().filter(|_| error.has_code(&Code::FILES_DIFFER)) else { return error };
    let hint = match init.tables {
        Some(_) => format!("{hint}; --tables selects files, as in '{{table}}/*.csv'"),
        None => format!("{hint}; --pattern takes a pattern"),
    };
    error.hint(hint)
}

pub(super) async fn query(client: &Client, sql: &str) -> Result<Vec<Vec<String>>> {
    rows_of(&client.query(sql).await.map_err(Error::without_position)?)
}

async fn read_profile(
    client: &Client,
    files: &Files,
    plan: &Plan,
    file_count: usize,
) -> Result<SampleProfile> {
    let (location, pattern) = files.location_and_pattern();
    let records_per_file = profiled_records(plan, file_count);
    let request = FixRequest::Profile { location, pattern, format: plan.format.shown(), records_per_file };
    client.fix_request(&request).await.map_err(Error::without_position)
}
