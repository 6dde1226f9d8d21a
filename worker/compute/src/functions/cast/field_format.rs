//! What is known about the notation of an expression that derives from the fields of files.
//!
//! A field is in its file's format. An expression can cut it, rewrite it or mix it with other text, which leaves several candidate
//! formats. Either the first one in which a value is valid applies, or all in which it is valid must agree.

use std::collections::BTreeSet;

use stevedore_types::file_format::{BinaryFormat, DecimalSeparator, FileFormat};
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result};

use super::value_format::ValueFormat;

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct FieldFormat {
    /// Never empty.
    pub(super) candidates: Vec<ValueFormat>,
    pub(super) must_agree: bool,
    /// Literals that the expression can return in place of a field. They may be in the file's notation or in SQL's.
    pub(super) literals: BTreeSet<String>,
    /// Whether no function was applied to the field.
    pub(super) is_verbatim: bool,
    /// The default BINARY_FORMAT, which applies only to the verbatim fields of a load.
    pub(super) load_binary: Option<BinaryFormat>,
    /// Whether this is JSON that was parsed from a field. Its numbers have a decimal point, whatever its strings have.
    is_parsed_json: bool,
}

/// What a function does to the notation of its argument.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Edit {
    /// Selects or moves whole values, as `nullif` and paths do.
    Select,
    /// Returns the same value as a string, as `trim` does.
    Trim,
    /// Casts to VARCHAR, after which a cast to BINARY takes the string's own bytes.
    ToString,
    /// Parses a string as JSON.
    ToJson,
    /// Returns the value as a number, of which only the epoch unit remains.
    ToNumber,
    /// Removes or adds text, as `substr` does. The file's notation is tried first.
    Cut,
    /// Writes a decimal point, or assembles a value from parts. SQL's notation is tried first.
    Normalize,
    Unknown,
}

impl FieldFormat {
    /// The format of a field in a query. Returns `None` if the files have typed values to which no option applies.
    pub fn declared(format: &FileFormat) -> Option<Self> {
        let values = ValueFormat::of(format);
        (values != ValueFormat::default()).then(|| Self {
            candidates: vec![values],
            must_agree: false,
            literals: BTreeSet::new(),
            is_verbatim: true,
            load_binary: None,
            is_parsed_json: false,
        })
    }

    /// A detected format is a guess, so it must not change a value that is valid without it.
    pub fn detected(format: &FileFormat) -> Option<Self> {
        Some(Self::declared(format)?.or_sql())
    }

    /// The format of a field in a COPY.
    pub fn loaded(format: &FileFormat) -> Option<Self> {
        let load_binary = format.kind.is_text().then_some(format.binary_format);
        Some(Self { load_binary, ..Self::declared(format)? })
    }

    /// The format of strings that a table has stored from files in this format, given as JSON. Other statements may have
    /// written some, so SQL's notation is tried second, except for numbers with a decimal comma: if `1.5` is in SQL's notation,
    /// `1.500` may be too.
    pub fn stored(json: Option<&String>, to: &SqlType) -> Result<Option<Self>> {
        let Some(json) = json else { return Ok(None) };
        let format: FileFormat = serde_json::from_str(json)
            .map_err(|e| Error::internal(format!("cannot parse the format of a converted column: {e}")))?;
        let has_decimal_comma = to.is_numeric() && format.decimal_separator == DecimalSeparator::Comma;
        let edit = if has_decimal_comma { Edit::Trim } else { Edit::Cut };
        Ok(Self::declared(&format).map(|format| format.after(edit)))
    }

    /// Whether a value of the type can be read differently than in SQL.
    pub fn affects(&self, to: &SqlType) -> bool {
        self.candidates.iter().any(|format| format.affects(to))
    }

    #[must_use]
    pub fn after(mut self, edit: Edit) -> Self {
        (self.is_verbatim, self.load_binary) = (false, None);
        if !matches!(edit, Edit::Select | Edit::ToJson) && std::mem::take(&mut self.is_parsed_json) {
            self.must_agree = true;
        }
        if matches!(edit, Edit::ToString | Edit::Unknown) {
            self.candidates.iter_mut().for_each(|format| format.notation.binary = None);
        }
        let plain = self.candidates[0].plain();
        match edit {
            Edit::Select | Edit::Trim | Edit::ToString => {}
            Edit::ToNumber => {
                self.candidates = self.candidates.iter().map(ValueFormat::plain).collect();
                self.literals.clear();
            }
            Edit::ToJson | Edit::Cut => {
                self.is_parsed_json = edit == Edit::ToJson;
                self.candidates.push(plain);
            }
            Edit::Normalize => {
                self.must_agree = false;
                self.literals.clear();
                self.candidates.insert(0, plain);
            }
            Edit::Unknown => {
                self.candidates.iter_mut().for_each(|format| format.epochs = None);
                return self.or_sql();
            }
        }
        self.deduplicated()
    }

    /// The format of an expression that returns either of two values.
    #[must_use]
    pub fn or(mut self, other: Self) -> Self {
        self.must_agree |= other.must_agree || self.candidates[0] != other.candidates[0];
        self.is_verbatim &= other.is_verbatim;
        self.is_parsed_json |= other.is_parsed_json;
        self.candidates.extend(other.candidates);
        self.or_literals(other.literals).deduplicated()
    }

    /// The format of an expression that can also return values that are not from a file.
    #[must_use]
    pub fn or_sql(mut self) -> Self {
        self.must_agree = true;
        self.candidates.push(self.candidates[0].sql());
        self.deduplicated()
    }

    #[must_use]
    pub fn or_literals(mut self, literals: BTreeSet<String>) -> Self {
        self.literals.extend(literals);
        self
    }

    /// Whether some values may be refused because it is unknown which format they have.
    pub fn is_ambiguous(&self) -> bool {
        self.must_agree
    }

    fn deduplicated(mut self) -> Self {
        for format in std::mem::take(&mut self.candidates) {
            if !self.candidates.contains(&format) {
                self.candidates.push(format);
            }
        }
        self.must_agree &= self.candidates.len() > 1;
        self
    }
}
