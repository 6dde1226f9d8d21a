//! The fields of one column of a text file, as passed from the CSV and JSON tokenizers to the column builders.

use crate::Padded;
use crate::parse::Reason;

/// One field.
pub(crate) enum Cell<'a> {
    Null,
    /// The column's default.
    Default,
    /// The text of a value.
    Text(&'a [u8]),
    /// Text that is invalid in the file format itself.
    Bad(&'a [u8], Reason),
}

/// The result of a quick check of a field.
pub(crate) enum PeekedField<'a> {
    /// The text can be used directly from the block.
    Text(Padded<'a>),
    Null,
    /// The field needs [`Cells::text`].
    Other,
}

/// The fields of one column over a run of records.
pub(crate) trait Cells {
    /// Returns a function that classifies a row's field without consulting the format options. That is enough for most fields.
    fn peek<'s>(&'s self) -> impl Fn(usize) -> PeekedField<'s>;
    fn rows(&self) -> usize;

    /// Returns the text of a value, with quotes and escapes removed. A JSON string yields its content, and other JSON is
    /// returned as written. Unescaped text may be stored in `scratch`.
    fn text<'s>(&'s self, row: usize, scratch: &'s mut Vec<u8>) -> Cell<'s>;

    /// Returns the value as JSON. For CSV and TSV, this is [`Cells::text`] without validation.
    fn json<'s>(&'s self, row: usize, scratch: &'s mut Vec<u8>) -> Cell<'s>;

    /// Whether the result of [`Cells::json`] is already validated.
    const JSON_IS_VALID: bool;
}
