//! The feature level of the replicated state, which determines what members may write to it.
//!
//! Owns the level's record, raising it, and rejecting members that are too old. The leader raises the level once every
//! coordinator supports it. After that, a coordinator that does not support it cannot take part. The level can never be
//! lowered.

use serde::{Deserialize, Serialize};
use stevedore_types::feature_level::KNOWN_LEVEL;
use stevedore_types::{Error, Result};

use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, Stop, WriteSet};
use crate::{keys, migrations};

/// The stored level. Absent at level 0.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Raised {
    level: u32,
    /// The first version of Stevedore that supports the level.
    version: String,
}

/// The feature level of the state.
pub fn feature_level(view: &dyn ReadView) -> Result<u32> {
    let raised: Option<Raised> = keys::read(view, &keys::feature_level())?;
    Ok(raised.map_or(0, |raised| raised.level))
}

/// Checks that this version supports the state's feature level.
///
/// # Errors
/// Unsupported, naming the required version; storage.
pub fn require_known_level(view: &dyn ReadView) -> Result<()> {
    match keys::read(view, &keys::feature_level())? {
        Some(Raised { level, version }) if level > KNOWN_LEVEL => Err(too_old(level, &version)),
        _ => Ok(()),
    }
}

fn too_old(level: u32, version: &str) -> Error {
    Error::not_supported(format!(
        "the cluster has been raised to feature level {level}, which Stevedore {version} and newer know; this version \
         knows level {KNOWN_LEVEL}"
    ))
    .hint(format!("start this member with Stevedore {version} or newer, on the data folder as it is"))
}

/// Raises the level. A member that does not support it stops here, because it cannot apply the rest of the log.
pub(crate) fn raise(writes: &mut WriteSet<'_>, level: u32, version: &str) -> Outcome<CommandResult> {
    if level > KNOWN_LEVEL {
        return Err(Stop::Failed(too_old(level, version)));
    }
    migrations::run(writes, level)?;
    if level > feature_level(writes.view())? {
        writes.put(keys::feature_level(), &Raised { level, version: version.to_owned() })?;
    }
    Ok(CommandResult::Done)
}
