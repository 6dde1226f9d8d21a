//! Resolves the names in a statement to objects, as its transaction sees them.

use std::collections::{HashMap, HashSet};

use stevedore_parser::ast::{self, ConnectionRef, CreateMode, LocationRef, ObjectRef};
use stevedore_state::accounts::{self, Grantee, Principal};
use stevedore_state::catalog::views::{self, View};
use stevedore_state::catalog::{self, Table};
use stevedore_state::streams::{self, Stream};
use stevedore_state::tasks::{self, NotificationIntegration};
use stevedore_state::view::ReadView;
use stevedore_state::{external_catalogs, transactions};
use stevedore_types::diagnostic::Code;
use stevedore_types::schema::{Column, TableSchema};
use stevedore_types::spellings::Kind;
use stevedore_types::store_kind::StoreKind;
use stevedore_types::{Error, Result, quote};

use crate::columns::system::{columns_of, is_virtual_database};
use crate::session::handle::StatementHandle;

/// Database and name of a reference.
pub fn qualified(handle: &StatementHandle, table: &ObjectRef) -> (String, String) {
    (table.database.clone().unwrap_or_else(|| handle.database.clone()), table.name.clone())
}

/// A reference with its database.
pub fn full_name(handle: &StatementHandle, table: &ObjectRef) -> ObjectRef {
    let (database, name) = qualified(handle, table);
    ObjectRef { database: Some(database), name }
}

/// Checks that a database of the cluster's own catalog exists.
///
/// # Errors
/// Not found; unsupported for an external catalog; storage.
pub fn existing_database(view: &dyn ReadView, name: &str) -> Result<()> {
    if is_virtual_database(name) || catalog::database(view, name)?.is_some() {
        return Ok(());
    }
    match external_catalogs::split(view, name)? {
        Some((catalog, _)) => {
            Err(Error::not_supported(format!("this operation in the external catalog '{}'", catalog.name)))
        }
        None if external_catalogs::catalog(view, name)?.is_some() => Err(no_database(name).hint(format!(
            "'{0}' is a catalog: write {0}.<database>, or USE CATALOG {0}",
            quote::identifier(name)
        ))),
        None => Err(no_database(name)),
    }
}

pub fn no_database(name: &str) -> Error {
    let hint = Kind::Database.hint_for(name).map(str::to_owned).or_else(|| quote::case_hint(name));
    Error::not_found(format!("database '{name}' does not exist"))
        .diagnosed(Code::MISSING_DATABASE)
        .about(name)
        .hint(hint.as_deref().unwrap_or("SHOW DATABASES lists them"))
}

/// Looks up a table by name, as the handle's transaction sees it.
///
/// # Errors
/// Not found; invalid input, for a view or a stream; storage.
pub fn existing_table(view: &dyn ReadView, handle: &StatementHandle, table: &ObjectRef) -> Result<Table> {
    let (database, name) = qualified(handle, table);
    if is_virtual_database(&database) {
        columns_of(&database, &name)?;
        return Err(Error::denied(format!("table '{database}.{name}' is read-only")).about(name));
    }
    existing_database(view, &database)?;
    if let Some(table) = catalog::table(view, &database, &name)? {
        // A transaction sees the table with its own changes, or else as it was when the transaction began.
        let transaction = handle.transaction_id().map(|id| transactions::transaction(view, id));
        return match transaction.transpose()?.flatten() {
            Some(transaction) => transactions::version_in(view, &transaction, table),
            None => Ok(table),
        };
    }
    if view_of_name(view, handle, table)?.is_some() {
        return Err(Error::invalid(format!("'{database}.{name}' is a view, not a table"))
            .about(name)
            .hint("a view has no rows or history of its own: SHOW CREATE VIEW shows its tables"));
    }
    if stream_of_name(view, handle, table)?.is_some() {
        return Err(Error::invalid(format!("'{database}.{name}' is a stream, not a table"))
            .about(name)
            .hint("a stream is read-only and follows the changes of its table"));
    }
    let error = Error::not_found(format!("table '{database}.{name}' does not exist"))
        .diagnosed(Code::MISSING_TABLE)
        .about(name)
        .hint(match namesakes(view, handle, table)?.as_slice() {
            [] if table.name.contains(['/', '.']) => {
                "SHOW TABLES lists them; for a file, write its URL or stage: 'fs:///dir/a.csv', @stage/a.csv; \
                 a local path works with stevedore sql --data-dir, except in views and other definitions"
                    .to_owned()
            }
            [] => "SHOW TABLES lists them".to_owned(),
            names => format!("another database has it: write {}", names.join(" or ")),
        });
    Err(Kind::Table.explain(&table.name, error))
}

/// A few tables that an unqualified name would mean in other databases, if the user may see them.
fn namesakes(view: &dyn ReadView, handle: &StatementHandle, table: &ObjectRef) -> Result<Vec<String>> {
    let sees_all_of_view = match &handle.who.principal {
        _ if view.whole().is_some() => true,
        Principal::User(name) => {
            accounts::user(view, name)?.map_or(Ok(false), |user| accounts::is_administrator(view, &user))?
        }
        _ => !accounts::has_users(view)?,
    };
    let mut names = Vec::new();
    if sees_all_of_view && table.database.is_none() {
        for database in catalog::databases(view)? {
            if names.len() < 3 && catalog::table(view, &database.name, &table.name)?.is_some() {
                names.push(format!(
                    "{}.{}",
                    quote::identifier(&database.name),
                    quote::identifier(&table.name)
                ));
            }
        }
    }
    Ok(names)
}

/// The view with this name, if there is one.
pub fn view_of_name(
    state: &dyn ReadView,
    handle: &StatementHandle,
    name: &ObjectRef,
) -> Result<Option<View>> {
    let (database, name) = qualified(handle, name);
    views::named(state, &database, &name)
}

pub fn stream_of_name(
    view: &dyn ReadView,
    handle: &StatementHandle,
    name: &ObjectRef,
) -> Result<Option<(String, Stream)>> {
    let (database, name) = qualified(handle, name);
    Ok(streams::stream(view, &database, &name)?.map(|stream| (database, stream)))
}

/// A stream that must exist, and the name of its database.
pub fn require_stream(
    view: &dyn ReadView,
    handle: &StatementHandle,
    stream: &ObjectRef,
) -> Result<(String, Stream)> {
    if let Some(found) = stream_of_name(view, handle, stream)? {
        return Ok(found);
    }
    let (database, name) = qualified(handle, stream);
    existing_database(view, &database)?;
    Err(Error::not_found(format!("stream '{database}.{name}' does not exist"))
        .about(name)
        .hint("SHOW STREAMS lists them"))
}

/// Resolves the columns named in a statement against the table. Returns all columns if none are named.
pub fn target_columns<'a>(
    schema: &'a TableSchema,
    names: Option<&[String]>,
    table: &ast::ObjectRef,
) -> Result<Vec<&'a Column>> {
    let Some(names) = names else { return Ok(schema.columns.iter().collect()) };
    let mut columns: Vec<&Column> = Vec::with_capacity(names.len());
    let exact: HashMap<_, _> = schema.columns.iter().map(|column| (&column.name, column)).collect();
    let folded: HashMap<_, _> =
        schema.columns.iter().rev().map(|column| (column.name.to_ascii_lowercase(), column)).collect();
    let mut seen = HashSet::new();
    for name in names {
        let column = exact.get(name).or_else(|| folded.get(&name.to_ascii_lowercase())).ok_or_else(|| {
            let known: Vec<&str> = schema.columns.iter().map(|column| column.name.as_str()).collect();
            Error::not_found(format!("column '{name}' does not exist in table '{table}'"))
                .about(name)
                .hint(format!("its columns are {}", known.join(", ")))
        })?;
        if !seen.insert(column.id) {
            return Err(Error::invalid(format!("duplicate column '{name}'")).about(name));
        }
        columns.push(column);
    }
    Ok(columns)
}

pub fn require_integration(view: &dyn ReadView, name: &str) -> Result<NotificationIntegration> {
    tasks::integration(view, name)?.ok_or_else(|| {
        Error::not_found(format!("notification integration '{name}' does not exist"))
            .about(name)
            .hint("SHOW NOTIFICATION INTEGRATIONS lists them")
    })
}

/// The user or role that an account statement names.
pub fn grantee_of(grantee: &ast::Grantee) -> Grantee {
    match grantee {
        ast::Grantee::Role(name) => Grantee::Role(name.clone()),
        ast::Grantee::User(name) => Grantee::User(name.clone()),
    }
}

/// The location that the argument of a table function names.
pub fn location_of(text: &str, connection: Option<String>) -> Result<LocationRef> {
    let Some(stage) = text.strip_prefix('@') else {
        let storage_type = StoreKind::of_uri(text)?;
        let connection = connection.map(|name| ConnectionRef::Named { name, storage_type });
        return Ok(LocationRef::Uri { url: text.to_owned(), connection });
    };
    if connection.is_some() {
        return Err(Error::invalid(
            "a stage has its own connection; connection is allowed only with a 'scheme://…' location",
        ));
    }
    if let Some((name, path)) = stevedore_parser::quote::split_quoted_stage(text) {
        return Ok(LocationRef::Stage { name, path: path.to_owned() });
    }
    let (name, path) = stage.split_once('/').unwrap_or((stage, ""));
    Ok(match name {
        "~" => LocationRef::UserStage { path: path.to_owned() },
        name => LocationRef::Stage { name: name.to_lowercase(), path: path.to_owned() },
    })
}

/// IF NOT EXISTS, OR REPLACE.
pub fn mode_flags(mode: CreateMode) -> (bool, bool) {
    (mode == CreateMode::IfNotExists, mode == CreateMode::OrReplace)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use stevedore_types::ErrorKind;
    use stevedore_types::sql_type::SqlType;

    use super::*;

    fn schema() -> TableSchema {
        let column = |id, name: &str| Column {
            id,
            name: name.to_owned(),
            ty: SqlType::Int64,
            nullable: true,
            default: None,
            comment: None,
        };
        TableSchema { columns: vec![column(1, "a"), column(2, "b"), column(3, "c")] }
    }

    fn ids(names: Option<&[&str]>) -> Result<Vec<i32>> {
        let names: Option<Vec<String>> = names.map(|names| names.iter().map(|n| (*n).to_owned()).collect());
        let table = ObjectRef { database: None, name: "t".to_owned() };
        let schema = schema();
        let columns = target_columns(&schema, names.as_deref(), &table)?;
        Ok(columns.iter().map(|column| column.id).collect())
    }

    #[test]
    fn columns_are_those_named_in_their_order_or_all() {
        assert_eq!(ids(None).unwrap(), [1, 2, 3]);
        assert_eq!(ids(Some(&["c", "a"])).unwrap(), [3, 1]);
    }

    #[test]
    fn unknown_or_duplicate_column_is_rejected() {
        let error = ids(Some(&["a", "x"])).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::NotFound);
        let text = error.to_string();
        assert!(
            text.contains("column 'x' does not exist in table 't'") && text.contains("a, b, c"),
            "{text}"
        );
        let text = ids(Some(&["a", "b", "a"])).unwrap_err().to_string();
        assert!(text.contains("duplicate column 'a'"), "{text}");
    }

    #[test]
    fn location_parses_as_stage_user_stage_or_uri() {
        let of = |text: &str| location_of(text, None).unwrap();
        let stage = |name: &str, path: &str| LocationRef::Stage { name: name.into(), path: path.into() };
        assert_eq!(of("@Landing/a/B.csv"), stage("landing", "a/B.csv"));
        assert_eq!(of("@landing"), stage("landing", ""));
        assert_eq!(of("@~/x/"), LocationRef::UserStage { path: "x/".into() });
        assert_eq!(of("s3://b/x"), LocationRef::Uri { url: "s3://b/x".into(), connection: None });
    }

    #[test]
    fn missing_database_in_upper_case_gets_a_hint() {
        assert!(no_database("SF").to_string().contains("try 'sf'"));
        assert!(no_database("sf").to_string().contains("SHOW DATABASES"));
    }

    #[test]
    fn connection_requires_a_uri() {
        let with = |text: &str| location_of(text, Some("lake".to_owned()));
        let LocationRef::Uri { connection: Some(ConnectionRef::Named { name, .. }), .. } =
            with("s3://b/").unwrap()
        else {
            panic!("the connection is lost");
        };
        assert_eq!(name, "lake");
        assert!(with("@landing").unwrap_err().to_string().contains("a stage has its own connection"));
    }
}
