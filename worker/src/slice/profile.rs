//! Reads a whole file as its load would, and reports everything that keeps it out of the table.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{ArrayRef, AsArray, RecordBatch, StringArray};
use futures::StreamExt;
use stevedore_decode::binding::{Contract, add_fault, add_nested_misfits, doubt_fractions, unmatched_names};
use stevedore_decode::spec::{ColumnSource, DecodeSpec, DecodedBatch, OutputColumn};
use stevedore_files::infer::{detect_failed_file, infer_columns, profile_fields, sample_values};
use stevedore_files::read::{FileEvent, ReadOptions, read_file};
use stevedore_proto::v1::{CopyCheck, CopySource, ErrorMode, FileTask, StageScan, TableTarget};
use stevedore_query::scans::hive_partitions::is_same_name;
use stevedore_types::diagnostic::{Code, Diagnostic};
use stevedore_types::drift::{DetectedLayout, Field, Misfits, Profile, Stop};
use stevedore_types::file_format::{FileFormat, MissingFieldAs};
use stevedore_types::load_rules::LoadRules;
use stevedore_types::schema::TableSchema;
use stevedore_types::schema::evolution::has_parts;
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::TypePolicy;
use stevedore_types::{Error, ErrorKind, Result};

use super::copy::{Input, Prepared, Ready};
use super::unreadable::is_unreadable;
use super::{SliceRunner, missing};

/// Further bad rows rarely tell more, and the rehearsal of the fix finds those that do.
const MAX_BAD_ROWS: usize = 50_000;
const MAX_EXAMPLE_CHARS: usize = 40;

impl SliceRunner {
    /// Returns the [`Profile`] as JSON in a single cell. Its fields and names need another pass over the file, so the check must ask
    /// for them with `max_records_per_file`.
    ///
    /// # Errors
    /// The store does not deliver the file.
    pub(super) async fn profile(
        &self,
        check: &CopyCheck,
        source: &CopySource,
        target: &TableTarget,
        table: &TableSchema,
        settings: &HashMap<String, String>,
    ) -> Result<RecordBatch> {
        let scan = source.scan.as_ref().ok_or_else(|| missing("its files"))?;
        let task = scan.files.first().ok_or_else(|| missing("its file"))?;
        let mut profile = Profile::default();
        match self.prepared(source, target, table, settings, None).await {
            Ok(Prepared::Input(input)) => {
                let missing_column = add_faults(&input, source, &mut profile).await?;
                doubt_fractions(&mut profile);
                profile.has_recognized_header = input.transform.spec().of_recognized_header().is_some();
                profile.first_values = input.first_values(0);
                for misfits in &mut profile.misfits {
                    misfits.parts = self.find_nested_misfits(&misfits.column, &input, scan, task).await?;
                }
                if check.max_records_per_file > 0 && !profile.fits() {
                    self.add_fields(&mut profile, &input, scan, task, missing_column).await?;
                }
            }
            Ok(Prepared::Unreadable(errors)) => {
                errors.into_iter().try_for_each(|(_, error)| add_failure(&mut profile, error))?;
            }
            Err(error) => add_failure(&mut profile, error)?,
        }
        if check.max_records_per_file > 0 && !profile.fits() {
            self.add_layout(&mut profile, scan, task).await?;
        }
        let json: ArrayRef = Arc::new(StringArray::from(vec![serde_json::json!(profile).to_string()]));
        Ok(RecordBatch::try_from_iter([("profile", json)])?)
    }

    /// `missing_column` is the one for whose absence the file is stopped.
    async fn add_fields(
        &self,
        profile: &mut Profile,
        input: &Input,
        scan: &StageScan,
        task: &FileTask,
        missing_column: Option<String>,
    ) -> Result<()> {
        let (store, _) = self.source_of(scan)?;
        let by_name = input.transform.spec().of_recognized_header();
        let spec = by_name.as_ref().unwrap_or(input.transform.spec());
        let format = spec.format.clone();
        let rules = &spec.contract.rules;
        match profile_fields(task, &store, &format, scan.case_sensitive, &spec.contract, &self.resources)
            .await
        {
            Ok(fields) => profile.fields = fields,
            Err(error) => add_failure(profile, error)?,
        }
        let names: Vec<&str> = profile.fields.iter().map(|field| field.name.as_str()).collect();
        // Schema evolution adds no column for a file that has none of the table's.
        let is_unrelated = profile.stop.as_ref().is_some_and(|stop| stop.code == Code::UNRELATED_FILE);
        let without_column =
            if is_unrelated { names.clone() } else { marked_fields(&profile.fields, rules, &format) };
        let of_records =
            std::mem::replace(&mut profile.names, unmatched_names(&names, &without_column, spec));
        // The fields do not show what only some records lack.
        if profile.names.needed.is_empty() && profile.names.optional.is_empty() {
            profile.names.needed = missing_column.map_or(of_records.needed, |column| vec![column]);
        }
        let is_new = |field: &&Field| profile.names.new.iter().any(|name| is_same_name(name, &field.name));
        let (mut sampled, known): (Vec<&Field>, Vec<&Field>) = profile.fields.iter().partition(is_new);
        // A known name may have passed to the values of a missing column.
        if !sampled.is_empty() && !profile.names.needed.is_empty() {
            sampled.extend(known);
        }
        profile.samples = sample_values(task, &store, &format, &sampled, &self.resources).await?;
        let as_text = Arc::new(spec_of_new_fields(profile, format));
        if !as_text.columns.is_empty()
            && let Some(Ok(first)) =
                read_file(task.clone(), store, as_text, self.resources.clone()).next().await
        {
            add_examples(&mut profile.fields, &first.batch);
        }
        add_keys(profile, input.key_fields(0), &spec.contract);
        Ok(())
    }

    /// Reads the field of a nested column again, as VARIANT. Returns nothing for any other column.
    async fn find_nested_misfits(
        &self,
        name: &str,
        input: &Input,
        scan: &StageScan,
        task: &FileTask,
    ) -> Result<Vec<Misfits>> {
        let of_load = input.transform.spec();
        let column = of_load.contract.column(name).filter(|column| has_parts(&column.ty));
        let decoded = of_load.columns.iter().find(|decoded| decoded.name.eq_ignore_ascii_case(name));
        let Some((column, decoded)) = column.zip(decoded) else { return Ok(Vec::new()) };
        let (store, format) = self.source_of(scan)?;
        let as_json = OutputColumn { ty: Some(SqlType::Variant), nullable: true, ..decoded.clone() };
        let mut spec = DecodeSpec::new(format, vec![as_json]);
        spec.contract = Arc::clone(&of_load.contract);
        spec.case_sensitive = of_load.case_sensitive;
        let mut batches = read_file(task.clone(), store, Arc::new(spec), self.resources.clone());
        let mut parts = Vec::new();
        while let Some(Ok(DecodedBatch { batch, .. })) = batches.next().await {
            let (transform, column) = (Arc::clone(&input.transform), column.clone());
            let examine = move || {
                add_nested_misfits(&mut parts, batch.column(0).as_string(), &column, transform.spec())
                    .map(|()| parts)
            };
            parts = self.resources.cpu.run(examine).await?;
        }
        Ok(parts)
    }

    /// Detects the file's format, and whether the file can be read at all.
    async fn add_layout(&self, profile: &mut Profile, scan: &StageScan, task: &FileTask) -> Result<()> {
        let (store, format) = self.source_of(scan)?;
        // Detection would describe a member that is not being loaded.
        if !format.member_pattern.is_empty() {
            return Ok(());
        }
        let detection = match detect_failed_file(task, &store, &format, &self.resources).await {
            Ok(detection) if detection.unfit.is_none() => detection,
            Err(error) if !is_of_content(&error) => return Err(error),
            // The file may be intact in another encoding.
            Err(error) if error.has_code(&Code::INVALID_ENCODING) && format.kind.is_text() => return Ok(()),
            _ => {
                profile.is_damaged |=
                    !profile.stop.as_ref().is_some_and(|stop| stop.code == Code::CONTAINER_ERROR);
                return Ok(());
            }
        };
        let detected = detection.look.format;
        let is_unexplained = |stop: &Stop| [Code::FILE_ERROR, Code::default()].contains(&stop.code);
        if profile.stop.as_ref().is_some_and(is_unexplained) {
            let files = std::slice::from_ref(task);
            match infer_columns(files, &store, &detected, scan.case_sensitive, usize::MAX, &self.resources)
                .await
            {
                Err(error) if !is_of_content(&error) => return Err(error),
                outcome => {
                    profile.is_damaged |= outcome.is_err_and(|error| error.kind() == ErrorKind::BadData)
                }
            }
        }
        profile.layout = Some(DetectedLayout { format: detected, first_record: detection.first_record });
        Ok(())
    }
}

/// Returns the column for whose absence the file is stopped.
async fn add_faults(input: &Input, source: &CopySource, profile: &mut Profile) -> Result<Option<String>> {
    let skips_bad_rows =
        source.on_error.as_ref().is_some_and(|on_error| on_error.mode() == ErrorMode::Continue);
    let mut bad_rows = 0;
    let mut last_bad_record = None;
    let mut events = input.read_all(ReadOptions::default());
    while bad_rows < MAX_BAD_ROWS
        && let Some((index, event)) = events.next().await
    {
        match event {
            Ok(Ready::Rows(rows)) if !skips_bad_rows => {
                bad_rows += rows.errors.len();
                profile.rows += (rows.batch.num_rows() + rows.errors.len()) as u64;
                for row in &rows.errors {
                    if add_fault(profile, &row.fault, row.line, input.transform.spec()) {
                        last_bad_record = Some(row.row);
                    }
                }
            }
            Ok(Ready::Other(FileEvent::Failed(error))) | Err(error) => {
                return add_failure(profile, error).map(|()| None);
            }
            Ok(Ready::Other(FileEvent::Finished(totals))) => {
                if let Some(records) = &mut profile.bad_records {
                    records.is_cut_off = last_bad_record.is_some_and(|row| row + 1 == totals.rows)
                        && input.has_finding(index, &Code::INCOMPLETE_FILE);
                }
                if let Some(note) = input.stopping_note(index, totals.rows == 0) {
                    profile.is_damaged = note.diagnostic.code == Code::INCOMPLETE_FILE;
                    let is_missing = note.diagnostic.code == Code::MISSING_COLUMNS;
                    let column = note.diagnostic.column.clone().filter(|_| is_missing);
                    add_stop(profile, note.diagnostic);
                    return Ok(column);
                }
            }
            Ok(_) => {}
        }
    }
    Ok(None)
}

/// The fields for which schema evolution adds no column, because of their NULL markers.
fn marked_fields<'a>(fields: &'a [Field], rules: &LoadRules, format: &FileFormat) -> Vec<&'a str> {
    let policy = TypePolicy::for_load(rules, format, fields);
    let marked = fields.iter().filter(|field| policy.needs_fix(field));
    marked.map(|field| field.name.as_str()).collect()
}

fn spec_of_new_fields(profile: &Profile, mut format: FileFormat) -> DecodeSpec {
    let column = |name: &String| OutputColumn {
        name: name.clone(),
        ty: Some(SqlType::String),
        source: ColumnSource::Name(name.clone()),
        nullable: true,
        has_default: false,
    };
    format.missing_field_as = MissingFieldAs::Null;
    DecodeSpec::new(format, profile.names.new.iter().map(column).collect())
}

/// Adds the directory keys that need a column or a type. The others would make any file seem related to the table.
fn add_keys(profile: &mut Profile, keys: Vec<Field>, contract: &Contract) {
    for key in keys {
        let typeless = profile.first_values.iter().flat_map(|column| contract.names_of(column));
        let mut wanted = profile.names.new.iter().map(String::as_str).chain(typeless);
        let is_field = profile.fields.iter().any(|field| is_same_name(&field.name, &key.name));
        if wanted.any(|name| is_same_name(name, &key.name)) && !is_field {
            profile.fields.push(key);
        }
    }
}

fn add_examples(fields: &mut [Field], batch: &RecordBatch) {
    for field in fields {
        let values = batch.column_by_name(&field.name).and_then(|column| column.as_string_opt::<i32>());
        let value = values.and_then(|values| values.iter().flatten().find(|value| !value.is_empty()));
        field.example = value.map(|value| value.chars().take(MAX_EXAMPLE_CHARS).collect());
    }
}

/// Returns the error unless the file's content has caused it.
fn add_failure(profile: &mut Profile, error: Error) -> Result<()> {
    if !is_of_content(&error) {
        return Err(error);
    }
    add_stop(profile, error.diagnostic().cloned().unwrap_or_default());
    Ok(())
}

fn is_of_content(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::BadData | ErrorKind::InvalidInput | ErrorKind::Unsupported)
        && !is_unreadable(error)
}

fn add_stop(profile: &mut Profile, diagnostic: Diagnostic) {
    profile.stop.get_or_insert(Stop { code: diagnostic.code, options: diagnostic.option });
}
