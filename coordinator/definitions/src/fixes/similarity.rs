//! Compares two names.

use stevedore_types::file_format::FileFormat;
use stevedore_types::flattening::split_name;

/// The share of letter pairs, in percent, from which two names are alike.
pub(super) const SIMILAR_PERCENT: usize = 60;
const MIN_ABBREVIATION: usize = 3;
const MAX_COMPARED_LETTERS: usize = 64;

/// A name, prepared for comparisons.
pub(super) struct Name {
    /// Under FLATTEN_OBJECTS, the object that has it, in lower case. The rest describes only its own key.
    object: Option<String>,
    /// In lower case, and without separators.
    characters: Vec<char>,
    /// Only its letters and digits.
    letters: Vec<char>,
}

impl Name {
    pub(super) fn new(name: &str) -> Self {
        let is_separator = |character: &char| character.is_whitespace() || matches!(character, '-' | '_');
        let characters: Vec<char> =
            name.to_lowercase().chars().filter(|character| !is_separator(character)).collect();
        let letters = characters.iter().copied().filter(|letter| letter.is_alphanumeric()).collect();
        Self { object: None, characters, letters }
    }

    pub(super) fn of_field(name: &str, format: &FileFormat) -> Self {
        let (object, key) = if format.flatten_objects { split_name(name) } else { (None, name) };
        Self { object: object.map(str::to_lowercase), ..Self::new(key) }
    }

    /// Whether both are fields of one object, or of the record.
    pub(super) fn is_beside(&self, other: &Self) -> bool {
        self.object == other.object
    }

    /// Whether the names differ only in spaces, hyphens, underscores or case.
    pub(super) fn is_restyled(&self, other: &Self) -> bool {
        self.characters == other.characters && !self.letters.is_empty()
    }

    /// Whether both names state a period or unit, but another one, as `sales 2025` and `sales 2026`, or `price($)` and `price(€)`.
    pub(super) fn has_other_unit(&self, other: &Self) -> bool {
        let (own, others) = (self.digits_and_symbols(), other.digits_and_symbols());
        !own.is_empty() && !others.is_empty() && own != others
    }

    fn digits_and_symbols(&self) -> Vec<char> {
        let is_punctuation = |character: char| "()[]{}.,:;/'\"".contains(character);
        let characters = self.characters.iter().copied();
        characters.filter(|character| !character.is_alphabetic() && !is_punctuation(*character)).collect()
    }

    /// The percentage of adjacent letters that two names have in common. A name is also like one that it begins or ends, as `lat`
    /// does `latitude`.
    pub(super) fn similarity(&self, other: &Self) -> usize {
        let (one, other) = (&self.letters, &other.letters);
        if one == other && !one.is_empty() {
            return 100;
        }
        let shared =
            one.windows(2).filter(|pair| other.windows(2).any(|candidate| candidate == *pair)).count();
        let pairs = one.len().saturating_sub(1) + other.len().saturating_sub(1);
        let (short, long) = if one.len() < other.len() { (one, other) } else { (other, one) };
        let is_abbreviation =
            short.len() >= MIN_ABBREVIATION && (long.starts_with(short) || long.ends_with(short));
        (200 * shared / pairs.max(1)).clamp(if is_abbreviation { SIMILAR_PERCENT } else { 0 }, 99)
    }

    /// The percentage of letters that two names have in common, in the same order.
    pub(super) fn resemblance(&self, other: &Self) -> usize {
        let (one, other) = (&self.letters, &other.letters);
        // The length of the longest common subsequence with each prefix of `other`.
        let mut lengths = vec![0; other.len() + 1];
        for letter in one.iter().take(MAX_COMPARED_LETTERS) {
            let mut diagonal = 0;
            for (index, candidate) in other.iter().enumerate() {
                let above = lengths[index + 1];
                lengths[index + 1] =
                    if letter == candidate { diagonal + 1 } else { above.max(lengths[index]) };
                diagonal = above;
            }
        }
        200 * lengths[other.len()] / (one.len() + other.len()).max(1)
    }
}
