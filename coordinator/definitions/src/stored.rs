//! Finds the record of an object of any kind.

use std::fmt;

use stevedore_parser::ast::{ObjectKind, ObjectRef};
use stevedore_state::accounts::{self, AccessToken, Object, Role, User};
use stevedore_state::catalog::views::{self, View};
use stevedore_state::catalog::{self, Connection, Database, NamedFileFormat, Stage, Table};
use stevedore_state::event_sources::{EventSource, event_source};
use stevedore_state::external_catalogs::{self, ExternalCatalog};
use stevedore_state::pipes::{self, Pipe};
use stevedore_state::procedures::{Procedure, overloads};
use stevedore_state::streams::{self, Stream};
use stevedore_state::tasks::{self, NotificationIntegration, Task};
use stevedore_state::view::ReadView;
use stevedore_types::diagnostic::Code;
use stevedore_types::{Error, Result};

/// Ends a hint that proposes to replace a table.
pub(crate) const STREAMS_END: &str =
    "; that ends any streams on the table and discards their unconsumed changes, so consume them first";

/// The object that a statement names.
#[derive(Debug, Clone)]
pub struct Target {
    pub kind: ObjectKind,
    /// Qualified by its database if it belongs to one. A token is qualified by its user.
    pub name: ObjectRef,
    /// Selects an overload of a procedure.
    pub signature: String,
}

#[allow(clippy::large_enum_variant, reason = "records are not kept in collections")]
pub enum Stored {
    Catalog(ExternalCatalog),
    Connection(Connection),
    Database(Database),
    EventSource(EventSource),
    FileFormat(NamedFileFormat),
    Pipe(Pipe),
    Procedure(Procedure),
    Role(Role),
    Stage(Stage),
    Stream(Stream),
    Table(Table),
    Task(Task),
    Token(AccessToken),
    User(User),
    View(View),
    Webhook(NotificationIntegration),
}

impl Target {
    /// `database` is the session's.
    pub fn new(kind: ObjectKind, mut name: ObjectRef, database: &str) -> Self {
        if kind.is_in_database() {
            name.database.get_or_insert_with(|| database.to_owned());
        }
        Self { kind, name, signature: String::new() }
    }

    /// Does not look into external catalogs.
    pub fn find(&self, view: &dyn ReadView) -> Result<Option<Stored>> {
        use ObjectKind as K;
        let (parent, name) = (self.name.database.as_deref().unwrap_or_default(), self.name.name.as_str());
        Ok(match self.kind {
            K::Catalog => external_catalogs::catalog(view, name)?.map(Stored::Catalog),
            K::Connection => catalog::connection(view, name)?.map(Stored::Connection),
            K::Database => catalog::database(view, name)?.map(Stored::Database),
            K::FileFormat => catalog::file_format(view, name)?.map(Stored::FileFormat),
            K::Integration => match event_source(view, name)? {
                Some(source) => Some(Stored::EventSource(source)),
                None => tasks::integration(view, name)?.map(Stored::Webhook),
            },
            K::Pipe => pipes::pipe(view, name)?.map(Stored::Pipe),
            K::Procedure => {
                let mut overloads = overloads(view, name)?.into_iter();
                overloads.find(|known| known.definition.signature() == self.signature).map(Stored::Procedure)
            }
            K::Role => accounts::roles(view)?.into_iter().find(|role| role.name == name).map(Stored::Role),
            K::Stage => catalog::stage(view, name)?.map(Stored::Stage),
            K::Stream => streams::stream(view, parent, name)?.map(Stored::Stream),
            K::Table => catalog::table(view, parent, name)?.map(Stored::Table),
            K::Task => tasks::task(view, name)?.map(Stored::Task),
            K::Token => {
                let mut tokens = accounts::access_tokens(view)?.into_iter();
                tokens.rfind(|token| token.user == parent && token.name == name).map(Stored::Token)
            }
            K::User => accounts::user(view, name)?.map(Stored::User),
            K::View => views::named(view, parent, name)?.map(Stored::View),
        })
    }

    pub fn require(&self, view: &dyn ReadView) -> Result<Stored> {
        self.find(view)?.ok_or_else(|| self.missing())
    }

    pub fn missing(&self) -> Error {
        Error::not_found(format!("{self} does not exist"))
            .diagnosed(Code::of_missing(self.kind.as_str()))
            .about(&self.name.name)
            .hint(format!("SHOW {}S lists them", self.kind.keyword()))
    }

    /// The kind and the name, as in a statement.
    pub(crate) fn in_sql(&self) -> String {
        format!("{} {}", self.kind.keyword(), self.name.in_sql())
    }

    /// Refuses a change that only the `explicit` statement may make.
    pub(crate) fn refusal(&self, reason: &str, explicit: &str) -> Error {
        Error::invalid(format!("{self} cannot be altered: {reason}"))
            .diagnosed(Code::UNSAFE_CHANGE)
            .about(&self.name.name)
            .hint(format!("if that is intended, run {explicit}"))
    }

    pub(crate) fn needs_replacement(&self, reason: &str) -> Error {
        if self.name.database.as_ref().is_some_and(|database| database.contains('.')) {
            return self.refusal(reason, &format!("DROP {0}, and then CREATE {0} …", self.in_sql()));
        }
        let consequence = if self.kind == ObjectKind::Table { STREAMS_END } else { "" };
        self.refusal(reason, &format!("CREATE OR REPLACE {} …{consequence}", self.in_sql()))
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} '{}'", self.kind, self.name)
    }
}

impl Stored {
    /// The object, if it runs SQL with its owner's privileges.
    pub fn running_as_owner(&self) -> Option<Object> {
        match self {
            Self::Pipe(pipe) => Some(Object::Pipe(pipe.id)),
            Self::Task(task) => Some(Object::Task(task.id)),
            Self::View(view) => Some(Object::View(view.id)),
            _ => None,
        }
    }

    /// The database in which a pipe or task resolves names.
    pub fn default_database(&self) -> Option<&str> {
        match self {
            Self::Pipe(pipe) => Some(&pipe.definition.database),
            Self::Task(task) => Some(&task.definition.database),
            _ => None,
        }
    }
}
