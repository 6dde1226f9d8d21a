//! Rewrites JSON text: pretty-printing, stripping nulls and listing keys.

use arrow::array::ArrayRef;
use stevedore_decode::variant::Duplicates;
use stevedore_decode::variant::scan::{self, Kind as Json};
use stevedore_types::Result;

use crate::functions::call::Call;

/// Returns the keys of an object as an array, or NULL for other values.
pub(super) fn object_keys(call: &Call<'_>) -> Result<ArrayRef> {
    let (source, mut duplicates) = (call.text(0)?, Duplicates::default());
    call.texts(|row, out| {
        let value = source.at(row);
        if scan::kind(value) != Some(Json::Object) {
            return Ok(false);
        }
        out.push('[');
        for (n, (key, _)) in duplicates.distinct(value).enumerate() {
            if n > 0 {
                out.push(',');
            }
            out.push('"');
            out.push_str(key);
            out.push('"');
        }
        out.push(']');
        Ok(true)
    })
}

/// Pretty-prints with two-space indentation.
pub(super) fn pretty(value: &str, depth: usize, out: &mut String) {
    let line = |depth: usize, first: bool, out: &mut String| {
        out.push_str(if first { "\n" } else { ",\n" });
        out.extend(std::iter::repeat_n("  ", depth));
    };
    match scan::kind(value) {
        Some(Json::Object) if scan::members(value).next().is_some() => {
            out.push('{');
            for (n, (key, member)) in scan::members(value).enumerate() {
                line(depth + 1, n == 0, out);
                out.push('"');
                out.push_str(key);
                out.push_str("\": ");
                pretty(member, depth + 1, out);
            }
            line(depth, true, out);
            out.push('}');
        }
        Some(Json::Array) if scan::elements(value).next().is_some() => {
            out.push('[');
            for (n, element) in scan::elements(value).enumerate() {
                line(depth + 1, n == 0, out);
                pretty(element, depth + 1, out);
            }
            line(depth, true, out);
            out.push(']');
        }
        _ => out.push_str(value.trim()),
    }
}

/// Removes null object members at every depth. Array elements keep their positions.
pub(super) fn strip_nulls(value: &str, duplicates: &mut Duplicates, out: &mut String) {
    match scan::kind(value) {
        Some(Json::Object) => {
            out.push('{');
            let members =
                duplicates.distinct(value).filter(|(_, member)| scan::kind(member) != Some(Json::Null));
            for (n, (key, member)) in members.enumerate() {
                if n > 0 {
                    out.push(',');
                }
                out.push('"');
                out.push_str(key);
                out.push_str("\":");
                strip_nulls(member, duplicates, out);
            }
            out.push('}');
        }
        Some(Json::Array) => {
            out.push('[');
            for (n, element) in scan::elements(value).enumerate() {
                if n > 0 {
                    out.push(',');
                }
                strip_nulls(element, duplicates, out);
            }
            out.push(']');
        }
        _ => out.push_str(value.trim()),
    }
}
