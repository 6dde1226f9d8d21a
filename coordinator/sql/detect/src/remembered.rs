//! Remembers how a table's files write dates, numbers, records, footers and fixed widths, so that an ambiguous file is read like
//! earlier ones.
//!
//! The options are stored in the table option LOAD_FORMAT. In order of precedence, a load uses what the user specifies, what the
//! values in the files prove, what is remembered, and what detection guesses. Loads add to the options but never change one.

use std::collections::BTreeMap;

use stevedore_parser::Statement;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};
use stevedore_types::file_format::{FileFormat, FormatKind};
use stevedore_types::{Error, Result, flattening};

use crate::compare::require_agreement;
use crate::format::{FormatOptions, join_options};
use crate::report::FileReport;
use crate::source::Messages;

pub(crate) const LOAD_FORMAT: &str = "load_format";
pub(crate) const ENCODING: &str = "ENCODING";
pub(crate) const MISSING_FIELDS: &str = "MISSING_FIELD_AS";
const CHANGE_VERSION: &str = "CHANGE_VERSION";
/// Not an option of file formats, so it never becomes part of one.
const TIMEZONE: &str = "TIMEZONE";
const DATES: &[&str] = &["DATE_ORDER", "DATE_FORMAT", "TIMESTAMP_FORMAT"];
const CHANGES: &[&str] = &[CHANGE_VERSION, "CHANGE_TIME_FIELD"];
const NUMBERS: &[&str] = &["DECIMAL_SEPARATOR", "THOUSANDS_SEPARATOR"];
const CURRENCY: &[&str] = &["CURRENCY_SYMBOL"];
const FOOTER: &[&str] = &["FOOTER_PATTERN"];
const WIDTHS: &[&str] = &["FIELD_WIDTHS", "FIELD_GAP"];
/// Longer lists of widths might not fit in the table option.
const MAX_WIDTHS_BYTES: usize = 2048;
pub(crate) const RECORDS: &[&str] = &["RECORD_PATH", "ROW_TAG"];
/// Options that apply only together. The first of each group is the one that a file's values can prove.
const GROUPS: [&[&str]; 6] = [DATES, NUMBERS, CURRENCY, RECORDS, FOOTER, WIDTHS];

const HEADER: &[&str] = &["PARSE_HEADER", "SKIP_HEADER", "HEADER_PREFIX", "HEADER_PATTERN"];

/// The format of a COPY: the `declared` one, with the options of LOAD_FORMAT that it leaves open.
/// [`inherit_flattening`] adds FLATTEN_OBJECTS.
///
/// # Errors
/// Invalid input if LOAD_FORMAT is not valid, alone or with the declared options of its own type.
pub fn complete_format(declared: Option<&FileFormat>, load_format: &str) -> Result<FileFormat> {
    let inheritable = |options: FormatOptions| options.without(TIMEZONE).without(flattening::OPTION);
    let typed = FormatOptions::parse(load_format, None).map_err(in_option)?;
    let Some(declared) = declared else {
        return to_file_format(&typed.map_or(FormatOptions::of_kind(FormatKind::Parquet), inheritable));
    };
    let is_own_type = typed.as_ref().is_some_and(|typed| is_same_type(typed.kind, declared.kind));
    let remembered = inheritable(match typed {
        Some(typed) => typed,
        None => stored_options(load_format)?.with_kind(declared.kind),
    });
    let stated = FormatOptions::parse(&declared.to_string(), Some(declared.kind))?
        .unwrap_or(FormatOptions::of_kind(declared.kind));
    let format = completed(stated.clone(), remembered.clone());
    if format == stated {
        return Ok(declared.clone());
    }
    match to_file_format(&format) {
        // The options may have been meant for other files.
        Err(_) if !is_own_type => {
            to_file_format(&completed(stated, remembered.only(DATES))).or_else(|_| Ok(declared.clone()))
        }
        format => format,
    }
}

fn to_file_format(options: &FormatOptions) -> Result<FileFormat> {
    match stevedore_parser::parse(&format!("CREATE FILE FORMAT f {}", options.shown())).map_err(in_option)? {
        Statement::CreateFileFormat { format, .. } => Ok(*format),
        _ => Err(Error::internal("a file format was parsed as another statement")),
    }
}

/// Detection may call the files of one producer JSON or NDJSON.
pub(crate) fn is_same_type(a: FormatKind, b: FormatKind) -> bool {
    a == b || [a, b].iter().all(|kind| matches!(kind, FormatKind::Json | FormatKind::Ndjson))
}

pub fn with_header(load_format: &str) -> String {
    join_options(load_format, "PARSE_HEADER = TRUE").trim().to_owned()
}

/// Whether a LOAD_FORMAT states TYPE, as that of every table whose columns were inferred from text does.
pub fn has_type(load_format: &str) -> bool {
    matches!(FormatOptions::parse(load_format, None), Ok(Some(_)))
}

/// Whether a LOAD_FORMAT states MISSING_FIELD_AS. A malformed one does not.
pub fn has_missing_field_rule(load_format: &str) -> bool {
    stored_options(load_format).is_ok_and(|options| options.has_option(MISSING_FIELDS))
}

/// The RECORD_PATH of a LOAD_FORMAT. A malformed one has none.
pub fn record_path(load_format: &str) -> Option<String> {
    stored_options(load_format).ok()?.get("RECORD_PATH").map(|path| unquoted(path).to_owned())
}

/// Whether a LOAD_FORMAT states PARSE_HEADER = TRUE, or locates a header. A malformed one does not.
pub fn has_header(load_format: &str) -> bool {
    let Ok(options) = stored_options(load_format) else { return false };
    let is_located = |option: &&str| options.get(option).is_some_and(|value| !unquoted(value).is_empty());
    options.get("PARSE_HEADER").is_some_and(|value| unquoted(value).eq_ignore_ascii_case("true"))
        || ["HEADER_PREFIX", "HEADER_PATTERN"].iter().any(is_located)
}

/// The format in which a type change reads a table's strings. They are no longer in a file, so TYPE is optional.
///
/// # Errors
/// Invalid input if LOAD_FORMAT is not valid.
pub fn stored_format(load_format: &str) -> Result<FileFormat> {
    complete_format(None, &stored_options(load_format)?.shown())
}

/// LOAD_FORMAT with more options. It gains no TYPE, because that would change how a COPY without a format reads files.
///
/// # Errors
/// Invalid input if the result is not valid.
pub fn extend_load_format(load_format: &str, added: &str) -> Result<String> {
    let options = stored_options(&join_options(load_format, added))?;
    options.clone().without(TIMEZONE).without(flattening::OPTION).check()?;
    let has_type = FormatOptions::parse(load_format, None)?.is_some();
    Ok(if has_type { options.shown() } else { options.listed().trim().to_owned() })
}

/// The time zone in a LOAD_FORMAT. A malformed one has none.
pub fn timezone(load_format: &str) -> Option<String> {
    let Ok(options) = stored_options(load_format) else { return None };
    options.get(TIMEZONE).map(|zone| unquoted(zone).to_owned())
}

pub fn with_timezone(load_format: &str, zone: &str) -> String {
    join_options(load_format, &format!("{TIMEZONE} = '{zone}'")).trim().to_owned()
}

/// Whether a LOAD_FORMAT has FLATTEN_OBJECTS. `None` if it does not say, or is malformed.
pub fn flattens_objects(load_format: &str) -> Option<bool> {
    let Ok(options) = stored_options(load_format) else { return None };
    options.has_option(flattening::OPTION).then(|| options.flattens_objects())
}

pub(crate) fn with_flattening(load_format: &str) -> String {
    join_options(load_format, &format!("{} = TRUE", flattening::OPTION)).trim().to_owned()
}

/// Sets FLATTEN_OBJECTS for a table that remembers it, if the format can have it and does not state it. It decides which
/// columns get the values, so it applies to JSON and XML alike.
pub fn inherit_flattening(format: &mut FileFormat, load_format: &str) {
    let is_open =
        format.kind.is_json() && format.change_format.is_none() && !format.is_explicit(flattening::OPTION);
    if is_open && flattens_objects(load_format) == Some(true) {
        format.flatten_objects = true;
        format.explicit.push(flattening::OPTION.to_owned());
    }
}

/// Repeats the time zone, FLATTEN_OBJECTS and CHANGE_VERSION of a table's `current` options in a `new` LOAD_FORMAT that does not
/// state them, since scripts and earlier plans may not know them. An empty one clears them.
pub fn keep(new: &mut BTreeMap<String, String>, current: &BTreeMap<String, String>) {
    let Some((format, current)) = new.get_mut(LOAD_FORMAT).zip(current.get(LOAD_FORMAT)) else { return };
    if format.trim().is_empty() {
        return;
    }
    if flattens_objects(current) == Some(true) && flattens_objects(format).is_none() {
        *format = with_flattening(format);
    }
    if let Some(zone) = timezone(current).filter(|_| timezone(format).is_none()) {
        *format = with_timezone(format, &zone);
    }
    // Without it, a table from before 0.8.0 would switch to the notations of version 1.
    if change_version(current).as_deref() == Some("2") && change_version(format).is_none() {
        let extended = join_options(format, &format!("{CHANGE_VERSION} = 2"));
        if stored_format(&extended).is_ok() {
            *format = extended;
        }
    }
}

fn change_version(load_format: &str) -> Option<String> {
    stored_options(load_format).ok()?.get(CHANGE_VERSION).map(|version| unquoted(version).to_owned())
}

fn stored_options(load_format: &str) -> Result<FormatOptions> {
    let options = FormatOptions::parse(load_format, Some(FormatKind::Csv)).map_err(in_option)?;
    Ok(options.unwrap_or(FormatOptions::of_kind(FormatKind::Csv)))
}

fn in_option(error: Error) -> Error {
    error.without_position().context("the table's LOAD_FORMAT")
}

fn completed(stated: FormatOptions, mut remembered: FormatOptions) -> FormatOptions {
    if !is_same_type(remembered.kind, stated.kind) {
        remembered = remembered.only(&[DATES, CHANGES].concat());
    }
    let has_other_delimiter =
        stated.has_option("FIELD_DELIMITER") && stated.delimiter() != remembered.delimiter();
    for group in GROUPS.into_iter().chain([HEADER]) {
        if stated.has_any(group) || (group == NUMBERS && has_other_delimiter) {
            remembered = group.iter().fold(remembered, |format, option| format.without(option));
        }
    }
    stated.or_all(&remembered)
}

/// Adds what else a table remembers of its first files, so that a pipe needs no format.
pub(crate) fn with_layout(notation: Option<FormatOptions>, format: &FormatOptions) -> FormatOptions {
    let mut layout = format.only(&["FIELD_DELIMITER", "NULL_IF"]).or_all(&format.only(HEADER));
    if format.kind.is_json() {
        layout = layout.or_all(&format.only(&[MISSING_FIELDS]));
    }
    notation.iter().fold(layout.or_all(&undetected_syntax(format)), FormatOptions::or_all)
}

/// The `remembered` options with the stated encoding of a load in `format`. `None` if they have one, or are for other files.
pub(crate) fn with_encoding(
    remembered: Option<&FormatOptions>,
    format: &FormatOptions,
    encoding: &str,
) -> Option<FormatOptions> {
    let remembered = remembered.cloned().unwrap_or_else(|| format.only(&["FIELD_DELIMITER"]));
    let is_new = is_same_type(remembered.kind, format.kind) && !remembered.has_option(ENCODING);
    is_new.then(|| remembered.or(ENCODING, encoding))
}

/// The ENCODING of a format, unless a byte order mark may have shown it.
pub(crate) fn legacy_encoding(format: &FormatOptions) -> FormatOptions {
    let is_legacy = format.get(ENCODING).is_some_and(|encoding| !encoding.to_uppercase().contains("UTF"));
    format.only(if is_legacy { &[ENCODING] } else { &[] })
}

/// The quote, escape and line ending of a format, if detection would only propose them.
pub(crate) fn undetected_syntax(format: &FormatOptions) -> FormatOptions {
    let is_undetected = |option: &&str| {
        format.has_option(option)
            && complete_format(None, &format.only(&[option]).shown())
                .is_ok_and(|format| format.has_unusual_syntax())
    };
    format.only(&Vec::from_iter(["QUOTE", "ESCAPE", "RECORD_DELIMITER"].into_iter().filter(is_undetected)))
}

/// States the defaults that detection has confirmed, where [`complete_format`] would otherwise replace them.
pub(crate) fn overriding(
    format: FormatOptions,
    remembered: &FormatOptions,
    may_lose_wrapper: bool,
) -> FormatOptions {
    let defaults = FileFormat::defaults(format.kind);
    let mut options = vec!["FIELD_DELIMITER"];
    if may_lose_wrapper {
        options.push("RECORD_PATH");
    }
    options.retain(|option| remembered.has_option(option) && format.kind.traits().options.contains(option));
    options.into_iter().fold(format, |format, option| format.or(option, &defaults.option_text(option)))
}

/// `1.250` in a comma-separated file says nothing about `1.250` in a semicolon-separated one.
fn applies(group: &[&str], remembered: &FormatOptions, format: &FormatOptions) -> bool {
    let same_kind = remembered.kind == format.kind || (remembered.kind.is_json() && format.kind.is_json());
    if group == WIDTHS {
        // A header shows where the fields of its own file are.
        return !format.has_header()
            && format.get("FIELD_WIDTHS").is_some_and(|list| list.len() <= MAX_WIDTHS_BYTES);
    }
    group != NUMBERS || (same_kind && remembered.delimiter() == format.delimiter())
}

/// Completes the detected `format`, with a note for each change.
///
/// # Errors
/// If some files contradict the remembered format, and others could be read either way.
pub(crate) fn apply(
    messages: &dyn Messages,
    remembered: &FormatOptions,
    mut format: FormatOptions,
    asked: Option<&FormatOptions>,
    files: &[FileReport],
) -> Result<FormatOptions> {
    for group in GROUPS {
        if !remembered.has_any(group)
            || !applies(group, remembered, &format)
            || asked.is_some_and(|asked| asked.has_any(group))
        {
            continue;
        }
        if group == RECORDS && !is_wrapped(remembered, &format, files) {
            continue;
        }
        if group == FOOTER && format.has_any(&["FOOTER_PATTERN", "SKIP_FOOTER"]) {
            continue;
        }
        if group == WIDTHS && !has_better_widths(remembered, &format) {
            continue;
        }
        let option = group[0];
        let earlier = remembered.get(option).or((group == NUMBERS).then_some("'.'"));
        let differs = |value: &&str| {
            !earlier.is_some_and(|earlier| unquoted(earlier).eq_ignore_ascii_case(unquoted(value)))
        };
        if let Some((file, value)) =
            files.iter().find_map(|file| Some((file, file.required(option).filter(differs)?)))
        {
            if let Some(earlier) = earlier {
                require_agreement(messages, files, option, earlier, |file| {
                    file.field_count > 0 && file.required(option) != Some(value)
                })?;
                let text = format!(
                    "'{}' is read with {option} {value}, as its values require; earlier loads used {earlier}",
                    file.base_name()
                );
                let note = Note::new(Diagnostic::from(Code::FILES_DIFFER).with_file(&file.name), text);
                messages.warn(note.with_option(format!("{option} = {value}")));
            }
            format = format.without(option).or(option, value);
            continue;
        }
        let detected = format.clone();
        if (group == RECORDS && format.only(group) != remembered.only(group))
            || format.get(option).is_some_and(|guess| differs(&guess))
            || (group == NUMBERS && differs(&"'.'") && !format.has_option(option))
        {
            format = group.iter().fold(format, |format, option| format.without(option));
        }
        format = format.or_all(&remembered.only(group));
        if format != detected {
            messages.note(&format!("as in earlier loads into this table:{}", format.only(group).listed()));
        }
    }
    Ok(format)
}

/// Declared widths, which have no gap, are better than detected ones. So are those with a field that is empty in these files.
fn has_better_widths(remembered: &FormatOptions, format: &FormatOptions) -> bool {
    let fields = |format: &FormatOptions| format.get("FIELD_WIDTHS").map(|list| list.split(',').count());
    !remembered.has_option("FIELD_GAP") || fields(remembered) > fields(format)
}

/// Whether the files have their records inside a document, as the earlier ones did. Bare records need no option.
fn is_wrapped(remembered: &FormatOptions, format: &FormatOptions, files: &[FileReport]) -> bool {
    let Some(path) = remembered.get("RECORD_PATH") else { return format.kind == remembered.kind };
    let key = unquoted(path).split('.').next();
    format.has_option("RECORD_PATH")
        || files.iter().flat_map(|file| &file.first_record).any(|own| Some(own.as_str()) == key)
}

fn unquoted(value: &str) -> &str {
    value.trim_matches('\'')
}

/// What to remember after a load with `format`; `None` if nothing is new.
pub(crate) fn updated(
    remembered: Option<&FormatOptions>,
    format: &FormatOptions,
    files: &[FileReport],
) -> Option<FormatOptions> {
    let mut format = format.clone();
    // With this delimiter, detection may take the point in 1.840 for a thousands separator.
    if format.delimiter() == "';'"
        && files.iter().any(|file| file.required("DECIMAL_SEPARATOR") == Some("'.'"))
    {
        format = format.or("DECIMAL_SEPARATOR", "'.'");
    }
    let old = remembered.cloned().unwrap_or_else(|| format.only(&["FIELD_DELIMITER"]));
    let groups = GROUPS.into_iter().filter(|group| !old.has_any(group) && applies(group, &old, &format));
    let new = groups.fold(old.clone(), |new, group| new.or_all(&format.only(group)));
    (new != old).then_some(new)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn format(options: &str) -> FileFormat {
        complete_format(None, options).unwrap()
    }

    #[test]
    fn a_load_format_never_fails_a_copy_of_another_type() {
        for load_format in [
            "",
            "TIMEZONE = 'Asia/Tokyo'",
            "FLATTEN_OBJECTS = TRUE MISSING_FIELD_AS = NULL",
            "DECIMAL_SEPARATOR = ',' THOUSANDS_SEPARATOR = '.' DATE_ORDER = DMY",
            "TYPE = CSV FIELD_DELIMITER = ';' PARSE_HEADER = TRUE ENCODING = 'windows-1252' DATE_ORDER = DMY",
            "TYPE = NDJSON MISSING_FIELD_AS = NULL CHANGE_VERSION = 2 CHANGE_TIME_FIELD = 'at'",
        ] {
            for kind in ["CSV", "TSV", "JSON", "XML", "XLSX", "PARQUET", "AVRO", "ORC"] {
                let declared = format(&format!("TYPE = {kind}"));
                let completed = complete_format(Some(&declared), load_format);
                assert_eq!(
                    completed.map(|format| format.kind).ok(),
                    Some(declared.kind),
                    "{kind}: {load_format}"
                );
            }
        }
        assert_eq!(format("TIMEZONE = 'Asia/Tokyo'").kind, FormatKind::Parquet);
    }

    #[test]
    fn another_type_takes_the_order_of_dates_but_no_layout() {
        let remembered = "TYPE = CSV FIELD_DELIMITER = ';' PARSE_HEADER = TRUE DATE_ORDER = DMY";
        let completed = complete_format(Some(&format("TYPE = TSV")), remembered).unwrap();
        assert_eq!(completed, format("TYPE = TSV DATE_ORDER = DMY"));
    }

    #[test]
    fn a_header_is_stated_or_located() {
        for (load_format, expected) in [
            ("TYPE = CSV PARSE_HEADER = true", true),
            ("PARSE_HEADER = TRUE TIMEZONE = 'UTC'", true),
            ("TYPE = TSV HEADER_PREFIX = '#Fields:'", true),
            ("TYPE = CSV PARSE_HEADER = false SKIP_HEADER = 1", false),
            ("TYPE = CSV HEADER_PATTERN = ''", false),
            ("", false),
            ("PARSE_HEADER =", false),
        ] {
            assert_eq!(has_header(load_format), expected, "{load_format}");
        }
    }

    #[test]
    fn a_new_load_format_keeps_the_zone_and_the_change_version() {
        let options = |format: &str| BTreeMap::from([(LOAD_FORMAT.to_owned(), format.to_owned())]);
        let mut new = options("TYPE = AVRO");
        keep(&mut new, &options("TYPE = AVRO CHANGE_VERSION = 2 TIMEZONE = 'UTC'"));
        assert_eq!(new, options("TYPE = AVRO TIMEZONE = 'UTC' CHANGE_VERSION = 2"));
    }
}
