//! Turns the planner's columns into columns that last, from the profile of the sample. Does no I/O.

use stevedore_types::drift::{Rename, SampleProfile};
use stevedore_types::file_format::FormatKind;
use stevedore_types::schema::Column;
use stevedore_types::schema::field_options::FieldOptions;
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::{TypePolicy, merged_inferred};

use crate::FormatOptions;
use crate::plan::{MAX_FILES, Plan};
use crate::typing::{Typing, quoted_names};

/// The records that are profiled if the planner has not read all of them, divided among the files.
const SAMPLED_RECORDS: u64 = 1_000_000;
/// A limit that is never reached.
const ALL_RECORDS: u64 = 1 << 40;

/// How many records of each file the profile for a [`Refinement`] reads.
pub fn profiled_records(plan: &Plan, file_count: usize) -> u64 {
    if plan.is_sampled { SAMPLED_RECORDS / file_count.clamp(1, MAX_FILES) as u64 } else { ALL_RECORDS }
}

#[derive(Debug, Clone, Default)]
pub struct Columns {
    pub list: Vec<Column>,
    /// The names of the columns that some files lack.
    pub optional: Vec<String>,
    pub attributes: FieldOptions,
    pub notes: Vec<String>,
}

pub struct Refinement<'a> {
    pub profile: &'a SampleProfile,
    pub format: &'a FormatOptions,
    pub policy: &'a TypePolicy,
    /// The columns whose types are decided: by `--types`, by a producer, or because their notation is ambiguous.
    pub fixed: &'a [String],
}

impl Refinement<'_> {
    pub fn apply(&self, planned: &[Column]) -> Columns {
        let mut columns = Columns { list: planned.to_vec(), ..Columns::default() };
        let mut typing =
            Typing::apply(&mut columns.list, self.fixed, self.profile, self.format, self.policy.clone());
        columns.attributes = typing.attributes;
        // Plain JSON may omit any field.
        if !self.format.kind.is_json() || self.format.has_option("CHANGE_FORMAT") {
            let is_partial =
                |name: &&String| self.profile.partial.iter().any(|own| own.eq_ignore_ascii_case(name));
            columns.optional =
                planned.iter().map(|column| &column.name).filter(is_partial).cloned().collect();
        }
        for rename in &self.profile.renames {
            columns.merge(rename, self.fixed);
        }
        if !columns.optional.is_empty() {
            columns.notes.push(format!(
                "some files lack {}, and load NULL there; if one was renamed, keep only its new name, with the old one in ALIASES",
                quoted_names(&columns.optional)
            ));
        }
        typing.attributes = columns.attributes.clone();
        columns.notes.extend(typing.notes(&columns.list).into_iter().map(|note| note.text));
        columns.notes.extend(self.escapes_note());
        columns
    }

    fn escapes_note(&self) -> Option<String> {
        let has_tabs = self.format.get("FIELD_DELIMITER") == Some(r"'\t'");
        let may_keep_escapes =
            self.format.kind == FormatKind::Csv && has_tabs && !self.format.has_option("ESCAPE");
        let fields = self.profile.fields.iter().filter(|field| field.values.has_escapes);
        let names: Vec<String> = fields.map(|field| field.name.clone()).collect();
        if !may_keep_escapes || names.is_empty() {
            return None;
        }
        Some(format!(
            "backslashes are loaded as data in {}; if they are escapes, use TYPE = TSV in the pipe's format",
            quoted_names(&names)
        ))
    }
}

impl Columns {
    /// Also finds a column by one of its aliases.
    pub fn find(&self, name: &str) -> Option<&Column> {
        let has_name = |column: &&Column| {
            self.attributes
                .aliases
                .names_of(&column.name)
                .any(|own| own.to_lowercase() == name.to_lowercase())
        };
        self.list.iter().find(has_name)
    }

    /// Whether every file has the column, under its own name.
    pub fn is_stable(&self, column: &Column) -> bool {
        !self.optional.contains(&column.name) && self.attributes.aliases.of_column(&column.name).is_empty()
    }

    /// The column keeps the place of its first name, and takes the last.
    fn merge(&mut self, rename: &Rename, fixed: &[String]) {
        let is_part = |column: &Column| rename.names.iter().any(|name| column.has_name(name));
        let Some(place) = self.list.iter().position(is_part) else { return };
        let Some((name, aliases)) = rename.names.split_last() else { return };
        let parts: Vec<Column> = self.list.extract_if(.., |column| is_part(column)).collect();
        let typed = parts.iter().filter(|part| !self.attributes.is_provisional(&part.name));
        let ty = typed.map(|part| Some(part.ty.clone())).fold(None, merged_inferred);
        let stated = parts.iter().find(|part| fixed.iter().any(|name| part.has_name(name)));
        self.attributes.provisional.retain(|own| parts.iter().all(|part| !part.has_name(own)));
        self.attributes.declare(name, Vec::new(), ty.is_none());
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
            quoted_names(aliases)
        ));
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use stevedore_types::drift::{Field, Values};

    use super::*;

    fn field(name: &str, ty: Option<SqlType>, values: Values) -> Field {
        Field { name: name.to_owned(), ty, example: None, values }
    }

    fn lasting(ty: SqlType) -> Values {
        Values { lasting_type: Some(ty.clone()), relaxed_type: Some(ty), ..Values::default() }
    }

    fn definitions(profile: &SampleProfile, fixed: &[String]) -> String {
        let column = |field: &Field| Column::new(&field.name, field.ty.clone().unwrap_or(SqlType::String));
        let policy = &TypePolicy::new(&profile.fields);
        let format = &FormatOptions::of_kind(FormatKind::Csv);
        let planned: Vec<Column> = profile.fields.iter().map(column).collect();
        let columns = Refinement { profile, format, policy, fixed }.apply(&planned);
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
