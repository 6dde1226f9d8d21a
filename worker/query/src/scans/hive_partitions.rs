//! Hive partition columns: values in the directory names of a file's path (`year=2024/month=01/`), exposed as columns that the
//! file lacks.
//!
//! Takes a scan, whose message gives the offset at which parsing of its file paths starts. Returns the column names and types
//! over all files, and the values for one file's rows, which are built once per batch and repeated.

use std::borrow::Cow;
use std::sync::Arc;

use arrow::array::{ArrayRef, StringArray, UInt32Array};
use arrow::compute::take;
use stevedore_compute::functions::kernel;
use stevedore_compute::functions::kernel::Cast;
use stevedore_decode::cast::CastContext;
use stevedore_decode::fault::Fault;
use stevedore_decode::parse::notation::Notation;
use stevedore_decode::spec::CastOptions;
use stevedore_files::infer::InferredColumn;
use stevedore_proto::v1::{FileTask, StageScan};
use stevedore_types::Result;
use stevedore_types::location::hive_partitions::{HivePartitionType, HivePartitionValue, folder_values};
use stevedore_types::sql_type::SqlType;

use super::stage_scan::StageFile;

/// Parses the partition values in a file's path.
pub(crate) fn path_values(scan: &StageScan, task: &FileTask) -> Vec<HivePartitionValue> {
    let path = scan.folders_from.and_then(|from| task.path.get(from as usize..));
    path.map(folder_values).unwrap_or_default()
}

/// Returns the partition columns of a scan in order of appearance, each with a type that fits its values in all files. Names
/// are case-insensitive.
pub fn columns_of(scan: &StageScan) -> Vec<(String, SqlType)> {
    common_types(scan.files.iter().flat_map(|task| path_values(scan, task)))
}

/// Like [`columns_of`], for these values.
pub fn common_types(values: impl Iterator<Item = HivePartitionValue>) -> Vec<(String, SqlType)> {
    let mut columns: Vec<(String, HivePartitionType)> = Vec::new();
    for folder in values {
        let value = folder.value.as_deref();
        match columns.iter_mut().find(|(name, _)| is_same_name(name, &folder.name)) {
            Some((_, ty)) => *ty = ty.with(value),
            None => columns.push((folder.name, HivePartitionType::default().with(value))),
        }
    }
    columns.into_iter().map(|(name, ty)| (name, ty.sql_type())).collect()
}

/// Appends the partition columns of a scan after the columns of its files.
pub fn add_inferred(scan: &StageScan, columns: &mut Vec<InferredColumn>) {
    for (name, ty) in columns_of(scan) {
        if columns.iter().any(|column| is_same_name(&column.name, &name)) {
            continue;
        }
        let says = |task: &&FileTask| {
            path_values(scan, task)
                .iter()
                .any(|from_path| is_same_name(&from_path.name, &name) && from_path.value.is_some())
        };
        let files = scan.files.iter().filter(says).map(|task| task.name.as_str());
        columns.push(InferredColumn::new(name.clone(), ty, files, scan.files.len()));
    }
}

/// Whether two names refer to the same column.
pub fn is_same_name(one: &str, other: &str) -> bool {
    one == other || one.to_lowercase() == other.to_lowercase()
}

/// A column with one value per file, taken from the file's path.
#[derive(Debug, Clone)]
pub struct HivePartitionColumn {
    /// The key in the directory names.
    pub folder: String,
    pub ty: SqlType,
    /// Names the target column in messages.
    pub context: CastContext,
}

/// The values of a partition column for some rows of a file.
pub enum HivePartitionValues {
    /// The values from the path.
    Present(ArrayRef),
    /// The string cannot be cast to the type. Holds the reason.
    Invalid(Box<Fault>),
    /// No directory in the path has this key.
    Absent,
}

impl HivePartitionColumn {
    /// Creates a column that is named after its directory key.
    pub fn new(folder: &str, ty: SqlType) -> Self {
        let context = CastContext { column_number: 1, column_name: folder.to_owned() };
        Self { folder: folder.to_owned(), ty, context }
    }

    /// Returns the values for a number of rows of a file. The string is cast the same way as strings in a file.
    pub fn values(&self, file: &StageFile, rows: usize, cast: &CastOptions) -> Result<HivePartitionValues> {
        let Some(from_path) = self.path_values(file) else { return Ok(HivePartitionValues::Absent) };
        let Cast { values: one, rejects } = self.cast([from_path.value.as_deref()], cast)?;
        if let Some((_, mut fault)) = rejects.into_iter().next() {
            let value = from_path.value.as_deref().unwrap_or_default();
            fault.reason += &format!(", in the directory '{}={value}'", from_path.name);
            return Ok(HivePartitionValues::Invalid(Box::new(fault)));
        }
        Ok(HivePartitionValues::Present(take(&one, &UInt32Array::from(vec![0; rows]), None)?))
    }

    /// Returns one value per file, NULL if its path has none. Returns `None` if a value cannot be cast.
    pub(crate) fn of_files(&self, files: &[Arc<StageFile>], cast: &CastOptions) -> Option<ArrayRef> {
        let texts = files.iter().map(|file| self.path_values(file)?.value.as_deref());
        self.cast(texts, cast).ok().filter(|cast| cast.rejects.is_empty()).map(|cast| cast.values)
    }

    fn path_values<'f>(&self, file: &'f StageFile) -> Option<&'f HivePartitionValue> {
        file.folders.iter().find(|from_path| is_same_name(&from_path.name, &self.folder))
    }

    fn cast<'t>(
        &self,
        texts: impl IntoIterator<Item = Option<&'t str>>,
        options: &CastOptions,
    ) -> Result<Cast> {
        if self.ty == SqlType::Variant {
            let values: StringArray = texts.into_iter().map(|text| text.map(json_of)).collect();
            return Ok(Cast { values: Arc::new(values), rejects: Vec::new() });
        }
        let is_text = matches!(self.ty, SqlType::String | SqlType::Binary);
        let texts: StringArray = texts
            .into_iter()
            .map(|text| {
                text.map(|text| if is_text { Cow::Borrowed(text) } else { without_padding(text, options) })
            })
            .collect();
        let texts: ArrayRef = Arc::new(texts);
        let from = SqlType::String.to_field(&self.folder, true);
        // Paths do not use the notation of the files' fields.
        let options = CastOptions { notation: Notation::default(), ..options.clone() };
        kernel::cast_column(&texts, &from, &self.ty, &options, &self.context)
    }
}

/// Strips the padding of an integer, so that `month=01` loads even under LOSSLESS. A longer value, such as `0123`, is taken for a
/// code and stays unchanged.
fn without_padding<'t>(text: &'t str, options: &CastOptions) -> Cow<'t, str> {
    let is_padding = text.trim_start_matches('-').len() <= options.padded_directory_digits;
    match text.parse::<i64>() {
        Ok(number) if is_padding && !text.starts_with('+') => number.to_string().into(),
        _ => text.into(),
    }
}

/// Converts a value to a VARIANT. Integers become numbers, but `01` stays a string, which an expression casts if it needs a
/// number.
fn json_of(text: &str) -> String {
    match text.parse::<i64>() {
        Ok(number) if number.to_string() == text => text.to_owned(),
        _ => serde_json::Value::from(text).to_string(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, clippy::panic)]

    use arrow::array::AsArray;
    use arrow::datatypes::Int32Type;

    use super::*;

    fn scan(from: Option<u32>, paths: &[&str]) -> StageScan {
        let file = |path: &&str| FileTask { path: (*path).to_owned(), ..FileTask::default() };
        StageScan { folders_from: from, files: paths.iter().map(file).collect(), ..StageScan::default() }
    }

    #[test]
    fn columns_have_a_type_for_all_files() {
        let paths = ["t/x=1/d=2024-01-01/a", "t/X=02/y=a/b", "t/c"];
        let columns = [("x", SqlType::Int64), ("d", SqlType::Date), ("y", SqlType::String)];
        let columns: Vec<_> = columns.into_iter().map(|(name, ty)| (name.to_owned(), ty)).collect();
        assert_eq!(columns_of(&scan(Some(2), &paths)), columns);
        assert_eq!(columns_of(&scan(Some(6), &paths)), columns[1..]);
        assert_eq!(columns_of(&scan(None, &paths)), []);
    }

    #[test]
    fn values_are_cast_and_one_that_does_not_fit_is_named() {
        let scan = scan(Some(0), &["month=01/year=x/a.csv"]);
        let file = StageFile::new(&scan, &scan.files[0]);
        let values = |name: &str, ty: SqlType| {
            HivePartitionColumn::new(name, ty).values(&file, 3, &CastOptions::default()).unwrap()
        };
        let HivePartitionValues::Present(months) = values("Month", SqlType::Int32) else { panic!() };
        assert_eq!(months.as_primitive::<Int32Type>().values(), &[1, 1, 1]);
        let HivePartitionValues::Present(months) = values("month", SqlType::Variant) else { panic!() };
        assert_eq!(months.as_string::<i32>().value(2), "\"01\"");
        let HivePartitionValues::Invalid(why) = values("year", SqlType::Int32) else { panic!() };
        assert!(
            why.to_string().contains("'x'") && why.to_string().contains("the directory 'year=x'"),
            "{why}"
        );
        assert!(matches!(values("day", SqlType::Int32), HivePartitionValues::Absent));
    }
}
