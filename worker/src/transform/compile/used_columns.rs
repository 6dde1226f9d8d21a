//! Lays out the source columns that the SELECT of a COPY reads: first those that are decoded, then those that describe the file.

use arrow::datatypes::Field;
use stevedore_decode::cast::CastContext;
use stevedore_decode::spec::{ColumnSource, OutputColumn};
use stevedore_query::scans::file_columns::FileColumn;
use stevedore_query::scans::hive_partitions::HivePartitionColumn;
use stevedore_types::sql_type::SqlType;

use super::direct_decoding::DirectDecoding;
use crate::transform::PathFallback;
use crate::transform::sources::{SourceColumn, Sources};

#[derive(Default)]
pub(super) struct UsedColumns {
    /// One for each of `decoded`, and then for each of `file_columns`.
    pub(super) fields: Vec<Field>,
    pub(super) decoded: Vec<OutputColumn>,
    /// For each decoded column, its number in messages: that of its target, if it has a single one.
    pub(super) numbers: Vec<usize>,
    /// For each decoded column, its target, if it has a single one.
    pub(super) decoded_for: Vec<Option<usize>>,
    /// The indexes of the decoded columns that a cast in the SELECT converts.
    pub(super) cast_columns: Vec<usize>,
    pub(super) path_fallbacks: Vec<PathFallback>,
    pub(super) file_columns: Vec<FileColumn>,
    /// Whether a column keeps the type that it has in the file.
    pub(super) has_file_types: bool,
}

impl UsedColumns {
    pub(super) fn new(sources: &Sources, direct: &DirectDecoding, is_used: impl Fn(&str) -> bool) -> Self {
        let mut used = Self::default();
        let mut file_fields = Vec::new();
        for (name, source) in sources.iter().filter(|(name, _)| is_used(name)) {
            let field = source.sql_type().to_field(name, true);
            match source {
                SourceColumn::Decoded(column) => {
                    let target = direct.target_of_source.get(name).copied();
                    let index = used.decoded.len();
                    let column_number = target.unwrap_or(index) + 1;
                    if let Some(key) = sources.path_fallbacks.get(name) {
                        let context = CastContext { column_number, column_name: column.name.clone() };
                        let folder =
                            HivePartitionColumn { folder: key.clone(), ty: source.sql_type(), context };
                        used.path_fallbacks.push(PathFallback { column: index, folder });
                    }
                    let is_json_row =
                        column.source == ColumnSource::WholeRow && column.ty == Some(SqlType::Variant);
                    used.has_file_types |= target.is_none() && !is_json_row;
                    if direct.cast_sources.contains(name) {
                        used.cast_columns.push(index);
                    }
                    used.decoded.push(column.clone());
                    used.numbers.push(column_number);
                    used.decoded_for.push(target);
                    used.fields.push(field);
                }
                SourceColumn::File(column) => {
                    used.file_columns.push(column.clone());
                    file_fields.push(field);
                }
            }
        }
        used.fields.extend(file_fields);
        used
    }

    /// Whether the field at this index has one value in all rows of a batch.
    pub(super) fn is_constant_in_batch(&self, index: usize) -> bool {
        let file_column =
            index.checked_sub(self.decoded.len()).and_then(|index| self.file_columns.get(index));
        file_column.is_some_and(FileColumn::is_constant_in_batch)
    }
}
