//! EMPTY_FILE_COLUMN: gives a file without records one row, so that it can replace a snapshot, and be reverted, like any other.

use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use stevedore_files::read::{FileEvent, FileTotals};
use stevedore_types::load_rules::LoadRules;
use stevedore_types::schema::TableSchema;
use stevedore_types::{Error, Result};

use super::{Input, Ready};

type Events = BoxStream<'static, (usize, Result<Ready>)>;

pub(super) fn column_id(table: &TableSchema, rules: &LoadRules) -> Result<Option<i32>> {
    let Some(name) = &rules.empty_file_column else { return Ok(None) };
    let missing = || Error::invalid(format!("the EMPTY_FILE_COLUMN '{name}' is no longer in the table"));
    Ok(Some(table.column(name).ok_or_else(missing)?.id))
}

pub(super) fn add_rows(input: &Input, events: Events) -> Events {
    let Some(flag_id) = input.transforms.as_ref().and_then(|transforms| transforms.empty_file_column) else {
        return events;
    };
    let input = input.clone();
    let with_row = move |(index, event): (usize, Result<Ready>)| {
        let (row, event) = match event {
            Ok(Ready::Other(FileEvent::Finished(totals)))
                if totals.rows == 0 && input.is_read_without_findings(index) =>
            {
                match input.transform.empty_file_row(&input.names[index], flag_id) {
                    Ok(row) => {
                        let end = FileEvent::Finished(FileTotals { rows: 1, ..totals });
                        (Some(Ok(Ready::Rows(row))), Ok(Ready::Other(end)))
                    }
                    Err(error) => (None, Ok(Ready::Other(FileEvent::Failed(error)))),
                }
            }
            event => (None, event),
        };
        stream::iter(row.into_iter().chain([event]).map(move |event| (index, event)))
    };
    events.flat_map(with_row).boxed()
}
