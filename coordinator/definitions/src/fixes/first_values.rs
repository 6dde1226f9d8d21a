//! Gives PROVISIONAL columns the types of their first values. That needs no question, because the columns declare it.

use stevedore_types::drift::{Change, Field, Fix, Profile};
use stevedore_types::schema::converts_to;
use stevedore_types::sql_type::SqlType;

use super::Situation;

pub(super) fn decide(profile: &Profile, situation: &Situation<'_>, fix: &mut Fix) {
    for column in &profile.first_values {
        // A rehearsal may have shown that the column gets other values than its field has.
        let has_misfits = profile.misfits.iter().any(|misfits| misfits.column == *column);
        let ty = field_of(column, profile, situation).and_then(|field| type_for(column, field, situation));
        let ty = ty.filter(|ty| !has_misfits && converts_to(&SqlType::String, ty));
        fix.changes.push(Change::SetType { column: column.clone(), ty: ty.unwrap_or(SqlType::String) });
    }
}

fn field_of<'a>(column: &str, profile: &'a Profile, situation: &Situation<'_>) -> Option<&'a Field> {
    let mut names = situation.field_options.aliases.names_of(column);
    names.find_map(|name| profile.fields.iter().find(|field| field.name.eq_ignore_ascii_case(name)))
}

fn type_for(column: &str, field: &Field, situation: &Situation<'_>) -> Option<SqlType> {
    let declared = situation.field_options.null_markers.of_column(column);
    let reads_markers = field.values.markers.iter().all(|marker| declared.contains(marker));
    field.values.lasting_type.clone().filter(|_| reads_markers)
}
