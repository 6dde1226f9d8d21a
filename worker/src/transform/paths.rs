//! Replaces the JSON paths of a SELECT with columns, which are extracted in one pass over each document.
//!
//! The decoder extracts the paths of `$1` if nothing reads it whole, and those of the elements of its first FLATTEN where
//! possible. Otherwise a FLATTEN extracts the paths of its elements, and the transform the others.
//!
//! Casts stay where they are, so they see only the rows that reach them.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, new_null_array};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::logical_expr::{Expr, ident};
use stevedore_compute::error::from_datafusion;
use stevedore_compute::expand::ElementColumn;
use stevedore_compute::functions::parse_path;
use stevedore_compute::functions::variant::paths::{
    at_path, for_each_read, is_column_path, replace_paths, replace_text_paths,
};
use stevedore_decode::json::paths::{Form, Path, PathSet};
use stevedore_decode::spec::DecodeSpec;
use stevedore_query::scans::stage_scan::WHOLE_ROW;
use stevedore_types::Result;
use stevedore_types::file_format::FormatKind;
use stevedore_types::sql_type::SqlType;

use super::input::InputColumns;
use super::select::PlannedLevel;

/// A column that may hold JSON, and the columns that replace its paths.
#[derive(Default)]
struct Document {
    names: HashMap<Path, String>,
    /// Whether it is a VARCHAR rather than a VARIANT.
    is_text: bool,
    /// Whether it is `$1` or a part of it, but still as written in the file.
    is_unsorted: bool,
    is_in_filter: bool,
    /// The paths of the elements of its flattened array, if they can replace its text.
    element_paths: Option<Arc<PathSet>>,
}

impl Document {
    /// The column for a path of the document with this name.
    fn add(&mut self, name: &str, path: Path) -> Expr {
        let name = format!("__col_path_{}_{name}", self.names.len());
        ident(self.names.entry(path).or_insert(name).as_str())
    }

    fn columns(&self) -> BTreeMap<&String, &Path> {
        self.names.iter().map(|(path, name)| (name, path)).collect()
    }
}

/// The documents of records or of elements, by name.
#[derive(Default)]
pub(super) struct Documents(BTreeMap<String, Document>);

impl Documents {
    /// Rewrites all parts of a SELECT, and returns the documents among the `columns` of its records.
    pub(super) fn plan(
        columns: impl Iterator<Item = (String, SqlType)>,
        kind: FormatKind,
        filter: Option<&mut Expr>,
        levels: &mut [PlannedLevel],
        projection: &mut [Expr],
    ) -> Result<Self> {
        levels.iter_mut().try_for_each(move_path_to_input)?;
        let mut records = Self::default();
        for (name, ty) in columns.filter(|(_, ty)| matches!(ty, SqlType::Variant | SqlType::String)) {
            records.0.insert(name, Document { is_text: ty == SqlType::String, ..Document::default() });
        }
        if let Some(row) = records.0.get_mut(WHOLE_ROW).filter(|row| !row.is_text) {
            row.is_unsorted = DecodeSpec::has_row_paths(kind)
                && !is_read_whole(WHOLE_ROW, filter.as_deref(), levels, projection);
        }
        // The decoder of a binary format may apply the filter itself, but only to its own columns.
        if let Some(filter) = filter.filter(|_| kind.is_text()) {
            records.replace(filter, Form::Sorted)?;
            records.0.values_mut().for_each(|document| document.is_in_filter = !document.names.is_empty());
        }
        records.replace_in_next(levels, projection)?;
        Ok(records)
    }

    /// `form` applies to unsorted documents. Returns whether the expression reads one.
    fn replace(&mut self, expr: &mut Expr, form: Form) -> Result<bool> {
        let mut reads_unsorted = false;
        let replaced = replace_paths(std::mem::take(expr), &mut |column, steps| {
            let document = self.0.get_mut(&column.name).filter(|document| !document.is_text)?;
            reads_unsorted |= document.is_unsorted;
            let path = Path { steps, form: if document.is_unsorted { form } else { Form::AsWritten } };
            Some(document.add(&column.name, path))
        });
        let replaced =
            replace_text_paths(replaced.map_err(|e| from_datafusion(&e))?.data, &mut |column, path| {
                let document = self.0.get_mut(&column.name).filter(|document| document.is_text)?;
                Some(document.add(&column.name, path))
            });
        *expr = replaced.map_err(|e| from_datafusion(&e))?.data;
        Ok(reads_unsorted)
    }

    /// Rewrites what follows the filter on these documents.
    fn replace_in_next(&mut self, levels: &mut [PlannedLevel], projection: &mut [Expr]) -> Result<()> {
        let Some((level, later)) = levels.split_first_mut() else {
            return projection.iter_mut().try_for_each(|expr| self.replace(expr, Form::Sorted).map(drop));
        };
        for (_, expr) in &mut level.repeated {
            self.replace(expr, Form::Sorted)?;
        }
        let value = level.expansion.outputs.iter().position(|output| *output == ElementColumn::Value);
        let name = value.map(|value| level.fields[value].name().clone());
        if let Some((value, name)) = value.zip(name.as_ref())
            && !is_read_whole(name, level.filter.as_ref(), later, projection)
        {
            level.expansion.outputs.remove(value);
            level.fields.remove(value);
        }
        let form = if accepts_unsorted_arrays(level) { Form::SortedUnlessArray } else { Form::Sorted };
        let mut is_unsorted = false;
        for argument in &mut level.arguments {
            is_unsorted = self.replace(argument, form)? && form == Form::SortedUnlessArray;
        }
        let document = Document { is_unsorted, ..Document::default() };
        let mut elements = Self(name.map(|name| (name, document)).into_iter().collect());
        if let Some(filter) = &mut level.filter {
            elements.replace(filter, Form::Sorted)?;
        }
        elements.replace_in_next(later, projection)?;
        elements.add_outputs(level);
        if let (Some(row), Some(options)) = (self.0.get_mut(WHOLE_ROW), &level.expansion.json)
            && is_unsorted
            && options.arrays
            && !level.expansion.outputs.contains(&ElementColumn::Path)
        {
            row.element_paths.clone_from(&options.value_paths);
        }
        Ok(())
    }

    fn add_outputs(&self, level: &mut PlannedLevel) {
        let paths: Vec<Path> =
            self.0.values().flat_map(Document::columns).map(|(_, path)| path.clone()).collect();
        if let Some(options) = level.expansion.json.as_mut().filter(|_| !paths.is_empty()) {
            level.expansion.outputs.extend((0..paths.len()).map(ElementColumn::ValuePath));
            level.fields.extend(self.fields());
            options.value_paths = Some(PathSet::new(paths));
        }
    }

    pub(super) fn fields(&self) -> impl Iterator<Item = Field> {
        self.0
            .values()
            .flat_map(Document::columns)
            .map(|(name, path)| path.form.sql_type().to_field(name, true))
    }

    /// Forgets the paths that simplified expressions no longer read.
    pub(super) fn retain(&mut self, used: &HashSet<String>) {
        self.0.values_mut().for_each(|document| document.names.retain(|_, name| used.contains(name)));
        self.0.retain(|_, document| !document.names.is_empty());
    }

    pub(super) fn contains(&self, column: &str) -> bool {
        self.0.contains_key(column)
    }

    /// Returns the extraction for records with these fields, and the columns that they have after it.
    pub(super) fn compile(
        &self,
        mut fields: Vec<Field>,
        used: &HashSet<String>,
    ) -> (PathExtraction, InputColumns) {
        let document = |(column, field): (usize, &Field)| Some((column, self.0.get_key_value(field.name())?));
        let documents: Vec<_> = fields.iter().enumerate().filter_map(document).collect();
        let mut of_decoder = None;
        let [before_filter, after_filter] = [true, false].map(|is_early| {
            let mut sources = Vec::new();
            for (column, (name, document)) in &documents {
                if is_early == (document.is_unsorted || document.is_in_filter) {
                    let columns = document.columns();
                    let paths = PathSet::with_elements(
                        columns.values().copied().cloned(),
                        document.element_paths.clone(),
                    );
                    for (name, field) in columns.keys().zip(&paths.fields()) {
                        fields.push(field.as_ref().clone().with_name(name.as_str()));
                    }
                    if document.is_unsorted {
                        of_decoder = Some(Arc::clone(&paths));
                    }
                    sources.push(Source { column: *column, paths, is_read_whole: used.contains(*name) });
                }
            }
            Step { sources, schema: Arc::new(Schema::new(fields.clone())) }
        });
        (PathExtraction { of_decoder, before_filter, after_filter }, InputColumns::new(fields))
    }
}

/// Turns `INPUT => v, PATH => 'a'` into `INPUT => v:a`, unless the PATH column would show the difference.
fn move_path_to_input(level: &mut PlannedLevel) -> Result<()> {
    if let (Some(options), [input]) = (&mut level.expansion.json, &mut level.arguments[..])
        && !options.path.is_empty()
        && !level.expansion.outputs.contains(&ElementColumn::Path)
    {
        *input = at_path(std::mem::take(input), parse_path("FLATTEN", &std::mem::take(&mut options.path))?);
    }
    Ok(())
}

/// Whether the text of an array can affect a level's rows only through the paths of its elements.
fn accepts_unsorted_arrays(PlannedLevel { expansion, arguments, .. }: &PlannedLevel) -> bool {
    expansion.json.as_ref().is_some_and(|options| !options.recursive && options.path.is_empty())
        && !expansion
            .outputs
            .iter()
            .any(|output| matches!(output, ElementColumn::Value | ElementColumn::This))
        && arguments.iter().all(is_column_path)
}

/// Whether a filter or what directly follows it reads a column other than through a path.
fn is_read_whole(name: &str, filter: Option<&Expr>, levels: &[PlannedLevel], projection: &[Expr]) -> bool {
    let (repeated, others) =
        levels.first().map_or((&[][..], projection), |next| (&next.repeated, &next.arguments));
    let mut is_found = false;
    for expr in repeated.iter().map(|(_, expr)| expr).chain(others).chain(filter) {
        for_each_read(expr, &mut |column, steps| is_found |= column.name == name && steps.is_empty());
    }
    is_found
}

/// Appends the columns of paths to a batch of records.
#[derive(Debug)]
pub(super) struct PathExtraction {
    pub(super) of_decoder: Option<Arc<PathSet>>,
    pub(super) before_filter: Step,
    pub(super) after_filter: Step,
}

#[derive(Debug)]
pub(super) struct Step {
    sources: Vec<Source>,
    /// That of its result.
    pub(super) schema: SchemaRef,
}

#[derive(Debug)]
struct Source {
    column: usize,
    paths: Arc<PathSet>,
    is_read_whole: bool,
}

impl Step {
    pub(super) fn append_to(&self, columns: &mut Vec<ArrayRef>) -> Result<()> {
        for source in &self.sources {
            // The caller reports a batch that lacks columns.
            let Some(documents) = columns.get_mut(source.column) else { break };
            let values = source.paths.extract(documents)?;
            if !source.is_read_whole {
                // Filters would copy them.
                *documents = new_null_array(&DataType::Utf8, documents.len());
            }
            columns.extend(values);
        }
        Ok(())
    }

    pub(super) fn apply(&self, batch: RecordBatch) -> Result<RecordBatch> {
        if self.sources.is_empty() {
            return Ok(batch);
        }
        let (_, mut columns, _) = batch.into_parts();
        self.append_to(&mut columns)?;
        Ok(RecordBatch::try_new(Arc::clone(&self.schema), columns)?)
    }
}
