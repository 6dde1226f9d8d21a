//! Where the rejected rows of a load are, and how the load read their records.

use schemars::JsonSchema;
use serde::Serialize;
use stevedore_jobs::planner::plan::JobPlan;
use stevedore_state::accounts::{Identity, Object, Rights};
use stevedore_state::catalog::{self, Table};
use stevedore_state::jobs::{self, Job, JobKind};
use stevedore_types::Result;
use stevedore_types::file_format::FileFormat;
use stevedore_types::ids::JobId;
use stevedore_types::privilege::Privilege;
use stevedore_types::rejects::COLUMNS;

use super::Monitor;
use crate::listing::jobs::require_job;

#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct LoadRejects {
    pub table: Result<RejectsTable, Unavailable>,
    /// `None` if there is no record to show: the job is not a COPY, or it committed without an error.
    pub layout: Option<RecordLayout>,
}

/// A REJECTS table, under its current name.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct RejectsTable {
    pub database: String,
    pub name: String,
    /// The original and the current name of each of its [`COLUMNS`], except `time`.
    #[serde(skip)]
    pub columns: Vec<(&'static str, String)>,
}

/// Why the rejected rows of a load cannot be read from a REJECTS table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "RejectsUnavailable")]
pub enum Unavailable {
    NoRejectsTable,
    NotCommitted,
    TableDropped,
    TableAltered,
    NoPrivilege,
}

impl Unavailable {
    pub fn explanation(self) -> &'static str {
        match self {
            Self::NoRejectsTable => {
                "To keep every rejected row, load with ON_ERROR = CONTINUE and REJECTS = <table>."
            }
            Self::NotCommitted => "Rejected rows are stored only when a load commits.",
            Self::TableDropped => "The REJECTS table was dropped.",
            Self::TableAltered => "A column of the REJECTS table was dropped or converted.",
            Self::NoPrivilege => "You have no SELECT privilege on the REJECTS table.",
        }
    }
}

/// How a COPY mapped the fields of a record to columns.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct RecordLayout {
    pub format: FileFormat,
    /// The number of target columns.
    pub columns: usize,
    pub case_sensitive: bool,
    /// The SELECT, as it is rendered for workers.
    pub transform: Option<String>,
}

impl RecordLayout {
    pub fn new(format: FileFormat, columns: usize) -> Self {
        Self { format, columns, case_sensitive: false, transform: None }
    }
}

struct FoundTable {
    database: String,
    table: Table,
    field_ids: Vec<i32>,
}

fn find_table(rights: &Rights, job: &Job) -> Result<Result<FoundTable, Unavailable>> {
    let view = &**rights.view();
    let Some(rejects) = jobs::load_options(view, job.id)?.rejects else {
        return Ok(Err(Unavailable::NoRejectsTable));
    };
    if !job.phase.is_committed() {
        return Ok(Err(Unavailable::NotCommitted));
    }
    let exists = |table: &Table| table.uuid == rejects.uuid && table.dropped_on_ms.is_none();
    let Some(table) = catalog::table_by_id(view, rejects.table)?.filter(exists) else {
        return Ok(Err(Unavailable::TableDropped));
    };
    Ok(match catalog::databases(view)?.into_iter().find(|database| database.id == table.database) {
        None => Err(Unavailable::TableDropped),
        Some(_) if !rights.may(Privilege::Select, &Object::Table(table.id))? => Err(Unavailable::NoPrivilege),
        Some(database) => Ok(FoundTable { database: database.name, table, field_ids: rejects.field_ids }),
    })
}

impl Monitor {
    /// # Errors
    /// Not found, if the job does not exist or the user may not see it.
    pub async fn load_rejects(&self, who: &Identity, id: JobId) -> Result<LoadRejects> {
        let rights = self.access.rights(who).await?;
        let (job, spec) = require_job(&rights, id)?;
        let found = find_table(&rights, &job)?;
        drop(rights);
        let table = match found {
            Ok(found) => self.with_column_names(found).await?.ok_or(Unavailable::TableAltered),
            Err(reason) => Err(reason),
        };
        let mut layout = None;
        if job.kind == JobKind::Copy
            && (job.errors > 0 || !job.phase.is_committed())
            && let JobPlan::Copy(plan) = JobPlan::load(&spec.plan, self.stores.warehouse().store()).await?
        {
            layout = Some(RecordLayout {
                case_sensitive: plan.case_sensitive,
                transform: plan.transform.map(|transform| transform.sql),
                ..RecordLayout::new(plan.format, plan.field_ids.len())
            });
        }
        Ok(LoadRejects { table, layout })
    }

    async fn with_column_names(&self, found: FoundTable) -> Result<Option<RejectsTable>> {
        let FoundTable { database, table, field_ids } = found;
        let schema = self.tables.schema_of_table(&table).await?;
        let needed = COLUMNS.into_iter().zip(field_ids).filter(|((name, _), _)| *name != "time");
        let columns = needed.map(|((name, ty), id)| {
            let column = schema.columns.iter().find(|column| column.id == id && column.ty == ty)?;
            Some((name, column.name.clone()))
        });
        Ok(columns.collect::<Option<_>>().map(|columns| RejectsTable { database, name: table.name, columns }))
    }
}
