//! Converts the text of a nested value to JSON. It may also be a Databend-style literal or a PostgreSQL array.

use stevedore_types::sql_type::SqlType;

use super::scan::validate;
use super::unescape::unescape;
use crate::parse::Reason;
use crate::parse::postgres_array::{ArrayConverter, is_array};
use crate::variant::literal::literal_to_json;

/// Reusable buffers.
#[derive(Default)]
pub(crate) struct JsonText {
    unescaped: Vec<u8>,
    arrays: ArrayConverter,
    literal: String,
}

impl JsonText {
    /// `is_json`: the text is known to be valid JSON.
    ///
    /// # Errors
    /// Why the text is invalid, or `None` if it is not UTF-8.
    #[inline]
    pub(crate) fn convert<'a>(
        &'a mut self,
        text: &'a [u8],
        mut is_json: bool,
        ty: &SqlType,
        max_nesting: usize,
    ) -> Result<&'a [u8], Option<Reason>> {
        let mut text = text.trim_ascii();
        // A JSON string may contain the value as text: "[1,2]".
        if is_json && let [b'"', content @ .., b'"'] = text {
            self.unescaped.clear();
            unescape(content, &mut self.unescaped)?;
            (text, is_json) = (self.unescaped.trim_ascii(), false);
        }
        let characters = std::str::from_utf8(text).map_err(|_| None)?;
        if is_json {
            return Ok(text);
        }
        if is_array(text, ty) {
            return Ok(self.arrays.convert(characters, ty, max_nesting)?.as_bytes());
        }
        let Err(error) = validate(text, max_nesting) else { return Ok(text) };
        self.literal.clear();
        match literal_to_json(characters, ty, max_nesting, &mut self.literal) {
            Ok(()) => Ok(self.literal.as_bytes()),
            // Only literals use these quotes and parentheses, so report the literal's error.
            Err(reason) if characters.contains(['\'', '(']) => Err(Some(reason)),
            Err(_) => Err(Some(error.reason)),
        }
    }
}
