//! Finds the parts of a JSON value that a type has no field for. Arrays keep their positions, with `null` for complete elements.

use std::convert::Infallible;

use stevedore_types::file_format::FormatKind;
use stevedore_types::sql_type::SqlType;

use super::RescueWriter;
use crate::json::scan::{for_each_element, for_each_entry};
use crate::variant::scan::unescape;
use crate::xml::coerce;

pub(super) fn has_tuple(ty: &SqlType) -> bool {
    match ty {
        SqlType::Tuple(_) => true,
        SqlType::Array(inner) | SqlType::Map(_, inner) => has_tuple(inner),
        _ => false,
    }
}

/// Visits the entries of a valid object, with their indexes.
pub(super) fn entries<'v>(object: &'v [u8], mut visit: impl FnMut(usize, &'v [u8], &'v [u8])) {
    let mut index = 0;
    let _ = for_each_entry(object, |key, value| {
        visit(index, key, value);
        index += 1;
    });
}

impl RescueWriter<'_> {
    /// Writes what `ty` lacks of a valid JSON value, if anything.
    pub(super) fn remainder(&mut self, value: &[u8], ty: &SqlType) {
        let is_xml = self.spec.format.kind == FormatKind::Xml;
        match (ty, value.first()) {
            _ if !is_xml && !has_tuple(ty) => {}
            (SqlType::Array(item), _) if is_xml => {
                self.of_elements(coerce::items(value, item), |_| Some(item))
            }
            (SqlType::Array(item), Some(b'[')) => self.of_elements(value, |_| Some(item)),
            (SqlType::Tuple(fields), Some(b'[')) => {
                self.of_elements(value, |index| Some(&fields.get(index)?.1))
            }
            (SqlType::Tuple(fields), Some(b'{')) => self.of_tuple(value, fields),
            (SqlType::Map(_, ty), Some(b'{')) => self.object(|out| {
                entries(value, |_, key, value| out.member(key, |out| out.remainder(value, ty)));
            }),
            (_, Some(b'"')) if has_tuple(ty) => self.remainder_of_text(value, true, ty),
            _ if coerce::is_scalar(ty) && coerce::own_text(value).is_some() => self.attributes(value),
            _ => {}
        }
    }

    /// Like [`Self::remainder`], for any text that a nested column accepts. The column itself rejects other text.
    pub(super) fn remainder_of_text(&mut self, text: &[u8], is_json: bool, ty: &SqlType) {
        let mut converter = self.spare_texts.pop().unwrap_or_default();
        // Plain text converts to a string again, so following a string would never end.
        if let Ok(json @ [b'[' | b'{', ..]) = converter.convert(text, is_json, ty, self.spec.max_nesting) {
            self.remainder(json, ty);
        }
        self.spare_texts.push(converter);
    }

    /// The entries of an XML element after the first, which is its text.
    fn attributes(&mut self, element: &[u8]) {
        self.object(|out| {
            entries(element, |index, key, value| {
                if index > 0 {
                    out.member(key, |out| out.value(value));
                }
            });
        });
    }

    /// In XML, `array` may also be the only element.
    fn of_elements<'t>(&mut self, array: &[u8], type_of: impl Fn(usize) -> Option<&'t SqlType>) {
        let (start, mut index, mut has_any) = (self.json.len(), 0, false);
        let mut write = |element| {
            self.json.push(if index == 0 { b'[' } else { b',' });
            let before = self.json.len();
            self.remainder(element, type_of(index).unwrap_or(&SqlType::Variant));
            match self.json.len() > before {
                true => has_any = true,
                false => self.json.extend_from_slice(b"null"),
            }
            index += 1;
            Ok::<(), Infallible>(())
        };
        let _ = if array.starts_with(b"[") { for_each_element(array, write) } else { Ok(write(array)) };
        if has_any { self.json.push(b']') } else { self.json.truncate(start) }
    }

    fn of_tuple(&mut self, object: &[u8], fields: &[(String, SqlType)]) {
        let base = self.taken.len();
        self.match_entries(object, fields);
        self.object(|out| {
            entries(object, |index, key, value| {
                let field = out.taken[base..].iter().position(|entry| *entry == Some(index));
                out.member(key, |out| match field {
                    Some(field) => out.remainder(value, &fields[field].1),
                    None => out.value(value),
                });
            });
        });
        self.taken.truncate(base);
    }

    /// Appends the entry of each field to `taken`: the last with its exact name, or else the last in another case.
    fn match_entries(&mut self, object: &[u8], fields: &[(String, SqlType)]) {
        let base = self.taken.len();
        self.taken.resize(base + fields.len(), None);
        let mut assign = |matches: fn(&str, &str) -> bool| {
            entries(object, |index, key, _| {
                let key = unescape(std::str::from_utf8(key).unwrap_or_default());
                let slots = fields.iter().zip(&mut self.taken[base..]);
                slots
                    .filter(|((name, _), _)| matches(name, &key))
                    .for_each(|(_, entry)| *entry = Some(index));
            });
        };
        if !self.spec.case_sensitive {
            assign(str::eq_ignore_ascii_case);
        }
        assign(|name, key| name == key);
    }
}
