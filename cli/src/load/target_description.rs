//! `--describe-target`: what the Python module must know about a table before it writes dicts for it. Changes nothing.

use serde_json::json;
use stevedore_detect::plan::{Audience, ColumnTypes, TableDescription};
use stevedore_types::Result;
use stevedore_types::sql_type::SqlType;

use super::{Load, find_target};
use crate::client::Client;
use crate::json_output;

/// Describes the table that would receive the rows.
pub(crate) async fn report(client: &Client, load: &Load) -> Result<()> {
    load.check()?;
    let (_, _, existing) = find_target(client, load).await?;
    let takes_whole_records = existing
        .as_ref()
        .is_some_and(|table| matches!(table.columns.as_slice(), [only] if only.ty == SqlType::Variant));
    let table = match existing {
        Some(table) => table,
        None => {
            let columns = ColumnTypes::parse(&load.types, Audience::Cli)?.into_columns();
            TableDescription { columns, ..TableDescription::default() }
        }
    };
    let target = json!({
        "json_fields": json_fields(&table),
        "takes_whole_records": takes_whole_records,
    });
    json_output::set("target", target);
    Ok(())
}

/// The names and aliases, in lower case, of the columns that store a JSON object as it is.
fn json_fields(table: &TableDescription) -> Vec<String> {
    let options = &table.field_options;
    let mut fields = Vec::new();
    for column in &table.columns {
        if matches!(column.ty, SqlType::String | SqlType::Variant) && !options.is_provisional(&column.name) {
            fields.extend(options.aliases.names_of(&column.name).map(str::to_lowercase));
        }
    }
    fields
}
