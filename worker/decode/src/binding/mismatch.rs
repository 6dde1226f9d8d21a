//! Judges the columns and fields that found no partner, and describes each finding with the statement that resolves it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};

use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::file_format::MissingFieldAs;
use stevedore_types::flattening::{is_within, renamed_paths};
use stevedore_types::schema::field_options::aliases_clause;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result, quote};

use super::{Need, Read, Sighting};
use crate::errors::{cut, some_names};
use crate::spec::DecodeSpec;

/// On each side, when the two names of a renamed field are guessed.
const MAX_COMPARED_NAMES: usize = 50;

#[derive(Debug, Default)]
pub(crate) struct Unbound {
    /// The indexes of the requested columns that the file lacks, in order.
    pub(crate) columns: Vec<usize>,
    /// The fields that no requested column takes.
    pub(crate) fields: Vec<String>,
    /// One for each read of the SELECT, or none.
    pub(crate) paths: Vec<Sighting>,
}

/// Returns the type of a field, by its name.
type DeclaredTypes<'a> = &'a dyn Fn(&str) -> Option<SqlType>;

/// No list is empty, except `unread`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Mismatch {
    ProbableRename { missing: Vec<String>, new: Vec<String> },
    MissingColumns(Vec<String>),
    UnknownFields(Vec<String>),
    MissingRead { read: Read, unread: Vec<String> },
    OtherShape(Read),
}

impl Unbound {
    pub(crate) fn new(columns: Vec<usize>, mut fields: Vec<String>, spec: &DecodeSpec) -> Self {
        for key in &spec.selection.unread_keys {
            if !fields.iter().any(|field| field.eq_ignore_ascii_case(key)) {
                fields.push(key.clone());
            }
        }
        Self { columns, fields, paths: Vec::new() }
    }

    pub(crate) fn mismatches(&self, spec: &DecodeSpec) -> Vec<Mismatch> {
        let mut found = Vec::new();
        if spec.of_table {
            let missing: Vec<&str> = self.lacking(spec).map(|column| spec.field_name(column)).collect();
            let unknown = self.unknown_fields(spec);
            found.extend(self.probable_rename(&missing, &unknown, spec));
            let invents_values = !spec.contract.rules.only_declared_defaults
                && spec.format.missing_field_as == MissingFieldAs::FieldDefault;
            let least_tolerated = if invents_values {
                Need::Required
            } else if tolerates_missing_fields(spec) {
                Need::Expected
            } else {
                Need::Optional
            };
            let needed: Vec<String> = missing
                .into_iter()
                .filter(|name| spec.contract.need(name) < least_tolerated)
                .map(str::to_owned)
                .collect();
            if !needed.is_empty() {
                found.push(Mismatch::MissingColumns(needed));
            }
            if !unknown.is_empty() && !spec.rescues {
                found.push(Mismatch::UnknownFields(unknown));
            }
        }
        found.extend(self.missing_read(spec));
        found
    }

    /// The warnings of a load.
    pub(crate) fn notes(&self, spec: &DecodeSpec) -> Vec<Note> {
        self.typed_notes(spec, &|_| None)
    }

    /// For a file that declares the types of its fields.
    pub(crate) fn typed_notes(&self, spec: &DecodeSpec, declared: DeclaredTypes<'_>) -> Vec<Note> {
        self.reported(spec).iter().map(|mismatch| mismatch.typed_note(spec, declared)).collect()
    }

    /// # Errors
    /// Bad data for an unknown field of a header or schema, under ERROR_ON_UNKNOWN_FIELD = TRUE.
    pub(crate) fn refuse_unknown_fields(&self, spec: &DecodeSpec) -> Result<()> {
        if !spec.format.error_on_unknown_field {
            return Ok(());
        }
        let mut mismatches = self.mismatches(spec).into_iter();
        let Some(unknown) = mismatches.find(|mismatch| matches!(mismatch, Mismatch::UnknownFields(_))) else {
            return Ok(());
        };
        let note = unknown.note(spec);
        Err(Error::bad_data(note.text).diagnosed(Diagnostic { code: Code::UNKNOWN_FIELD, ..note.diagnostic }))
    }

    /// The mismatches for which ON_WARNING stops the file.
    pub(super) fn stopping(&self, spec: &DecodeSpec) -> Vec<Mismatch> {
        let mut found = self.reported(spec);
        found.retain(|mismatch| {
            spec.contract.rules.on_warning.applies_to(&mismatch.note(spec).diagnostic.code)
        });
        found
    }

    fn reported(&self, spec: &DecodeSpec) -> Vec<Mismatch> {
        let stops_rename = spec.contract.rules.on_warning.applies_to(&Code::PROBABLE_RENAME);
        let mut found = self.mismatches(spec);
        if stops_rename
            && matches!(found.first(), Some(Mismatch::ProbableRename { .. }))
            && !spec.format.kind.is_json()
        {
            // It explains the others. In JSON, another part of the file may disprove it.
            found.truncate(1);
        }
        found
    }

    /// The cause and remedy for a missing NOT NULL column, if the load never invents a value.
    pub(crate) fn explain_required(&self, spec: &DecodeSpec) -> Option<String> {
        let mismatches = spec.contract.rules.only_declared_defaults.then(|| self.mismatches(spec))?;
        let mismatch = mismatches.iter().find(|mismatch| !matches!(mismatch, Mismatch::UnknownFields(_)))?;
        Some(mismatch.note(spec).text)
    }

    /// The missing columns that no directory supplies.
    pub(super) fn lacking(&self, spec: &DecodeSpec) -> impl Iterator<Item = usize> {
        self.columns
            .iter()
            .copied()
            .filter(|column| !spec.said_elsewhere.contains(&spec.columns[*column].name))
    }

    /// Without the fields of the columns that the statement omits on purpose.
    fn unknown_fields(&self, spec: &DecodeSpec) -> Vec<String> {
        if self.fields.is_empty() {
            return Vec::new();
        }
        let omitted = spec.omitted_columns();
        self.fields.iter().filter(|field| !omitted.contains(field)).cloned().collect()
    }

    fn probable_rename(&self, missing: &[&str], unknown: &[String], spec: &DecodeSpec) -> Option<Mismatch> {
        let contract = &spec.contract;
        let mut missing = missing.to_vec();
        missing.retain(|name| contract.column(name).is_some() && contract.need(name) != Need::Generated);
        // The statement expects unknown fields, and the table expects files without a column that has a DEFAULT.
        if !spec.evolves && contract.rules.on_warning.except.contains(&Code::UNMATCHED_FIELDS) {
            missing.retain(|name| contract.column(name).is_some_and(|column| column.default.is_none()));
        }
        missing.sort_by_key(|name| contract.need(name));
        let oldest = contract.need(missing.first()?);
        // As if the files of a load had arrived one by one, a new column can only be the new name of an earlier one.
        let present =
            (0..spec.matched_columns().len()).filter(|column| self.columns.binary_search(column).is_err());
        let keys = &spec.selection.read_keys;
        let mut added: Vec<&str> = present.map(|column| spec.field_name(column)).collect();
        added.retain(|name| !keys.iter().any(|key| key.eq_ignore_ascii_case(name)));
        added.extend(keys.iter().map(String::as_str));
        added.retain(|name| matches!(contract.need(name), need @ Need::New(_) if need > oldest));
        if unknown.is_empty() {
            let newest = added.iter().map(|name| contract.need(name)).max()?;
            missing.retain(|name| contract.need(name) < newest);
        }
        let missing = missing.into_iter().map(str::to_owned).collect();
        let new = unknown.iter().cloned().chain(added.into_iter().rev().map(str::to_owned)).collect();
        let has_vanished = |object: &str| {
            let mut present = (0..spec.matched_columns().len())
                .filter(|column| self.columns.binary_search(column).is_err());
            !present.any(|column| is_within(spec.field_name(column), object))
        };
        Mismatch::probable_rename(missing, new, &has_vanished, spec)
    }

    /// Nothing records which fields earlier files had, so any unread field beside a missing one may be its new name.
    fn missing_read(&self, spec: &DecodeSpec) -> Option<Mismatch> {
        if self.columns.is_empty() && self.paths.is_empty() {
            return None;
        }
        let lacking: BTreeMap<&str, usize> =
            self.lacking(spec).map(|column| (spec.field_name(column), column)).collect();
        let mut satisfied = HashSet::new();
        let mut candidates = Vec::new();
        for (index, read) in spec.selection.reads.iter().enumerate().filter(|(_, read)| read.group.is_some())
        {
            let column = read.as_column().map(|name| lacking.get(name).filter(|_| !spec.of_table));
            let unread: Vec<&String> = match (column, self.paths.get(index)) {
                (Some(Some(_)), _) => self.fields.iter().take(MAX_COMPARED_NAMES).collect(),
                (None, Some(Sighting { is_present: false, is_absent: true, unread, .. })) => {
                    unread.iter().collect()
                }
                (None, Some(Sighting { is_present: false, .. })) => continue,
                _ => {
                    satisfied.insert(read.group);
                    continue;
                }
            };
            let column = column.flatten().map(|column| &spec.columns[*column]);
            let may_lack = match column {
                Some(column) if column.has_default || !column.nullable => column.has_default,
                _ => tolerates_missing_fields(spec),
            };
            let has_other_shape = self.paths.get(index).is_some_and(|sighting| sighting.has_other_shape);
            if !unread.is_empty() || !may_lack || has_other_shape {
                candidates.push((read, unread, has_other_shape));
            }
        }
        let (read, unread, has_other_shape) =
            candidates.into_iter().find(|(read, ..)| !satisfied.contains(&read.group))?;
        if has_other_shape {
            return Some(Mismatch::OtherShape(read.clone()));
        }
        Some(Mismatch::MissingRead { read: read.clone(), unread: unread.into_iter().cloned().collect() })
    }
}

/// Describes a name that a header repeats although earlier files had it once. Either field may be the old one.
/// `unique_names` are the `given` ones, with a number for each repetition.
pub(crate) fn newly_repeated_name(
    given: &[String],
    unique_names: &[String],
    spec: &DecodeSpec,
) -> Option<Note> {
    let contract = &spec.contract;
    let is_new = |name: &str| matches!(contract.need(name), Need::New(_));
    let is_newly_repeated =
        |(name, numbered): &(&String, &String)| !name.is_empty() && is_new(numbered) && !is_new(name);
    let (name, numbered) = given.iter().zip(unique_names).find(is_newly_repeated)?;
    let text = format!(
        "the file repeats the name '{name}', and either field may be the earlier one; rename the new field, or if it is the later of the two, {}",
        add_column(numbered, None, spec)
    );
    Some(Note::new(Diagnostic::from(Code::PROBABLE_RENAME).with_column(name), text))
}

/// `names` is not empty.
pub(crate) fn missing_columns_note(names: Vec<String>, spec: &DecodeSpec) -> Note {
    Mismatch::MissingColumns(names).note(spec)
}

/// For the fields of a TUPLE whose absence does not stop a file, because schema evolution may have added them. `None` if the column
/// is declared optional. `paths` is not empty.
pub(crate) fn missing_nested_fields_note(column: &str, paths: &[String], spec: &DecodeSpec) -> Option<Note> {
    let column = spec.contract.column(column).filter(|column| column.default.is_none())?;
    let mut text = format!("the file lacks {}, so its rows have NULL there", list(paths));
    if column.nullable {
        let statement = spec.contract.modify_column(&column.name, "DEFAULT NULL");
        text += &format!("; if the fields of '{}' are optional, run {statement}", column.name);
    }
    Some(Note::new(Diagnostic::from(Code::MISSING_NESTED_FIELDS).with_column(&paths[0]), text))
}

/// For the directory keys that no column takes, where they do not count as fields. `keys` is not empty.
pub fn unmatched_keys_note(keys: &[String], spec: &DecodeSpec) -> Note {
    let key = &keys[0];
    let text = format!(
        "the table has no column for the directory key {}; to load '{key}', {}",
        list(keys),
        add_column(key, None, spec)
    );
    Note::new(Diagnostic::from(Code::UNMATCHED_DIRECTORY).with_column(key), text)
}

fn may_be_renamed(column: &str, field: &str, has_vanished: &dyn Fn(&str) -> bool) -> bool {
    renamed_paths(column, field).is_some_and(|(path, _)| path == column || has_vanished(path))
}

/// Whether a nullable column without a DEFAULT may be missing.
fn tolerates_missing_fields(spec: &DecodeSpec) -> bool {
    spec.format.kind.is_json() || spec.format.missing_field_as != MissingFieldAs::Error
}

impl Mismatch {
    /// Under FLATTEN_OBJECTS, a field can only be renamed within its object, or together with an object that `has_vanished`.
    pub(super) fn probable_rename(
        mut missing: Vec<String>,
        new: Vec<String>,
        has_vanished: &dyn Fn(&str) -> bool,
        spec: &DecodeSpec,
    ) -> Option<Self> {
        if spec.format.flatten_objects {
            missing.retain(|column| {
                let mut names = spec.contract.names_of(column);
                names.any(|name| new.iter().any(|field| may_be_renamed(name, field, has_vanished)))
            });
        }
        (!missing.is_empty()).then_some(Self::ProbableRename { missing, new })
    }

    pub(crate) fn note(&self, spec: &DecodeSpec) -> Note {
        self.typed_note(spec, &|_| None)
    }

    fn typed_note(&self, spec: &DecodeSpec, declared: DeclaredTypes<'_>) -> Note {
        let about = |code, name: &str, text| Note::new(Diagnostic::from(code).with_column(name), text);
        match self {
            Self::ProbableRename { missing, new } => {
                if let Some(cause) = explain_false_names(new) {
                    return about(
                        Code::PROBABLE_RENAME,
                        &missing[0],
                        format!("the file lacks {}; {cause}", list(missing)),
                    );
                }
                let (column, field) = closest_pair(missing, new);
                let mut remedies = [
                    format!(
                        "if '{field}' is the new name of '{column}', run {}",
                        add_alias(column, field, spec)
                    ),
                    format!("if '{field}' is a new column, {}", add_column(field, declared(field), spec)),
                ];
                // An optional field is often missing by chance.
                let need = spec.contract.need(column);
                let is_optional =
                    need >= Need::Optional || (need == Need::Expected && spec.format.kind.is_json());
                if is_optional && letter_pairs(column).is_disjoint(&letter_pairs(field)) {
                    remedies.reverse();
                }
                let text = format!(
                    "the file lacks {} and adds {}; {}",
                    list(missing),
                    list(new),
                    remedies.join("; ")
                );
                about(Code::PROBABLE_RENAME, column, text)
            }
            Self::MissingColumns(names) => {
                let mut text = format!("the file lacks {}; {}", list(names), allow_missing(&names[0], spec));
                if !tolerates_missing_fields(spec) {
                    text += ", or set MISSING_FIELD_AS = FIELD_DEFAULT in the file format";
                }
                about(Code::MISSING_COLUMNS, &names[0], text)
            }
            Self::UnknownFields(names) => {
                let remedy = explain_false_names(names).unwrap_or_else(|| {
                    format!(
                        "to load '{}', {}; to drop such fields, set ERROR_ON_UNKNOWN_FIELD = FALSE in the file format",
                        names[0],
                        add_column(&names[0], declared(&names[0]), spec)
                    )
                });
                let text = format!("the table has no column for {}; {remedy}", list(names));
                about(Code::UNMATCHED_FIELDS, &names[0], text)
            }
            Self::MissingRead { read, unread } => about(
                Code::MISSING_SELECTED_FIELDS,
                &read.to_string(),
                describe_missing_read(read, unread, spec),
            ),
            Self::OtherShape(read) => {
                let text = format!(
                    "the file lacks '{read}', which the SELECT reads, because a value on that path has another shape, such as an array in place of an object; adapt the SELECT, or select both shapes with coalesce"
                );
                about(Code::MISSING_SELECTED_FIELDS, &read.to_string(), text)
            }
        }
    }
}

fn describe_missing_read(read: &Read, unread: &[String], spec: &DecodeSpec) -> String {
    let mut text = format!("the file lacks '{read}', which the SELECT reads");
    if let Some(cause) = explain_false_names(unread) {
        return format!("{text}; {cause}");
    }
    if !unread.is_empty() {
        let missing = [read.to_string()];
        let (name, field) = closest_pair(&missing, unread);
        let remedy = match read.as_column().and_then(|name| spec.contract.column(name)) {
            Some(_) => format!("run {}", add_alias(name, field, spec)),
            None => "select both with coalesce".to_owned(),
        };
        text += &format!("; if '{field}' is its new name, {remedy}");
    }
    if let Some(target) = &read.target {
        text += &format!("; {}; it is then NULL in a file that renames it", allow_missing(target, spec));
    }
    text
}

/// The cause and remedy if a file's names show that it was misread, so that no change to the table would help.
fn explain_false_names(fields: &[String]) -> Option<String> {
    const PAGE_STARTS: [&str; 3] = ["<html", "<!doctype", "<?xml"];
    fields.iter().find_map(|field| {
        let lower_case = field.trim_start().to_lowercase();
        let name = cut(field);
        if PAGE_STARTS.iter().any(|start| lower_case.starts_with(start)) {
            return Some(format!(
                "it starts with '{name}', so it may be an error page; replace or remove it"
            ));
        }
        field.contains(char::REPLACEMENT_CHARACTER).then(|| {
            format!("the name '{name}' is garbled; state the file's ENCODING, such as 'windows-1252'")
        })
    })
}

fn list(names: &[String]) -> String {
    /// The remedies that follow must fit in a stored message.
    const SHOWN: usize = 5;
    let quoted: Vec<String> = names.iter().take(SHOWN).map(|name| format!("'{name}'")).collect();
    let shown = some_names(quoted.iter().map(String::as_str));
    if names.len() > SHOWN { format!("{shown} ({} in all)", names.len()) } else { shown }
}

fn add_alias(column: &str, field: &str, spec: &DecodeSpec) -> String {
    let mut names = spec.contract.rules.aliases.of_column(column).to_vec();
    names.push(field.to_owned());
    spec.contract.modify_column(column, &aliases_clause(&names))
}

/// With the DEFAULT, earlier files still load.
fn add_column(field: &str, declared: Option<SqlType>, spec: &DecodeSpec) -> String {
    let inferred = spec.contract.column(field).map(|column| column.ty.clone()).or(declared);
    let mut text = format!(
        "run ALTER TABLE {} ADD COLUMN {} {} DEFAULT NULL",
        spec.contract.table,
        quote::identifier(field),
        inferred.as_ref().unwrap_or(&SqlType::String)
    );
    if inferred.is_none() {
        text += " (or another type)";
    }
    if spec.selection.has_fixed_columns {
        text += ", and name it in a column list of the COPY";
    }
    text
}

fn allow_missing(name: &str, spec: &DecodeSpec) -> String {
    let Some(column) = spec.contract.column(name) else { return "the SELECT reads it".to_owned() };
    let attributes = if column.nullable { "DEFAULT NULL" } else { "NULL DEFAULT NULL" };
    format!("if '{name}' is optional, run {}", spec.contract.modify_column(&column.name, attributes))
}

/// The two names that share the most pairs of adjacent letters, or else the first of each list.
fn closest_pair<'a>(old: &'a [String], new: &'a [String]) -> (&'a str, &'a str) {
    let with_pairs = |names: &'a [String]| -> Vec<(&'a str, HashSet<[char; 2]>)> {
        names.iter().take(MAX_COMPARED_NAMES).map(|name| (name.as_str(), letter_pairs(name))).collect()
    };
    let old = with_pairs(old);
    let new = with_pairs(new);
    let candidates = old.iter().flat_map(|old| new.iter().map(move |new| (old, new)));
    let closest = candidates.min_by_key(|((_, old), (_, new))| Reverse(old.intersection(new).count()));
    closest.map(|((old, _), (new, _))| (*old, *new)).unwrap_or_default()
}

fn letter_pairs(name: &str) -> HashSet<[char; 2]> {
    let letters: Vec<char> = name.to_lowercase().chars().filter(|c| c.is_alphanumeric()).collect();
    letters.windows(2).map(|pair| [pair[0], pair[1]]).collect()
}
