//! The objects on which privileges can be granted, and the privileges that apply to each.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;
use stevedore_types::ids::{ConnectionId, DatabaseId, FileFormatId, StageId, StreamId, TableId, TaskId};
use stevedore_types::privilege::Privilege;
use stevedore_types::worker_group::WorkerGroup;
use strum::IntoStaticStr;

use crate::catalog::views::{self, ViewId};
use crate::external_catalogs::ExternalObject;
use crate::keys::Key;
use crate::pipes::PipeId;
use crate::view::ReadView;
use crate::{catalog, streams};

/// The target of a privilege.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Object {
    /// `*.*`: the cluster, and every object in it.
    Everything,
    /// A database and everything in it.
    Database(DatabaseId),
    Table(TableId),
    Stream(StreamId),
    Stage(StageId),
    /// A named file format. Everyone may use it.
    FileFormat(FileFormatId),
    Connection(ConnectionId),
    /// A warehouse. It need not have any workers yet.
    Warehouse(WorkerGroup),
    /// A scheduled task.
    Task(TaskId),
    View(ViewId),
    /// An external catalog, or a database or table in it. Feature level 2.
    External(ExternalObject),
    /// Feature level 2.
    Pipe(PipeId),
    /// A webhook, by name. Feature level 3.
    Integration(String),
    /// All overloads of a procedure, by name. Feature level 3.
    Procedure(String),
}

/// The type of an [`Object`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum Kind {
    /// The cluster.
    #[strum(serialize = "cluster")]
    Everything,
    Database,
    Table,
    Stream,
    Stage,
    #[strum(serialize = "file format")]
    FileFormat,
    Connection,
    Warehouse,
    Task,
    View,
    /// An external catalog.
    Catalog,
    Pipe,
    Integration,
    Procedure,
}

impl Kind {
    /// The lower-case name used in statements and messages.
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// The privileges that can be granted on this kind of object, other than ownership.
    pub fn privileges(self) -> &'static [Privilege] {
        use Privilege as P;
        match self {
            Self::Everything => P::KNOWN,
            Self::Database => {
                &[P::Select, P::Insert, P::Update, P::Delete, P::Create, P::Alter, P::Drop, P::Super]
            }
            Self::Table => &[P::Select, P::Insert, P::Update, P::Delete, P::Alter, P::Drop, P::Super],
            Self::Catalog => &[
                P::Select,
                P::Insert,
                P::Update,
                P::Delete,
                P::Create,
                P::Alter,
                P::Drop,
                P::Super,
                P::CreateDatabase,
            ],
            Self::View => &[P::Select, P::Alter, P::Drop],
            Self::Stream => &[P::Select, P::Drop],
            Self::Stage => &[P::Read, P::Write],
            Self::FileFormat => &[],
            Self::Connection => &[P::AccessConnection],
            Self::Warehouse | Self::Task | Self::Integration | Self::Procedure => &[P::Usage],
            Self::Pipe => &[P::Operate, P::Monitor],
        }
    }
}

impl Object {
    pub fn kind(&self) -> Kind {
        match self {
            Self::Everything => Kind::Everything,
            Self::Database(_) => Kind::Database,
            Self::Table(_) => Kind::Table,
            Self::Stream(_) => Kind::Stream,
            Self::Stage(_) => Kind::Stage,
            Self::FileFormat(_) => Kind::FileFormat,
            Self::Connection(_) => Kind::Connection,
            Self::Warehouse(_) => Kind::Warehouse,
            Self::Task(_) => Kind::Task,
            Self::Pipe(_) => Kind::Pipe,
            Self::Integration(_) => Kind::Integration,
            Self::Procedure(_) => Kind::Procedure,
            Self::View(_) => Kind::View,
            Self::External(ExternalObject { table: Some(_), .. }) => Kind::Table,
            Self::External(ExternalObject { database: Some(_), .. }) => Kind::Database,
            Self::External(_) => Kind::Catalog,
        }
    }

    /// Returns the parent object, whose grants also apply to this one.
    pub(crate) fn within(&self, view: &dyn ReadView) -> Result<Option<Self>> {
        Ok(match self {
            Self::Everything => None,
            Self::External(object) => Some(object.parent().map_or(Self::Everything, Self::External)),
            Self::Table(id) => catalog::table_by_id(view, *id)?.map(|table| Self::Database(table.database)),
            Self::View(id) => views::by_id(view, *id)?.map(|found| Self::Database(found.database)),
            Self::Stream(id) => {
                streams::stream_by_id(view, *id)?.map(|stream| Self::Database(stream.database))
            }
            Self::Database(_)
            | Self::Stage(_)
            | Self::FileFormat(_)
            | Self::Connection(_)
            | Self::Warehouse(_)
            | Self::Task(_)
            | Self::Integration(_)
            | Self::Procedure(_)
            | Self::Pipe(_) => Some(Self::Everything),
        })
    }

    /// Appends the object to a key.
    pub(crate) fn in_key(&self, key: Key) -> Key {
        match self {
            Self::Everything => key.u8(b'*'),
            Self::Database(id) => key.u8(b'd').u64(id.0),
            Self::Table(id) => key.u8(b't').u64(id.0),
            Self::Stream(id) => key.u8(b'r').u64(id.0),
            Self::Stage(id) => key.u8(b's').u64(id.0),
            Self::FileFormat(id) => key.u8(b'f').u64(id.0),
            Self::Connection(id) => key.u8(b'c').u64(id.0),
            Self::Warehouse(group) => key.u8(b'w').text(group.as_str()).end(),
            Self::View(id) => key.u8(b'v').u64(id.0),
            Self::Task(id) => key.u8(b'k').u64(id.0),
            Self::Pipe(id) => key.u8(b'p').u64(id.0),
            Self::Integration(name) => key.u8(b'i').text(name).end(),
            Self::Procedure(name) => key.u8(b'q').text(name).end(),
            Self::External(ExternalObject { catalog, database, table }) => {
                let [database, table] = [database, table].map(|name| name.as_deref().unwrap_or_default());
                key.u8(b'e').u64(catalog.0).text(database).end().text(table).end()
            }
        }
    }
}
