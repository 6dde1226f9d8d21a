//! A worker's report on one file, after it has read all of it as a load would.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::ValueSample;
use crate::diagnostic::Code;
use crate::diagnostic::setting::Settings;
use crate::file_format::FileFormat;
use crate::schema::Column;
use crate::sql_type::SqlType;

/// For each column.
const MAX_EXAMPLES: usize = 3;
/// A column with more of them holds text.
const MAX_MARKERS: usize = 8;
const MAX_NOTATIONS: usize = 4;
/// An answer lists them, and a load compares each with every field of the column.
const MAX_TEXTS: usize = 32;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Profile {
    /// In the file's order. Empty unless they were requested.
    pub fields: Vec<Field>,
    pub names: UnmatchedNames,
    /// A row counts only for its first invalid value, so a changed table may reveal more.
    pub misfits: Vec<Misfits>,
    /// The PROVISIONAL columns for which the file has values.
    pub first_values: BTreeSet<String>,
    /// The first other reason why the file does not load.
    pub stop: Option<Stop>,
    /// The rows that were read, good or bad. This and the following fields need workers of feature level 6.
    pub rows: u64,
    pub bad_records: Option<BadRecords>,
    /// The values of the new fields, by their names. If a column is missing, those of the other fields too.
    pub samples: BTreeMap<String, ValueSample>,
    /// It comes with `fields`.
    pub layout: Option<DetectedLayout>,
    /// The file is not a table, or breaks off, in any format.
    pub is_damaged: bool,
    /// The load is planned by position, but the file has a header with the names of columns.
    pub has_recognized_header: bool,
}

/// The rows whose fault is not a column's value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BadRecords {
    pub count: u64,
    pub code: Code,
    /// Its value is the fault, without advice.
    pub first: Example,
    /// The file ends within one of them, without a line break.
    pub is_cut_off: bool,
    /// One of them has absorbed an unknown number of rows.
    pub swallows_rows: bool,
}

/// How format detection would read a file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DetectedLayout {
    pub format: FileFormat,
    /// The first fields of the first record that it does not skip.
    pub first_record: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Field {
    pub name: String,
    /// The narrowest type that holds its values exactly. `None` if it has no values.
    pub ty: Option<SqlType>,
    /// The start of one of its first values, if the field is new.
    pub example: Option<String>,
    #[serde(default)]
    pub values: Values,
}

impl Field {
    /// A field of which only the type is known.
    pub fn with_type(name: String, ty: SqlType) -> Self {
        let values =
            Values { lasting_type: Some(ty.clone()), relaxed_type: Some(ty.clone()), ..Values::default() };
        Self { name, ty: Some(ty), example: None, values }
    }
}

/// What the values of a field show besides their narrowest type.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Values {
    /// The words among them that other programs write for a missing value.
    pub markers: BTreeSet<String>,
    /// A type for the others that will also hold later ones: amounts with a fixed scale are DECIMAL, with room to grow.
    pub lasting_type: Option<SqlType>,
    /// Like `lasting_type`, but without what only seems to need that type. Digits below a microsecond are cut, NaN is a number
    /// only among numbers, and a file's null type is none, or VARIANT inside a nested type. Feature level 6.
    pub relaxed_type: Option<SqlType>,
    pub has_nan_as_only_number: bool,
    /// The others are all `t`, or all `f`.
    pub is_one_letter: bool,
    /// The others are `t` and `f`.
    pub has_both_letters: bool,
    /// Some of the others are longer than a code such as `NA` or `USD`.
    pub has_long_text: bool,
    pub has_empty_strings: bool,
    /// Some have a backslash that looks like an escape.
    pub has_escapes: bool,
    /// Under FLATTEN_OBJECTS: they are objects whose keys are data, or too many for columns.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_map: bool,
    /// Under FLATTEN_OBJECTS: in one of its files, it or an object around it occurred less often than a key beside it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_occasional: bool,
    /// The start of the value that made the field text, if many numbers or dates precede it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub late_text: Option<String>,
}

/// The fields of several files, for the definition of their table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SampleProfile {
    /// In order of appearance.
    pub fields: Vec<Field>,
    /// The fields that some files lack.
    pub partial: Vec<String>,
    /// The names of the fields, whenever they change from one file to the next. Empty if they change too often.
    pub layouts: Vec<Vec<String>>,
    pub renames: Vec<Rename>,
    /// The values of the fields that end within the sample, in their last files. They serve only to find `renames`.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub last_values: BTreeMap<String, ValueSample>,
    /// The same for the fields that begin within it, in their first files.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub first_values: BTreeMap<String, ValueSample>,
}

/// Fields that have replaced each other.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rename {
    /// From the first to appear.
    pub names: Vec<String>,
    /// Every file has one of them.
    pub is_in_all_files: bool,
}

impl SampleProfile {
    /// With the narrowest types of the fields.
    pub fn columns(&self) -> Vec<Column> {
        let fields = self.fields.iter();
        fields.map(|field| Column::new(&field.name, field.ty.clone().unwrap_or(SqlType::String))).collect()
    }

    pub fn field(&self, name: &str) -> Option<&Field> {
        let exact = self.fields.iter().find(|field| field.name == name);
        exact.or_else(|| self.fields.iter().find(|field| field.name.to_lowercase() == name.to_lowercase()))
    }
}

/// The columns and fields without a partner, as far as they stop the file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UnmatchedNames {
    /// The columns that the file must have, and lacks.
    pub needed: Vec<String>,
    /// The columns that it may lack, unless one of the new fields has replaced them.
    pub optional: Vec<String>,
    pub new: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stop {
    pub code: Code,
    /// The format options that may resolve it, as written in SQL.
    pub options: Option<String>,
}

/// The values that one column rejects.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Misfits {
    pub column: String,
    pub examples: Vec<Example>,
    /// What other programs write for a missing value, such as `NA`.
    pub markers: BTreeSet<String>,
    /// The size of those that are numbers.
    pub digits: Option<Digits>,
    /// Some are dates with a time of day.
    pub has_times: bool,
    /// The column is NOT NULL, and some rows have no value.
    pub has_nulls: bool,
    /// Some are of none of these kinds.
    pub has_text: bool,
    /// Format options that read some of that text as numbers or dates.
    pub notations: Vec<Settings>,
    /// This and the following fields need workers of feature level 6.
    pub rows: u64,
    /// Those of the `rows` that have text.
    pub text_rows: u64,
    /// That text, unless `has_unlisted_texts`.
    pub texts: BTreeSet<String>,
    pub has_unlisted_texts: bool,
    /// For a nested column: those of its fields or elements, by their [paths](crate::schema::evolution::Difference::path).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<Misfits>,
    /// For a column of whole numbers, while its file is read: a value such as `1.250`, whose point may separate thousands.
    #[serde(skip)]
    pub doubtful_fraction: Option<String>,
    /// The same for one such as `0.125`, which shows that the point is a decimal point.
    #[serde(skip)]
    pub has_certain_fraction: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Example {
    /// In a format without lines, the row.
    pub line: u64,
    pub value: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digits {
    /// Before the point.
    pub whole: u32,
    /// After it.
    pub scale: u32,
    /// None of the numbers is written with a point or an exponent.
    pub are_integers: bool,
}

impl Profile {
    pub fn fits(&self) -> bool {
        self.misfits.is_empty() && self.first_values.is_empty() && self.stop.is_none()
    }

    /// Whether the sheets that the load reads fit, and the file is held only because it has others.
    pub fn lacks_only_sheets(&self) -> bool {
        let has_unread_parts = self.stop.as_ref().is_some_and(|stop| stop.code == Code::UNREAD_PARTS);
        has_unread_parts && self.misfits.is_empty() && self.names == UnmatchedNames::default()
    }

    pub fn misfits_of(&mut self, column: &str) -> &mut Misfits {
        let index = self.misfits.iter().position(|known| known.column == column).unwrap_or_else(|| {
            self.misfits.push(Misfits { column: column.to_owned(), ..Misfits::default() });
            self.misfits.len() - 1
        });
        &mut self.misfits[index]
    }
}

impl Misfits {
    pub fn add_example(&mut self, line: u64, value: &str) {
        if self.examples.len() < MAX_EXAMPLES && self.examples.iter().all(|known| known.value != value) {
            self.examples.push(Example { line, value: value.replace(char::is_control, " ") });
        }
    }

    pub fn add_marker(&mut self, marker: &str) {
        if self.markers.contains(marker) {
            return;
        }
        if self.markers.len() < MAX_MARKERS {
            self.markers.insert(marker.to_owned());
        } else {
            self.add_text(marker);
        }
    }

    /// Counts one row.
    pub fn add_text(&mut self, text: &str) {
        self.has_text = true;
        self.text_rows += 1;
        self.list_text(text);
    }

    fn list_text(&mut self, text: &str) {
        if self.texts.len() < MAX_TEXTS {
            self.texts.insert(text.to_owned());
        }
        self.has_unlisted_texts |= !self.texts.contains(text);
    }

    pub fn add_digits(&mut self, new: Digits) {
        let known = self.digits.unwrap_or(new);
        self.digits = Some(Digits {
            whole: known.whole.max(new.whole),
            scale: known.scale.max(new.scale),
            are_integers: known.are_integers && new.are_integers,
        });
    }

    pub fn add_notation(&mut self, options: &Settings) {
        if self.notations.len() < MAX_NOTATIONS && !self.notations.contains(options) {
            self.notations.push(options.clone());
        }
    }

    pub fn merge(&mut self, other: &Self) {
        other.examples.iter().for_each(|example| self.add_example(example.line, &example.value));
        other.markers.iter().for_each(|marker| self.add_marker(marker));
        other.digits.into_iter().for_each(|digits| self.add_digits(digits));
        other.notations.iter().for_each(|options| self.add_notation(options));
        self.has_times |= other.has_times;
        self.has_nulls |= other.has_nulls;
        self.has_text |= other.has_text;
        other.texts.iter().for_each(|text| self.list_text(text));
        self.has_unlisted_texts |= other.has_unlisted_texts;
        if self.parts.is_empty() {
            self.parts.clone_from(&other.parts);
        }
        self.rows += other.rows;
        self.text_rows += other.text_rows;
    }
}
