//! Sorts the bad rows of a file into its profile, by the kind of change that would load them.

use stevedore_types::diagnostic::setting::Settings;
use stevedore_types::drift::{Misfits, Profile, Stop};
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::{TypePolicy, is_marker};

use crate::fault::{Fault, FaultKind};
use crate::parse::inference::{Numbers, is_time_with_nanoseconds, time_type};
use crate::parse::notation::Notation;
use crate::parse::null_markers::is_zero_date;
use crate::spec::DecodeSpec;

/// Adds the fault of the row that starts on `line`.
pub fn add_fault(profile: &mut Profile, fault: &Fault, line: u64, spec: &DecodeSpec) {
    let column = fault.column_name().and_then(|name| spec.contract.column(name));
    match (fault.kind, column, fault.value.as_deref()) {
        // No type makes a repeated header or a footer a row.
        (FaultKind::InvalidValue, Some(column), Some(value)) if value.eq_ignore_ascii_case(&column.name) => {
            add_stop(profile, fault, Some("SKIP_REPEATED_HEADERS = TRUE"));
        }
        (FaultKind::InvalidValue, Some(column), Some(value)) if !fault.has_line_advice => {
            let misfits = profile.misfits_of(&column.name);
            add_value(misfits, value, &column.ty, fault.option.as_deref(), spec);
            misfits.add_example(line, value);
        }
        (FaultKind::NullValue | FaultKind::MissingField, Some(column), _) => {
            let misfits = profile.misfits_of(&column.name);
            misfits.has_nulls = true;
            misfits.add_example(line, "");
        }
        _ => add_stop(profile, fault, fault.option.as_deref()),
    }
}

fn add_stop(profile: &mut Profile, fault: &Fault, options: Option<&str>) {
    profile
        .stop
        .get_or_insert_with(|| Stop { code: fault.diagnostic().code, options: options.map(str::to_owned) });
}

fn add_value(misfits: &mut Misfits, shown: &str, ty: &SqlType, options: Option<&str>, spec: &DecodeSpec) {
    let unquoted = shown.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    let value = unquoted.filter(|_| spec.format.kind.is_json()).unwrap_or(shown);
    let text = value.trim_ascii();
    // Only text formats write numbers and dates in the format's notation.
    let notation = if spec.format.kind.is_text() { spec.cast.notation } else { Notation::default() };
    let unsigned = text.strip_prefix('+').filter(|rest| rest.contains('.')).unwrap_or(text);
    let digits = Numbers::of_field(unsigned.as_bytes(), &notation).and_then(Numbers::digits);
    if text.is_empty() || is_marker(text) || is_zero_date(text) {
        misfits.add_marker(value);
    } else if let Some(digits) = digits.filter(|_| ty.is_numeric() && options.is_none()) {
        misfits.add_digits(digits);
    } else if *ty == SqlType::Date && is_timestamp(text.as_bytes(), notation, spec) {
        misfits.has_times = true;
    } else {
        misfits.has_text = true;
        options.and_then(Settings::parse).iter().for_each(|options| misfits.add_notation(options));
    }
}

fn is_timestamp(text: &[u8], notation: Notation, spec: &DecodeSpec) -> bool {
    let cuts_nanoseconds = !TypePolicy::edition_of(&spec.contract.rules, &spec.format).is_first();
    time_type(text, notation) == Some(SqlType::Timestamp)
        || cuts_nanoseconds && is_time_with_nanoseconds(text, notation)
}
