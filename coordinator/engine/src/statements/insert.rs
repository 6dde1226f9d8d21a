//! INSERT: a job whose rows come from a query.

use arrow::datatypes::DataType;
use stevedore_bind::columns::statements::INSERT;
use stevedore_bind::execution::Execution;
use stevedore_bind::external::ResolvedTable;
use stevedore_bind::names::{qualified, target_columns};
use stevedore_bind::session::handle::StatementHandle;
use stevedore_jobs::planner::plan::{JobPlan, QueryPlan};
use stevedore_parser::ast::{Insert, InsertSource, Statement};
use stevedore_state::jobs::{JobKind, JobSpec};
use stevedore_types::ids::JobId;
use stevedore_types::{Error, Result};

use crate::core::Engine;
use crate::jobs::query_job;
use crate::query::empty_locations::RowChange;
use crate::query::query_plan;
use crate::query::stage_checks::{Target, check_stage_reads};
use crate::query::streams::consumed;

impl Engine {
    pub(crate) async fn insert(&self, handle: &StatementHandle, insert: &Insert) -> Result<Execution> {
        if !self.job_exists(handle).await? {
            let spec = self.bind_insert(handle, insert).await?;
            self.create_job(JobId(handle.id), spec).await?;
        }
        let job = self.job_result(JobId(handle.id)).await?;
        Ok(Execution::rows(INSERT, &[vec![job.rows.into()]])?.with_affected(job.rows as i64))
    }

    pub(crate) async fn bind_insert(&self, handle: &StatementHandle, insert: &Insert) -> Result<JobSpec> {
        self.wait_for_column_rewrite(handle, &insert.table).await?;
        let view = handle.state(&self.replica).await?;
        let (database, _) = qualified(handle, &insert.table);
        let table = self.tables.resolve_table(&*view, handle, &insert.table).await?;
        let schema = self.tables.schema_of(&table).await?;
        let columns = target_columns(&schema, insert.columns.as_deref(), &insert.table)?;
        let (given, relations) = match &insert.source {
            InsertSource::Values { width, query, .. } => (*width, self.plan_relations(handle, query).await?),
            InsertSource::Select(query) => {
                let (schema, relations, spec) = self.query_schema(handle, query).await?;
                let change = if insert.overwrite { RowChange::Overwrite } else { RowChange::Insert };
                check_stage_reads(self, handle, &spec, &relations, Some(Target { table: &table, change }))
                    .await?;
                (schema.fields().len(), relations)
            }
        };
        if given != columns.len() {
            return Err(Error::invalid(format!(
                "the rows have {given} values, but the target has {} columns",
                columns.len()
            ))
            .hint(format!("list the target columns: INSERT INTO {} (…) …", insert.table.in_sql())));
        }
        let query = insert.source.query();
        let field_ids = columns.iter().map(|column| column.id).collect();
        let plan = QueryPlan {
            overwrite: insert.overwrite,
            ..query_plan(handle, query.sql.clone(), relations, field_ids, None)
        };
        self.insert_job(handle, &database, table, plan).await
    }

    /// The job that adds the rows of a query to an existing table.
    pub(super) async fn insert_job(
        &self,
        handle: &StatementHandle,
        database: &str,
        table: ResolvedTable,
        plan: QueryPlan,
    ) -> Result<JobSpec> {
        let (table, consumes) = (self.tables.open_for_load(table).await?, consumed(&plan.relations));
        let plan = self.store_plan(JobId(handle.id), JobPlan::Query(Box::new(plan))).await?;
        Ok(JobSpec {
            table: Some(table.id),
            table_name: format!("{database}.{}", table.name),
            epoch: table.epoch,
            schema_id: table.schema_id,
            spec_id: table.spec_id,
            consumes,
            ..query_job(JobKind::Insert, handle, plan)?
        })
    }

    /// The parameter types of an INSERT: each value has the type of its column.
    pub(crate) async fn insert_parameters(
        &self,
        handle: &StatementHandle,
        insert: &Insert,
    ) -> Result<Vec<DataType>> {
        let query = insert.source.query();
        if query.parameters == 0 {
            return Ok(Vec::new());
        }
        let InsertSource::Values { places, .. } = &insert.source else {
            return Ok(self.describe_query(handle, query, None).await?.parameters);
        };
        let view = handle.state(&self.replica).await?;
        let table = self.tables.resolve_table(&*view, handle, &insert.table).await?;
        let schema = self.tables.schema_of(&table).await?;
        let columns = target_columns(&schema, insert.columns.as_deref(), &insert.table)?;
        let ty = |index: &Option<usize>| index.and_then(|index| columns.get(index));
        Ok(places
            .iter()
            .map(|index| ty(index).map_or(DataType::Utf8, |column| column.ty.to_arrow()))
            .collect())
    }

    /// Whether a statement accepts many parameter rows at once.
    ///
    /// # Errors
    /// If its text is invalid.
    pub fn takes_rows(&self, handle: &StatementHandle) -> Result<bool> {
        let statement = stevedore_parser::parse_with(&handle.sql, &handle.variables)?;
        Ok(match statement {
            Statement::Insert(insert) => !insert.overwrite && insert.source.query().relations.is_empty(),
            _ => false,
        })
    }
}
