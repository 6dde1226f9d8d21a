//! Turns the planner's columns into columns that last, from the profile of the sample. Does no I/O.

use stevedore_sql::load::FormatOptions;
use stevedore_types::drift::{Field, Rename, SampleProfile, Values};
use stevedore_types::file_format::FormatKind;
use stevedore_types::merged_type::merged;
use stevedore_types::schema::Column;
use stevedore_types::schema::field_options::FieldOptions;
use stevedore_types::sql_type::SqlType;

/// How the tables of one export write booleans and missing values.
#[derive(Debug, Default)]
pub(super) struct ExportValues {
    /// `t` and `f`.
    has_letters: bool,
    /// The words that appear among numbers or dates.
    markers: Vec<String>,
}

impl ExportValues {
    pub(super) fn from_profiles<'a>(profiles: impl Iterator<Item = &'a SampleProfile>) -> Self {
        let mut export = Self::default();
        for Field { values, .. } in profiles.flat_map(|profile| &profile.fields) {
            export.has_letters |= values.has_both_letters;
            if is_typed(values) {
                export.markers.extend(values.markers.iter().cloned());
            }
        }
        export
    }
}

pub(super) fn is_typed(values: &Values) -> bool {
    values.lasting_type.as_ref().is_some_and(|ty| *ty != SqlType::String)
}

#[derive(Debug, Clone, Default)]
pub(super) struct Columns {
    pub(super) list: Vec<Column>,
    /// The names of the columns that some files lack.
    pub(super) optional: Vec<String>,
    pub(super) attributes: FieldOptions,
    pub(super) notes: Vec<String>,
}

pub(super) struct Refinement<'a> {
    pub(super) profile: &'a SampleProfile,
    pub(super) format: &'a FormatOptions,
    pub(super) export: &'a ExportValues,
    /// The columns whose types are decided: by `--types`, by a producer, or because their notation is ambiguous.
    pub(super) fixed: &'a [String],
}

/// The names of the columns for each kind of note.
#[derive(Default)]
struct Doubts<'a> {
    with_markers: Vec<&'a str>,
    with_words: Vec<&'a str>,
    without_values: Vec<&'a str>,
    with_escapes: Vec<&'a str>,
}

impl Refinement<'_> {
    pub(super) fn apply(&self, planned: &[Column]) -> Columns {
        let mut columns = Columns { list: planned.to_vec(), ..Columns::default() };
        let mut doubts = Doubts::default();
        let mut empty = Vec::new();
        for column in &mut columns.list {
            let Some(field) = self.profile.field(&column.name) else { continue };
            if field.values.has_escapes && self.may_keep_escapes() {
                doubts.with_escapes.push(&field.name);
            }
            let is_as_profiled = *field.ty.as_ref().unwrap_or(&SqlType::String) == column.ty;
            if !is_as_profiled || self.fixed.iter().any(|name| column.has_name(name)) {
                continue;
            }
            let values = &field.values;
            if !values.markers.is_empty() {
                if !self.are_missing_values(values) {
                    doubts.with_words.push(&field.name);
                    continue;
                }
                doubts.with_markers.push(&field.name);
                columns.attributes.null_markers.set(&column.name, values.markers.iter().cloned().collect());
            }
            match self.lasting_type(values) {
                Some(ty) => column.ty = ty,
                None if values.has_empty_strings => doubts.without_values.push(&field.name),
                None => empty.push(column.name.clone()),
            }
        }
        // Plain JSON may omit any field.
        if !self.format.kind.is_json() || self.format.has_option("CHANGE_FORMAT") {
            let is_partial =
                |name: &&String| self.profile.partial.iter().any(|own| own.eq_ignore_ascii_case(name));
            columns.optional =
                planned.iter().map(|column| &column.name).filter(is_partial).cloned().collect();
        }
        for rename in &self.profile.renames {
            columns.merge(rename, &mut empty, self.fixed);
        }
        columns.attributes.provisional = empty.iter().map(|name| name.to_lowercase()).collect();
        columns.add_notes(&doubts, &empty);
        columns
    }

    fn may_keep_escapes(&self) -> bool {
        let has_tabs = self.format.get("FIELD_DELIMITER") == Some(r"'\t'");
        self.format.kind == FormatKind::Csv && has_tabs && !self.format.has_option("ESCAPE")
    }

    /// Among codes, `NA` may be Namibia. And a writer of `NULL` quotes that word if it is text, which a column's NULL_IF would not see.
    fn are_missing_values(&self, values: &Values) -> bool {
        let is_proven = values.markers.iter().all(|marker| self.export.markers.contains(marker));
        let is_code = values.lasting_type.is_some() && !values.has_long_text;
        is_typed(values) || is_proven && !is_code && !self.format.has_option("NULL_IF")
    }

    fn lasting_type(&self, values: &Values) -> Option<SqlType> {
        match values.lasting_type.clone()? {
            _ if values.is_one_letter && self.export.has_letters => Some(SqlType::Boolean),
            ty => Some(ty),
        }
    }
}

impl Columns {
    /// Also finds a column by one of its aliases.
    pub(super) fn find(&self, name: &str) -> Option<&Column> {
        let has_name = |column: &&Column| {
            self.attributes
                .aliases
                .names_of(&column.name)
                .any(|own| own.to_lowercase() == name.to_lowercase())
        };
        self.list.iter().find(has_name)
    }

    /// Whether every file has the column, under its own name.
    pub(super) fn is_stable(&self, column: &Column) -> bool {
        !self.optional.contains(&column.name) && self.attributes.aliases.of_column(&column.name).is_empty()
    }

    /// The column keeps the place of its first name, and takes the last.
    fn merge(&mut self, rename: &Rename, empty: &mut Vec<String>, fixed: &[String]) {
        let is_part = |column: &Column| rename.names.iter().any(|name| column.has_name(name));
        let Some(place) = self.list.iter().position(is_part) else { return };
        let Some((name, aliases)) = rename.names.split_last() else { return };
        let parts: Vec<Column> = self.list.extract_if(.., |column| is_part(column)).collect();
        let typed = parts.iter().filter(|part| !empty.contains(&part.name));
        let ty = typed.map(|part| Some(part.ty.clone())).fold(None, merged);
        let stated = parts.iter().find(|part| fixed.iter().any(|name| part.has_name(name)));
        empty.retain(|own| parts.iter().all(|part| part.name != *own) || own == name && ty.is_none());
        let ty = stated.map_or(ty.unwrap_or(SqlType::String), |part| part.ty.clone());
        self.list.insert(place, Column::new(name, ty));

        let markers = rename.names.iter().flat_map(|name| self.attributes.null_markers.of_column(name));
        let mut markers: Vec<String> = markers.cloned().collect();
        markers.sort();
        markers.dedup();
        if !markers.is_empty() {
            self.attributes.null_markers.set(name, markers);
        }
        self.attributes.aliases.set(name, aliases.to_vec());
        self.optional.retain(|own| !(aliases.contains(own) || own == name && rename.is_in_all_files));
        self.notes.push(format!(
            "{} seems to have been renamed to '{name}'; if it is another column, remove ALIASES, and declare both with DEFAULT NULL",
            quoted(aliases)
        ));
    }

    fn add_notes(&mut self, doubts: &Doubts<'_>, empty: &[String]) {
        let lists: [(Vec<&str>, &str); 6] = [
            (
                self.optional.iter().map(String::as_str).collect(),
                "some files lack {}, and load NULL there; if one was renamed, keep only its new name, with the old one in ALIASES",
            ),
            (
                empty.iter().map(String::as_str).collect(),
                "the sample has no value for {}; a PROVISIONAL column takes the type of its first values",
            ),
            (
                doubts.without_values.clone(),
                "the sample has no value for {}; replace VARCHAR if numbers or dates will arrive",
            ),
            (
                doubts.with_markers.clone(),
                "NULL_IF reads a word as a missing value in {}; remove it if the word is data",
            ),
            (
                doubts.with_words.clone(),
                "NA or NULL is loaded as text in {}; if it means a missing value, add NULL_IF to the column",
            ),
            (
                doubts.with_escapes.clone(),
                "backslashes are loaded as data in {}; if they are escapes, use TYPE = TSV in the pipe's format",
            ),
        ];
        let filled = lists.iter().filter(|(names, _)| !names.is_empty());
        let notes: Vec<String> = filled.map(|(names, text)| text.replace("{}", &quoted(names))).collect();
        self.notes.extend(notes);
    }
}

fn quoted(names: &[impl AsRef<str>]) -> String {
    names.iter().map(|name| format!("'{}'", name.as_ref())).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn field(name: &str, ty: Option<SqlType>, values: Values) -> Field {
        Field { name: name.to_owned(), ty, example: None, values }
    }

    fn lasting(ty: SqlType) -> Values {
        Values { lasting_type: Some(ty), ..Values::default() }
    }

    fn definitions(profile: &SampleProfile, fixed: &[String]) -> String {
        let column = |field: &Field| Column::new(&field.name, field.ty.clone().unwrap_or(SqlType::String));
        let export = &ExportValues::from_profiles([profile].into_iter());
        let format = &FormatOptions::of_kind(FormatKind::Csv);
        let planned: Vec<Column> = profile.fields.iter().map(column).collect();
        let columns = Refinement { profile, format, export, fixed }.apply(&planned);
        let line = |column: &Column| {
            format!("{} {}{}", column.name, column.ty, columns.attributes.clauses(&column.name))
        };
        columns.list.iter().map(line).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn amounts_are_exact_and_empty_columns_wait_unless_their_type_is_stated() {
        let fields = vec![
            field("price", Some(SqlType::Float64), lasting(SqlType::Decimal(18, 2))),
            field("rate", Some(SqlType::Float64), lasting(SqlType::Decimal(18, 4))),
            field("note", None, Values::default()),
        ];
        let profile = SampleProfile { fields, ..SampleProfile::default() };
        let own = "price DECIMAL(18, 2), rate DECIMAL(18, 4), note VARCHAR PROVISIONAL";
        assert_eq!(definitions(&profile, &[]), own);
        let stated = ["price".to_owned(), "note".to_owned()];
        assert_eq!(definitions(&profile, &stated), "price DOUBLE, rate DECIMAL(18, 4), note VARCHAR");
    }

    #[test]
    fn a_marker_among_numbers_is_one_in_text_but_not_among_codes() {
        let marked =
            |ty, has_long_text| Values { markers: ["NA".to_owned()].into(), has_long_text, ..lasting(ty) };
        let text = |name, values| field(name, Some(SqlType::String), values);
        let mut fields =
            vec![text("name", marked(SqlType::String, true)), text("land", marked(SqlType::String, false))];
        let profile = SampleProfile { fields: fields.clone(), ..SampleProfile::default() };
        assert_eq!(definitions(&profile, &[]), "name VARCHAR, land VARCHAR");
        fields.push(text("age", marked(SqlType::Int64, false)));
        let profile = SampleProfile { fields, ..SampleProfile::default() };
        assert_eq!(
            definitions(&profile, &[]),
            "name VARCHAR NULL_IF ('NA'), land VARCHAR, age BIGINT NULL_IF ('NA')"
        );
    }

    #[test]
    fn a_renamed_column_keeps_its_place_and_holds_the_values_of_both_names() {
        let fields = vec![
            field("total", Some(SqlType::Date), lasting(SqlType::Date)),
            field("id", Some(SqlType::Int64), lasting(SqlType::Int64)),
            field("sum", Some(SqlType::Timestamp), lasting(SqlType::Timestamp)),
        ];
        let renames =
            vec![Rename { names: vec!["total".to_owned(), "sum".to_owned()], is_in_all_files: true }];
        let profile = SampleProfile { fields, renames, ..SampleProfile::default() };
        assert_eq!(definitions(&profile, &[]), "sum TIMESTAMP ALIASES ('total'), id BIGINT");
    }
}
