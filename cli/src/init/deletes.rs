//! Recognizes the columns that mark a change as a delete, by their names and types.

use stevedore_parser::quote;
use stevedore_types::schema::Column;
use stevedore_types::sql_type::SqlType;

use super::choices::{Answer, Proposal};

/// Names are compared without leading underscores. A replication tool's own column comes before those of its source.
const MARKERS: [&str; 5] =
    ["fivetran_deleted", "ab_cdc_deleted_at", "sdc_deleted_at", "deleted", "is_deleted"];
/// Their names do not show which values are deletes, or whether such rows should be removed.
const POSSIBLE_MARKERS: [&str; 4] = ["op", "operation", "change_type", "deleted_at"];

fn find_column<'c>(columns: &'c [Column], names: &[&str]) -> Option<&'c Column> {
    names.iter().find_map(|name| {
        columns.iter().find(|column| column.name.trim_start_matches('_').eq_ignore_ascii_case(name))
    })
}

pub(super) fn possible_marker(columns: &[Column]) -> Option<&Column> {
    find_column(columns, &MARKERS).or_else(|| find_column(columns, &POSSIBLE_MARKERS))
}

pub(super) fn propose(columns: &[Column]) -> Option<Proposal> {
    let column = find_column(columns, &MARKERS)?;
    let name = quote::name(&column.name);
    let is_time = column.name.to_lowercase().ends_with("_at");
    let condition = match &column.ty {
        SqlType::Boolean => name,
        // A sample without deletes shows no type.
        SqlType::String if is_time => format!("length({name}) > 0"),
        SqlType::String => format!("lower({name}) IN ('true', 't', 'yes', 'y', '1')"),
        SqlType::Timestamp | SqlType::Date if is_time => format!("{name} IS NOT NULL"),
        ty if ty.is_integer() => format!("{name} <> 0"),
        _ => return None,
    };
    Some(Proposal {
        evidence: format!("'{}' may mark deletes (--delete-when false keeps such rows)", column.name),
        answer: Answer::DeleteWhen(condition),
    })
}
