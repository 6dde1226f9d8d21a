//! Which objects feed which, according to their definitions. An object that the user cannot see has no flows.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::Serialize;
use stevedore_access::{Need, On, redacted_url};
use stevedore_cluster::supervisor::blocking;
use stevedore_parser::ast::ObjectRef;
use stevedore_state::accounts::{Identity, Rights, Seen};
use stevedore_state::catalog::{self, views};
use stevedore_state::view::ReadView;
use stevedore_state::{external_catalogs, keyed, pipes, streams, tasks};
use stevedore_types::Result;
use stevedore_types::privilege::Privilege;

use super::Monitor;
use super::load_targets::TableNames;
use super::parsed_needs::{ParsedNeeds, StoredSql};

/// A `location` is a URL that a statement uses without a stage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ObjectKind {
    Stage,
    Location,
    Pipe,
    Table,
    View,
    Stream,
    Task,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
pub struct ObjectName {
    pub kind: ObjectKind,
    /// Only for tables, views and streams.
    pub database: Option<String>,
    pub name: String,
}

impl ObjectName {
    pub fn new(kind: ObjectKind, database: Option<&str>, name: &str) -> Self {
        Self { kind, database: database.map(str::to_owned), name: name.to_owned() }
    }
}

/// Pairs of a source and its target.
pub type Flows = BTreeSet<(ObjectName, ObjectName)>;

struct FlowReader<'a> {
    rights: &'a Rights,
    seen: &'a dyn ReadView,
    parsed: &'a ParsedNeeds,
    flows: Flows,
}

impl FlowReader<'_> {
    fn read(mut self) -> Result<Flows> {
        for pipe in pipes::pipes(self.seen)? {
            let name = ObjectName::new(ObjectKind::Pipe, None, &pipe.name);
            self.add_statements(
                &name,
                &pipe.definition.database,
                vec![StoredSql::Statement(pipe.definition.statement)],
            )?;
        }
        for task in tasks::tasks(self.seen)? {
            let (name, definition) = (ObjectName::new(ObjectKind::Task, None, &task.name), &task.definition);
            let mut statements = vec![StoredSql::Script(definition.body.clone())];
            if let Some(condition) = &definition.condition {
                statements.push(StoredSql::Statement(stevedore_parser::task::condition_query(condition)));
            }
            self.add_statements(&name, &definition.database, statements)?;
            for earlier in &definition.after {
                if tasks::task(self.seen, earlier)?.is_some() {
                    self.flows.insert((ObjectName::new(ObjectKind::Task, None, earlier), name.clone()));
                }
            }
        }
        let mut names = TableNames::new(self.rights)?;
        let mut table = |id| -> Result<Option<ObjectName>> {
            let found = names.get(Some(id))?;
            Ok(found.map(|(database, name)| ObjectName::new(ObjectKind::Table, Some(database), name)))
        };
        for database in catalog::databases(self.seen)? {
            for stream in streams::streams_of(self.seen, database.id)? {
                let name = ObjectName::new(ObjectKind::Stream, Some(&database.name), &stream.name);
                self.flows.extend(table(stream.table)?.map(|source| (source, name)));
            }
            for view in views::of_database(self.seen, database.id)? {
                let name = ObjectName::new(ObjectKind::View, Some(&database.name), &view.name);
                self.add_statements(
                    &name,
                    &database.name,
                    vec![StoredSql::Statement(view.definition.query)],
                )?;
            }
        }
        for keyed in keyed::keyed_tables(&**self.rights.view())? {
            self.flows.extend(table(keyed.definition.change_table)?.zip(table(keyed.table)?));
        }
        Ok(self.flows)
    }

    /// The privileges that statements need show what they read and write.
    fn add_statements(
        &mut self,
        owner: &ObjectName,
        database: &str,
        statements: Vec<StoredSql>,
    ) -> Result<()> {
        let (mut read, mut written) = (BTreeSet::new(), BTreeSet::new());
        for sql in statements {
            for need in self.parsed.get(self.seen, &**self.rights.view(), database, sql)? {
                let (privilege, object) = match need {
                    Need::Privilege { privilege, on: On::Relation(name) | On::DatabaseOf(name), .. } => {
                        (privilege, self.relation(database, &name)?)
                    }
                    Need::Privilege { privilege, on: On::Stage(name), .. } => {
                        let stage = catalog::stage(self.seen, &name)?;
                        (privilege, stage.map(|_| ObjectName::new(ObjectKind::Stage, None, &name)))
                    }
                    Need::Operators { privilege, url, .. } => {
                        (privilege, Some(ObjectName::new(ObjectKind::Location, None, &redacted_url(&url))))
                    }
                    _ => continue,
                };
                match privilege {
                    Privilege::Select | Privilege::Read => read.extend(object),
                    Privilege::Insert
                    | Privilege::Update
                    | Privilege::Delete
                    | Privilege::Create
                    | Privilege::Write => written.extend(object),
                    _ => {}
                }
            }
        }
        self.flows.extend(read.difference(&written).map(|source| (source.clone(), owner.clone())));
        self.flows.extend(written.into_iter().map(|target| (owner.clone(), target)));
        Ok(())
    }

    fn relation(&self, current_database: &str, relation: &ObjectRef) -> Result<Option<ObjectName>> {
        let (database, name) =
            (relation.database.as_deref().unwrap_or(current_database), relation.name.as_str());
        let kind = if let Some((catalog, within)) = external_catalogs::split(self.seen, database)? {
            self.rights.sees(&catalog.object(Some(within), Some(name)))?.then_some(ObjectKind::Table)
        } else if catalog::table(self.seen, database, name)?.is_some() {
            Some(ObjectKind::Table)
        } else if streams::stream(self.seen, database, name)?.is_some() {
            Some(ObjectKind::Stream)
        } else {
            views::named(self.seen, database, name)?.map(|_| ObjectKind::View)
        };
        Ok(kind.map(|kind| ObjectName::new(kind, Some(database), name)))
    }
}

impl Monitor {
    pub async fn data_flows(&self, who: &Identity) -> Result<Flows> {
        let rights = self.access.rights(who).await?;
        let parsed = self.parsed_needs.clone();
        blocking(move || {
            parsed.forget_unused();
            let seen = Seen::by(&rights);
            FlowReader { rights: &rights, seen: &*seen, parsed: &parsed, flows: Flows::new() }.read()
        })
        .await?
    }
}
