//! `system.load_warnings`, a table at a time and newest first.

use std::collections::VecDeque;

use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use stevedore_cluster::replica::Replica;
use stevedore_cluster::supervisor::blocking;
use stevedore_parser::ScanFilter;
use stevedore_state::accounts::Rights;
use stevedore_state::catalog::Table;
use stevedore_state::warnings;
use stevedore_types::Result;

use super::load_history::may_select;
use crate::columns::system::LOAD_WARNINGS;
use crate::results::{Value, schema_of};
use crate::rows::{MAX_ROWS, PagedScan, RowBuffer};

pub(crate) struct WarningScan {
    rights: Rights,
    /// The tables that have not been read, with their databases.
    tables: VecDeque<(String, Table)>,
    /// The rest of the last table.
    rows: VecDeque<Vec<Value>>,
    /// Rows that may still be returned.
    remaining: u64,
}

impl WarningScan {
    pub(crate) fn new(rights: Rights, tables: Vec<(String, Table)>) -> Self {
        Self { rights, tables: tables.into(), rows: VecDeque::new(), remaining: u64::MAX }
    }
}

fn rows_of(rights: &Rights, database: &str, table: &Table) -> Result<VecDeque<Vec<Value>>> {
    let (may_select, mut rows) = (may_select(rights, database, table)?, VecDeque::new());
    for warning in warnings::of_table(&**rights.view(), table.id)? {
        let (code, warning) = (warning.shown_code(), warning.seen_by(rights, may_select)?);
        rows.push_back(vec![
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

impl PagedScan for WarningScan {
    const NAME: &str = "system.load_warnings";
    const HINT: &str = "add WHERE or LIMIT to the SELECT that reads the warnings, before any join";

    fn restrict(&mut self, filter: &ScanFilter) {
        self.remaining = filter.limit.filter(|_| filter.sql.is_none()).unwrap_or(u64::MAX);
        for (column, value) in &filter.equalities {
            match column.as_str() {
                "database" => self.tables.retain(|(database, _)| database == value),
                "table" => self.tables.retain(|(_, table)| table.name == *value),
                _ => {}
            }
        }
    }

    fn is_done(&self) -> bool {
        (self.tables.is_empty() && self.rows.is_empty()) || self.remaining == 0
    }

    async fn next_page(&mut self, _: &Replica) -> Result<RecordBatch> {
        let mut page = RowBuffer::new(LOAD_WARNINGS, MAX_ROWS);
        while !self.is_done() {
            if let Some(row) = self.rows.front() {
                if !page.push(row.clone())? {
                    break;
                }
                self.rows.pop_front();
                self.remaining -= 1;
            } else if let Some((database, table)) = self.tables.pop_front() {
                let rights = self.rights.clone();
                self.rows = blocking(move || rows_of(&rights, &database, &table)).await??;
            }
        }
        Ok(concat_batches(&schema_of(LOAD_WARNINGS), &page.finish()?)?)
    }
}
