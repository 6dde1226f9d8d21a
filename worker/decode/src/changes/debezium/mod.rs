//! Unwraps the events of Debezium, as Kafka Connect and its sinks write them.
//!
//! `json` and `columnar` read a file type. Both present the parts of an event as JSON to the rules in the other modules.

pub(super) mod columnar;
mod envelope;
mod event;
mod field;
pub(super) mod json;
mod position;
mod schema;
mod unavailable;
mod values;

use crate::errors::cut;
use crate::variant::scan::{content_of, members};

/// The field in which Aiven's sinks put an event, beside its key and offset.
const WRAPPER_FIELD: &str = "value";

/// In the order in which events of one position apply. A changed key is a delete and a create.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operation {
    Read = 0,
    Delete = 1,
    Create = 2,
    Update = 3,
    Truncate = 4,
}

impl Operation {
    const COUNT: usize = 5;

    fn parse(op: &str) -> Result<Self, String> {
        match content_of(op) {
            Some("r") => Ok(Self::Read),
            Some("d") => Ok(Self::Delete),
            Some("c") => Ok(Self::Create),
            Some("u") => Ok(Self::Update),
            Some("t") => Ok(Self::Truncate),
            Some(other) => Err(format!("the Debezium operation '{}' is not supported; select only the files of a table's topic", cut(other))),
            None => Err("the record is not a Debezium change event, because it has no 'op'; load flattened records without CHANGE_FORMAT".to_owned()),
        }
    }

    fn describe_missing_row(self) -> String {
        let image = if self == Self::Delete { "before" } else { "after" };
        format!(
            "the event has no row in '{image}'; check the primary key or replica identity of the source table"
        )
    }
}

/// The values of some members of an object. One that is missing or `null` is empty.
fn find_members<'a, const N: usize>(object: &'a str, names: [&str; N]) -> [&'a str; N] {
    let mut values = [""; N];
    for (key, value) in members(object).filter(|(_, value)| *value != "null") {
        if let Some(index) = names.iter().position(|name| *name == key) {
            values[index] = value;
        }
    }
    values
}
