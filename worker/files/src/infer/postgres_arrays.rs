//! Infers the type of a column of PostgreSQL arrays. Other text in braces, such as `{name}` or `{a=1, b=2}`, remains a string.

use stevedore_decode::parse::postgres_array::{Token, scan};
use stevedore_types::sql_type::SqlType;

use super::column_type::ColumnType;

/// A summary of the arrays in a column.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Arrays {
    elements: ColumnType,
    /// Bit n is set if an element is inside n arrays.
    depths: u8,
    /// Some array has several elements or a quoted one, unlike a placeholder or a GUID.
    is_certain: bool,
}

impl Arrays {
    /// Returns `None` unless the text is exactly what PostgreSQL would write for an array.
    pub(super) fn of(text: &str, type_of: impl Fn(&str) -> Option<ColumnType>) -> Option<Self> {
        let mut arrays = Self::default();
        let (mut unquoted_spaces, mut is_empty) = (text.matches(' ').count(), false);
        let mut has_keys = false;
        let scanned = scan(text, &mut String::new(), |token, depth| {
            match token {
                Token::Close if is_empty && depth > 1 => return Err("an empty inner array"),
                Token::Bare(element) if element.starts_with('\'') => return Err("a Python literal"),
                Token::Bare(element) => has_keys |= element.contains(['=', ':']),
                Token::Quoted(element) => unquoted_spaces -= element.matches(' ').count(),
                _ => {}
            }
            if let Token::Bare(element) | Token::Quoted(element) = token {
                arrays.elements.add(type_of(element).unwrap_or_else(|| SqlType::String.into()));
            }
            arrays.depths |=
                u8::from(matches!(token, Token::Null | Token::Bare(_) | Token::Quoted(_))) << depth;
            arrays.is_certain |= matches!(token, Token::Comma | Token::Quoted(_));
            is_empty = token == Token::Open;
            Ok(())
        });
        arrays.is_certain &= !has_keys;
        (scanned.is_ok() && unquoted_spaces == 0).then_some(arrays)
    }

    pub(super) fn add(&mut self, other: Self) {
        self.elements.add(other.elements);
        self.depths |= other.depths;
        self.is_certain |= other.is_certain;
    }

    pub(super) fn sql_type(&self) -> SqlType {
        if !self.is_certain || !self.depths.is_power_of_two() {
            return SqlType::String;
        }
        let element = self.elements.sql_type().unwrap_or(SqlType::String);
        (0..self.depths.ilog2()).fold(element, |ty, _| SqlType::Array(Box::new(ty)))
    }
}
