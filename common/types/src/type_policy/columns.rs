//! The column for a field: its type, its NULL markers, and whether it still waits for values.

use std::collections::BTreeSet;

use super::NAN;
use crate::drift::{Field, Values};
use crate::file_format::FileFormat;
use crate::load_rules::LoadRules;
use crate::schema::converts_to;
use crate::sql_type::SqlType;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InferredType {
    pub ty: SqlType,
    /// The column's NULL_IF.
    pub null_markers: Vec<String>,
    /// No value has shown the type, so the column is VARCHAR until one does.
    pub is_provisional: bool,
}

/// The rules for types, with what the fields of one sample show about their producer.
#[derive(Debug, Clone)]
pub struct TypePolicy {
    /// The files are change files, whose fields keep the types that their producer declares.
    pub has_declared_types: bool,
    /// The file format has a NULL_IF of its own.
    pub has_null_if: bool,
    /// An external catalog has no PROVISIONAL columns.
    pub allows_provisional: bool,
    /// Some field has both `t` and `f`.
    has_boolean_letters: bool,
    /// The markers that appear among numbers or dates, or that the table declares.
    proven_markers: BTreeSet<String>,
}

impl InferredType {
    pub fn plain(ty: SqlType) -> Self {
        Self { ty, null_markers: Vec::new(), is_provisional: false }
    }
}

impl TypePolicy {
    pub fn new<'a>(sample: impl IntoIterator<Item = &'a Field>) -> Self {
        let mut policy = Self {
            has_declared_types: false,
            has_null_if: false,
            allows_provisional: true,
            has_boolean_letters: false,
            proven_markers: BTreeSet::new(),
        };
        for Field { values, .. } in sample {
            policy.has_boolean_letters |= values.has_both_letters;
            if policy.is_typed(values) {
                policy.proven_markers.extend(values.markers.iter().cloned());
            }
        }
        policy
    }

    /// For the files of a COPY into an existing table.
    pub fn for_load(rules: &LoadRules, format: &FileFormat, sample: &[Field]) -> Self {
        let mut policy = Self::new(sample);
        policy.has_declared_types = format.change_format.is_some();
        policy.has_null_if = !format.null_if.is_empty();
        policy.proven_markers.extend(rules.null_markers.of_all_columns().cloned());
        policy
    }

    pub fn new_column(&self, field: &Field) -> InferredType {
        let as_written = InferredType::plain(field.ty.clone().unwrap_or(SqlType::String));
        if self.has_declared_types {
            return as_written;
        }
        let values = &field.values;
        if !values.markers.is_empty() && !self.are_missing_values(values) {
            return as_written;
        }
        let mut column = InferredType {
            ty: self.value_type(values).cloned().unwrap_or(SqlType::String),
            null_markers: self.markers(values),
            is_provisional: self.lacks_values(values),
        };
        if values.is_one_letter && self.has_boolean_letters {
            column.ty = SqlType::Boolean;
        }
        if column.is_provisional && !self.allows_provisional {
            return as_written;
        }
        column
    }

    /// Whether a new field has only words such as `NA`, and nothing shows whether they are missing values or text.
    pub fn has_only_doubtful_markers(&self, Field { values, .. }: &Field) -> bool {
        !self.has_declared_types
            && self.allows_provisional
            && !self.has_null_if
            && !values.markers.is_empty()
            && self.lacks_values(values)
            && !self.are_missing_values(values)
    }

    /// Whether a load must leave the column for a new field to a fix, because it cannot declare a NULL_IF or ask a question.
    pub fn needs_fix(&self, field: &Field) -> bool {
        !self.new_column(field).null_markers.is_empty() || self.has_only_doubtful_markers(field)
    }

    /// What a PROVISIONAL column with the `declared` markers becomes. It keeps those, and the result has only new ones.
    pub fn first_values(&self, field: &Field, declared: &[String]) -> InferredType {
        let values = &field.values;
        if self.has_declared_types {
            let reads_markers = values.markers.iter().all(|marker| declared.contains(marker));
            return match &values.lasting_type {
                Some(ty) if reads_markers && converts_to(&SqlType::String, ty) => {
                    InferredType::plain(ty.clone())
                }
                _ => InferredType::plain(SqlType::String),
            };
        }
        let mut column = self.new_column(field);
        column.null_markers.retain(|marker| !declared.contains(marker));
        // VARCHAR can become neither FLOAT nor a nested type.
        if column.ty == SqlType::Float32 {
            column.ty = SqlType::Float64;
        } else if column.ty != SqlType::String && !converts_to(&SqlType::String, &column.ty) {
            column.ty = SqlType::Variant;
        }
        column
    }

    /// The words among the values that may mean NULL.
    pub fn markers(&self, values: &Values) -> Vec<String> {
        let mut markers = Vec::from_iter(values.markers.iter().cloned());
        let is_text = !self.is_typed(values) && !self.lacks_values(values);
        if values.has_nan_as_only_number && !is_text && !self.has_declared_types {
            markers.push(NAN.to_owned());
        }
        markers
    }

    /// A quoted empty string is a value, which the column could not convert later.
    fn lacks_values(&self, values: &Values) -> bool {
        self.value_type(values).is_none() && !values.has_empty_strings
    }

    /// Whether the values are something else than text, apart from their markers.
    pub fn is_typed(&self, values: &Values) -> bool {
        self.value_type(values).is_some_and(|ty| *ty != SqlType::String)
    }

    fn value_type<'a>(&self, values: &'a Values) -> Option<&'a SqlType> {
        if self.has_declared_types { values.lasting_type.as_ref() } else { values.relaxed_type.as_ref() }
    }

    /// Among codes, `NA` may be Namibia. And a writer of `NULL` quotes that word if it is text, which a column's NULL_IF would not see.
    fn are_missing_values(&self, values: &Values) -> bool {
        let is_proven = values.markers.is_subset(&self.proven_markers);
        let is_code = self.value_type(values).is_some() && !values.has_long_text;
        self.is_typed(values) || is_proven && !is_code && !self.has_null_if
    }
}
