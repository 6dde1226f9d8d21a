//! Applies the type policy to the columns of a new table, for the planner and for `init`, and words its doubts.

use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::drift::SampleProfile;
use stevedore_types::schema::Column;
use stevedore_types::schema::field_options::FieldOptions;
use stevedore_types::type_policy::{InferredType, TypePolicy};

use crate::FormatOptions;

#[derive(Debug, Clone, Default)]
pub struct Typing {
    pub attributes: FieldOptions,
    /// The names of the columns for each kind of note.
    without_values: Vec<String>,
    with_markers: Vec<String>,
    with_words: Vec<String>,
    maps: Vec<String>,
}

impl Typing {
    /// Changes the types of the columns, except for those that are `fixed`.
    pub fn apply(
        columns: &mut [Column],
        fixed: &[String],
        profile: &SampleProfile,
        format: &FormatOptions,
        mut policy: TypePolicy,
    ) -> Self {
        policy.has_null_if = format.has_option("NULL_IF");
        let mut typing = Self::default();
        for column in columns {
            let Some(field) = profile.field(&column.name) else { continue };
            if fixed.iter().any(|name| column.has_name(name)) {
                continue;
            }
            if field.values.is_map {
                typing.maps.push(field.name.clone());
            }
            let InferredType { ty, null_markers, is_provisional } = policy.new_column(field);
            if !null_markers.is_empty() {
                typing.with_markers.push(field.name.clone());
            } else if !field.values.markers.is_empty() {
                typing.with_words.push(field.name.clone());
                continue;
            }
            if field.values.lasting_type.is_none() && !is_provisional {
                typing.without_values.push(field.name.clone());
            }
            typing.attributes.declare(&column.name, null_markers, is_provisional);
            column.ty = ty;
        }
        typing
    }

    pub fn notes(&self, columns: &[Column]) -> Vec<Note> {
        let mut provisional: Vec<String> = columns.iter().map(|column| column.name.clone()).collect();
        provisional.retain(|name| self.attributes.is_provisional(name));
        let lists = [
            (
                &provisional,
                "the sample has no value for {}; a PROVISIONAL column takes the type of its first values",
            ),
            (
                &self.without_values,
                "the sample has no value for {}; replace VARCHAR if numbers or dates will arrive",
            ),
            (
                &self.with_markers,
                "NULL_IF reads a word as a missing value in {}; remove it if the word is data",
            ),
            (
                &self.with_words,
                "NA or NULL is loaded as text in {}; if it means a missing value, add NULL_IF to the column",
            ),
            (
                &self.maps,
                "the keys of {} look like data, or are too many for columns, so each object stays whole as VARIANT",
            ),
        ];
        let filled = lists.into_iter().filter(|(names, _)| !names.is_empty());
        filled
            .map(|(names, text)| Note::new(Code::TYPE_GUESS, text.replace("{}", &quoted_names(names))))
            .collect()
    }
}

pub(crate) fn quoted_names(names: &[String]) -> String {
    names.iter().map(|name| format!("'{name}'")).collect::<Vec<_>>().join(", ")
}

/// Removes the notes of detection that [`Typing::notes`] replaces. Returns the columns that the others keep as text.
pub fn settle_notes(notes: &mut Vec<Note>, profile: &SampleProfile, policy: &TypePolicy) -> Vec<String> {
    notes.retain(|note| {
        note.diagnostic.code != Code::TYPE_GUESS && !is_explained_by_marker(note, profile, policy)
    });
    let kept_as_text = notes
        .iter()
        .filter(|note| [Code::TEXT_BECAUSE_OF_VALUE, Code::LEADING_ZEROS].contains(&note.diagnostic.code));
    let columns = kept_as_text.filter_map(|note| note.diagnostic.column.clone()).collect();
    notes.retain(|note| !is_left_to_profile(note, profile, policy));
    columns
}

/// Whether a note says that a column is text for an unknown reason, and the profile shows that it is a word for missing values.
fn is_explained_by_marker(note: &Note, profile: &SampleProfile, policy: &TypePolicy) -> bool {
    let Diagnostic { code, column, option, .. } = &note.diagnostic;
    let field = column.as_deref().and_then(|name| profile.field(name));
    *code == Code::TEXT_BECAUSE_OF_VALUE
        && option.is_none()
        && field
            .is_some_and(|field| policy.is_typed(&field.values) && !policy.markers(&field.values).is_empty())
}

/// Whether a note is about a word for missing values, which the profile has found in all rows and reports by column.
fn is_left_to_profile(note: &Note, profile: &SampleProfile, policy: &TypePolicy) -> bool {
    let Diagnostic { option, value, .. } = &note.diagnostic;
    let mut markers = profile.fields.iter().flat_map(|field| policy.markers(&field.values));
    option.as_ref().is_some_and(|option| option.starts_with("NULL_IF"))
        && value.as_ref().is_none_or(|word| markers.any(|marker| marker == *word))
}
