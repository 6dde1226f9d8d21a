//! Feature levels: how members of different versions live side by side while a cluster is upgraded.
//!
//! A level is all that one release adds to what members tell each other and write into the replicated state. Members
//! say which level they know. The state has a level that every coordinator knows, and what is above it is not used yet;
//! what is above a worker's level is not asked of that worker. Level 0 is what members know that name none.

/// The highest level that this version knows.
pub const KNOWN_LEVEL: u32 = 2;

/// The highest level that a release has shipped. Its commands, their effects and its recorded log never change.
pub const RELEASED_LEVEL: u32 = 1;

/// The first version that knows each level, from level 1 on.
const FIRST_VERSIONS: [&str; KNOWN_LEVEL as usize] = ["0.2.0", "0.3.0"];

/// The first version of Stevedore that knows a level.
pub fn first_version(level: u32) -> &'static str {
    let place = level.checked_sub(1).and_then(|place| usize::try_from(place).ok());
    place.and_then(|place| FIRST_VERSIONS.get(place)).copied().unwrap_or("0.1.0")
}
