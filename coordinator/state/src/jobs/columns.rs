//! Schema evolution during a load: reserves field ids for new columns, and reopens slices when the table's columns no longer
//! match those that the slices wrote.
//!
//! Data files identify columns by field id, so an id refers to the same column forever. Ids are therefore assigned here, before
//! anything is written, and are never reused, even if the column is never added. Live loads of one table that add the same
//! column (name and type) share its id: the first to commit adds the column, and the others append to it. A load that adds the
//! same name with a different type gets its own id, and finds at commit that the name is taken.
//!
//! Never shares an id that is already in the table's metadata, because its column may have been dropped or renamed. Never lets
//! a slice run while others are still to be reopened.

use stevedore_types::diagnostic::Code;
use stevedore_types::ids::{JobId, SliceIndex, SliceKey, TableId};
use stevedore_types::schema::Column;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, drift};

use crate::accounts::has_users;
use crate::catalog::{self, Table, tables};
use crate::changes::WantedColumn;
use crate::jobs::create::{put, require, wrong_phase};
use crate::jobs::lease::discard;
use crate::jobs::plan::put_slice;
use crate::jobs::{self, Job, JobColumns, JobPhase, MAX_NEW_COLUMNS, SliceState};
use crate::result::{ColumnsOutcome, CommandResult};
use crate::write_set::{Outcome, WriteSet, refuse};
use crate::{keys, streams, transactions};

const MAX_NAME_BYTES: usize = 1024;
const MAX_RECORD_BYTES: usize = 60 * 1024;

pub(crate) fn reserve(
    writes: &mut WriteSet<'_>,
    id: JobId,
    schema_id: i32,
    last_column_id: i32,
    wanted: &[WantedColumn],
) -> Outcome<CommandResult> {
    let mut job = require(writes, id)?;
    let known = jobs::job_columns(writes.view(), id)?;
    let is_unexamined = writes.level()? >= drift::LEVEL
        && job.reopening.is_none()
        && known.as_ref().is_some_and(|known| known.rounds == 0 && known.columns.is_empty());
    let ran = match job.phase {
        JobPhase::Claiming => false,
        JobPhase::Running if job.all_accepted() && known.is_some() => true,
        JobPhase::Running if is_unexamined => true,
        _ => return refuse(wrong_phase(&job, "it brings no other columns")),
    };
    let Some(mut table) = target(writes, &job)? else {
        return refuse(Error::not_found(format!("the table of job {id} does not exist any more")));
    };
    let seen = match job.transaction {
        Some(_) => transactions::table_of_job(writes.view(), job.transaction, table.id)?,
        None => None,
    };
    // An external catalog has assigned the ids already.
    if !table.is_external() && seen.map_or(table.schema_id, |seen| seen.schema_id) != schema_id {
        return Ok(CommandResult::Columns(ColumnsOutcome::Moved));
    }
    check_names(wanted.iter().map(|column| &column.name)).or_else(refuse)?;
    for column in wanted {
        if let Some(error) = streams::hides_column(writes.view(), table.id, &column.name)? {
            // The user of the job may not see the stream.
            let is_anonymous = writes.level()? >= 3 && has_users(writes.view())?;
            let error = if is_anonymous { streams::hidden_column(&column.name, "a stream") } else { error };
            return refuse(error);
        }
    }
    let shared = columns_of_others(writes, id, table.id, last_column_id)?;
    let mut last = table.last_field_id.max(last_column_id);
    let mut columns = Vec::with_capacity(wanted.len());
    for WantedColumn { name, ty, exists } in wanted {
        let mut column = Column {
            id: 0,
            name: name.clone(),
            ty: ty.clone(),
            nullable: true,
            default: None,
            comment: None,
        };
        if !exists {
            let same = shared.iter().find(|other| other.name == *name && other.ty == *ty);
            column.id = match same {
                Some(other) => other.id,
                None => {
                    last += 1;
                    let first = last;
                    // Nested fields get the following ids.
                    last += nested_fields(&column.ty);
                    first
                }
            };
        }
        columns.push(column);
    }
    let rounds = known.map_or(0, |known| known.rounds) + u32::from(ran);
    let record = JobColumns { schema_id, columns, rounds };
    let key = keys::job_columns(id);
    let encoded = keys::encode(&key, &record)?;
    if encoded.len() > MAX_RECORD_BYTES {
        return refuse(too_many(wanted.len()));
    }
    writes.put_bytes(key, encoded);
    if last > table.last_field_id {
        table.last_field_id = last;
        tables::put(writes, &table)?;
    }
    if ran {
        job.reopening = Some(SliceIndex(0));
        put(writes, &job)?;
    }
    Ok(CommandResult::Columns(ColumnsOutcome::Reserved(record)))
}

/// Returns the job's table, unless it has been dropped.
fn target(writes: &WriteSet<'_>, job: &Job) -> Outcome<Option<Table>> {
    let Some(table) = job.table else { return Ok(None) };
    Ok(catalog::table_by_id(writes.view(), table)?.filter(|table| table.dropped_on_ms.is_none()))
}

fn too_many(columns: usize) -> Error {
    Error::exhausted(format!("the files have {columns} columns that the table lacks, which is more than one load adds"))
        .diagnosed(Code::TOO_MANY_COLUMNS)
        .hint(format!(
            "up to {MAX_NEW_COLUMNS} are added, and their names take 40 KiB at most; load names that are data as a VARIANT"
        ))
}

/// Fails for columns that a load cannot reserve. Their command might be too large to be proposed.
pub fn check_new_columns(columns: &[Column]) -> Result<(), Error> {
    check_names(columns.iter().map(|column| &column.name))?;
    match serde_json::to_vec(columns) {
        Ok(record) if record.len() > MAX_RECORD_BYTES => Err(too_many(columns.len())),
        _ => Ok(()),
    }
}

fn check_names<'a>(mut names: impl ExactSizeIterator<Item = &'a String>) -> Result<(), Error> {
    if names.len() > MAX_NEW_COLUMNS {
        return Err(too_many(names.len()));
    }
    match names.find(|name| name.is_empty() || name.len() > MAX_NAME_BYTES) {
        Some(name) => Err(Error::invalid(format!(
            "the files have a column whose name has {} bytes; 1 to {MAX_NAME_BYTES} are allowed",
            name.len()
        ))),
        None => Ok(()),
    }
}

/// Returns the columns that the table's other live loads are adding, with their ids.
fn columns_of_others(
    writes: &WriteSet<'_>,
    id: JobId,
    table: TableId,
    last_column_id: i32,
) -> Outcome<Vec<Column>> {
    let mut columns = Vec::new();
    for other in jobs::live_jobs_of_table(writes.view(), table)? {
        if other != id
            && let Some(record) = jobs::job_columns(writes.view(), other)?
        {
            // An id in the metadata already belongs to a column, which may since have been dropped.
            columns.extend(record.columns.into_iter().filter(|column| column.id > last_column_id));
        }
    }
    Ok(columns)
}

pub(crate) fn reopen(writes: &mut WriteSet<'_>, id: JobId, limit: u32) -> Outcome<CommandResult> {
    let mut job = require(writes, id)?;
    let Some(first) = job.reopening else {
        return Ok(CommandResult::Progress { done: true });
    };
    if job.phase != JobPhase::Running {
        return refuse(wrong_phase(&job, "its slices do not run again"));
    }
    if first.0 == 0 {
        jobs::statistics::reset_shares(writes, id)?;
    }
    let end = job.slices.min(first.0.saturating_add(limit.max(1)));
    for index in first.0..end {
        let key = SliceKey { job: id, slice: SliceIndex(index) };
        let Some(mut slice) = jobs::slice(writes.view(), id, key.slice)? else { continue };
        match slice.state {
            SliceState::Accepted => job.uncount_accepted(&slice),
            // It writes the earlier columns.
            SliceState::Leased { .. } if writes.level()? >= drift::LEVEL => {}
            _ => continue,
        }
        discard(writes, key, &mut slice);
        slice.state = SliceState::Pending;
        put_slice(writes, key, &slice)?;
    }
    job.reopening = (end < job.slices).then_some(SliceIndex(end));
    put(writes, &job)?;
    Ok(CommandResult::Progress { done: job.reopening.is_none() })
}

/// The number of ids that `new_iceberg_field` assigns within a column. This crate builds without Iceberg.
fn nested_fields(ty: &SqlType) -> i32 {
    match ty {
        SqlType::Vector(_) => 1,
        SqlType::Array(element) => 1 + nested_fields(element),
        SqlType::Map(key, value) => 2 + nested_fields(key) + nested_fields(value),
        SqlType::Tuple(fields) => fields.iter().map(|(_, ty)| 1 + nested_fields(ty)).sum(),
        _ => 0,
    }
}
