//! CHECK constraints outside of COPY: compiles them for other writes, and validates new ones for CREATE and ALTER TABLE.

use std::sync::Arc;

use arrow::datatypes::Schema;
use futures::{StreamExt, TryStreamExt, stream};
use stevedore_proto::v1::{QuerySpec, TableTarget};
use stevedore_types::schema::TableSchema;
use stevedore_types::schema::checks::{Check, applicable};
use stevedore_types::wording::counted;
use stevedore_types::{Error, Result, quote};

use super::insert::Insert;
use super::{Checked, SliceRunner, missing, parse_target};
use crate::transform::Checks;

impl SliceRunner {
    pub(super) async fn checks_of(&self, target: &TableTarget, table: &TableSchema) -> Result<Checks> {
        self.compile_checks(applicable(&target.properties, table)?, table).await
    }

    pub(super) async fn compile_checks(&self, checks: Vec<Check>, table: &TableSchema) -> Result<Checks> {
        if checks.is_empty() {
            return Ok(Checks::default());
        }
        let (engine, table) = (Arc::clone(&self.engine), table.clone());
        self.engine.planning(Box::pin(async move { Checks::compile(&engine, &checks, &table).await })).await
    }

    /// Fails if a constraint of the request's target is invalid, or is violated by a row of its query, if it has one. That
    /// includes NOT NULL for the columns of the query.
    pub(crate) async fn validate_constraints(&self, spec: &QuerySpec) -> Result<Checked> {
        let target = spec.check.as_ref().and_then(|check| check.target.as_ref());
        let target = target.ok_or_else(|| missing("the target table"))?;
        let mut table = parse_target(target)?.table;
        let new = applicable(&target.properties, &table)?;
        let is_used = |id| new.iter().flat_map(|check| &check.columns).any(|column| column.id == id);
        table.columns.retain(|column| target.field_ids.contains(&column.id) || is_used(column.id));
        let not_null = table.columns.iter().filter(|column| !column.nullable).map(|column| column.id);
        let required: Vec<i32> = not_null.filter(|id| target.field_ids.contains(id)).collect();
        // A column that is being added has its default in the existing rows, or else NULL.
        table.columns.iter_mut().for_each(|column| column.nullable = true);
        let checks = self.compile_checks(new, &table).await?;
        if !spec.sql.is_empty() {
            let nulls = self.validate_rows(spec, target, &table, &checks).await?;
            for (column, count) in table.columns.iter().zip(nulls) {
                if count > 0 && required.contains(&column.id) {
                    return Err(has_nulls(&target.name, &column.name, count));
                }
            }
        }
        Ok((Arc::new(Schema::empty()), stream::empty().boxed()))
    }

    /// Returns the number of NULLs in each column.
    async fn validate_rows(
        &self,
        query: &QuerySpec,
        target: &TableTarget,
        table: &TableSchema,
        checks: &Checks,
    ) -> Result<Vec<usize>> {
        let planned = self.engine.plan(query).await?;
        let cast =
            Insert::compile(&self.engine, &query.settings, target, table, planned.schema(), "the table")?;
        let (cast, cpu) = (Arc::new(cast), &self.resources.cpu);
        let found = self.engine.execute(planned).await?.map_ok(|batch| {
            let (cast, checks) = (Arc::clone(&cast), checks.clone());
            cpu.run(move || {
                let batch = cast.apply(&batch, 0)?;
                checks.first_error(batch.columns()).map(|violation| (violation, batch))
            })
        });
        let mut found = found.try_buffered(cpu.threads() + 1);
        let mut nulls = vec![0; table.columns.len()];
        while let Some((violation, batch)) = found.try_next().await? {
            for (count, values) in nulls.iter_mut().zip(batch.columns()) {
                *count += values.null_count();
            }
            if let Some((_, error)) = violation {
                let error = error.context(format!("an existing row of table '{}'", target.name));
                return Err(error.hint("the constraint was not added; update or delete such rows first"));
            }
        }
        Ok(nulls)
    }
}

fn has_nulls(table: &str, column: &str, count: usize) -> Error {
    let rows = counted(count as u64, "row");
    Error::bad_data(format!(
        "column '{column}' cannot be changed to NOT NULL: it is NULL in {rows} of table '{table}'"
    ))
    .about(column)
    .hint(format!("update or delete the rows WHERE {} IS NULL first", quote::identifier(column)))
}
