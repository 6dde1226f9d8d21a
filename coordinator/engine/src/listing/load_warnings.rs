//! `system.load_warnings`, a table at a time and newest first.

use futures::{StreamExt, TryStreamExt};
use stevedore_cluster::supervisor::blocking;
use stevedore_state::accounts::Rights;
use stevedore_state::catalog::Table;
use stevedore_state::warnings;
use stevedore_types::Result;

use super::load_history::may_select;
use super::scan::{Row, RowStream, stream_of};

fn rows_of(rights: &Rights, database: &str, table: &Table) -> Result<Vec<Row>> {
    let may_select = may_select(rights, database, table)?;
    let mut rows = Vec::new();
    for warning in warnings::of_table(&**rights.view(), table.id)? {
        let (code, warning) = (warning.shown_code(), warning.seen_by(rights, may_select)?);
        rows.push(vec![
            warning.time_ms.into(),
            database.into(),
            table.name.clone().into(),
            warning.pipe.map(|(_, name)| name).into(),
            warning.job.map(|job| job.to_string()).into(),
            warning.file.into(),
            code.as_str().into(),
            warning.message.into(),
        ]);
    }
    Ok(rows)
}

pub(super) fn warning_rows(rights: Rights, tables: Vec<(String, Table)>) -> RowStream<'static> {
    let read = move |(database, table): (String, Table)| {
        let rights = rights.clone();
        async move { blocking(move || rows_of(&rights, &database, &table)).await? }
    };
    futures::stream::iter(tables).then(read).map_ok(stream_of).try_flatten().boxed()
}
