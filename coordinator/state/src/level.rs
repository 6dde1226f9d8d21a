//! The feature level of the replicated state: what its members may write into it.
//!
//! Owns: the record of the level, its raising, and the refusal of members that are too old. The leader raises the level
//! once every coordinator knows it; from then on none that does not can take part, and there is no way back.

use serde::{Deserialize, Serialize};
use stevedore_types::feature_level::KNOWN_LEVEL;
use stevedore_types::{Error, Result};

use crate::keys;
use crate::result::CommandResult;
use crate::view::ReadView;
use crate::write_set::{Outcome, Stop, WriteSet};

/// The record. There is none at level 0.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Raised {
    level: u32,
    /// The first version of Stevedore that knows the level.
    version: String,
}

/// The feature level of the state.
pub fn feature_level(view: &dyn ReadView) -> Result<u32> {
    let raised: Option<Raised> = keys::read(view, &keys::feature_level())?;
    Ok(raised.map_or(0, |raised| raised.level))
}

/// Checks that this version can take part in a state.
///
/// # Errors
/// Unsupported, naming the version that can; storage.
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

/// A member that does not know the level ends here: what follows in the log is not for it.
pub(crate) fn raise(writes: &mut WriteSet<'_>, level: u32, version: &str) -> Outcome<CommandResult> {
    if level > KNOWN_LEVEL {
        return Err(Stop::Failed(too_old(level, version)));
    }
    if level > feature_level(writes.view())? {
        writes.put(keys::feature_level(), &Raised { level, version: version.to_owned() })?;
    }
    Ok(CommandResult::Done)
}
