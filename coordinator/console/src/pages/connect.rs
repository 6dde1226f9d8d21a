//! A table's tab with the code that reads it from other engines, through the Iceberg REST catalog.

use maud::{Html, html};
use serde_json::json;
use stevedore_parser::quote;

use crate::html::widgets::code_card;
use crate::resources::tables::TableName;
use crate::user::User;

pub(super) fn tab(user: &User, name: &TableName) -> Html {
    let catalog = user.call.url_of("/iceberg").unwrap_or_default();
    let needs_token = user.has_account();
    html! {
        p.muted {
            "Other engines read the data files directly, so they need access to the warehouse."
            @if needs_token { " Replace <token> with an access token from CREATE TOKEN." }
        }
        (code_card("DuckDB", &duckdb(&catalog, name, needs_token)))
        (code_card("PyIceberg", &pyiceberg(&catalog, name, needs_token)))
        (code_card("Spark", &spark(&catalog, name, needs_token)))
    }
}

fn duckdb(catalog: &str, name: &TableName, needs_token: bool) -> String {
    let authorization = if needs_token { "TOKEN '<token>'" } else { "AUTHORIZATION_TYPE 'none'" };
    format!(
        "INSTALL iceberg;\n\
         ATTACH 'stevedore' (TYPE iceberg, ENDPOINT '{catalog}', {authorization});\n\
         SELECT * FROM stevedore.{}.{} LIMIT 10;",
        quote::name(&name.database),
        quote::name(&name.table)
    )
}

fn pyiceberg(catalog: &str, name: &TableName, needs_token: bool) -> String {
    let token = if needs_token { ", token=\"<token>\"" } else { "" };
    // A JSON string is also a Python string.
    format!(
        "from pyiceberg.catalog import load_catalog\n\n\
         catalog = load_catalog(\"stevedore\", uri=\"{catalog}\"{token})\n\
         rows = catalog.load_table(({}, {})).scan(limit=10).to_arrow()",
        json!(name.database),
        json!(name.table)
    )
}

fn spark(catalog: &str, name: &TableName, needs_token: bool) -> String {
    let token = if needs_token { "SET spark.sql.catalog.stevedore.token=<token>;\n" } else { "" };
    format!(
        "-- With iceberg-spark-runtime on the class path\n\
         SET spark.sql.catalog.stevedore=org.apache.iceberg.spark.SparkCatalog;\n\
         SET spark.sql.catalog.stevedore.type=rest;\n\
         SET spark.sql.catalog.stevedore.uri={catalog};\n\
         {token}SELECT * FROM stevedore.`{}`.`{}` LIMIT 10;",
        name.database.replace('`', "``"),
        name.table.replace('`', "``")
    )
}
