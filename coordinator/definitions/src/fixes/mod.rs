//! Decides which changes load a file that does not fit its table, and which of them need a person. Pure logic.
//!
//! People accept the first answer, and programs run it. So it rests on values, and does least harm if it is wrong. Without evidence
//! that agrees, a question has no recommendation.

mod bad_rows;
mod deliveries;
mod first_values;
mod layouts;
mod names;
mod nested_values;
mod objects;
mod pairs;
mod renames;
mod similarity;
#[cfg(test)]
mod tests;
mod values;

use std::collections::BTreeMap;

use stevedore_types::drift::{Acceptance, Fix, Profile, ValueSample};
use stevedore_types::file_format::FileFormat;
use stevedore_types::schema::TableSchema;
use stevedore_types::schema::field_options::FieldOptions;
use stevedore_types::type_policy::TypePolicy;

pub use self::deliveries::{
    empty_snapshot_question, failed_rival_question, overwritten_partition_question,
    repeated_snapshot_question, reused_name_question, rewritten_delivery_question, warning_question,
};
pub use self::layouts::{Layout, is_of_other_type, possible_layouts};
pub use self::renames::add_renames;
pub use self::values::may_change_scale;

/// The names or values that a question quotes.
const MAX_QUOTED: usize = 5;

#[derive(Debug, Clone, Copy)]
pub enum Loader<'a> {
    Copy,
    /// Only a pipe can accept bad values for one file. This is what it has accepted for any file so far.
    Pipe(&'a Acceptance),
}

/// The table and the load that a file is judged for.
#[derive(Debug, Clone, Copy)]
pub struct Situation<'a> {
    pub table: &'a TableSchema,
    pub field_options: &'a FieldOptions,
    pub format: &'a FileFormat,
    pub types: &'a TypePolicy,
    /// The statement would load a column that is added to the table.
    pub takes_new_columns: bool,
    /// The table has schema evolution.
    pub evolves: bool,
    /// It lets evolution rewrite it, and is small enough.
    pub may_rewrite: bool,
    /// The columns by which a keyed table identifies or orders its changes.
    pub key_columns: &'a [String],
    /// The columns by which the table, or a keyed table that follows it, is partitioned or clustered.
    pub partition_columns: &'a [String],
    /// The columns that the feed's newest files did not have either. Under FLATTEN_OBJECTS, also the objects and nested columns that they
    /// had only occasionally.
    pub retired_columns: &'a [String],
    /// Under FLATTEN_OBJECTS, the columns outside objects that those files seldom had. Only values or a name suggest their rename.
    pub rare_columns: &'a [String],
    /// The columns whose values have not loaded under a milder change than to VARCHAR.
    pub stubborn_columns: &'a [String],
    /// The values of the newest loaded files, by column. Empty if they are unknown.
    pub loaded_values: &'a BTreeMap<String, ValueSample>,
    pub loader: Loader<'a>,
}

/// `None` if the file seems to belong to no table like this one, or if no change is known for one of its faults.
///
/// Answers that change the format are only guesses from single values, and come first. The caller must try them.
pub fn decide(profile: &Profile, situation: &Situation<'_>) -> Option<Fix> {
    let mut fix = Fix::default();
    names::decide(profile, situation, &mut fix)?;
    let misfits = first_values::decide(profile, situation, &mut fix);
    values::decide(&misfits, profile.rows, situation, &mut fix)?;
    if let Some(records) = &profile.bad_records {
        fix.questions.push(bad_rows::records_question(records, profile.rows, situation)?);
    }
    Some(fix)
}

/// The first of the descriptions, and their number if there are more.
fn listed(descriptions: impl IntoIterator<Item = String>) -> String {
    let all: Vec<String> = descriptions.into_iter().collect();
    let text = all[..all.len().min(MAX_QUOTED)].join(", ");
    if all.len() > MAX_QUOTED { format!("{text} ({} in all)", all.len()) } else { text }
}

fn quoted_names<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    listed(names.into_iter().map(|name| format!("'{name}'")))
}
