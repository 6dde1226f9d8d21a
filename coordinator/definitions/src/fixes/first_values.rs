//! Gives PROVISIONAL columns the types of their first values. That needs no question, because the columns declare it.

use stevedore_types::drift::{Change, Field, Fix, Misfits, Profile};
use stevedore_types::sql_type::SqlType;
use stevedore_types::type_policy::{InferredType, NAN};

use super::Situation;

/// Returns the misfits of the other columns.
pub(super) fn decide(profile: &Profile, situation: &Situation<'_>, fix: &mut Fix) -> Vec<Misfits> {
    let mut columns = profile.first_values.clone();
    let mut misfits = profile.misfits.clone();
    columns.extend(misfits.extract_if(.., |found| is_first_nan(found, situation)).map(|found| found.column));
    for column in &columns {
        let declared = situation.field_options.null_markers.of_column(column);
        // A rehearsal may have shown that the column gets other values than its field has.
        let has_misfits = misfits.iter().any(|found| found.column == *column);
        let InferredType { ty, null_markers, is_provisional } = match field_of(column, profile, situation) {
            Some(field) if !has_misfits => situation.types.first_values(field, declared),
            _ => InferredType::plain(SqlType::String),
        };
        let keeps_waiting = is_provisional && !null_markers.is_empty();
        if !null_markers.is_empty() {
            let markers = [declared, &null_markers].concat();
            fix.changes.push(Change::SetNullIf { column: column.clone(), markers });
        }
        if !keeps_waiting {
            fix.changes.push(Change::SetType { column: column.clone(), ty });
        }
    }
    misfits.retain(|found| !columns.contains(&found.column));
    misfits
}

/// JSON's unquoted NaN is a first value too, although VARCHAR rejects it.
fn is_first_nan(found: &Misfits, situation: &Situation<'_>) -> bool {
    let has_only_nan = !found.has_text && found.digits.is_none() && found.markers.iter().eq([NAN]);
    has_only_nan
        && !situation.types.has_declared_types
        && situation.field_options.is_provisional(&found.column)
}

fn field_of<'a>(column: &str, profile: &'a Profile, situation: &Situation<'_>) -> Option<&'a Field> {
    let mut names = situation.field_options.aliases.names_of(column);
    names.find_map(|name| profile.fields.iter().find(|field| field.name.eq_ignore_ascii_case(name)))
}
