//! Infers a column's type incrementally from its values.

use std::sync::LazyLock;

use stevedore_decode::parse::inference::Numbers;
use stevedore_types::drift;
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::{COMMON_MARKERS, merged};

use super::nesting::Nesting;
use super::postgres_arrays::Arrays;

/// A summary of a column's values so far. Numbers in text are typed only at the end, because the type depends on all of them:
/// 0.5 and 9007199254740993 together need a DECIMAL, though neither does alone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ColumnType {
    numbers: Option<Numbers>,
    /// NaN is not part of `numbers`.
    has_nan: bool,
    others: Option<SqlType>,
    /// The same values, for [`drift::Values::relaxed_type`].
    relaxed_others: Option<SqlType>,
    /// Whether `f` and `t` were seen. One of them alone is more likely a code than a boolean.
    letters: [bool; 2],
    arrays: Option<Box<Arrays>>,
    /// Which of the [`MARKERS`] were seen. They make the column VARCHAR, but the other values keep their summary.
    markers: [bool; MARKERS.len()],
    has_long_text: bool,
    has_empty_strings: bool,
    has_escapes: bool,
    /// The number of CSV fields with a type that precede `first_text`.
    typed_fields: u64,
    /// The start of the first CSV field that has no type.
    first_text: Option<Box<str>>,
    /// Only under FLATTEN_OBJECTS.
    nesting: Option<Box<Nesting>>,
}

/// The common ones, and what MySQL writes for a missing date.
const MARKERS: [&str; 5] = {
    let [not_available, upper_case_null, lower_case_null] = COMMON_MARKERS;
    [not_available, upper_case_null, lower_case_null, "0000-00-00", "0000-00-00 00:00:00"]
};
const MAX_CODE_BYTES: usize = 3;
/// After this many numbers or dates, a text is an exception.
const MIN_TYPED_FIELDS: u64 = 50;
const MAX_EXAMPLE_BYTES: usize = 40;

impl ColumnType {
    /// Notes how a CSV field is written. Returns whether it has a type: it is neither empty nor a marker.
    pub(super) fn add_text(&mut self, text: &str) -> bool {
        if let Some(index) = MARKERS.iter().position(|marker| *marker == text) {
            self.markers[index] = true;
            return false;
        }
        self.has_empty_strings |= text.is_empty();
        self.has_long_text |= text.len() > MAX_CODE_BYTES;
        if !self.has_escapes && text.contains('\\') {
            self.has_escapes = [r"\'", r"\n", r"\t", r"\\"].iter().any(|escape| text.contains(escape));
        }
        !text.is_empty()
    }

    /// Counts a CSV field that has been added, unless the type was final before it.
    #[inline]
    pub(super) fn count_field(&mut self, text: &str) {
        if self.is_string() {
            self.first_text = Some(text[..text.floor_char_boundary(MAX_EXAMPLE_BYTES)].into());
        } else {
            self.typed_fields += 1;
        }
    }

    /// Adds a CSV field of `length` bytes that is a number.
    #[inline]
    pub(super) fn add_number(&mut self, number: Numbers, length: usize) {
        self.typed_fields += 1;
        self.has_long_text |= length > MAX_CODE_BYTES;
        self.numbers = Some(self.numbers.map_or(number, |numbers| numbers.merge(number)));
    }

    /// Adds a CSV field that is a date or a timestamp.
    pub(super) fn add_time(&mut self, ty: SqlType) {
        self.typed_fields += 1;
        self.has_long_text = true;
        if self.relaxed_others.as_ref() != Some(&ty) {
            self.add(ty.into());
        }
    }

    pub(super) fn values(&self) -> drift::Values {
        let has_only_letters =
            self.numbers.is_none() && !self.has_nan && self.others.is_none() && self.arrays.is_none();
        let has_nan_as_only_number = self.has_nan && self.numbers.is_none();
        let relaxed_numbers = if has_nan_as_only_number { None } else { self.numbers_with_nan() };
        let markers = MARKERS.iter().zip(self.markers).filter(|(_, is_seen)| *is_seen);
        drift::Values {
            markers: markers.map(|(marker, _)| (*marker).to_owned()).collect(),
            lasting_type: self.lasting_type(self.numbers_with_nan(), self.others.as_ref()),
            relaxed_type: self.lasting_type(relaxed_numbers, self.relaxed_others.as_ref()),
            has_nan_as_only_number,
            is_one_letter: has_only_letters && self.letters[0] != self.letters[1],
            has_both_letters: has_only_letters && self.letters == [true, true],
            has_long_text: self.has_long_text,
            has_empty_strings: self.has_empty_strings,
            has_escapes: self.has_escapes,
            is_map: self.nesting().is_map,
            is_occasional: self.nesting().is_occasional,
            late_text: self
                .first_text
                .as_deref()
                .filter(|_| self.typed_fields >= MIN_TYPED_FIELDS)
                .map(str::to_owned),
        }
    }

    fn lasting_type(&self, numbers: Option<Numbers>, others: Option<&SqlType>) -> Option<SqlType> {
        let ty = self.common_type(numbers, others)?;
        if others.is_some() || !ty.is_numeric() {
            return Some(ty);
        }
        numbers.and_then(Numbers::amount_type).or(Some(ty))
    }

    fn numbers_with_nan(&self) -> Option<Numbers> {
        if !self.has_nan {
            return self.numbers;
        }
        Some(self.numbers.map_or(Numbers::NOT_FINITE, |numbers| numbers.merge(Numbers::NOT_FINITE)))
    }

    pub(super) fn nesting(&self) -> &Nesting {
        static NONE: LazyLock<Nesting> = LazyLock::new(Nesting::default);
        self.nesting.as_deref().unwrap_or_else(|| &NONE)
    }

    pub(super) fn nesting_mut(&mut self) -> &mut Nesting {
        self.nesting.get_or_insert_default()
    }

    pub(super) fn leave_objects(&mut self) {
        self.nesting.iter_mut().for_each(|nesting| nesting.parents.clear());
    }

    pub(super) fn nan() -> Self {
        Self { has_nan: true, ..Self::default() }
    }

    /// For values that need the type `ty` only if they are taken literally.
    pub(super) fn with_relaxed(ty: SqlType, relaxed: Option<SqlType>) -> Self {
        Self { others: Some(ty), relaxed_others: relaxed, ..Self::default() }
    }

    /// PostgreSQL's `t` or `f`.
    pub(super) fn boolean_letter(value: bool) -> Self {
        Self { letters: [!value, value], ..Self::default() }
    }

    pub(super) fn add(&mut self, other: Self) {
        if self.first_text.is_none() {
            self.typed_fields += other.typed_fields;
            self.first_text = other.first_text;
        }
        self.numbers = self.numbers.into_iter().chain(other.numbers).reduce(Numbers::merge);
        self.others = merged(self.others.take(), other.others);
        self.relaxed_others = merged(self.relaxed_others.take(), other.relaxed_others);
        self.has_nan |= other.has_nan;
        self.letters = [self.letters[0] || other.letters[0], self.letters[1] || other.letters[1]];
        self.markers = std::array::from_fn(|index| self.markers[index] || other.markers[index]);
        self.has_long_text |= other.has_long_text;
        self.has_empty_strings |= other.has_empty_strings;
        self.has_escapes |= other.has_escapes;
        if let Some(nesting) = &other.nesting {
            self.nesting_mut().merge(nesting);
        }
        match (&mut self.arrays, other.arrays) {
            (Some(arrays), Some(other)) => arrays.add(*other),
            (arrays @ None, other) => *arrays = other,
            (Some(_), None) => {}
        }
    }

    /// Whether the type is final: no further CSV field can change it.
    pub(super) fn is_string(&self) -> bool {
        matches!(self.relaxed_others, Some(SqlType::String))
    }

    /// `None` if only NULLs were seen.
    pub(super) fn sql_type(&self) -> Option<SqlType> {
        if self.markers.contains(&true) { Some(SqlType::String) } else { self.type_without_markers() }
    }

    pub(super) fn type_without_markers(&self) -> Option<SqlType> {
        self.common_type(self.numbers_with_nan(), self.others.as_ref())
    }

    fn common_type(&self, numbers: Option<Numbers>, others: Option<&SqlType>) -> Option<SqlType> {
        let letters = match self.letters {
            [false, false] => None,
            [true, true] => Some(SqlType::Boolean),
            _ => Some(SqlType::String),
        };
        match (merged(merged(numbers.map(Numbers::sql_type), others.cloned()), letters), &self.arrays) {
            (ty, None) => ty,
            (None, Some(arrays)) => Some(arrays.sql_type()),
            (Some(SqlType::Variant), Some(_)) => Some(SqlType::Variant),
            (Some(_), Some(_)) => Some(SqlType::String),
        }
    }
}

impl From<SqlType> for ColumnType {
    fn from(ty: SqlType) -> Self {
        Self::with_relaxed(ty.clone(), Some(ty))
    }
}

impl From<Numbers> for ColumnType {
    fn from(numbers: Numbers) -> Self {
        Self { numbers: Some(numbers), ..Self::default() }
    }
}

impl From<Arrays> for ColumnType {
    fn from(arrays: Arrays) -> Self {
        Self { arrays: Some(Box::new(arrays)), ..Self::default() }
    }
}
