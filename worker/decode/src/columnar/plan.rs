//! Matches the requested output columns to a file's columns.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use serde_json::Value;
use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::error::{Error, ErrorKind, Result};
use stevedore_types::file_format::MissingFieldAs;
use stevedore_types::merged_type::reads_exactly;
use stevedore_types::sql_type::SqlType;

use super::columns::FileColumn;
use crate::avro::Conversion;
use crate::binding::missing_nested_fields_note;
use crate::binding::{Binding, sightings_in_schema};
use crate::cast::{self, binary_variant};
use crate::changes::columnar::{ChangeLayout, flatten_columns, omit_unread_fields};
use crate::errors::cut;
use crate::findings::Finding;
use crate::names::{NameIndex, name_unnamed};
use crate::rescue::RescuedColumns;
use crate::spec::{ColumnSource, DecodeSpec, ExpectedColumns, OmittedColumns, OutputColumn, merge_hint};

/// The immutable mapping between a file's columns and the requested ones.
pub(crate) struct ColumnPlan {
    pub(crate) spec: DecodeSpec,
    /// With CHANGE_FORMAT, these are the columns of the flat records, and not those that the file stores.
    pub(crate) columns: Vec<FileColumn>,
    /// With the position of each of `columns` in a flattened batch.
    pub(super) changes: Option<(ChangeLayout, Vec<usize>)>,
    pub(crate) outputs: Vec<Output>,
    /// The file's columns that are read, in order.
    pub(crate) read: Vec<usize>,
    /// Which of `columns` a batch has. Differs from `read` only with CHANGE_FORMAT.
    pub(super) present: Vec<usize>,
    /// The schema of the output batches.
    pub(crate) schema: SchemaRef,
}

/// An output column and its source in this file.
pub(crate) struct Output {
    pub(super) column: OutputColumn,
    pub(crate) ty: SqlType,
    pub(crate) source: ColumnOrigin,
}

impl Output {
    /// Whether the column's default applies if a file lacks the column.
    pub(crate) fn has_default(&self) -> bool {
        self.column.has_default
    }

    /// Whether NULL is allowed.
    pub(crate) fn may_be_null(&self) -> bool {
        self.column.nullable
    }
}

pub(crate) enum ColumnOrigin {
    /// The n-th column of the file.
    Column(usize),
    /// All columns of the file.
    WholeRow,
    /// What the other outputs do not take.
    Rescued(RescuedColumns),
    /// No source. The value is NULL or the column's default.
    Missing,
}

impl ColumnPlan {
    /// Matches the columns of a spec to a file's.
    ///
    /// # Errors
    /// A requested column is missing (MISSING_FIELD_AS = ERROR), is ambiguous, has no SQL type, or cannot be cast to the
    /// requested type.
    pub(crate) fn new(columns: Vec<FileColumn>, spec: &DecodeSpec) -> Result<Self> {
        Self::with_avro_schema(columns, &Value::Null, spec)
    }

    /// Like [`Self::new`], for a file that may have change records.
    pub(crate) fn with_avro_schema(
        mut columns: Vec<FileColumn>,
        avro_schema: &Value,
        spec: &DecodeSpec,
    ) -> Result<Self> {
        let stored_columns = columns.len();
        let mut changes = flatten_columns(&mut columns, avro_schema, &spec.format)?;
        if let Some(ChangeLayout::Debezium(layout)) = &mut changes {
            layout.adapt_to(&mut columns, spec);
        }
        name_unnamed(columns.iter_mut().map(|column| &mut column.name));
        if let Some(expected) = &spec.expected {
            check_columns(&columns, expected, spec.case_sensitive)?;
        }
        let changes = changes.map(|layout| (layout, omit_unread_fields(&mut columns, spec)));
        columns.iter_mut().for_each(|column| keep_declared_encoding(column, spec));
        let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
        let mut binding = Binding::new(&names, &NameIndex::new(names.iter().copied()), spec)?;
        let mut is_read = vec![false; columns.len()];
        let omitted = spec.omitted_columns();
        let mut outputs = Vec::with_capacity(spec.columns.len());
        for (column, position) in spec.matched_columns().iter().zip(&binding.positions) {
            let source = source_of(column, *position, columns.len())?;
            let ty = match (&column.ty, &source) {
                (Some(ty), _) => ty.clone(),
                (None, ColumnOrigin::Column(index)) => columns[*index].natural_type()?,
                (None, ColumnOrigin::WholeRow | ColumnOrigin::Rescued(_)) => SqlType::Variant,
                (None, ColumnOrigin::Missing) => SqlType::String,
            };
            let describe = || format!("column '{}'", column.name);
            match &source {
                ColumnOrigin::Column(index) => {
                    cast::check_field(&columns[*index].source, &ty)
                        .map_err(|error| of_this_file(error).context(describe()))?;
                    if let (Some(ExpectedColumns::Shared { of, .. }), Some(wanted)) =
                        (spec.expected.as_deref(), &column.ty)
                    {
                        check_type(&columns[*index], wanted, of)?;
                    }
                    check_fields(&columns[*index], &ty, spec, &omitted, outputs.len())?;
                    report_counted_time(&columns[*index], &ty, spec, outputs.len());
                    is_read[*index] = true;
                }
                ColumnOrigin::WholeRow => {
                    is_read.fill(true);
                    for column in &columns {
                        column.natural_type()?;
                    }
                    cast::check(&SqlType::Variant, &ty).map_err(|error| error.context(describe()))?;
                }
                ColumnOrigin::Missing | ColumnOrigin::Rescued(_) => {}
            }
            outputs.push(Output { column: column.clone(), ty, source });
        }
        if let Some(column) = spec.columns.get(outputs.len()) {
            let rescued = RescuedColumns::new(&columns, &outputs)?;
            rescued.iter().flat_map(RescuedColumns::indexes).for_each(|index| is_read[index] = true);
            let source = rescued.map_or(ColumnOrigin::Missing, ColumnOrigin::Rescued);
            outputs.push(Output { column: column.clone(), ty: SqlType::Variant, source });
        }
        if spec.findings.is_some() {
            binding.unread.retain(|index| !(spec.evolves && columns[*index].field.data_type().is_null()));
            let mut unbound = binding.unbound(&names, spec);
            unbound.paths = sightings_in_schema(
                || columns.iter().map(|column| binary_variant::decoded(&column.field)).collect(),
                spec,
            );
            let declared =
                |name: &str| columns.iter().find(|column| column.name == name)?.natural_type().ok();
            unbound.refuse_unknown_fields(spec)?;
            unbound.typed_notes(spec, &declared).into_iter().for_each(|note| spec.report_note(note));
        }
        let present: Vec<usize> = (0..columns.len())
            .filter(|i| {
                changes.is_some() || is_read[*i] || spec.keeps_records && columns[*i].natural_type().is_ok()
            })
            .collect();
        let read = if changes.is_some() { (0..stored_columns).collect() } else { present.clone() };
        let fields: Vec<Field> =
            outputs.iter().map(|output| output.ty.to_field(&output.column.name, true)).collect();
        let schema = Arc::new(Schema::new(fields));
        Ok(Self { spec: spec.clone(), columns, changes, outputs, read, present, schema })
    }

    /// Whether the records are changes. If so, the file's statistics and encoded columns do not correspond to `columns`.
    pub(crate) fn has_changes(&self) -> bool {
        self.changes.is_some()
    }
}

/// A value is not decoded for a column that has its encoding: a TUPLE for a VARIANT, or an integer for a time.
fn keep_declared_encoding(column: &mut FileColumn, spec: &DecodeSpec) {
    let interval =
        column.raw.as_ref().filter(|raw| Conversion::from_field(raw) == Some(Conversion::TimeInterval));
    if interval.is_none() && !binary_variant::has_encoded(&column.field) {
        return;
    }
    let name = column.name.clone();
    let mut types = spec.types_for_field(&name);
    if let Some(raw) = interval {
        if types.any(SqlType::is_numeric) {
            *column = FileColumn::settled(Field::new(raw.name(), raw.data_type().clone(), true));
        }
    } else if types.any(binary_variant::holds_encoding) {
        column.field = binary_variant::as_structs(&column.field);
        column.source = binary_variant::as_structs(&column.source);
    }
}

/// Checks that a file's columns match the expected ones.
fn check_columns(columns: &[FileColumn], expected: &ExpectedColumns, case_sensitive: bool) -> Result<()> {
    match expected {
        ExpectedColumns::Same(expected) => {
            let same = |(column, (name, ty)): (&FileColumn, &(String, SqlType))| {
                column.name == *name && column.natural_type().is_ok_and(|natural| natural == *ty)
            };
            if columns.len() == expected.len() && columns.iter().zip(expected).all(same) {
                return Ok(());
            }
            Err(Error::bad_data("the file's columns differ from those that the transform was planned for"))
        }
        ExpectedColumns::Shared { all: None, .. } => Ok(()),
        ExpectedColumns::Shared { of, all: Some(all) } => {
            let key = |name: &str| if case_sensitive { name.to_owned() } else { name.to_lowercase() };
            let known: HashSet<String> = all.iter().map(|name| key(name)).collect();
            let Some(new) = columns.iter().find(|column| !known.contains(&key(&column.name))) else {
                return Ok(());
            };
            let ty = new.natural_type().map_or_else(|_| String::new(), |ty| format!(" ({ty})"));
            let message =
                format!("column '{}'{ty} is not in file '{of}', which defines the columns of *", new.name);
            Err(Error::bad_data(message).suggest(merge_hint()))
        }
    }
}

/// Checks the type of a file's column against its type in another file.
///
/// # Errors
/// Values would change. The error names both types.
fn check_type(column: &FileColumn, wanted: &SqlType, of: &str) -> Result<()> {
    let natural = column.natural_type()?;
    // An all-NULL column is compatible with any type.
    if column.field.data_type().is_null() || reads_exactly(&natural, wanted) {
        return Ok(());
    }
    let message = format!(
        "column '{}' is {natural} here but {wanted} in file '{of}', and that type cannot hold all of its values",
        column.name
    );
    Err(Error::bad_data(message).suggest(merge_hint()))
}

/// Reports nested fields that only a file's column or only the n-th output has, or that match under other names.
///
/// # Errors
/// Bad data for a lacking field if schema evolution inferred the type, and for a match under other names with LOSSLESS.
fn check_fields(
    column: &FileColumn,
    wanted: &SqlType,
    spec: &DecodeSpec,
    omitted: &OmittedColumns,
    output: usize,
) -> Result<()> {
    if spec.findings.is_none() || !column.source.data_type().is_nested() {
        return Ok(());
    }
    let found = column.natural_type()?;
    if let Some(tuple) = cast::matched_by_position(&column.name, &found, wanted) {
        if spec.cast_of(output).lossless {
            return Err(Error::bad_data(format!(
                "no field name of '{tuple}' matches: the file has {found}, the table has {wanted}"
            ))
            .hint(
                "map the fields in the SELECT of a COPY; with LOSSLESS = FALSE they are loaded by position",
            ));
        }
        spec.report(Finding::FieldsByPosition, &tuple);
    }
    for field in cast::dropped_fields(&column.name, &found, wanted) {
        if spec.cast_of(output).inferred && !spec.rescues {
            return Err(Error::bad_data(format!(
                "field '{field}' is not in the type that schema evolution inferred for its column, {wanted}"
            ))
            .hint("declare the column with all fields or as VARIANT, or cast it in the SELECT of the COPY"));
        }
        spec.report_unmatched(&field, omitted);
    }
    let name = &spec.columns[output].name;
    let missing = cast::missing_fields(name, &found, wanted);
    if spec.expects_fields_of(name) && spec.format.missing_field_as == MissingFieldAs::Error {
        missing.iter().for_each(|field| spec.report(Finding::MissingColumn, field));
    } else if spec.of_table && !missing.is_empty() {
        missing_nested_fields_note(name, &missing, spec).into_iter().for_each(|note| spec.report_note(note));
    }
    Ok(())
}

/// Warns of dates or times that load into integers, whose other values may have another unit. LOSSLESS rejects them instead.
fn report_counted_time(column: &FileColumn, wanted: &SqlType, spec: &DecodeSpec, output: usize) {
    if let Some(findings) = spec.findings.as_ref().filter(|_| spec.of_table && !spec.cast_of(output).lossless)
        && column.natural_type().is_ok_and(|found| cast::counts_time(&found, wanted))
    {
        let text = format!(
            "the dates or timestamps of '{}' were loaded as days or microseconds since 1970",
            cut(&column.name)
        );
        findings.add_note(Note::new(Code::CELL_VALUES, text));
    }
}

/// An impossible cast is normally a statement error at planning time. Here the statement is valid for other files, so the error
/// is attributed to this file.
fn of_this_file(error: Error) -> Error {
    match error.kind() {
        ErrorKind::InvalidInput => Error::bad_data(error.message()),
        _ => error,
    }
}

/// `width` is the number of the file's columns.
fn source_of(column: &OutputColumn, position: Option<usize>, width: usize) -> Result<ColumnOrigin> {
    match position {
        Some(index) if index < width => Ok(ColumnOrigin::Column(index)),
        Some(index) => {
            Err(Error::bad_data(format!("column {} was requested, but the file has only {width}", index + 1)))
        }
        None if column.source == ColumnSource::WholeRow => Ok(ColumnOrigin::WholeRow),
        None => Ok(ColumnOrigin::Missing),
    }
}

/// Whether NULL_IF applies to values of this type.
pub(crate) fn is_text(data_type: &DataType) -> bool {
    match data_type {
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => true,
        DataType::Dictionary(_, value) => is_text(value),
        _ => false,
    }
}
