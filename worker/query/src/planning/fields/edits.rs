//! Classifies functions by what they do to the notation of a field. The result of a function that is not listed is refused
//! wherever the notation would matter.

use datafusion::logical_expr::{Expr, Operator};
use stevedore_compute::functions::cast::{Edit, PLAIN_NUMBER};
use stevedore_compute::functions::eager::FIRST_NON_NULL;
use stevedore_compute::functions::numbers::rounding::{ROUND, TRUNCATE};
use stevedore_compute::functions::numbers::{AS_DOUBLE, AS_WRITTEN};
use stevedore_compute::functions::{MAP, NUMBER, VARIANT_COMPARED_TEXT, VARIANT_GET, VARIANT_TEXT};

use super::typed_cells::KEY;

/// A string that is assembled from a year, a month and a day has its own order.
const DATE_PARTS: usize = 3;

/// Returns a function's edit and the arguments that it applies to, or `None` if the result contains no text of its arguments.
pub(super) fn of_function<'a>(name: &str, arguments: &[&'a Expr]) -> Option<(Edit, Vec<&'a Expr>)> {
    let all = arguments.iter().copied();
    Some(match name {
        "coalesce" | "nvl" | FIRST_NON_NULL | "greatest" | "least" | "make_array" | "array_concat"
        | "array_append" | "array_prepend" | "struct" | "json_array" | "json_concat" => {
            (Edit::Select, all.collect())
        }
        "lag" | "lead" => (Edit::Select, all.step_by(2).collect()),
        MAP | "named_struct" | "json_object" | "object_construct" => {
            (Edit::Select, all.skip(1).step_by(2).collect())
        }
        "concat" | "concat_ws" => {
            let parts: Vec<_> = all.clone().filter(|part| text_of(part).is_none()).collect();
            let has_point = all.filter_map(text_of).any(|text| text.contains('.'));
            (if has_point || parts.len() >= DATE_PARTS { Edit::Normalize } else { Edit::Cut }, parts)
        }
        "replace" | "translate" | "regexp_replace" | "array_to_string" | "string_agg" => {
            let inserted =
                arguments.get(if matches!(name, "array_to_string" | "string_agg") { 1 } else { 2 });
            (of_insertion(inserted.map_or(Some(""), |text| text_of(text))), all.take(1).collect())
        }
        KEY | "count" | "length" | "character_length" | "md5" | "to_date" | "to_timestamp" | "to_string"
        | "to_char" => return None,
        _ => match of_first_argument(name) {
            Some(edit) => (edit, all.take(1).collect()),
            None => (Edit::Unknown, all.collect()),
        },
    })
}

pub(super) fn of_first_argument(name: &str) -> Option<Edit> {
    Some(match name {
        VARIANT_GET
        | "__variant"
        | "__variant_json"
        | "__variant_sortable"
        | "__variant_normal"
        | "__variant_minuend"
        | "__variant_without_key"
        | "__json_array_elements"
        | "__json_each"
        | "array_compact"
        | "object_delete"
        | "object_pick"
        | "json_replace_surrogates"
        | "get"
        | "get_path"
        | "get_ignore_case"
        | "get_field"
        | "json_path_query_first"
        | "json_path_query_array"
        | "as_array"
        | "as_object"
        | "strip_null_value"
        | "nullif"
        | "assume_not_null"
        | "to_nullable"
        | "array_element"
        | "array_slice"
        | "array_distinct"
        | "array_sort"
        | "min"
        | "max"
        | "mode"
        | "first_value"
        | "last_value"
        | "nth_value"
        | "array_agg"
        | "__canonical_float"
        | "__of_single_row"
        | "__single_value" => Edit::Select,
        VARIANT_TEXT
        | VARIANT_COMPARED_TEXT
        | "__variant_texts"
        | "as_string"
        | "get_string"
        | "btrim"
        | "trim"
        | "trim_both"
        | "trim_leading"
        | "trim_trailing"
        | "ltrim"
        | "rtrim"
        | "upper"
        | "lower"
        | "initcap" => Edit::Trim,
        "substr"
        | "substring"
        | "mid"
        | "left"
        | "right"
        | "lpad"
        | "rpad"
        | "split"
        | "split_part"
        | "substr_index"
        | "string_to_array"
        | "regexp_substr"
        | "regexp_extract"
        | "regexp_extract_all"
        | "regexp_match"
        | "regexp_split_to_array" => Edit::Cut,
        "parse_json" | "try_parse_json" | "__text_to_variant" => Edit::ToJson,
        NUMBER | PLAIN_NUMBER | "as_integer" | "as_float" | "abs" | "round" | "floor" | "ceil" | "trunc"
        | ROUND | TRUNCATE | AS_WRITTEN | AS_DOUBLE => Edit::ToNumber,
        _ => return None,
    })
}

/// The edit of a function that inserts this text, which may refer to the groups of a pattern.
fn of_insertion(text: Option<&str>) -> Edit {
    match text {
        Some(text) if text.contains('.') || text.matches(['\\', '$']).count() >= DATE_PARTS => {
            Edit::Normalize
        }
        Some(_) => Edit::Cut,
        None => Edit::Unknown,
    }
}

pub(super) fn text_of(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Cast(cast) => text_of(&cast.expr),
        Expr::Alias(alias) => text_of(&alias.expr),
        _ => expr.as_literal()?.try_as_str()?,
    }
}

/// The operands of a chain of `||`.
pub(super) fn concatenated(chain: &Expr) -> Vec<&Expr> {
    let (mut pending, mut operands) = (vec![chain], Vec::new());
    while let Some(expr) = pending.pop() {
        match expr {
            Expr::BinaryExpr(binary) if binary.op == Operator::StringConcat => {
                pending.extend([&*binary.right, &*binary.left])
            }
            _ => operands.push(expr),
        }
    }
    operands
}
