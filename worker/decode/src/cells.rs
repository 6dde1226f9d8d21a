//! The fields of one column of a text file, as the CSV and JSON tokenizers hand them to the column builders.

use crate::Padded;
use crate::parse::Reason;

/// One field.
pub(crate) enum Cell<'a> {
    Null,
    /// The column's default.
    Default,
    /// A value, as text.
    Text(&'a [u8]),
    /// Text that the format itself cannot read.
    Bad(&'a [u8], Reason),
}

/// What a glance at a field tells.
pub(crate) enum PeekedField<'a> {
    /// Its text stands in the block as it is.
    Text(Padded<'a>),
    Null,
    /// [`Cells::text`] has to tell.
    Other,
}

/// The fields of one column over a run of records.
pub(crate) trait Cells {
    /// Tells of a row what takes no look at the options; that is all of most fields.
    fn peek<'s>(&'s self) -> impl Fn(usize) -> PeekedField<'s>;
    /// How many.
    fn rows(&self) -> usize;

    /// The text of a value: quotes and escapes are gone, a JSON string is its content, other JSON is as
    /// written. `scratch` is where unescaped text may live.
    fn text<'s>(&'s self, row: usize, scratch: &'s mut Vec<u8>) -> Cell<'s>;

    /// The value as JSON. For CSV and TSV this is [`Cells::text`], not yet checked.
    fn json<'s>(&'s self, row: usize, scratch: &'s mut Vec<u8>) -> Cell<'s>;

    /// Whether [`Cells::json`] has been checked already.
    const JSON_IS_VALID: bool;
}
