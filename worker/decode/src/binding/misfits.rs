//! Sorts the bad rows of a file into its profile, by the kind of change that would load them.

use stevedore_types::diagnostic::setting::{NUMBER_OPTIONS, Setting, Settings};
use stevedore_types::drift::{Acceptance, BadRecords, Example, Misfits, Profile, Stop};
use stevedore_types::file_format::{FileFormat, FormatKind, quoted};
use stevedore_types::schema::Column;
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::is_marker;

use crate::fault::{Fault, FaultKind};
use crate::parse::amount::may_have_thousands;
use crate::parse::inference::{Numbers, is_time_with_nanoseconds, time_type};
use crate::parse::lossless::is_whole;
use crate::parse::notation::Notation;
use crate::parse::null_markers::is_zero_date;
use crate::spec::DecodeSpec;

/// Adds the fault of the row that starts on `line`. Returns whether it is a bad record, and not a column's value.
pub fn add_fault(profile: &mut Profile, fault: &Fault, line: u64, spec: &DecodeSpec) -> bool {
    let Some(column) = rejecting_column(fault, spec) else {
        let options = if is_repeated_header(fault) {
            Some("SKIP_REPEATED_HEADERS = TRUE")
        } else {
            fault.option.as_deref()
        };
        add_stop(profile, fault, options);
        // The names of the file explain an unknown field.
        let is_bad_record = fault.kind != FaultKind::UnknownField;
        if is_bad_record {
            add_bad_record(profile, fault, line);
        }
        return is_bad_record;
    };
    // The column could hold NULL, so the question is whether records may lack its field.
    if fault.kind == FaultKind::MissingField && column.nullable {
        add_stop(profile, fault, None);
        if !profile.names.needed.contains(&column.name) {
            profile.names.needed.push(column.name.clone());
        }
        return false;
    }
    let misfits = profile.misfits_of(&column.name);
    misfits.rows += 1;
    match fault.value.as_deref().filter(|_| fault.kind == FaultKind::InvalidValue) {
        Some(value) => {
            add_value(misfits, value, &column.ty, fault.option.as_deref(), spec);
            misfits.add_example(line, value);
        }
        None => {
            misfits.has_nulls = true;
            misfits.add_example(line, "");
        }
    }
    false
}

/// Whether an answer rejects the row with this fault.
pub fn is_accepted(fault: &Fault, acceptance: &Acceptance, spec: &DecodeSpec) -> bool {
    let is_named = |name: &str| {
        acceptance.rejecting_columns.iter().any(|column| column.to_lowercase() == name.to_lowercase())
    };
    let is_of_record = rejecting_column(fault, spec).is_none() && fault.kind != FaultKind::UnknownField;
    !fault.swallows_rows
        && (fault.column_name().is_some_and(is_named) || acceptance.rejects_records && is_of_record)
}

/// The column that cannot take the row's value, or needs one. No type makes a repeated header or a footer a row.
fn rejecting_column<'a>(fault: &Fault, spec: &'a DecodeSpec) -> Option<&'a Column> {
    let is_of_column = match fault.kind {
        FaultKind::InvalidValue => {
            fault.value.is_some() && !fault.has_line_advice && !is_repeated_header(fault)
        }
        FaultKind::NullValue | FaultKind::MissingField => true,
        _ => false,
    };
    if is_of_column { spec.contract.column(fault.column_name()?) } else { None }
}

fn is_repeated_header(fault: &Fault) -> bool {
    let names = fault.value.as_deref().zip(fault.column_name());
    fault.kind == FaultKind::InvalidValue
        && names.is_some_and(|(value, name)| value.eq_ignore_ascii_case(name))
}

fn add_stop(profile: &mut Profile, fault: &Fault, options: Option<&str>) {
    profile
        .stop
        .get_or_insert_with(|| Stop { code: fault.diagnostic().code, options: options.map(str::to_owned) });
}

fn add_bad_record(profile: &mut Profile, fault: &Fault, line: u64) {
    let records = profile.bad_records.get_or_insert_with(|| BadRecords {
        count: 0,
        code: fault.diagnostic().code,
        first: Example { line, value: fault.without_advice().to_string() },
        is_cut_off: false,
        swallows_rows: false,
    });
    records.count += 1;
    records.swallows_rows |= fault.swallows_rows;
}

pub(super) fn add_value(
    misfits: &mut Misfits,
    shown: &str,
    ty: &SqlType,
    options: Option<&str>,
    spec: &DecodeSpec,
) {
    let unquoted = shown.strip_circumfix('"', '"');
    let value = unquoted.filter(|_| spec.format.kind.is_json()).unwrap_or(shown);
    let text = value.trim_ascii();
    // Only text formats write numbers and dates in the format's notation.
    let notation = if spec.format.kind.is_text() { spec.cast.notation } else { Notation::default() };
    let unsigned = text.strip_prefix('+').filter(|rest| rest.contains('.')).unwrap_or(text);
    let digits = Numbers::of_field(unsigned.as_bytes(), &notation).and_then(Numbers::digits);
    // The advice for a row may also be about the layout of its file.
    let suggested = options.and_then(Settings::parse).unwrap_or_default();
    let has_other_notation =
        suggested.0.iter().any(|setting| NUMBER_OPTIONS.contains(&setting.name.as_ref()));
    if text.is_empty() || is_marker(text) || is_zero_date(text) {
        misfits.add_marker(value);
    } else if let Some(digits) = digits.filter(|_| ty.is_numeric() && !has_other_notation) {
        misfits.add_digits(digits);
        if is_whole(ty) && leaves_point_open(&spec.format) && may_have_thousands(text.as_bytes()) {
            misfits.doubtful_fraction.get_or_insert_with(|| value.to_owned());
        } else if text.contains('.') {
            misfits.has_certain_fraction = true;
        }
    } else if *ty == SqlType::Date && is_timestamp(text.as_bytes(), notation) {
        misfits.has_times = true;
    } else {
        misfits.add_text(value);
        let options = options.map(str::to_owned).or_else(|| notation_with_suffix(text, ty));
        options.as_deref().and_then(Settings::parse).iter().for_each(|options| misfits.add_notation(options));
    }
}

/// Whether nothing says what a point in a number means. A workbook and JSON store numbers as such.
fn leaves_point_open(format: &FileFormat) -> bool {
    let options = ["DECIMAL_SEPARATOR", "THOUSANDS_SEPARATOR", "ERROR_ON_AMBIGUOUS_NUMBER"];
    format.kind.is_delimited()
        && format.kind != FormatKind::Xlsx
        && !options.iter().any(|option| format.is_explicit(option))
}

/// Called after the last fault of a file. A column of whole numbers does not widen for fractions that may all be thousands.
pub fn doubt_fractions(profile: &mut Profile) {
    // A row shows only its first bad value, so another column may hide the fraction that settles it. The next round will tell.
    let is_doubtful =
        |misfits: &Misfits| misfits.doubtful_fraction.is_some() && !misfits.has_certain_fraction;
    if !profile.misfits.iter().all(is_doubtful) {
        profile.misfits.retain(|misfits| !is_doubtful(misfits));
    }
    for misfits in profile.misfits.iter_mut().filter(|misfits| is_doubtful(misfits)) {
        if let Some(value) = misfits.doubtful_fraction.take() {
            misfits.add_text(&value);
            misfits.add_notation(&Settings(vec![Setting::DECIMAL_COMMA]));
        }
    }
}

/// The option that may read `9.95%`, or a time that ends in the name of its zone, as Java writes it. Errors do not suggest these.
fn notation_with_suffix(text: &str, ty: &SqlType) -> Option<String> {
    if ty.is_numeric() {
        return text.ends_with('%').then(|| "CURRENCY_SYMBOL = '%'".to_owned());
    }
    let zone = &text[text.rfind('[').filter(|_| text.ends_with(']'))?..];
    Some(format!("TIMESTAMP_FORMAT = {}", quoted(&format!("%Y-%m-%dT%H:%M:%S%.f%z{zone}"))))
}

fn is_timestamp(text: &[u8], notation: Notation) -> bool {
    time_type(text, notation) == Some(SqlType::Timestamp) || is_time_with_nanoseconds(text, notation)
}
