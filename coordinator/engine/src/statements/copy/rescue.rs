//! Binds RESCUED_DATA_COLUMN.

use stevedore_jobs::planner::plan::CopyPlan;
use stevedore_parser::ast::CopyInto;
use stevedore_types::schema::TableSchema;
use stevedore_types::sql_type::SqlType;
use stevedore_types::{Error, Result, quote};

/// Removes the column from those that fields are matched to. New fields are rescued, so the schema does not evolve.
pub(super) fn bind_rescued_column(plan: &mut CopyPlan, copy: &CopyInto, schema: &TableSchema) -> Result<()> {
    let Some(name) = plan.rules()?.rescued_data_column else { return Ok(()) };
    let refuse =
        |problem: &str, hint: &str| Err(Error::invalid(format!("RESCUED_DATA_COLUMN {problem}")).hint(hint));
    let Some(column) = schema.column(&name) else {
        let hint = format!(
            "run ALTER TABLE {} ADD COLUMN {} VARIANT",
            copy.table.in_sql(),
            quote::identifier(&name)
        );
        return refuse(&format!("'{name}' is not a column of table '{}'", copy.table), &hint);
    };
    if column.ty != SqlType::Variant || !column.nullable {
        return refuse(
            &format!("'{name}' must be a VARIANT that allows NULL"),
            "add such a column, and name it instead",
        );
    }
    if plan.transform.is_some() {
        return refuse(
            "cannot be combined with a SELECT",
            "load without the SELECT, or omit the option and select the fields to keep",
        );
    }
    if copy.options.schema_evolution.is_some() {
        return refuse(
            "cannot be combined with SCHEMA_EVOLUTION",
            "omit one: new fields are either rescued or added as columns",
        );
    }
    if plan.format.error_on_unknown_field {
        return refuse(
            "cannot be combined with ERROR_ON_UNKNOWN_FIELD",
            "omit one: new fields are either rescued or rejected",
        );
    }
    if plan.field_ids == [column.id] {
        return refuse(
            "needs another target column",
            "to load whole records, use COPY INTO … FROM (SELECT $1 FROM …)",
        );
    }
    plan.field_ids.retain(|id| *id != column.id);
    plan.evolution = None;
    Ok(())
}
