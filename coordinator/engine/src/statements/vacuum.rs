//! VACUUM DROP TABLE.

use stevedore_bind::columns::statements::VACUUMED;
use stevedore_bind::execution::Execution;
use stevedore_bind::names::{existing_database, qualified};
use stevedore_bind::results::Value;
use stevedore_bind::session::handle::StatementHandle;
use stevedore_parser::ast::ObjectRef;
use stevedore_tables::vacuum::{self, Report};
use stevedore_types::Result;

use crate::core::Engine;

pub(crate) async fn run(
    engine: &Engine,
    handle: &StatementHandle,
    table: Option<ObjectRef>,
    database: Option<String>,
    is_dry_run: bool,
) -> Result<Execution> {
    let (of_table, name) = table.map(|table| qualified(handle, &table)).unzip();
    let database = of_table.or(database);
    if let Some(database) = &database {
        existing_database(&*handle.state(&engine.replica).await?, database)?;
    }
    let reports = vacuum::run(&engine.context(), database.as_deref(), name.as_deref(), is_dry_run).await?;
    if !is_dry_run {
        engine.proposer.save(handle, &reports).await?;
    }
    result(reports)
}

pub(crate) fn result(reports: Vec<Report>) -> Result<Execution> {
    let row = |report: Report| -> Vec<Value> {
        let Report { database, table, dropped_on_ms, files, bytes, kept_because } = report;
        vec![
            table.into(),
            files.into(),
            bytes.into(),
            database.into(),
            dropped_on_ms.into(),
            kept_because.into(),
        ]
    };
    Execution::rows(VACUUMED, &reports.into_iter().map(row).collect::<Vec<_>>())
}

/// In other systems, DROP TABLE … ALL deletes the files. The parsed statement does not keep that word.
pub(crate) fn note(handle: &StatementHandle) -> Option<String> {
    let last = handle.sql.trim_end().trim_end_matches(';').split_whitespace().next_back()?;
    last.eq_ignore_ascii_case("ALL")
        .then(|| "ALL keeps the table's files; VACUUM DROP TABLE deletes them".to_owned())
}
