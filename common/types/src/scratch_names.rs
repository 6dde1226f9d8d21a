//! The names of the temporary objects that `stevedore load` and `FROM 'file'` create: a prefix and a UUID of version 7.

use uuid::{Timestamp, Uuid};

pub const PREFIX: &str = "load_";

/// When the object was created. `None` for any other name.
pub fn creation_time(name: &str) -> Option<Timestamp> {
    Uuid::parse_str(name.strip_prefix(PREFIX)?).ok()?.get_timestamp()
}
