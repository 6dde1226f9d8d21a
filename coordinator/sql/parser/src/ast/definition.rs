//! The objects that CREATE statements define.

use strum::IntoStaticStr;

use super::{
    CatalogStatement, CreateMode, KeyedAction, ObjectRef, PipeStatement, ProcedureStatement, Statement,
    WebhookAction,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, IntoStaticStr, strum::Display)]
#[strum(serialize_all = "snake_case")]
pub enum ObjectKind {
    Catalog,
    Connection,
    Database,
    #[strum(serialize = "file format")]
    FileFormat,
    #[strum(serialize = "notification integration")]
    Integration,
    Pipe,
    Procedure,
    Role,
    Stage,
    Stream,
    Table,
    Task,
    Token,
    User,
    View,
}

impl ObjectKind {
    /// As in statements, in lower case.
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    pub fn keyword(self) -> String {
        self.as_str().to_uppercase()
    }

    pub fn is_in_database(self) -> bool {
        matches!(self, Self::Stream | Self::Table | Self::View)
    }
}

impl Statement {
    /// The plain CREATE of a CREATE OR ALTER, or else the statement itself.
    pub fn without_or_alter(&self) -> &Self {
        if let Self::CreateOrAlter { create, .. } = self { create } else { self }
    }

    /// The object of a CREATE. The name of a token is qualified by its user.
    pub fn defined(&self) -> Option<(ObjectKind, ObjectRef, CreateMode)> {
        use ObjectKind as K;
        let global = |name: &str| ObjectRef { database: None, name: name.to_owned() };
        let mode_of =
            |if_not_exists: bool| if if_not_exists { CreateMode::IfNotExists } else { CreateMode::Create };
        Some(match self {
            Self::CreateOrAlter { create: statement, .. } | Self::WithSettings { statement, .. } => {
                return statement.defined();
            }
            Self::CreateDatabase { name, mode } => (K::Database, global(name), *mode),
            Self::CreateTable(create) => (K::Table, create.table.clone(), create.mode),
            Self::RegisterTable { table, if_not_exists, .. } => {
                (K::Table, table.clone(), mode_of(*if_not_exists))
            }
            Self::Keyed(keyed) => match &keyed.action {
                KeyedAction::Create(create) => (K::Table, keyed.table.clone(), create.table.mode),
                _ => return None,
            },
            Self::CreateView(create) => (K::View, create.view.clone(), create.mode),
            Self::CreateStream(create) => (K::Stream, create.stream.clone(), create.mode),
            Self::CreateConnection { name, mode, .. } => (K::Connection, global(name), *mode),
            Self::CreateStage(create) => (K::Stage, global(&create.name), create.mode),
            Self::CreateFileFormat { name, mode, .. } => (K::FileFormat, global(name), *mode),
            Self::Procedure(ProcedureStatement::Create(create)) => {
                (K::Procedure, global(&create.name), create.mode)
            }
            Self::CreateTask(create) => (K::Task, global(&create.name), create.mode),
            Self::Pipe(PipeStatement::Create(create)) => (K::Pipe, global(&create.name), create.mode),
            Self::CreateNotification { options, mode } => (K::Integration, global(&options.name), *mode),
            Self::CreateEventSource { options, mode } => (K::Integration, global(&options.name), *mode),
            Self::ConfigureWebhook(webhook) => match webhook.action {
                WebhookAction::Create(mode) => (K::Integration, global(&webhook.options.name), mode),
                WebhookAction::Alter { .. } => return None,
            },
            Self::Catalog(statement) => match &**statement {
                CatalogStatement::Create { name, mode, .. } => (K::Catalog, global(name), *mode),
                _ => return None,
            },
            Self::CreateUser(create) => (K::User, global(&create.name), create.mode),
            Self::CreateRole { name, if_not_exists, .. } => (K::Role, global(name), mode_of(*if_not_exists)),
            Self::CreateToken(create) => (
                K::Token,
                ObjectRef { database: create.user.clone(), name: create.name.clone() },
                create.mode,
            ),
            _ => return None,
        })
    }
}
