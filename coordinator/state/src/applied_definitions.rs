//! The statements with which scripts have last defined tables and pipes. Feature level 5.
//!
//! They are kept by name, because a script knows nothing else of its objects. So a record also applies to a table that was swapped
//! in or created again, and it outlives a dropped one.

use serde::{Deserialize, Serialize};
use stevedore_types::Result;

use crate::keys::{Key, read};
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, WriteSet};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DefinedObject {
    Table { database: String, name: String },
    Pipe(String),
}

impl DefinedObject {
    fn key(&self) -> Key {
        match self {
            Self::Table { database, name } => Key::new(b"Dt").text(database).end().text(name),
            Self::Pipe(name) => Key::new(b"Dp").text(name),
        }
    }
}

pub fn applied_definition(view: &dyn ReadView, object: &DefinedObject) -> Result<Option<String>> {
    read(view, &object.key())
}

pub(crate) fn record(writes: &mut WriteSet<'_>, object: &DefinedObject, sql: &str) -> Outcome<CommandResult> {
    writes.put(object.key(), &sql)?;
    Ok(CommandResult::Done)
}
