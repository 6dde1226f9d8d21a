//! The statements with which scripts have last defined tables, pipes and stages. Feature level 5.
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
    Table {
        database: String,
        name: String,
    },
    Pipe(String),
    Stage(String),
    /// Its statement with the changes of the server that were copied into its script since. It is a record of its own, because
    /// the script may still be applied without them, from another checkout.
    Copied(Box<DefinedObject>),
}

impl DefinedObject {
    fn key(&self) -> Key {
        self.append_to(Key::new(b"D"))
    }

    fn append_to(&self, key: Key) -> Key {
        match self {
            Self::Table { database, name } => key.text("t").text(database).end().text(name),
            Self::Pipe(name) => key.text("p").text(name),
            Self::Stage(name) => key.text("s").text(name),
            Self::Copied(object) => object.append_to(key.text("c")),
        }
    }
}

pub fn applied_definition(view: &dyn ReadView, object: &DefinedObject) -> Result<Option<String>> {
    read(view, &object.key())
}

pub(crate) fn record(writes: &mut WriteSet<'_>, object: &DefinedObject, sql: &str) -> Outcome<CommandResult> {
    writes.put(object.key(), &sql)?;
    let copied = DefinedObject::Copied(Box::new(object.clone()));
    if applied_definition(writes.view(), &copied)?.is_some() {
        writes.delete(copied.key());
    }
    Ok(CommandResult::Done)
}
