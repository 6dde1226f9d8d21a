//! Finds the pipes, tasks, procedures, views and streams on the server that use an object, as far as the user may see them.

use stevedore_parser::ast::{ObjectKind as Kind, ObjectRef};
use stevedore_types::{Error, Result, quote};

use super::objects::{Definition, Object, References, body_statements};
use super::plan::{Action, Change};
use super::script::Effect;
use crate::client::Client;
use crate::shell::cells;

pub(super) struct Listed {
    pub(super) kind: Kind,
    pub(super) object: Object,
    /// Its SQL and integrations, in lower case.
    text: String,
}

/// Lacks the objects whose definitions the script replaces or drops.
pub(super) struct Inventory<'a> {
    client: &'a Client,
    listed: Vec<Listed>,
    pub(super) databases: Vec<String>,
}

impl<'a> Inventory<'a> {
    pub(super) async fn read(client: &'a Client, changes: &[Change<'_>]) -> Result<Self> {
        let mut inventory = Self { client, listed: Vec::new(), databases: Vec::new() };
        if !changes.iter().any(|change| matches!(change.action, Action::Alter | Action::Drop)) {
            return Ok(inventory);
        }
        inventory
            .add(Kind::Pipe, "", "SHOW PIPES", &["name", "definition", "integration", "error_integration"])
            .await?;
        inventory.add(Kind::Task, "", "SHOW TASKS", &["name", "definition", "error_integration"]).await?;
        for object in list_procedures(client).await? {
            let Some(definition) = object.definition(Kind::Procedure, client).await else { continue };
            inventory.listed.push(Listed {
                kind: Kind::Procedure,
                object,
                text: definition.sql.to_lowercase(),
            });
        }
        let databases = text_rows(client, "SHOW DATABASES", &["name"]).await?.concat();
        for database in &databases {
            for (kind, plural, column) in
                [(Kind::View, "VIEWS", "view_query"), (Kind::Stream, "STREAMS", "table_on")]
            {
                let sql = format!("SHOW {plural} FROM {}", quote::name(database));
                match inventory.add(kind, database, &sql, &["name", column]).await {
                    Err(error) if error.is_transient() => return Err(error),
                    // The database may have been dropped in the meantime.
                    _ => {}
                }
            }
        }
        inventory.databases = databases;
        for change in changes {
            if let Effect::Define { object, may_alter: true, .. } | Effect::Drop { object, .. } =
                &change.step.effect
            {
                inventory.listed.retain(|listed| listed.object != *object);
            }
        }
        Ok(inventory)
    }

    /// The first of the columns has the name.
    async fn add(&mut self, kind: Kind, database: &str, sql: &str, columns: &[&str]) -> Result<()> {
        for mut row in text_rows(self.client, sql, columns).await? {
            let object = Object::resolved(kind, &ObjectRef { database: None, name: row.remove(0) }, database);
            self.listed.push(Listed { kind, object, text: row.join(" ").to_lowercase() });
        }
        Ok(())
    }

    /// The objects whose text contains `name` anywhere.
    pub(super) async fn mentioning(&self, name: &str) -> Vec<(&Listed, Definition)> {
        let name = name.to_lowercase();
        let mut found = Vec::new();
        for listed in self.listed.iter().filter(|listed| listed.text.contains(&name)) {
            let Some(definition) = listed.object.definition(listed.kind, self.client).await else { continue };
            found.push((listed, definition));
        }
        found
    }

    pub(super) async fn users_of(&self, used: &Object) -> Vec<(&Listed, Definition)> {
        // Calls name no overload.
        let used = Object { signature: String::new(), ..used.clone() };
        let mut users = Vec::new();
        for (listed, definition) in self.mentioning(&used.name.name).await {
            let body = body_statements(&definition.statement);
            let mut statements =
                body.iter().map(|(_, statement)| statement).chain(std::iter::once(&definition.statement));
            if statements.any(|statement| {
                References::of(statement, &definition.database).into_possible_objects().contains(&used)
            }) {
                users.push((listed, definition));
            }
        }
        users
    }
}

/// One object for each overload.
pub(super) async fn list_procedures(client: &Client) -> Result<Vec<Object>> {
    let mut procedures = Vec::new();
    for row in text_rows(client, "SHOW PROCEDURES", &["name", "arguments"]).await? {
        let [name, arguments] = row.as_slice() else { continue };
        // The arguments have the form `p(INT) RETURN (VARCHAR)`.
        let after_name = arguments.strip_prefix(name.as_str()).unwrap_or_default();
        if let Some((signature, _)) = after_name.split_once(" RETURN ") {
            procedures
                .push(Object { signature: signature.to_owned(), ..Object::global(Kind::Procedure, name) });
        }
    }
    Ok(procedures)
}

async fn text_rows(client: &Client, sql: &str, columns: &[&str]) -> Result<Vec<Vec<String>>> {
    let mut rows = Vec::new();
    for batch in client.query(sql).await? {
        let indexes = columns.iter().map(|name| batch.schema_ref().index_of(name).map_err(Error::from));
        let texts = cells(&batch.project(&indexes.collect::<Result<Vec<_>>>()?)?)?;
        rows.extend(
            (0..batch.num_rows()).map(|row| texts.iter().map(|column| column[row].clone()).collect()),
        );
    }
    Ok(rows)
}
