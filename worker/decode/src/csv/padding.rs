//! Recognizes a file that has spaces beside its delimiters, as in `a, b`, although its format does not mention TRIM_SPACE.
//!
//! The header must show them at every delimiter, and the rows at most, so that a single value keeps its own space.

use stevedore_types::diagnostic::{Code, Note};
use stevedore_types::remedy;
use stevedore_types::sql_type::SqlType;

use super::dialect::Dialect;
use super::header::{Header, Layout};
use crate::spec::DecodeSpec;

/// The records at the start of a block that are compared with the header.
const SAMPLED_RECORDS: usize = 32;

/// The numbers of delimiters by the spaces beside them. Those before an empty field do not count.
#[derive(Debug, Default)]
struct Delimiters {
    plain: usize,
    before_one_space: usize,
    among_spaces: usize,
}

impl Delimiters {
    fn count(dialect: &Dialect, bytes: &[u8]) -> Self {
        let mut counts = Self::default();
        let mut record = 0;
        for _ in 0..SAMPLED_RECORDS {
            if record >= bytes.len() {
                break;
            }
            let mut start = record;
            let mut previous = None;
            let walked = dialect.walk(bytes, record, |end| {
                let field = bytes.get(start..end).unwrap_or_default();
                if let Some(previous) = previous.replace(field) {
                    counts.add(previous, field);
                }
                start = end + dialect.delimiter.len();
            });
            record = walked.next;
        }
        counts
    }

    fn add(&mut self, before: &[u8], after: &[u8]) {
        if after.is_empty() {
            return;
        }
        if before.ends_with(b" ") || after.starts_with(b"  ") {
            self.among_spaces += 1;
        } else if after.starts_with(b" ") {
            self.before_one_space += 1;
        } else {
            self.plain += 1;
        }
    }

    fn padded(&self) -> usize {
        self.before_one_space + self.among_spaces
    }
}

/// The dialect that reads the `records` without their padding. `None` if they have none, or if the format decides about it.
pub(crate) fn unpadding_dialect(
    dialect: &Dialect,
    header: &Header,
    records: &[u8],
    spec: &DecodeSpec,
) -> Option<Dialect> {
    let is_decided = dialect.trim || spec.format.is_explicit("TRIM_SPACE");
    if is_decided
        || !spec.contract.is_of_load()
        || dialect.fixed.is_some()
        || dialect.delimiter.contains(&b' ')
    {
        return None;
    }
    let names = Delimiters::count(dialect, header.texts.last()?);
    if names.plain > 0 || names.padded() == 0 || records.is_empty() {
        return None;
    }
    let is_aligned = names.among_spaces > 0;
    let unpadding = Dialect { trim: is_aligned, is_padded: !is_aligned, ..dialect.clone() };
    let values = Delimiters::count(&unpadding, records);
    (values.plain == 0 || values.padded() > values.plain).then_some(unpadding)
}

/// The warning for a padded file. `None` if only numbers and dates are padded, which load the same either way.
pub(crate) fn padding_note(unpadding: &Dialect, layout: &Layout, spec: &DecodeSpec) -> Option<Note> {
    let mut has_padded_text = false;
    for (column, position) in spec.columns.iter().zip(&layout.positions) {
        let ty = spec.contract.column(&column.name).map(|target| &target.ty).or(column.ty.as_ref());
        let is_padded = position.is_some_and(|position| position > 0 || unpadding.trim);
        has_padded_text |= is_padded && matches!(ty, None | Some(SqlType::String));
    }
    if !has_padded_text {
        return None;
    }
    let text = if spec.contract.rules.removes_padding {
        remedy!(
            "the file has spaces beside its delimiters, which are removed because the table's earlier files had none; set \
         `TRIM_SPACE = TRUE` to confirm that, or FALSE to keep them"
        )
    } else {
        remedy!(
            "the file has spaces beside its delimiters, which become part of its strings; set `TRIM_SPACE = FALSE` to confirm that, \
         or TRUE to remove them in later loads"
        )
    };
    Some(Note::new(Code::PADDED_FIELDS, text).with_option("TRIM_SPACE = TRUE"))
}
