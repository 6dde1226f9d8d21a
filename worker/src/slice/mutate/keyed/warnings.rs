//! The warnings of a refresh: new changes lose to earlier ones, nothing orders them, or a placeholder has no value.

use std::collections::BTreeMap;

use arrow::array::{AsArray, RecordBatch};
use arrow::util::display::array_value_to_string;
use futures::TryStreamExt;
use stevedore_iceberg::order_name;
use stevedore_query::scans::positions::{Position, Positions, ScanScope};
use stevedore_types::Result;
use stevedore_types::diagnostic::{Code, Diagnostic, Note};

use super::Keyed;
use super::arrivals::OutcomesByFile;
use super::ranks::compared_name;
use crate::slice::missing;

/// A job stores no more warnings of one code.
const MAX_REPORTED_FILES: usize = 100;

/// A change that a new file loses to.
struct Winner {
    file: String,
    /// Empty without SEQUENCE BY.
    sequence: Vec<String>,
}

pub(super) fn unordered_rows_note() -> Note {
    Note::new(
        Code::OUTDATED_CHANGES,
        "inserted changes of one key have no file name to order them, so the greater values win instead of the \
         latest; define the keyed table with SEQUENCE BY",
    )
}

pub(super) fn unavailable_value_note(column: &str) -> Note {
    let text = format!(
        "column '{column}' keeps the placeholder of UNCHANGED VALUE where no earlier change of the key has a value; load the \
         earlier files, or make the source send those rows in full"
    );
    Note::new(Diagnostic::from(Code::UNAVAILABLE_VALUE).with_column(column), text)
}

fn outdated_file_note(file: &str, winner: &Winner) -> Note {
    let (cause, remedy) = match winner.sequence.as_slice() {
        [] => (
            "whose name sorts later".to_owned(),
            "use names that sort by time, or define the keyed table with SEQUENCE BY",
        ),
        sequence => (
            format!("whose sequence ({}) is greater", sequence.join(", ")),
            "correct their sequence, or REVERT or DELETE the wrong rows in the change table",
        ),
    };
    let text = format!(
        "new changes from {} lose to earlier ones from {}, {cause}; unless they are just late, {remedy}",
        format_source(file),
        format_source(&winner.file)
    );
    let diagnostic = Diagnostic::from(Code::OUTDATED_CHANGES);
    Note::new(if file.is_empty() { diagnostic } else { diagnostic.with_file(order_name::format(file)) }, text)
}

fn format_source(file: &str) -> String {
    if file.is_empty() { "an INSERT".to_owned() } else { format!("'{}'", order_name::format(file)) }
}

impl Keyed<'_> {
    /// `is_one_pass` says that no winner is itself in the stream.
    pub(super) async fn outdated_file_notes(
        &self,
        files: &OutcomesByFile,
        is_one_pass: bool,
    ) -> Result<Vec<Note>> {
        let has_sequence = !self.rules.sequence.is_empty();
        let outdated: Vec<(&String, Position)> = files
            .iter()
            .filter_map(|(file, outcomes)| Some((file, outcomes.outdated_by(has_sequence)?)))
            .take(MAX_REPORTED_FILES)
            .collect();
        let positions: Positions = outdated.iter().map(|(_, winner)| *winner).collect();
        let (mut batches, _) =
            self.read(&self.changes, self.rules.select_described(), ScanScope::Rows(positions)).await?;
        let mut winners = BTreeMap::new();
        while let Some(batch) = batches.try_next().await? {
            self.add_winners(&batch, &mut winners)?;
        }
        let mut notes = Vec::new();
        for (file, position) in outdated {
            if let Some(winner) = winners.get(&position)
                && (is_one_pass || !files.contains_key(&winner.file))
            {
                notes.push(outdated_file_note(file, winner));
            }
        }
        Ok(notes)
    }

    fn add_winners(&self, batch: &RecordBatch, winners: &mut BTreeMap<Position, Winner>) -> Result<()> {
        let rows = self.rules.keyed(batch)?;
        let [names, sequence @ ..] = rows.rest else { return Err(missing("the sources of its rows")) };
        let names = names.as_string_opt::<i32>().ok_or_else(|| missing("the sources of its rows"))?;
        for (row, name) in names.iter().enumerate() {
            let values = sequence.iter().map(|column| array_value_to_string(column.as_ref(), row));
            let winner = Winner {
                file: compared_name(name.unwrap_or_default()),
                // A value that cannot be shown must not fail the refresh.
                sequence: values.map(|value| value.unwrap_or_else(|_| "?".to_owned())).collect(),
            };
            winners.insert(rows.position(row), winner);
        }
        Ok(())
    }
}
