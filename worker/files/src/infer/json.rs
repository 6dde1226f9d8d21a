//! Infers the columns of JSON objects, in order of appearance.
//!
//! Numbers get the first of BIGINT, DOUBLE and DECIMAL that can represent them all, and booleans get BOOLEAN. A column is
//! VARCHAR if its scalars are of mixed types or no type can represent one of its numbers, and VARIANT if any value is nested.
//! On request, DATE and TIMESTAMP are inferred too, as are the types of MongoDB's Extended JSON and of XML text.
//! Keys that differ only in case are one column, unless a record has two of them.

mod nested;

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use stevedore_decode::json::extended::{Extended, is_binary, write_scalar};
use stevedore_decode::json::floats::{NAN_PLACEHOLDER, with_numbers_for_floats};
use stevedore_decode::names::name_unnamed_field;
use stevedore_decode::parse::inference::{Numbers, time_type};
use stevedore_decode::parse::notation::Notation;
use stevedore_decode::variant::scan::{string_of, text_of};
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result as AnyResult};

use super::column_type::ColumnType;
use super::columns::FileColumn;

/// The maximum number of columns in a file.
const MAX_COLUMNS: usize = 10_000;

/// The columns of the objects so far.
#[derive(Debug, Clone)]
pub struct Objects {
    /// Strings that are treated as NULL.
    null_if: Vec<String>,
    case_sensitive: bool,
    /// The column limit. One extra column is kept, to detect that it was exceeded.
    column_limit: usize,
    /// Whether to infer types that JSON itself lacks.
    finds_times: bool,
    notation: Notation,
    is_xml: bool,
    has_number_format: bool,
    /// Whether the members of objects are collected too.
    flattens: bool,
    records: u64,
    /// How many of `spellings` are within objects. They do not count for `column_limit`.
    nested_fields: usize,
    spellings: Vec<Spelling>,
    /// Indexes of `spellings` by name.
    index_by_name: HashMap<String, usize>,
    /// The first spelling of each lowercased name.
    folded: HashMap<String, usize>,
}

/// A key in its exact case.
#[derive(Debug, Clone)]
struct Spelling {
    name: String,
    ty: ColumnType,
    /// The index of the first spelling of this key, ignoring case. The fields below are maintained only on that entry.
    first: usize,
    /// The last record that contained any spelling of this key, and which spelling it used.
    last_seen: (u64, usize),
    /// Whether any record contained two spellings of this key.
    are_distinct: bool,
    /// Under FLATTEN_OBJECTS, the number of its own keys.
    keys: usize,
}

impl Objects {
    pub fn new(null_if: Vec<String>, case_sensitive: bool) -> Self {
        Self {
            null_if,
            case_sensitive,
            column_limit: usize::MAX,
            finds_times: false,
            notation: Notation::default(),
            is_xml: false,
            has_number_format: false,
            flattens: false,
            records: 0,
            nested_fields: 0,
            spellings: Vec::new(),
            index_by_name: HashMap::new(),
            folded: HashMap::new(),
        }
    }

    /// Enables the column limit: records with too many columns are rejected.
    pub(super) fn bounded(self) -> Self {
        Self { column_limit: MAX_COLUMNS, ..self }
    }

    /// Sets whether DATE and TIMESTAMP are inferred from strings.
    pub(super) fn with_times(self, finds_times: bool) -> Self {
        Self { finds_times, ..self }
    }

    /// Reads strings with the value options of a format.
    pub(super) fn with_format(self, format: &FileFormat) -> Self {
        Self {
            notation: Notation::of(format),
            is_xml: format.kind == FormatKind::Xml,
            flattens: format.flatten_objects,
            has_number_format: !(format.thousands_separator.is_empty() && format.currency_symbol.is_empty()),
            ..self
        }
    }

    /// Adds a record.
    ///
    /// # Errors
    /// The reason why the record is not a JSON object.
    pub fn add(&mut self, record: &str) -> Result<(), String> {
        // An XML row that cannot be converted arrives as its error message.
        if self.is_xml
            && let Some(message) = string_of(record)
        {
            return Err(message.into_owned());
        }
        let with_numbers;
        let mut has_float_words = false;
        let parsed = match serde_json::from_str(record) {
            Ok(members) => Ok(members),
            // Python writes NaN and Infinity unquoted. Treat them as DOUBLE values.
            Err(error) => match with_numbers_for_floats(record) {
                Some(record) => {
                    (with_numbers, has_float_words) = (record, true);
                    serde_json::from_str(&with_numbers)
                }
                None => Err(error),
            },
        };
        let Members(members) = parsed.map_err(|e| format!("invalid JSON: {e}"))?;
        self.records += 1;
        let mut path = String::new();
        for (name, value) in members {
            if self.is_over_limit() {
                break;
            }
            let index = self.spelling_index(&name);
            self.note_spelling(index);
            if self.flattens {
                path.clear();
                path.push_str(&name);
                self.add_nested_value(index, None, value.get(), &mut path, 0, has_float_words);
            } else {
                let ty = self.type_of_member(value.get(), has_float_words);
                self.spellings[index].ty.add(ty);
            }
        }
        Ok(())
    }

    fn is_over_limit(&self) -> bool {
        self.spellings.len() - self.nested_fields > self.column_limit
    }

    /// `has_float_words` if the record had NaN or Infinity, and has placeholders now.
    fn type_of_member(&self, value: &str, has_float_words: bool) -> ColumnType {
        match value {
            NAN_PLACEHOLDER if has_float_words => ColumnType::nan(),
            // The placeholder for Infinity.
            "0.5" if has_float_words => Numbers::NOT_FINITE.into(),
            value => self.type_of(value),
        }
    }

    /// Notes that the current record has this spelling.
    fn note_spelling(&mut self, index: usize) {
        let first = self.spellings[index].first;
        let first = &mut self.spellings[first];
        let (record, other) = std::mem::replace(&mut first.last_seen, (self.records, index));
        first.are_distinct |= record == self.records && other != index;
    }

    /// Adds the columns of later records.
    pub(super) fn merge(&mut self, later: Self) {
        for Spelling { name, ty, are_distinct, .. } in later.spellings {
            if self.is_over_limit() {
                break;
            }
            let index = match ty.nesting().parent() {
                None => Some(self.spelling_index(&name)),
                Some(_) => {
                    let parent = ty.nesting().known_parent(|parent| self.index_by_name.get(parent).copied());
                    parent.and_then(|parent| self.nested_index(&name, parent))
                }
            };
            let Some(index) = index else { continue };
            self.spellings[index].ty.add(ty);
            let first = self.spellings[index].first;
            self.spellings[first].are_distinct |= are_distinct;
        }
    }

    fn spelling_index(&mut self, name: &str) -> usize {
        if let Some(index) = self.index_by_name.get(name) {
            return *index;
        }
        let index = self.spellings.len();
        let first = if self.case_sensitive {
            index
        } else {
            *self.folded.entry(name.to_lowercase()).or_insert(index)
        };
        self.index_by_name.insert(name.to_owned(), index);
        let (name, ty) = (name.to_owned(), ColumnType::default());
        self.spellings.push(Spelling {
            name,
            ty,
            first,
            last_seen: (0, index),
            are_distinct: false,
            keys: 0,
        });
        index
    }

    /// The type of a raw JSON value.
    pub(super) fn type_of(&self, value: &str) -> ColumnType {
        match value.as_bytes() {
            [b'n', ..] | [] => ColumnType::default(),
            [b't' | b'f', ..] => SqlType::Boolean.into(),
            [b'{', ..] if self.finds_times => extended_type(value).unwrap_or_else(|| SqlType::Variant.into()),
            [b'{' | b'[', ..] => SqlType::Variant.into(),
            [b'"', ..] if self.is_null(value) => ColumnType::default(),
            [b'"', ..] if self.finds_times => self
                .type_of_string(&string_of(value).unwrap_or_default())
                .unwrap_or_else(|| SqlType::String.into()),
            other => Numbers::of_json(other).map_or_else(|| SqlType::String.into(), ColumnType::from),
        }
    }

    /// Returns `None` for VARCHAR.
    fn type_of_string(&self, text: &str) -> Option<ColumnType> {
        let as_field = || {
            let is_scalar = |ty: &ColumnType| !matches!(ty.sql_type(), Some(SqlType::Array(_)));
            super::text::type_of(text, "NaN", self.notation).filter(is_scalar)
        };
        if self.is_xml {
            return if text.trim_ascii().is_empty() { Some(ColumnType::default()) } else { as_field() };
        }
        // JSON has numbers of its own, so a string is one only if the format says how numbers are written.
        let number = || as_field().filter(|ty| ty.sql_type().is_some_and(|ty| ty.is_numeric()));
        super::text::type_of_time(text.as_bytes(), self.notation)
            .or_else(|| self.has_number_format.then(number)?)
    }

    fn is_null(&self, string: &str) -> bool {
        !self.null_if.is_empty()
            && serde_json::from_str::<Cow<'_, str>>(string)
                .is_ok_and(|text| self.null_if.iter().any(|null| *null == text))
    }

    /// The columns and their types. The type is `None` if only nulls were seen.
    pub fn types(self) -> Vec<(String, Option<SqlType>)> {
        self.columns().into_iter().map(|column| (column.name, column.ty.sql_type())).collect()
    }

    fn columns(mut self) -> Vec<FileColumn> {
        self.mark_occasional_fields();
        let mut columns: Vec<FileColumn> = Vec::new();
        let mut column_of = Vec::with_capacity(self.spellings.len());
        for (index, Spelling { name, ty, first, .. }) in self.spellings.iter().enumerate() {
            column_of.push(columns.len());
            if *first == index || self.spellings[*first].are_distinct {
                columns.push(FileColumn { name: name.clone(), ty: ty.clone(), nullable: true });
            } else {
                columns[column_of[*first]].ty.add(ty.clone());
            }
        }
        name_unnamed_field(columns.iter_mut().map(|column| &mut column.name));
        columns
    }

    /// Returns the columns.
    ///
    /// # Errors
    /// Invalid input if there are so many keys that they are data rather than column names.
    pub(super) fn finish(self) -> AnyResult<Vec<FileColumn>> {
        if self.spellings.len() - self.nested_fields > MAX_COLUMNS {
            return Err(Error::invalid(format!(
                "the records have more than {MAX_COLUMNS} distinct field names"
            ))
            .hint("load them as one VARIANT column: COPY INTO t FROM (SELECT $1 FROM …)"));
        }
        Ok(self.columns())
    }
}

/// The type of an object such as `{"$numberLong": "5"}`, if a column of that type can hold its value.
fn extended_type(object: &str) -> Option<ColumnType> {
    let mut text = Vec::new();
    if is_binary(object.as_bytes()) {
        return Some(ColumnType::with_relaxed(SqlType::Variant, Some(SqlType::Binary)));
    }
    Some(match write_scalar(object.as_bytes(), &mut text)? {
        Extended::Timestamp => time_type(&text, Notation::default())?.into(),
        Extended::Integer => Numbers::of_json(&text)?.into(),
        Extended::Double => Numbers::of_json(&text).unwrap_or(Numbers::NOT_FINITE).into(),
        Extended::Decimal => Numbers::of_decimal(&text)?.into(),
    })
}

/// The members of an object, with unparsed values. Keys with an unpaired surrogate cannot name a field, so they are skipped.
pub(super) struct Members<'a>(Vec<(Cow<'a, str>, &'a RawValue)>);

impl<'a> Members<'a> {
    /// Empty unless the text is an object.
    pub(super) fn of(text: &'a str) -> Vec<(Cow<'a, str>, &'a RawValue)> {
        serde_json::from_str(text).map_or_else(|_| Vec::new(), |Self(members)| members)
    }
}

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Object;
        impl<'de> Visitor<'de> for Object {
            type Value = Members<'de>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }
            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Members<'de>, A::Error> {
                let (mut members, mut buffer) = (Vec::new(), String::new());
                while let Some((key, value)) = map.next_entry::<&RawValue, _>()? {
                    if text_of(key.get(), &mut buffer).is_ok() {
                        members.extend(string_of(key.get()).map(|name| (name, value)));
                    }
                }
                Ok(Members(members))
            }
        }
        deserializer.deserialize_map(Object)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finish(objects: Objects) -> Vec<FileColumn> {
        objects.finish().unwrap_or_else(|error| panic!("{error}"))
    }

    #[test]
    fn too_many_column_names_are_rejected() -> Result<(), String> {
        let mut objects = Objects::new(Vec::new(), false).bounded();
        for n in 0..=MAX_COLUMNS {
            objects.add(&format!("{{\"{n}\": 1}}"))?;
        }
        assert!(
            objects
                .finish()
                .is_err_and(|error| error.to_string().contains("more than 10000 distinct field names"))
        );
        Ok(())
    }

    #[test]
    fn record_columns_merge_by_dialect_rules() -> Result<(), String> {
        let mut objects = Objects::new(Vec::new(), false);
        objects.add(r#"{"v":{"k":1},"a":1,"b":"x","n":null,"s":true}"#)?;
        objects.add(r#"{"a":1.5,"b":"y","c":2,"s":"t","v":null,"big":18446744073709551615}"#)?;
        assert!(objects.add("[1]").is_err_and(|reason| reason.contains("an object")));
        assert!(objects.add("{\"a\":").is_err_and(|reason| reason.contains("invalid JSON")));
        let columns: Vec<(String, Option<String>)> =
            finish(objects).into_iter().map(|c| (c.name, c.ty.sql_type().map(|ty| ty.to_string()))).collect();
        let expected = [
            ("v", Some("VARIANT")),
            ("a", Some("DOUBLE")),
            ("b", Some("VARCHAR")),
            ("n", None),
            ("s", Some("VARCHAR")),
            ("c", Some("BIGINT")),
            ("big", Some("DECIMAL(38, 0)")),
        ];
        let expected = expected.map(|(name, ty)| (name.to_owned(), ty.map(str::to_owned)));
        assert_eq!(columns, expected);
        Ok(())
    }

    fn types(null_if: &[&str], records: &[&str]) -> Result<String, String> {
        let mut objects = Objects::new(null_if.iter().map(|null| (*null).to_owned()).collect(), false);
        records.iter().try_for_each(|record| objects.add(record))?;
        let shown = |(name, ty): (String, Option<SqlType>)| {
            format!("{name} {}", ty.map_or("-".to_owned(), |ty| ty.to_string()))
        };
        Ok(objects.types().into_iter().map(shown).collect::<Vec<_>>().join(", "))
    }

    #[test]
    fn numbers_of_any_size_have_a_type_that_holds_them() -> Result<(), String> {
        let big = "{\"n\":18446744073709551615}";
        assert_eq!(types(&[], &[big, "{\"n\":9007199254740993}"])?, "n DECIMAL(38, 0)");
        assert_eq!(types(&[], &[big, "{\"n\":0.5}"])?, "n DECIMAL(38, 1)");
        let too_long = format!("{{\"n\":-1{}}}", "0".repeat(38));
        assert_eq!(types(&[], &["{\"n\":1}", &too_long])?, "n VARCHAR");
        assert_eq!(types(&[], &["{\"t\":1,\"big\":1e400}"])?, "t BIGINT, big VARCHAR");
        Ok(())
    }

    #[test]
    fn nan_and_infinity_are_doubles() -> Result<(), String> {
        assert_eq!(types(&[], &[r#"{"v":NaN,"w":1}"#, r#"{"v":null,"w":-Infinity}"#])?, "v DOUBLE, w DOUBLE");
        assert_eq!(types(&[], &[r#"{"v":[NaN],"w":"NaN"}"#])?, "v VARIANT, w VARCHAR");
        assert!(types(&[], &["{\"v\":NaN,}"]).is_err());
        Ok(())
    }

    #[test]
    fn strings_that_are_null_have_no_type() -> Result<(), String> {
        let records = [r#"{"a":"NA","b":"\u004eA"}"#, r#"{"a":5,"b":"x"}"#];
        assert_eq!(types(&["NA"], &records)?, "a BIGINT, b VARCHAR");
        assert_eq!(types(&["NA"], &records[..1])?, "a -, b -");
        assert_eq!(types(&[], &records)?, "a VARCHAR, b VARCHAR");
        Ok(())
    }

    #[test]
    fn names_that_differ_in_case_are_one_column_unless_a_record_has_both() -> Result<(), String> {
        assert_eq!(types(&[], &[r#"{"id":1}"#, r#"{"ID":2.5,"ID":3}"#, r#"{"\u0049d":null}"#])?, "id DOUBLE");
        assert_eq!(types(&[], &[r#"{"E":1}"#, r#"{"e":"x","E":2}"#])?, "E BIGINT, e VARCHAR");
        let mut objects = Objects::new(Vec::new(), true);
        objects.add(r#"{"id":1,"ID":2}"#)?;
        assert_eq!(objects.types().len(), 2);
        Ok(())
    }
}
