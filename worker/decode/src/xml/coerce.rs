//! Adapts the JSON of an XML element to a column's type, which decides what XML leaves open: whether an element that occurs
//! once is a list, whether an empty element is NULL, and whether attributes are wanted.

use std::convert::Infallible;
use std::ops::Range;

use stevedore_types::sql_type::SqlType;

use super::TEXT_KEY;
use super::tokens::as_str;
use crate::json::extended::only_entry;
use crate::json::scan::{for_each_element, for_each_entry, skip_string};

pub(crate) fn is_scalar(ty: &SqlType) -> bool {
    !matches!(
        ty,
        SqlType::Variant | SqlType::Array(_) | SqlType::Map(..) | SqlType::Tuple(_) | SqlType::Vector(_)
    )
}

/// Locates the text of an element that also has attributes.
pub(crate) fn own_text(value: &[u8]) -> Option<Range<usize>> {
    let content = value.strip_prefix(b"{\"")?.strip_prefix(TEXT_KEY.as_bytes())?.strip_prefix(b"\":\"")?;
    let start = value.len() - content.len();
    Some(start - 1..skip_string(value, start).ok()?.0)
}

/// Locates the part of a value that a scalar type takes. Returns `None` for NULL.
pub(crate) fn scalar(value: &[u8], ty: &SqlType) -> Option<Range<usize>> {
    let text = own_text(value).unwrap_or(0..value.len());
    (*ty == SqlType::String || !is_blank(&value[text.clone()])).then_some(text)
}

pub(crate) fn is_blank(value: &[u8]) -> bool {
    let Some(mut text) = value.strip_prefix(b"\"") else { return false };
    while let [b' ', rest @ ..] | [b'\\', b'n' | b't', rest @ ..] = text {
        text = rest;
    }
    text == b"\""
}

/// Appends a validated value in the shape of a type. A value that cannot have that shape is left for the column to reject.
pub(crate) fn write(value: &[u8], ty: &SqlType, out: &mut Vec<u8>) {
    match (ty, value.first()) {
        (SqlType::Variant, _) | (_, Some(b'n')) => out.extend_from_slice(value),
        (SqlType::Array(item), _) => write_array(value, item, out),
        (SqlType::Map(..) | SqlType::Tuple(_), Some(b'{')) => {
            out.push(b'{');
            let _ = for_each_entry(value, |key, value| {
                out.extend(b"\"".iter().chain(key).chain(b"\":"));
                write(value, member_type(ty, key).unwrap_or(&SqlType::Variant), out);
                out.push(b',');
            });
            close(b'}', out);
        }
        (SqlType::Tuple(_), Some(b'"'))
            if !is_blank(value) && member_type(ty, TEXT_KEY.as_bytes()).is_some() =>
        {
            out.extend_from_slice(format!("{{\"{TEXT_KEY}\":{}}}", as_str(value)).as_bytes());
        }
        _ => out.extend_from_slice(scalar(value, ty).map_or(b"null".as_slice(), |text| &value[text])),
    }
}

/// The array of an element's items, or its only item. In `<tags><tag>a</tag></tags>`, they are one level down.
pub(crate) fn items<'a>(value: &'a [u8], item: &SqlType) -> &'a [u8] {
    only_entry(value).filter(|(key, _)| member_type(item, key).is_none()).map_or(value, |(_, items)| items)
}

fn write_array(value: &[u8], item: &SqlType, out: &mut Vec<u8>) {
    let items = items(value, item);
    out.push(b'[');
    if items.starts_with(b"[") {
        let _ = for_each_element(items, |value| {
            write(value, item, out);
            out.push(b',');
            Ok::<(), Infallible>(())
        });
    } else if !is_blank(value) {
        write(items, item, out);
    }
    close(b']', out);
}

fn member_type<'a>(ty: &'a SqlType, key: &[u8]) -> Option<&'a SqlType> {
    match ty {
        SqlType::Variant => Some(ty),
        SqlType::Map(_, value) => Some(value),
        SqlType::Tuple(fields) => {
            fields.iter().find(|(name, _)| name.as_bytes().eq_ignore_ascii_case(key)).map(|(_, ty)| ty)
        }
        _ => None,
    }
}

fn close(bracket: u8, out: &mut Vec<u8>) {
    out.pop_if(|last| *last == b',');
    out.push(bracket);
}
