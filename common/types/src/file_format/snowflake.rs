//! Translates Snowflake's file format options into ours.
//!
//! An option becomes its equivalent, is dropped because it describes what always happens, is dropped with a warning, or is
//! refused with an alternative. Snowflake's defaults are never refused, because generated statements spell them all out.

use Effect::{Becomes, Ignored, Implied, Refused, Renamed};

use super::FormatKind::{self, Avro, Csv, Json, Ndjson, Orc, Parquet, Tsv, Xml};
use super::OptionValue;
use crate::error::{Error, Result};
use crate::option_names::no_effect;

#[derive(Clone, Copy)]
enum Effect {
    /// Our name for the option.
    Renamed(&'static str),
    /// Our option and its value.
    Becomes(&'static str, &'static str),
    /// We always behave like this.
    Implied,
    /// What happens instead, for the warning.
    Ignored(&'static str),
    /// The alternative, for the hint.
    Refused(&'static str),
}

/// Matches every value.
const ANY: &str = "*";

const DELIMITED: &[FormatKind] = &[Csv, Tsv];
const JSON: &[FormatKind] = &[Json, Ndjson];
const TEXT: &[FormatKind] = &[Csv, Tsv, Json, Ndjson, Xml];
const BINARY: &[FormatKind] = &[Parquet, Orc, Avro];

const REPLACE_INVALID: Effect = Becomes("ENCODING_ERROR_MODE", "REPLACE");

/// Boolean options: the name, the types that have it, and the effects of TRUE and FALSE.
#[rustfmt::skip]
const FLAGS: &[(&str, &[FormatKind], Effect, Effect)] = &[
    ("EMPTY_FIELD_AS_NULL", DELIMITED, Becomes("EMPTY_FIELD_AS", "NULL"), Becomes("EMPTY_FIELD_AS", "STRING")),
    ("SKIP_BLANK_LINES", &[Csv], Implied, Ignored("blank lines are always skipped")),
    ("MULTI_LINE", &[Csv, Json], Implied, Ignored("records may always span lines")),
    ("SKIP_BYTE_ORDER_MARK", TEXT, Implied, Ignored("a byte order mark is always skipped")),
    ("VALIDATE_UTF8", TEXT, Implied, Refused("use ENCODING_ERROR_MODE = REPLACE")),
    ("IGNORE_UTF8_ERRORS", TEXT, REPLACE_INVALID, Implied),
    ("REPLACE_INVALID_CHARACTERS", TEXT, REPLACE_INVALID, Implied),
    ("REPLACE_INVALID_CHARACTERS", BINARY, Ignored("invalid UTF-8 in this format is an error"), Implied),
    ("TRIM_SPACE", &[Json, Ndjson, Parquet, Orc, Avro], Refused("use trim() in a SELECT"), Implied),
    ("STRIP_OUTER_ARRAY", &[Json], Implied, Ignored("each element of an outer array is a row")),
    ("STRIP_OUTER_ARRAY", &[Ndjson], Refused("use TYPE = JSON"), Implied),
    ("STRIP_NULL_VALUES", JSON, Refused("remove it; NULL_FIELD_AS sets how null fields load"), Implied),
    ("ALLOW_DUPLICATE", JSON, Implied, Ignored("the last of duplicate keys is loaded")),
    ("ENABLE_OCTAL", JSON, Refused("remove it; numbers must be valid JSON"), Implied),
    ("USE_LOGICAL_TYPE", &[Parquet], Implied, Ignored("logical types are used unless USE_LOGIC_TYPE = FALSE")),
    ("USE_VECTORIZED_SCANNER", &[Parquet], Implied, Implied),
    ("BINARY_AS_TEXT", &[Parquet], Ignored("binary values become text only in VARCHAR columns"), Implied),
    ("SNAPPY_COMPRESSION", &[Parquet], PARQUET_CODEC, Implied),
    ("STRIP_OUTER_ELEMENT", &[Xml], Implied, Ignored("each child of the root is a row, unless ROW_TAG is set")),
    ("PRESERVE_SPACE", &[Xml], Ignored("the handling of whitespace is fixed"), Implied),
    ("DISABLE_SNOWFLAKE_DATA", &[Xml], Implied, Implied),
    ("DISABLE_AUTO_CONVERT", &[Xml], Implied, Ignored("text is converted to the type of its column")),
];

const PARQUET_CODEC: Effect = Ignored("a file's codec is detected, and unloading uses zstd");

/// Other options: the name, the types that have it, a value and its effect. The first match applies.
#[rustfmt::skip]
const VALUES: &[(&str, &[FormatKind], &str, Effect)] = &[
    ("FIELD_OPTIONALLY_ENCLOSED_BY", &[Csv], "", Becomes("QUOTE", "NONE")),
    ("FIELD_OPTIONALLY_ENCLOSED_BY", &[Csv], ANY, Renamed("QUOTE")),
    ("QUOTE", &[Tsv], "NONE", Implied),
    ("FIELD_DELIMITER", DELIMITED, "NONE", Becomes("FIELD_DELIMITER", "")),
    ("ESCAPE", &[Csv], "NONE", Becomes("ESCAPE", "")),
    // A doubled quote is always an escaped quote.
    ("ESCAPE", &[Csv], "\"", Becomes("ESCAPE", "")),
    ("TIME_FORMAT", TEXT, "AUTO", Implied),
    ("TIME_FORMAT", TEXT, ANY, Ignored("there is no TIME type; TIMESTAMP_FORMAT applies to timestamps")),
    ("FILE_EXTENSION", TEXT, "NONE", Implied),
    ("FILE_EXTENSION", TEXT, ANY, Ignored("the extension of unloaded files follows TYPE and COMPRESSION")),
    ("COMPRESSION", &[Parquet], "SNAPPY", PARQUET_CODEC),
    ("COMPRESSION", &[Parquet], "GZIP", PARQUET_CODEC),
    ("COMPRESSION", &[Parquet], "ZSTD", PARQUET_CODEC),
    ("ENCODING", TEXT, "ISO2022JP", Becomes("ENCODING", "ISO-2022-JP")),
    ("COMMENT", FormatKind::ALL, ANY, Ignored("descriptions are not stored; COMMENT_PREFIX skips comment lines")),
];

const UNENCLOSED: &str = "ESCAPE_UNENCLOSED_FIELD";

type Pair = (String, OptionValue);

/// The names that are translated for a type.
pub(super) fn names(kind: FormatKind) -> Vec<&'static str> {
    let flags = FLAGS.iter().map(|(name, kinds, ..)| (*name, *kinds));
    let all = flags.chain(VALUES.iter().map(|(name, kinds, ..)| (*name, *kinds)));
    all.filter_map(|(name, kinds)| kinds.contains(&kind).then_some(name))
        .chain((kind == Csv).then_some(UNENCLOSED))
        .collect()
}

/// Translates options with distinct upper-case names. Ours and unknown ones are returned unchanged.
pub(super) fn translate(kind: FormatKind, given: &[Pair], warnings: &mut Vec<String>) -> Result<Vec<Pair>> {
    let mut options: Vec<Pair> = Vec::new();
    for (name, value) in given {
        let value = respelled(name, value).map_or_else(|| value.clone(), OptionValue::Text);
        let shown = || format!("{name} = {}", value.as_text(name).unwrap_or("(…)"));
        let option = match effect(kind, name, &value)? {
            None => (name.clone(), value),
            Some(Renamed(ours)) => (ours.to_owned(), value),
            Some(Becomes(ours, value)) => (ours.to_owned(), OptionValue::Text(value.to_owned())),
            Some(Implied) => continue,
            Some(Ignored(reason)) => {
                warnings.push(no_effect(&shown(), reason));
                continue;
            }
            Some(Refused(hint)) => {
                return Err(Error::not_supported(format!("{} for {kind} files", shown())).hint(hint));
            }
        };
        match value_of(&options, &option.0) {
            None => options.push(option),
            Some(earlier) if *earlier == option.1 => {}
            Some(_) => return Err(Error::invalid(format!("option {name} is given twice, under two names"))),
        }
    }
    if kind == Csv
        && let Some(index) = options.iter().position(|(name, _)| name == UNENCLOSED)
    {
        let (_, value) = options.remove(index);
        warnings.extend(merge_unenclosed_escape(&value, &mut options)?);
    }
    Ok(options)
}

fn value_of<'a>(options: &'a [Pair], name: &str) -> Option<&'a OptionValue> {
    options.iter().find(|(option, _)| option == name).map(|(_, value)| value)
}

fn effect(kind: FormatKind, name: &str, value: &OptionValue) -> Result<Option<Effect>> {
    if let Some((.., on, off)) = FLAGS.iter().find(|(flag, kinds, ..)| *flag == name && kinds.contains(&kind))
    {
        return Ok(Some(if value.as_bool(name)? { *on } else { *off }));
    }
    if (kind, name) == (Orc, "NULL_IF")
        && matches!(value, OptionValue::List(nulls) if nulls.iter().all(|null| null == "\\N"))
    {
        return Ok(Some(Ignored("strings in ORC files are loaded as they are")));
    }
    let rule = VALUES.iter().find(|(option, kinds, word, _)| {
        *option == name && kinds.contains(&kind) && (*word == ANY || value.is_word(word))
    });
    Ok(rule.map(|(.., effect)| *effect))
}

/// Snowflake has separate escape characters inside and outside quotes, and ESCAPE is both. Returns a warning if they differ.
fn merge_unenclosed_escape(value: &OptionValue, options: &mut Vec<Pair>) -> Result<Option<String>> {
    let outside = if value.is_word("NONE") { "" } else { value.as_text(UNENCLOSED)? };
    if outside.len() > 1 {
        return Err(Error::invalid(format!(
            "option {UNENCLOSED} is '{outside}'; expected one ASCII character, or NONE"
        )));
    }
    if value_of(options, "ESCAPE").map_or(outside.is_empty(), |inside| inside.is_word(outside)) {
        return Ok(None);
    }
    if !value_of(options, "QUOTE").map_or(!outside.is_empty(), |quote| quote.is_word("NONE")) {
        return Ok(Some(no_effect(UNENCLOSED, "ESCAPE applies both inside and outside quotes")));
    }
    options.retain(|(name, _)| name != "ESCAPE");
    options.push(("ESCAPE".to_owned(), OptionValue::Text(outside.to_owned())));
    Ok(None)
}

/// Our spelling of a value, if Snowflake's differs.
fn respelled(name: &str, value: &OptionValue) -> Option<String> {
    let text = value.as_text(name).ok()?;
    match name {
        "FIELD_DELIMITER" | "RECORD_DELIMITER" | "FIELD_OPTIONALLY_ENCLOSED_BY" | "ESCAPE" | UNENCLOSED => {
            character_code(text).map(String::from)
        }
        "ENCODING" => hyphenated_label(text),
        _ => None,
    }
}

/// The ASCII character that `\174` or `0x7c` denotes. In a string literal, a leading `\0` has already become NUL.
fn character_code(text: &str) -> Option<char> {
    let forms = [("\\", 3, 8), ("\0", 2, 8), ("0x", 2, 16)];
    forms.into_iter().find_map(|(prefix, length, radix)| {
        let digits = text.strip_prefix(prefix).filter(|digits| digits.len() == length)?;
        u8::from_str_radix(digits, radix).ok().filter(u8::is_ascii).map(char::from)
    })
}

/// The encoding label for a name without its hyphen, such as `WINDOWS1252`.
fn hyphenated_label(text: &str) -> Option<String> {
    let is_label = |label: &str| encoding_rs::Encoding::for_label_no_replacement(label.as_bytes()).is_some();
    if is_label(text) {
        return None;
    }
    let labels = (1..="WINDOWS".len()).filter_map(|at| text.split_at_checked(at));
    labels.map(|(family, member)| format!("{family}-{member}")).find(|label| is_label(label))
}
